//! Tests that a node's daemon treats `/etc/docker/daemon.json` and signals as dockerd does.
#![allow(clippy::unwrap_used)]

use serde_json::json;

use crate::support::{Cluster, eventually};

const TOOLS: &str = "swarmlab/tools:1.0";
const FILE: &str = "/etc/docker/daemon.json";
/// A command that exits with code 7 on SIGUSR1, and ignores SIGTERM because it's PID 1.
const POLITE: &str = "sh -c 'trap \"exit 7\" USR1; echo ready; sleep 1000 & wait'";

fn write(c: &Cluster, node: &str, contents: impl std::fmt::Display) {
    c.user.sh(node, &format!("mkdir -p /etc/docker && rm -f {FILE} && cat >{FILE} <<'END'\n{contents}\nEND"));
}

fn restart(c: &Cluster, node: &str) {
    c.user.sh(node, "systemctl restart docker");
}

fn fail_to_restart(c: &Cluster, node: &str) {
    c.user.sh(node, "! systemctl restart docker");
}

fn reload(c: &Cluster, node: &str) {
    c.user.sh(node, "systemctl reload docker");
}

fn await_log(c: &Cluster, node: &str, is_wanted: impl Fn(&str) -> bool) {
    eventually("the daemon logs a line", || {
        let log = c.user.ok(&["logs", "--cluster", "c", node]);
        if log.lines().any(&is_wanted) { Ok(()) } else { Err(log) }
    });
}

#[test]
fn sigterm_stops_containers_and_their_policies_bring_them_back() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 network create -d overlay --attachable shared");
    c.ok(&format!("manager1 service create -d --name web --restart-delay 0s --stop-signal USR1 {TOOLS} {POLITE}"));
    for (name, flags) in [
        ("never", "--restart no"),
        ("always", "--restart always -v /var/run/docker.sock:/var/run/docker.sock"),
        ("unless", "--restart unless-stopped"),
        ("overlay", "--restart unless-stopped --network shared"),
        ("stopped", "--restart unless-stopped"),
        ("removed", "--rm"),
        ("stubborn", "--stop-signal TERM --stop-timeout 1"),
    ] {
        let signal = if flags.contains("--stop-signal") { "" } else { "--stop-signal USR1" };
        c.ok(&format!("manager1 run -d --name {name} {signal} {flags} {TOOLS} {POLITE}"));
        c.until(&format!("manager1 logs {name}"), |out| out == "ready");
    }
    c.ok("manager1 stop stopped");
    c.until("manager1 service logs --raw web", |out| out == "ready");
    let task = c.ok("manager1 service ps -q web");

    restart(&c, "manager1");
    let state = "manager1 inspect -f '{{.State.Status}} {{.State.ExitCode}} {{.RestartCount}}'";
    let states = c.ok(&format!("{state} never stubborn stopped always unless"));
    assert_eq!(states, "exited 7 0\nexited 137 0\nexited 7 0\nrunning 0 0\nrunning 0 0");
    c.until("manager1 logs unless", |out| out == "ready\nready");
    c.refused("manager1 container inspect removed", 1, "No such container");
    c.until("manager1 inspect -f {{.State.Status}} overlay", |out| out == "running");
    assert_eq!(c.ok("manager1 exec always curl -s --unix-socket /var/run/docker.sock http://docker/_ping"), "OK");

    c.until("manager1 service ps -q -f desired-state=running web", |out| !out.is_empty() && out != task);
    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1");
    assert_eq!(c.ok(&format!("manager1 inspect -f {{{{.Status.Err}}}} {task}")), "task: non-zero exit (7)");
}

#[test]
fn live_restore_keeps_containers_and_rules_out_swarm_mode() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let refusal = "--live-restore daemon configuration is incompatible with swarm mode";
    write(&c, "manager1", json!({"live-restore": true}));
    fail_to_restart(&c, "manager1");
    await_log(&c, "manager1", |line| line.ends_with(&format!("failed to start cluster component: {refusal}")));

    write(&c, "manager1", "");
    restart(&c, "manager1");
    c.ok("manager1 swarm leave --force");
    write(&c, "manager1", json!({"live-restore": true}));
    reload(&c, "manager1");
    c.until("manager1 info -f {{.LiveRestoreEnabled}}", |out| out == "true");
    c.refused("manager1 swarm init", 1, refusal);

    c.ok(&format!("manager1 run -d --name kept {TOOLS} sleep 1000"));
    let state = "manager1 inspect -f '{{.State.Running}} {{.State.StartedAt}}' kept";
    let before = c.ok(state);
    restart(&c, "manager1");
    assert_eq!(c.ok(state), before);
}

#[test]
fn labels_resources_and_log_defaults_reach_tasks_and_containers() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    let needs = "--constraint engine.labels.disk==ssd --generic-resource printer=2";
    c.ok(&format!("manager1 service create -d --name print {needs} {TOOLS} sleep 1000"));
    let file = json!({
        "labels": ["disk=ssd"], "node-generic-resources": ["printer=2"], "log-driver": "local",
        "log-opts": {"max-size": "10m", "max-file": "3"}, "metrics-addr": "0.0.0.0:9400", "data-root": "/srv/docker",
    });
    write(&c, "worker1", file);
    restart(&c, "worker1");

    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1");
    let format = "'{{.HostConfig.LogConfig.Type}} {{.HostConfig.LogConfig.Config}}'";
    let log_of = |id: String| c.ok(&format!("worker1 inspect -f {format} {id}"));
    let created = |flags: &str| log_of(c.ok(&format!("worker1 create {flags} {TOOLS} true")));
    assert_eq!(log_of(c.ok("worker1 ps -q")), "local map[max-file:3 max-size:10m]");
    assert_eq!(created("--log-opt max-file=5"), "local map[max-file:5 max-size:10m]");
    assert_eq!(created("--log-driver json-file"), "json-file map[]");
    assert!(c.user.sh("manager1", "curl -s worker1:9400/metrics").contains("engine_daemon"));

    let info = c.docker("worker1 info");
    let warning = format!("{FILE}: \"data-root\" is ignored");
    assert!(info.out.contains("Logging Driver: local") && info.err.contains(&warning), "{info:?}");
    await_log(&c, "worker1", |line| line.contains(&warning.replace('"', "\\\"")));
    c.user.sh("worker1", "test ! -e /srv/docker");
}

#[test]
fn network_defaults_shape_new_networks_and_the_default_bridge() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let mtu = |bytes: &str| json!({"com.docker.network.driver.mtu": bytes});
    let file = json!({
        "bip": "10.200.0.9/24", "mtu": 1400, "dns": ["192.0.2.53"], "dns-search": ["example.test"],
        "default-address-pools": [{"base": "10.200.0.0/16", "size": 24}],
        "default-network-opts": {"bridge": mtu("1300"), "overlay": mtu("1250")},
    });
    write(&c, "manager1", file);
    restart(&c, "manager1");

    let run = |flags: &str, command: &str| c.ok(&format!("manager1 run --rm {flags} {TOOLS} {command}"));
    let addresses = "manager1 network inspect -f '{{range .IPAM.Config}}{{.Subnet}} {{.Gateway}}{{end}}'";
    c.ok("manager1 network create own");
    c.ok("manager1 network create -d overlay --attachable shared");
    assert_eq!(c.ok(&format!("{addresses} bridge own")), "10.200.0.0/24 10.200.0.9\n10.200.1.0/24 10.200.1.1");
    for (network, mtu) in [("bridge", "1400"), ("own", "1300"), ("shared", "1200")] {
        assert_eq!(run(&format!("--network {network}"), "cat /sys/class/net/eth0/mtu"), mtu);
    }
    assert_eq!(run("--add-host node:host-gateway", "grep -w node /etc/hosts"), "10.200.0.9\tnode");
    run("", "ping -c 1 10.200.0.9");
    assert!(run("", "cat /etc/resolv.conf").contains("nameserver 192.0.2.53\nsearch example.test\n"));
    assert!(run("--dns 192.0.2.1", "cat /etc/resolv.conf").contains("nameserver 192.0.2.1\nsearch example.test\n"));
    assert!(c.ok("manager1 info").contains("Base: 10.200.0.0/16, Size: 24"));

    // The default bridge can't take another network's addresses.
    write(&c, "manager1", json!({"bip": "10.200.1.1/24"}));
    fail_to_restart(&c, "manager1");
    await_log(&c, "manager1", |line| line.ends_with("Pool overlaps with other one on this address space"));
    write(&c, "manager1", json!({"default-address-pools": [{"base": "10.200.0.0/24", "size": 26}]}));
    restart(&c, "manager1");
    assert_eq!(c.ok(&format!("{addresses} bridge")), "10.200.0.0/26 10.200.0.1");
}

#[test]
fn a_reload_applies_labels_and_registries_unless_the_file_is_invalid() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    c.ok("manager1 run -d -p 5000:5000 swarmlab/registry:1.0");
    c.ok(&format!("manager1 tag {TOOLS} 127.0.0.1:5000/library/mirrored"));
    c.until("manager1 push 127.0.0.1:5000/library/mirrored", |_| true);

    let mirrors = ["https://192.0.2.1", "http://manager1:5000"];
    let file = json!({"labels": ["zone=a"], "debug": true, "registry-mirrors": mirrors, "log-driver": "local"});
    write(&c, "worker1", file);
    c.refused("worker1 pull mirrored", 1, "swarmlab is offline");
    reload(&c, "worker1");
    let settings = "worker1 info -f '{{.Labels}} {{.Debug}} {{.RegistryConfig.Mirrors}} {{.LoggingDriver}}'";
    let reloaded = c.until(settings, |out| out == "[zone=a] true [http://manager1:5000/] json-file");
    c.until("manager1 node inspect -f {{.Description.Engine.Labels}} worker1", |out| out == "map[zone:a]");
    c.ok("worker1 pull mirrored");
    c.refused("worker1 pull missing", 1, "swarmlab is offline");
    await_log(&c, "worker1", |line| line.contains("can't use https://192.0.2.1"));
    await_log(&c, "worker1", |line| line.to_lowercase().contains("debug"));

    write(&c, "worker1", r#"{"labels": ["zone=b"],}"#);
    reload(&c, "worker1");
    await_log(&c, "worker1", |line| line.contains("Error reloading configuration"));
    assert_eq!(c.ok(settings), reloaded);

    write(&c, "worker1", json!({"insecure-registries": ["manager1:5000"]}));
    // Labs of earlier releases couldn't reload.
    c.ok("worker1 pull manager1:5000/library/mirrored");
    reload(&c, "worker1");
    c.until("worker1 info", |out| out.contains("Insecure Registries:\n  manager1:5000\n"));
}

#[test]
fn an_unusable_file_stops_the_daemon_with_the_message_that_validate_prints() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let validate = || c.user.sh("manager1", "dockerd --validate 2>&1; echo $?").trim().to_owned();
    assert_eq!(validate(), "configuration OK\n0");

    write(&c, "manager1", r#"{"debug": true,}"#);
    let prefix = format!("unable to configure the Docker daemon with file {FILE}");
    let message = format!("{prefix}: invalid JSON: invalid character '}}' looking for beginning of object key string");
    assert_eq!(validate(), format!("{message}\n1"));
    fail_to_restart(&c, "manager1");
    await_log(&c, "manager1", |line| line.ends_with(&message));

    write(&c, "manager1", "");
    restart(&c, "manager1");
    for (command, reason) in [
        ("mkfifo", "not a regular file"),
        ("head -c 70000 /dev/zero >", "the file is larger than swarmlab's limit of 64 KiB"),
        ("ln -s /proc/1/root/etc/hostname", "too many symbolic links encountered"),
    ] {
        c.user.sh("manager1", &format!("rm {FILE} && {command} {FILE}"));
        reload(&c, "manager1");
        await_log(&c, "manager1", |line| line.contains(&format!("{prefix}: open {FILE}: {reason}")));
    }
}
