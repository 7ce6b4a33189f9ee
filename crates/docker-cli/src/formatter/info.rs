//! Formats the output of `docker info`.

use super::Page;
use super::units::{bytes_size, human_duration};
use crate::spec::json::{array, at, int, strings, text, truth};
use serde_json::Value;

/// Renders the output of `docker info`, except for the warnings, which go to standard error.
pub fn page(info: &Value) -> String {
    let mut out = Page::default();
    let context = info["ClientInfo"]["Context"].as_str().unwrap_or("default");
    out.line(format_args!(
        "Client:\n Version:    {}\n Context:    {context}\n Debug Mode: false\n",
        env!("CARGO_PKG_VERSION")
    ));

    out.line(format_args!("Server:"));
    write_counts(&mut out, info);
    write_drivers(&mut out, info);
    write_swarm(&mut out, info);
    write_runtimes(&mut out, info);
    write_machine(&mut out, info);
    write_settings(&mut out, info);
    out.finish() + "\n"
}

fn write_counts(out: &mut Page, info: &Value) {
    out.line(format_args!(" Containers: {}", int(info, "Containers")));
    out.line(format_args!("  Running: {}", int(info, "ContainersRunning")));
    out.line(format_args!("  Paused: {}", int(info, "ContainersPaused")));
    out.line(format_args!("  Stopped: {}", int(info, "ContainersStopped")));
    out.line(format_args!(" Images: {}", int(info, "Images")));
    out.line_if_set(" Server Version:", text(info, "ServerVersion"));
}

fn write_drivers(out: &mut Page, info: &Value) {
    out.line_if_set(" Storage Driver:", text(info, "Driver"));
    for pair in array(info, "DriverStatus") {
        let part = |at: usize| pair.get(at).and_then(Value::as_str).unwrap_or("");
        out.line(format_args!("  {}: {}", part(0), part(1)));
    }
    out.line_if_set(" Logging Driver:", text(info, "LoggingDriver"));
    out.line_if_set(" Cgroup Driver:", text(info, "CgroupDriver"));
    out.line_if_set(" Cgroup Version:", text(info, "CgroupVersion"));

    out.line(format_args!(" Plugins:"));
    for kind in ["Volume", "Network", "Authorization", "Log"] {
        let names = strings(&info["Plugins"], kind);
        if kind != "Authorization" || !names.is_empty() {
            out.line(format_args!("  {kind}: {}", names.join(" ")));
        }
    }
}

fn write_runtimes(out: &mut Page, info: &Value) {
    if let Some(runtimes) = info["Runtimes"].as_object()
        && !runtimes.is_empty()
    {
        let names: Vec<&str> = runtimes.keys().map(String::as_str).collect();
        out.line(format_args!(" Runtimes: {}\n Default Runtime: {}", names.join(" "), text(info, "DefaultRuntime")));
    }

    if text(info, "OSType") == "linux" {
        out.line(format_args!(" Init Binary: {}", text(info, "InitBinary")));
        out.line(format_args!(" containerd version: {}", text(info, "ContainerdCommit.ID")));
        out.line(format_args!(" runc version: {}", text(info, "RuncCommit.ID")));
        out.line(format_args!(" init version: {}", text(info, "InitCommit.ID")));
        write_security(out, info);
    }
}

fn write_machine(out: &mut Page, info: &Value) {
    out.line_if_set(" Kernel Version:", text(info, "KernelVersion"));
    out.line_if_set(" Operating System:", text(info, "OperatingSystem"));
    out.line_if_set(" OSType:", text(info, "OSType"));
    out.line_if_set(" Architecture:", text(info, "Architecture"));
    out.line(format_args!(" CPUs: {}", int(info, "NCPU")));
    out.line(format_args!(" Total Memory: {}", bytes_size(int(info, "MemTotal") as f64)));
    out.line_if_set(" Name:", text(info, "Name"));
    out.line_if_set(" ID:", text(info, "ID"));
}

fn write_settings(out: &mut Page, info: &Value) {
    out.line(format_args!(" Docker Root Dir: {}", text(info, "DockerRootDir")));
    out.line(format_args!(" Debug Mode: {}", truth(info, "Debug")));
    if truth(info, "Debug") {
        out.line(format_args!("  File Descriptors: {}\n  Goroutines: {}", int(info, "NFd"), int(info, "NGoroutines")));
        out.line(format_args!(
            "  System Time: {}\n  EventsListeners: {}",
            text(info, "SystemTime"),
            int(info, "NEventsListener")
        ));
    }

    out.line_if_set(" HTTP Proxy:", text(info, "HttpProxy"));
    out.line_if_set(" HTTPS Proxy:", text(info, "HttpsProxy"));
    out.line_if_set(" No Proxy:", text(info, "NoProxy"));
    out.list(" Labels:", "  ", &strings(info, "Labels"));
    out.line(format_args!(" Experimental: {}", truth(info, "ExperimentalBuild")));
    write_registries(out, info);
    out.line(format_args!(" Live Restore Enabled: {}", truth(info, "LiveRestoreEnabled")));
    out.line_if_set(" Product License:", text(info, "ProductLicense"));

    let pools = array(info, "DefaultAddressPools");
    if !pools.is_empty() {
        out.line(format_args!(" Default Address Pools:"));
    }
    for pool in pools {
        out.line(format_args!("   Base: {}, Size: {}", text(pool, "Base"), int(pool, "Size")));
    }
}

fn write_swarm(out: &mut Page, info: &Value) {
    let state = text(info, "Swarm.LocalNodeState");
    out.line(format_args!(" Swarm: {state}"));
    if matches!(state, "" | "inactive" | "locked") {
        return;
    }

    let swarm = &info["Swarm"];
    out.line(format_args!("  NodeID: {}", text(swarm, "NodeID")));
    out.line_if_set("  Error:", text(swarm, "Error"));
    let is_manager = truth(swarm, "ControlAvailable");
    out.line(format_args!("  Is Manager: {is_manager}"));
    if let Some(cluster) = at(swarm, "Cluster")
        && is_manager
        && text(swarm, "Error").is_empty()
        && state != "error"
    {
        write_cluster(out, swarm, cluster);
    }

    out.line(format_args!("  Node Address: {}", text(swarm, "NodeAddr")));
    let mut managers: Vec<&str> = array(swarm, "RemoteManagers").iter().map(|m| text(m, "Addr")).collect();
    managers.sort_unstable();
    out.list("  Manager Addresses:", "   ", &managers);
}

fn write_cluster(out: &mut Page, swarm: &Value, cluster: &Value) {
    out.line(format_args!("  ClusterID: {}", text(cluster, "ID")));
    out.line(format_args!("  Managers: {}", int(swarm, "Managers")));
    out.line(format_args!("  Nodes: {}", int(swarm, "Nodes")));
    if at(cluster, "DefaultAddrPool").is_some() {
        let pools: String = strings(cluster, "DefaultAddrPool").iter().map(|pool| format!("{pool}  ")).collect();
        out.line(format_args!("  Default Address Pool: {pools}\n  SubnetSize: {}", int(cluster, "SubnetSize")));
    }
    if int(cluster, "DataPathPort") > 0 {
        out.line(format_args!("  Data Path Port: {}", int(cluster, "DataPathPort")));
    }

    let spec = |path: &str| int(cluster, &format!("Spec.{path}"));
    out.line(format_args!("  Orchestration:"));
    out.line(format_args!("   Task History Retention Limit: {}", spec("Orchestration.TaskHistoryRetentionLimit")));
    out.line(format_args!("  Raft:\n   Snapshot Interval: {}", spec("Raft.SnapshotInterval")));
    if at(cluster, "Spec.Raft.KeepOldSnapshots").is_some() {
        out.line(format_args!("   Number of Old Snapshots to Retain: {}", spec("Raft.KeepOldSnapshots")));
    }
    out.line(format_args!(
        "   Heartbeat Tick: {}\n   Election Tick: {}",
        spec("Raft.HeartbeatTick"),
        spec("Raft.ElectionTick")
    ));

    let heartbeat = human_duration(spec("Dispatcher.HeartbeatPeriod").into());
    out.line(format_args!("  Dispatcher:\n   Heartbeat Period: {heartbeat}"));

    write_ca_config(out, &cluster["Spec"]["CAConfig"]);
    out.line(format_args!("  Autolock Managers: {}", truth(cluster, "Spec.EncryptionConfig.AutoLockManagers")));
    out.line(format_args!("  Root Rotation In Progress: {}", truth(cluster, "RootRotationInProgress")));
}

fn write_ca_config(out: &mut Page, config: &Value) {
    let expiry = human_duration(int(config, "NodeCertExpiry").into());
    out.line(format_args!("  CA Configuration:\n   Expiry Duration: {expiry}"));
    out.line(format_args!("   Force Rotate: {}", int(config, "ForceRotate")));
    let certificate = text(config, "SigningCACert").trim();
    if !certificate.is_empty() {
        out.line(format_args!("   Signing CA Certificate: \n{certificate}\n"));
    }
    let external = array(config, "ExternalCAs");
    if !external.is_empty() {
        out.line(format_args!("   External CAs:"));
    }
    for ca in external {
        out.line(format_args!("     {}: {}", text(ca, "Protocol"), text(ca, "URL")));
    }
}

/// Writes the security options, which have the form `name=seccomp,profile=default`.
fn write_security(out: &mut Page, info: &Value) {
    let options = strings(info, "SecurityOptions");
    if !options.is_empty() {
        out.line(format_args!(" Security Options:"));
    }
    for option in options {
        for pair in option.split(',') {
            match pair.split_once('=') {
                Some(("name", name)) => out.line(format_args!("  {name}")),
                Some(("profile", profile)) => out.line(format_args!("   Profile: {profile}")),
                _ => {}
            }
        }
    }
}

fn write_registries(out: &mut Page, info: &Value) {
    let Some(config) = at(info, "RegistryConfig") else {
        return;
    };
    let mut insecure: Vec<String> = Vec::new();
    if let Some(Value::Object(indexes)) = at(config, "IndexConfigs") {
        insecure.extend(indexes.values().filter(|i| !truth(i, "Secure")).map(|i| text(i, "Name").to_owned()));
        insecure.extend(strings(config, "InsecureRegistryCIDRs"));
    }
    out.list(" Insecure Registries:", "  ", &insecure);
    out.list(" Registry Mirrors:", "  ", &strings(config, "Mirrors"));
}
