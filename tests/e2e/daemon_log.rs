//! Tests that a daemon's log explains what went wrong, in dockerd's format and words, and gives no secret away.
#![allow(clippy::unwrap_used)]

use std::time::Duration;

use crate::support::{Cluster, within};

/// A follower waits for 10 to 20 s before it starts an election, and a split vote repeats that.
const TIMEOUT: Duration = Duration::from_secs(60);

fn log(c: &Cluster, node: &str) -> String {
    c.user.ok(&["logs", "--cluster", "c", node])
}

/// Waits until one of `nodes` has logged a line with all of `parts`.
fn await_line(c: &Cluster, nodes: &[&str], parts: &[&str]) {
    within(TIMEOUT, &format!("{nodes:?} logs {parts:?}"), || {
        let logs: String = nodes.iter().map(|node| log(c, node)).collect();
        if logs.lines().any(|line| parts.iter().all(|part| line.contains(part))) { Ok(()) } else { Err(logs) }
    });
}

#[test]
fn failed_tasks_and_refused_joins_are_logged_once_and_without_secrets() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    await_line(&c, &["manager1"], &["was successfully registered", "hostname=worker1"]);

    c.user.sh("manager1", "printf hunter2 | docker secret create password -");
    c.ok("manager1 service create -d --name broken --restart-condition none --constraint node.role==manager \
          --secret password --env PASSWORD=hunter2 swarmlab/tools:1.0 sh -c 'exit 3'");
    let failure = r#"level=error msg="fatal task error" error="task: non-zero exit (3)""#;
    await_line(&c, &["manager1"], &[failure, "task.name=broken.1."]);
    assert!(c.user.sh("manager1", "journalctl -u docker").contains(failure));
    c.ok("manager1 service rm broken");

    let token = c.ok("manager1 swarm join-token -q worker");
    let address = c.ok("manager1 info --format {{.Swarm.NodeAddr}}");
    c.ok("manager1 swarm join-token --rotate worker");
    c.ok("worker1 swarm leave");
    await_line(&c, &["manager1"], &["node left the swarm", "hostname=worker1"]);
    let refusal = "A valid join token is necessary";
    c.refused(&format!("worker1 swarm join --token {token} {address}"), 1, refusal);
    await_line(&c, &["manager1"], &["refused a node's request to join", refusal, "remote="]);
    await_line(&c, &["worker1"], &["cluster exited with error", refusal]);
    assert_eq!(c.docker(&format!("worker1 swarm join --token {address} {token}")).code, Some(1));
    await_line(&c, &["worker1"], &["/swarm/join returned error", "invalid join token"]);

    let logs = log(&c, "manager1") + &log(&c, "worker1");
    assert_eq!(logs.matches(failure).count(), 1, "{logs}");
    assert!(!logs.contains("hunter2") && !logs.contains(token.rsplit('-').next().unwrap()), "{logs}");
    let mut from_daemon = logs.lines().filter(|line| !line.contains("Z systemd: "));
    assert!(from_daemon.all(|line| line.starts_with("time=\"") && line.contains("Z\" level=")), "{logs}");
}

#[test]
fn elections_and_missed_heartbeats_are_logged() {
    needs!(Namespaces);
    let c = Cluster::one(3, 1);
    c.ok("manager1 swarm update --dispatcher-heartbeat 1s");
    await_line(&c, &["manager1"], &["became leader at term"]);

    c.user.ok(&["fault", "--cluster", "c", "block", "--port", "2377/tcp", "worker1"]);
    await_line(&c, &["worker1"], &["level=error", "heartbeat to manager {", ":2377} failed"]);
    await_line(&c, &["worker1"], &["level=error", "agent: session failed", ":2377"]);
    await_line(
        &c,
        &["manager1", "manager2", "manager3"],
        &["heartbeat failure", "NodeStatus_DOWN", "hostname=worker1"],
    );

    c.user.ok(&["fault", "--cluster", "c", "kill", "manager1"]);
    for event in ["is starting a new election at term", "became leader at term", "error sending message to peer"] {
        await_line(&c, &["manager2", "manager3"], &[event]);
    }
}
