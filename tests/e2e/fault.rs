//! Tests network faults between nodes: which traffic they block, which traffic they let through, and that traffic
//! resumes when the faults are removed. Most use the `bare` engine, because faults don't depend on what runs on
//! the nodes.
#![allow(clippy::unwrap_used)]

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::support::{Cluster, User, eventually, users};

const PORT: u16 = 8000;

/// Starts a three-node cluster named `c`, with a web server on the first node.
fn up(user: &User) {
    user.ok(&["cluster", "up", "c", "--plain", "3", "--engine", "bare"]);
    serve(user);
}

fn serve(user: &User) {
    user.sh("node1", &format!("swarmlab lab-image web --port {PORT} >/dev/null 2>&1 &"));
    eventually("the server answers", || match reaches_node1(user, "node1") {
        true => Ok(()),
        false => Err("not yet".into()),
    });
}

/// Returns whether a node can connect to node1's web server within a second. The timeout is short, so that a blocked
/// connection fails long before TCP's second SYN retransmission.
fn reaches_node1(user: &User, from: &str) -> bool {
    let line = format!("timeout 1 bash -c ': </dev/tcp/node1/{PORT}' 2>/dev/null && echo reached || true");
    user.sh(from, &line) == "reached\n"
}

fn fault(user: &User, line: &str) -> String {
    let mut args = vec!["fault", "--cluster", "c"];
    args.extend(line.split(' '));
    user.ok(&args)
}

fn refused(user: &User, line: &str, words: &str) {
    let mut args = vec!["fault", "--cluster", "c"];
    args.extend(line.split(' '));
    let output = user.run(&args);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && printed.contains(words), "as {}: {line}: {printed}", user.name());
}

#[test]
fn partitions_blocks_and_losses_apply_until_healed() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        partition_and_heal(&user);
        block_ports_and_heal(&user);
        lose_packets_and_heal(&user);
        user.ok(&["cluster", "down", "c"]);
    }
}

fn partition_and_heal(user: &User) {
    assert_eq!(fault(user, "partition node1 --from node2"), "node1 is cut off from node2\n");
    assert!(!reaches_node1(user, "node2"));
    assert!(reaches_node1(user, "node3"));

    fault(user, "partition node3 --from node1,node2");
    assert!(!reaches_node1(user, "node2"));
    assert!(!reaches_node1(user, "node3"));

    // Healing a node removes only that node from each partition.
    assert_eq!(
        fault(user, "heal node2"),
        "healed: node1 is cut off from node2\nhealed: node3 is cut off from node1, node2\nstill active: node3 is cut off from node1\n"
    );
    assert!(reaches_node1(user, "node2"));
    assert!(!reaches_node1(user, "node3"));

    fault(user, "heal");
    assert_eq!(fault(user, "ls"), "Nothing is broken.\n");
    assert!(reaches_node1(user, "node3"));
}

fn block_ports_and_heal(user: &User) {
    fault(user, "block node1 --port 8000/udp");
    assert!(reaches_node1(user, "node2"), "another protocol");

    fault(user, "block node1 --port 8000/tcp --peer node3");
    assert!(reaches_node1(user, "node2"));
    assert!(!reaches_node1(user, "node3"));

    // An outgoing block on node2 doesn't affect the server itself.
    fault(user, "block node2 --port 7946,8000 --out");
    assert!(!reaches_node1(user, "node2"));
    assert!(reaches_node1(user, "node1"));

    fault(user, "heal");
    assert!(reaches_node1(user, "node2"));
    assert!(reaches_node1(user, "node3"));
}

fn lose_packets_and_heal(user: &User) {
    assert_eq!(fault(user, "loss node3 100"), "node3: 100 % of the packets are lost\n");
    assert!(reaches_node1(user, "node2"));
    assert!(!reaches_node1(user, "node3"));
    fault(user, "heal node3");
    assert!(reaches_node1(user, "node3"));
}

#[test]
fn network_faults_survive_a_node_restart() {
    needs!(Namespaces);
    for user in users() {
        up(&user);
        fault(&user, "partition node1 --from node2");
        assert_eq!(fault(&user, "kill node1"), "node1: power cut\n");

        let output: Value = serde_json::from_str(&fault(&user, "ls --format json")).unwrap();
        assert_eq!(output["faults"], json!([{"kind": "partition", "nodes": ["node1"], "from": ["node2"]}]));
        assert_eq!(output["nodes"], json!([{"name": "node1", "paused": false}]));
        refused(&user, "block node1 --port 80", "node1 is switched off: run `swarmlab fault start node1` first");

        assert_eq!(fault(&user, "start node1"), "node1: running\n");
        serve(&user);
        assert!(!reaches_node1(&user, "node2"));
        assert!(reaches_node1(&user, "node3"));

        fault(&user, "pause node1");
        assert!(fault(&user, "heal").contains("node1: frozen; start it with `swarmlab fault start node1`"));
        fault(&user, "start node1");
        assert!(reaches_node1(&user, "node2"), "a paused node's network is healed too");
        user.ok(&["cluster", "down", "c"]);
    }
}

#[test]
fn invalid_faults_are_rejected_and_change_nothing() {
    needs!(Namespaces);
    let user = users().pop().unwrap();
    up(&user);
    refused(&user, "partition nod1", "no node `nod1` in this cluster; did you mean `node1`");
    refused(&user, "partition node1,node2,node3", "but the other side is empty");
    refused(&user, "partition node1 --from node2,node1", "node1 cannot be on both sides");
    refused(&user, "loss node1 0", "greater than 0 and at most 100");
    refused(&user, "loss node1 5 --peer node1", "--peer must be a node other than");
    refused(&user, "block node1 --port 80/tpc", "tcp");
    refused(&user, "delay node1 10 --jitter 20", "a jitter of 20 ms is more than the delay");
    assert_eq!(fault(&user, "ls"), "Nothing is broken.\n");
    user.ok(&["cluster", "down", "c"]);
}

/// Connects to node1 three times and returns the shortest time taken.
fn connect_time(user: &User) -> Duration {
    let once = || {
        let began = Instant::now();
        user.sh("node2", &format!("bash -c ': </dev/tcp/node1/{PORT}'"));
        began.elapsed()
    };
    (0..3).map(|_| once()).min().unwrap()
}

#[test]
fn delay_applies_until_healed_with_or_without_netem() {
    needs!(Namespaces);
    for user in users() {
        up(&user);

        assert_eq!(fault(&user, "delay node1 400"), "node1: outgoing packets are delayed by 400 ms\n");
        assert!(connect_time(&user) >= Duration::from_millis(400));

        // A new delay replaces the old one. With the jitter, it's at least 600 ms.
        let changed = "node1: outgoing packets are delayed by 700 ms, with 100 ms of jitter\n";
        assert_eq!(fault(&user, "delay node1 700 --jitter 100"), changed);
        assert!(connect_time(&user) >= Duration::from_millis(600));

        restart_node1_and_its_server(&user);
        assert!(connect_time(&user) >= Duration::from_millis(600), "the delay survives a restart");
        assert!(fault(&user, "ls").ends_with(changed));

        fault(&user, "heal");
        assert_eq!(fault(&user, "ls"), "Nothing is broken.\n");
        eventually("packets are no longer delayed", || match connect_time(&user) {
            short if short < Duration::from_millis(300) => Ok(()),
            long => Err(format!("{long:?}")),
        });
        user.ok(&["cluster", "down", "c"]);
    }
}

fn restart_node1_and_its_server(user: &User) {
    assert_eq!(fault(user, "kill node1"), "node1: power cut\n");
    assert_eq!(fault(user, "start node1"), "node1: running\n");
    user.sh("node1", &format!("swarmlab lab-image web --port {PORT} >/dev/null 2>&1 &"));
    eventually("the server answers again", || {
        let line = format!("timeout 5 bash -c ': </dev/tcp/node1/{PORT}' 2>/dev/null && echo reached || true");
        if user.sh("node2", &line) == "reached\n" { Ok(()) } else { Err("not yet".into()) }
    });
}

#[test]
fn a_low_path_mtu_stalls_large_overlay_responses_unless_the_network_allows_for_it() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    let listed = "worker1: the path MTU is 1400 bytes\n";
    assert_eq!(fault(&c.user, "mtu worker1 1400"), listed);

    // The fault is on the disk with the stopped playground.
    c.user.ok(&["cluster", "stop", "c"]);
    c.user.ok(&["cluster", "up", "c"]);
    assert_eq!(fault(&c.user, "ls"), listed);

    // The swarm itself keeps working, so it can start these tasks.
    let large = format!("-e PADDING={} swarmlab/web:1.0", "x".repeat(30_000));
    for (network, options) in [("usual", ""), ("narrow", "--opt com.docker.network.driver.mtu=1400")] {
        c.until("manager1 node ls --format {{.Status}}", |out| out == "Ready\nReady");
        c.ok(&format!("manager1 network create -d overlay {options} {network}"));
        for node in ["manager1", "worker1"] {
            let placement = format!("--network {network} --constraint node.hostname=={node}");
            c.ok(&format!("manager1 service create -d --name {network}-{node} {placement} {large}"));
        }
    }

    let fetch = |network: &str, from: &str, to: &str, path: &str, seconds: u32| {
        let client = c.container_of(from, &format!("{network}-{from}"));
        format!("{from} exec {client} curl -s -m {seconds} {network}-{to}{path}")
    };
    for (from, to) in [("manager1", "worker1"), ("worker1", "manager1")] {
        c.until(&fetch("usual", from, to, "/", 5), |page| page.contains("version: 1.0"));
        assert_eq!(c.docker(&fetch("usual", from, to, "/env", 2)).code, Some(28), "from {from}");
        c.until(&fetch("narrow", from, to, "/env", 20), |page| page.len() > 30_000);
    }

    assert_eq!(fault(&c.user, "heal"), format!("healed: {listed}"));
    c.until(&fetch("usual", "manager1", "worker1", "/env", 20), |page| page.len() > 30_000);
}
