//! Handlers for the engine itself: ping, version, info and disk usage.

use container_engine::logging::driver_or_default;
use container_engine::{EngineConfig, LocalState};
use docker_api::ApiVersion;
use docker_api::query::DiskUsage;
use http::{HeaderValue, Method, StatusCode};
use serde_json::{Value, json};
use swarm_types::{Cidr, LocalNodeState, SwarmInfo};

use crate::call::Call;
use crate::convert::swarm::cluster_info;
use crate::reply::{self, Result};

/// The engine version that the API reports. It is swarmlab's version rather than a Docker version.
pub const ENGINE_VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-swarmlab");

/// The warnings of a node that can't enforce resource limits.
const NO_LIMITS: &[&str] = &[
    "WARNING: No memory limit support",
    "WARNING: No cpu cfs quota support",
    "WARNING: No cpu shares support",
    "WARNING: No cpuset support",
    "WARNING: No pids limit support",
    "WARNING: limits are accepted but not enforced: this node has no cgroup delegation",
];

/// `GET /_ping` and `HEAD /_ping`
pub(crate) async fn ping(call: &Call) -> Result {
    let swarm = call.api.swarm.info().await;
    let state = match swarm.state {
        LocalNodeState::Active if swarm.control_available => "active/manager",
        LocalNodeState::Active => "active/worker",
        other => other.as_str(),
    };
    let mut answer = if call.parts.method == Method::HEAD { reply::empty(StatusCode::OK) } else { reply::text("OK") };
    let headers = answer.headers_mut();
    headers.insert("Swarm", HeaderValue::from_static(state));
    headers.insert("Builder-Version", HeaderValue::from_static("1"));
    headers.insert("Cache-Control", HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert("Pragma", HeaderValue::from_static("no-cache"));
    Ok(answer)
}

/// `GET /version`
pub(crate) fn version() -> reply::Answer {
    let kernel = kernel_version();
    let details = json!({
        "ApiVersion": ApiVersion::MAX.to_string(), "Arch": go_arch(), "BuildTime": "", "Experimental": "false",
        "GitCommit": "", "GoVersion": "", "KernelVersion": kernel, "MinAPIVersion": ApiVersion::MIN.to_string(), "Os": "linux",
    });

    reply::json(json!({
        "Platform": {"Name": "swarmlab"},
        "Components": [{"Name": "Engine", "Version": ENGINE_VERSION, "Details": details}],
        "Version": ENGINE_VERSION,
        "ApiVersion": ApiVersion::MAX.to_string(),
        "MinAPIVersion": ApiVersion::MIN.to_string(),
        "GitCommit": "",
        "GoVersion": "",
        "Os": "linux",
        "Arch": go_arch(),
        "KernelVersion": kernel,
    }))
}

pub(crate) fn kernel_version() -> String {
    nix::sys::utsname::uname().map(|name| name.release().to_string_lossy().into_owned()).unwrap_or_default()
}

fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// `GET /info`
pub(crate) async fn info(call: &Call) -> Result {
    let swarm = call.api.swarm.info().await;
    let mut shown = runtime_info(call);
    if let Value::Object(shown) = &mut shown
        && let Value::Object(more) = node_info(call, &swarm)
    {
        shown.extend(more);
    }
    Ok(reply::json(shown))
}

/// Returns the first part of `docker info`: the containers, the drivers and the limits that can be enforced.
fn runtime_info(call: &Call) -> Value {
    let engine = &call.api.engine;
    let states = engine.count();
    let count = |state| states.iter().filter(|other| **other == state).count();
    let enforces_limits = engine.runtime().enforces_limits();
    let config = engine.config();

    json!({
        "ID": call.api.engine_id(),
        "Containers": states.len(),
        "ContainersRunning": count(LocalState::Running),
        "ContainersPaused": count(LocalState::Paused),
        "ContainersStopped": count(LocalState::Stopped),
        "Images": engine.runtime().images().list().len(),
        "Driver": "overlay2",
        "DriverStatus": [["Backing Filesystem", "overlayfs"], ["Userxattr", engine.runtime().is_confined().to_string()]],
        "Plugins": {
            "Volume": ["local"], "Network": ["bridge", "host", "null", "overlay"], "Authorization": null,
            "Log": ["gelf", "json-file", "local", "syslog"],
        },
        "MemoryLimit": engine.runtime().enforces_memory_limits(),
        "SwapLimit": engine.runtime().enforces_swap_limits(),
        "CpuCfsPeriod": enforces_limits,
        "CpuCfsQuota": enforces_limits,
        "CPUShares": enforces_limits,
        "CPUSet": engine.runtime().enforces_cpusets(),
        "PidsLimit": enforces_limits,
        "IPv4Forwarding": true, "Debug": config.debug,
        "NFd": 0, "OomKillDisable": false, "NGoroutines": 0,
        "SystemTime": docker_api::time::UnixTime::from_nanos(i128::from(container_runtime::now_nanos())).to_string(),
        "LoggingDriver": driver_or_default(&config.log.name),
        "CgroupDriver": if enforces_limits { "cgroupfs" } else { "none" },
        "CgroupVersion": if std::path::Path::new("/sys/fs/cgroup/cgroup.controllers").exists() { "2" } else { "1" },
    })
}

/// Returns the rest of `docker info`: the machine, the daemon's configuration and the swarm.
fn node_info(call: &Call, swarm: &SwarmInfo) -> Value {
    let engine = &call.api.engine;
    let config = engine.config();
    let offer = &config.offer;
    let generic: Vec<Value> = offer.generic.iter().map(crate::convert::service::generic).collect();
    let limit_warnings = if engine.runtime().enforces_limits() { &[] } else { NO_LIMITS };
    let mut warnings: Vec<String> = limit_warnings.iter().map(|line| (*line).to_owned()).collect();
    warnings.extend(config.warnings.iter().map(|warning| format!("WARNING: {warning}")));
    let mut security = vec!["name=seccomp,profile=builtin", "name=cgroupns"];
    if engine.rootless() {
        security.push("name=rootless");
    }

    let mut shown = json!({
        "NEventsListener": 0,
        "KernelVersion": kernel_version(),
        "OperatingSystem": operating_system(),
        "OSVersion": "",
        "OSType": "linux",
        "Architecture": std::env::consts::ARCH,
        "IndexServerAddress": "",
        "RegistryConfig": registry_config(&config),
        "NCPU": container_engine::processors(),
        "MemTotal": container_engine::memory_bytes(),
        "GenericResources": if generic.is_empty() { Value::Null } else { json!(generic) },
        "DockerRootDir": call.api.data_root,
        "HttpProxy": "", "HttpsProxy": "", "NoProxy": "",
        "Name": call.api.hostname,
        "Labels": offer.labels,
        "ExperimentalBuild": false,
        "ServerVersion": ENGINE_VERSION,
        "Runtimes": {"runc": {"path": "swarmlab"}},
        "DefaultRuntime": "runc",
        "Swarm": swarm_section(swarm),
        "LiveRestoreEnabled": config.live_restore,
        "Isolation": "",
        "InitBinary": "swarmlab-init",
        "ContainerdCommit": {"ID": ""}, "RuncCommit": {"ID": ""}, "InitCommit": {"ID": ""},
        "SecurityOptions": security,
        "CDISpecDirs": [],
        "Warnings": warnings,
    });

    if !config.networks.pools.is_empty() {
        let pools = config.networks.pools.iter().map(|pool| json!({"Base": pool.base(), "Size": pool.size()}));
        shown["DefaultAddressPools"] = pools.collect();
    }
    shown
}

fn registry_config(config: &EngineConfig) -> Value {
    let registries = config.registries.clone().unwrap_or_default();
    let mirrors: Vec<String> = registries.mirrors.iter().map(|url| format!("{}/", url.trim_end_matches('/'))).collect();

    // Registries on the loopback interface never need TLS.
    let mut ranges = vec!["::1/128".to_owned(), "127.0.0.0/8".to_owned()];
    let mut indexes = json!({});
    for name in registries.insecure {
        match name.parse::<Cidr>() {
            Ok(range) => ranges.push(range.network().to_string()),
            Err(_) => indexes[&name] = json!({"Name": name, "Mirrors": [], "Secure": false, "Official": false}),
        }
    }
    indexes["docker.io"] = json!({"Name": "docker.io", "Mirrors": mirrors, "Secure": true, "Official": true});
    json!({"InsecureRegistryCIDRs": ranges, "IndexConfigs": indexes, "Mirrors": mirrors})
}

fn swarm_section(swarm: &SwarmInfo) -> Value {
    let remotes: Vec<Value> = swarm
        .remote_managers
        .iter()
        .map(|peer| json!({"NodeID": peer.node_id.to_string(), "Addr": peer.addr}))
        .collect();
    let mut shown = json!({
        "NodeID": swarm.node_id.map(|id| id.to_string()).unwrap_or_default(),
        "NodeAddr": swarm.node_addr,
        "LocalNodeState": swarm.state.as_str(),
        "ControlAvailable": swarm.control_available,
        "Error": swarm.error,
        "RemoteManagers": if remotes.is_empty() { Value::Null } else { json!(remotes) },
    });

    if swarm.control_available {
        shown["Nodes"] = json!(swarm.nodes);
        shown["Managers"] = json!(swarm.managers);
        if let Some(cluster) = &swarm.cluster {
            shown["Cluster"] = cluster_info(cluster).build();
        }
    }
    shown
}

fn operating_system() -> String {
    let text = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = text.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.map(|name| name.trim_matches('"').to_owned()).unwrap_or_else(|| "Linux".into())
}

/// Derives an engine ID that is stable across restarts.
pub(crate) fn node_identity(hostname: &str, root: &str) -> String {
    use sha2::{Digest, Sha256};
    let hex = format!("{:.32}", hex::encode(Sha256::digest(format!("{hostname}\n{root}"))));
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

/// `GET /system/df`
pub(crate) fn disk_usage(call: &Call) -> Result {
    let DiskUsage { kinds } = call.query()?;
    if let Some(bad) =
        kinds.iter().find(|kind| !["container", "image", "volume", "build-cache"].contains(&kind.as_str()))
    {
        return Err(reply::ApiError::bad_request(format!("unknown object type: {bad}")));
    }

    let wants = |kind: &str| kinds.is_empty() || kinds.iter().any(|wanted| wanted == kind);
    let images = call.api.engine.runtime().images().list();
    let size = super::prune::layers_size(&images);
    let mut shown =
        json!({"LayersSize": size, "Images": null, "Containers": null, "Volumes": null, "BuildCache": null});

    if wants("image") {
        let mut lines = super::images::summaries(call, &images);
        super::prune::add_shared(&images, &mut lines);
        shown["Images"] = json!(lines);
    }
    if wants("container") {
        shown["Containers"] = json!(super::containers::summaries(call, true));
    }
    if wants("volume") {
        shown["Volumes"] = json!(super::volumes::disk_usage(call));
    }
    if call.version >= ApiVersion::DOCKER_29 {
        add_totals(&mut shown);
    }
    Ok(reply::json(shown))
}

/// Adds the fields of Docker 29. Their items are there without `verbose` too.
fn add_totals(shown: &mut Value) {
    /// Returns an item's size, and whether it's in use.
    type Measure = fn(&Value) -> (i64, bool);
    fn bytes(value: &Value) -> i64 {
        value.as_i64().unwrap_or(0).max(0)
    }
    let kinds: [(&str, &str, Measure); 3] = [
        ("Images", "ImageUsage", |one| {
            (bytes(&one["Size"]) - bytes(&one["SharedSize"]), bytes(&one["Containers"]) > 0)
        }),
        ("Containers", "ContainerUsage", |one| {
            (bytes(&one["SizeRw"]), ["running", "paused", "restarting"].iter().any(|state| one["State"] == *state))
        }),
        ("Volumes", "VolumeUsage", |one| (bytes(&one["UsageData"]["Size"]), bytes(&one["UsageData"]["RefCount"]) > 0)),
    ];

    for (list, key, measure) in kinds {
        let Some(items) = shown[list].as_array() else { continue };
        let sizes = Vec::from_iter(items.iter().map(measure));
        // Images share layers.
        let total =
            if list == "Images" { bytes(&shown["LayersSize"]) } else { sizes.iter().map(|(size, _)| size).sum() };
        shown[key] = json!({
            "ActiveCount": sizes.iter().filter(|(_, is_used)| *is_used).count(),
            "TotalCount": items.len(),
            "Reclaimable": sizes.iter().filter(|(_, is_used)| !is_used).map(|(size, _)| size).sum::<i64>(),
            "TotalSize": total,
            "Items": items,
        });
    }
}
