//! Tests `swarmlab node` on a machine whose `daemon.json` was written for Docker Engine.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use serde_json::json;

use super::{Laptops, Node};
use crate::support::eventually;

/// Starts the first machine's node with its own view of `/etc/docker/daemon.json`, and returns what it prints.
fn start_with_file(laptops: &Laptops, contents: &str) -> (Node, String) {
    let etc = laptops.home.path().join("etc");
    fs::create_dir_all(etc.join("docker")).unwrap();
    fs::write(etc.join("docker/daemon.json"), contents).unwrap();

    let layers = format!("lowerdir={}:/etc", etc.display());
    let overlay_etc = move || {
        let none = None::<&str>;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
        Ok(mount(Some("etc"), "/etc", Some("overlay"), MsFlags::MS_RDONLY, Some(layers.as_str()))?)
    };
    let mut command = laptops.command(1, 1);
    // SAFETY: The closure only makes system calls.
    unsafe { command.pre_exec(overlay_etc) };

    let path = laptops.home.path().join("output");
    let file = File::create(&path).unwrap();
    command.args(["--label", "disk=ssd"]).stdout(file.try_clone().unwrap()).stderr(file);
    let node = Node { process: command.spawn().unwrap(), output: String::new() };

    let output = || fs::read_to_string(&path).unwrap();
    eventually("the node starts", || if output().contains("Ctrl-C") { Ok(()) } else { Err(output()) });
    (node, output())
}

#[test]
fn the_machines_file_counts_but_never_stops_the_node() {
    let Some(laptops) = Laptops::new() else { return };
    let file = json!({
        "labels": ["disk=hdd", "zone=a"], "graph": "/old", "live-restore": true, "log-driver": "journald",
        "metrics-addr": "192.0.2.1:9323",
    });
    let (node, output) = start_with_file(&laptops, &file.to_string());
    for part in ["option: graph", "\"live-restore\" is ignored", "\"log-driver\" is ignored", "metrics server"] {
        assert!(output.contains(part), "{part}: {output}");
    }
    assert_eq!(laptops.ok(1, "info -f {{.Labels}}{{.LoggingDriver}}"), "[zone=a disk=ssd]json-file");
    laptops.ok(1, "swarm init --advertise-addr 192.168.77.1");
    drop(node);

    let (_node, output) = start_with_file(&laptops, "{,}");
    assert!(output.contains("daemon.json: this would stop Docker") && output.contains("invalid character"), "{output}");
    assert_eq!(laptops.ok(1, "info -f {{.Labels}}"), "[disk=ssd]");
}
