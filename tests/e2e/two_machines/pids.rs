//! Tests that `swarmlab node`, which has its own PID namespace, reports the PIDs of its machine.

use std::fs;
use std::time::Duration;

use lab_cluster::engine::api;
use serde_json::{Value, json};

use super::Laptops;
use crate::support::parent;

#[track_caller]
fn assert_runs(pid: &str, command: &str) {
    let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default().replace('\0', " ");
    assert!(line.trim_end().ends_with(command), "process {pid} is `{line}`");
}

#[test]
fn a_node_reports_the_pids_that_its_machine_sees() {
    let Some(laptops) = Laptops::new() else { return };
    let _node = laptops.start(1);

    laptops.ok(1, "run -d --name probe swarmlab/tools:1.0 sleep 4321");
    let pid = laptops.ok(1, "inspect -f {{.State.Pid}} probe");
    assert_runs(&pid, "sleep 4321");

    let top = laptops.ok(1, "top probe");
    let row: Vec<&str> = top.lines().nth(1).unwrap().split_whitespace().collect();
    assert_eq!((row[1], row[2].parse().ok()), (pid.as_str(), parent(pid.parse().unwrap())), "{top}");

    let request = |method, path: &str, body: Option<Value>| {
        api::call(&laptops.socket(1), method, path, body.as_ref(), Duration::from_secs(60)).unwrap()
    };
    let created = request("POST", "/containers/probe/exec", Some(json!({"Cmd": ["sleep", "4322"]})));
    let path = format!("/exec/{}", created["Id"].as_str().unwrap());
    request("POST", &format!("{path}/start"), Some(json!({"Detach": true})));
    let exec = request("GET", &format!("{path}/json"), None);
    assert_runs(&exec["Pid"].to_string(), "sleep 4322");

    // The daemon itself still finds the container's network namespace.
    let namespace = laptops.ok(1, "run --rm --network container:probe swarmlab/tools:1.0 readlink /proc/self/ns/net");
    let key = laptops.ok(1, "inspect -f {{.NetworkSettings.SandboxKey}} probe");
    assert_eq!(fs::read_link(key).unwrap().to_str(), Some(namespace.as_str()));

    laptops.ok(1, "swarm init --advertise-addr 192.168.77.1");
    laptops.ok(1, "service create -d --name task swarmlab/tools:1.0 sleep 4323");
    laptops.until(1, "service ls --format {{.Replicas}}", |out| out == "1/1");
    let task = laptops.ok(1, "service ps -q task");
    assert_runs(&laptops.ok(1, &format!("inspect -f {{{{.Status.ContainerStatus.PID}}}} {task}")), "sleep 4323");
}
