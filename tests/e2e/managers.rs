//! Tests leader failover, quorum loss and disaster recovery with three managers.
#![allow(clippy::unwrap_used)]

use std::net::Ipv4Addr;

use lab_cluster::engine::formation::{HEARTBEAT, Joiner, form_swarm};
use lab_cluster::engine::{DaemonSettings, NodePlan, Progress, Role};

use crate::support::{Cluster, CommandResult, users};

const LIST_MANAGERS: &str = "node ls --format '{{.Hostname}} {{.ManagerStatus}}'";

#[test]
fn the_first_manager_leads_a_new_swarm_despite_a_refused_join_and_an_election() {
    needs!(Namespaces);
    let c = Cluster { user: users().pop().unwrap() };
    c.user.ok(&["cluster", "up", "c", "--plain", "3", "--election-timeout", "700ms"]);
    let nodes = [1, 2, 3].map(|number| NodePlan {
        name: format!("node{number}"),
        role: Role::Manager,
        address: Ipv4Addr::new(10, 77, 0, 10 + number),
        settings: DaemonSettings::default(),
        election_timeout: None,
        max_containers: None,
    });
    let joiners = nodes.each_ref().map(|node| Joiner { node, socket: c.socket(&node.name) });

    // The first attempt ends with status 503, because node2 is already in a swarm. In the second, the leader stalls.
    c.ok("node2 swarm init");
    let mut stall_leader = |progress| {
        if progress == (Progress::Joined { node: "node3".into() }) {
            force_election(&c);
        }
    };
    form_swarm(&joiners, HEARTBEAT, &mut stall_leader).unwrap();

    let listed = c.ok(&format!("node1 {LIST_MANAGERS}"));
    assert!(listed.contains("node1 Leader") && listed.lines().count() == 3, "{listed}");
}

/// Pauses node1, the leader, until another manager has taken over.
fn force_election(c: &Cluster) {
    let seen_by_node3 = format!("node3 {LIST_MANAGERS}");
    c.until(&seen_by_node3, |out| out.matches("Reachable").count() == 2);
    c.power("node1", "pause");
    c.until(&seen_by_node3, |out| out.contains("node2 Leader") || out.contains("node3 Leader"));

    c.power("node1", "start");
    c.until(&format!("node1 {LIST_MANAGERS}"), |out| out.contains("node1 Reachable"));
}

#[test]
fn leader_fails_over_and_the_old_leader_rejoins() {
    needs!(Namespaces);
    let c = Cluster::one(3, 0);
    let list = "node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'";
    c.until(&format!("manager1 {list}"), |out| out.matches("Reachable").count() == 2);
    c.ok("manager1 service create -d --name kept --replicas 0 swarmlab/tools:1.0 sleep 1000");

    // The other two managers elect a leader, keep the old service and accept a new one.
    c.power("manager1", "kill");
    c.until(&format!("manager2 {list}"), |out| {
        let has_new_leader = out.lines().any(|line| line.ends_with("Leader") && !line.starts_with("manager1"));
        has_new_leader && out.contains("Unreachable")
    });
    assert_eq!(c.ok("manager2 service ls --format {{.Name}}"), "kept");
    c.ok("manager3 service create -d --name later --replicas 0 swarmlab/tools:1.0 sleep 1000");

    // The old leader returns as a follower, and catches up.
    c.power("manager1", "start");
    c.until(&format!("manager1 {list}"), |out| out.contains("manager1 Ready Reachable"));
    let names = c.until("manager1 service ls --format {{.Name}}", |out| out.lines().count() == 2);
    assert_eq!(names, "kept\nlater");

    // With two of three managers down, there is no quorum and writes must fail.
    c.power("manager2", "kill");
    c.power("manager3", "kill");
    let done = c.docker("manager1 service create -d --name lost --replicas 0 swarmlab/tools:1.0 sleep 1000");
    assert_eq!(done.code, Some(1), "{done:?}");
    c.power("manager2", "start");
    c.until(&format!("manager2 {list}"), |out| out.contains("Leader"));
}

#[test]
fn force_new_cluster_recovers_from_quorum_loss() {
    needs!(Namespaces);
    let c = Cluster::one(3, 0);
    let list = "node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'";
    c.until(&format!("manager1 {list}"), |out| out.matches("Reachable").count() == 2);

    // The recovery must keep a service, a secret, the join token and a setting.
    c.ok("manager1 service create -d --name web --replicas 3 swarmlab/tools:1.0 sleep 1000");
    assert_eq!(c.feed("manager1 secret create key -", b"s3cr3t").code, Some(0));
    c.until("manager2 service ls --format {{.Replicas}}", |out| out == "3/3");
    let token = c.ok("manager2 swarm join-token -q worker");
    c.ok("manager2 swarm update --task-history-limit 2");
    let limit = "manager2 info --format {{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}";
    c.until(limit, |out| out == "2");

    c.power("manager1", "kill");
    c.power("manager3", "kill");

    // A rejected `swarm init` must not damage the last remaining manager.
    c.refused("manager2 swarm init --force-new-cluster --advertise-addr 0.0.0.0", 1, "advertise address must be");
    c.refused("manager2 swarm init", 1, "This node is already part of a swarm.");

    // Use a short heartbeat period, so that the lost nodes are detected quickly. The swarm's other settings are kept.
    let made = c.ok("manager2 swarm init --force-new-cluster --dispatcher-heartbeat 1s");
    assert!(made.contains("is now a manager.") && made.contains(&token), "{made}");
    c.until(&format!("manager2 {list}"), |out| out.contains("manager2 Ready Leader"));
    assert_eq!(c.ok("manager2 secret ls --format {{.Name}}"), "key");
    assert_eq!(c.ok(limit), "2");

    // All three replicas end up on the surviving node.
    c.until(&format!("manager2 {list}"), |out| out.contains("manager1 Down") && out.contains("manager3 Down"));
    c.until("manager2 service ps -q --filter node=manager2 --filter desired-state=running web", |out| {
        out.lines().count() == 3
    });
    // As with Docker, the two tasks on the lost nodes still count as running.
    c.until("manager2 service ls --format {{.Replicas}}", |out| out == "5/3");

    // Restart the other two managers. Together they have a quorum of the old cluster, but they must join the new
    // cluster instead of reviving the old one.
    c.power("manager1", "start");
    c.power("manager3", "start");
    c.until(&format!("manager2 {list}"), |out| out.matches("Ready Reachable").count() == 2);
    c.until(&format!("manager1 {list}"), |out| out.contains("manager2 Ready Leader"));
}

#[test]
fn backup_restores_a_locked_swarm_on_another_node() {
    needs!(Namespaces);
    let c = Cluster::one(3, 1);
    c.until("manager1 node ls --format {{.ManagerStatus}}", |out| out.matches("Reachable").count() == 2);
    c.ok("manager1 swarm update --autolock");
    let key = c.ok("manager1 swarm unlock-key -q");
    assert_eq!(c.feed("manager1 secret create code -", b"4711").code, Some(0));
    c.ok("manager1 service create -d --name safe --mode global --secret code swarmlab/tools:1.0 sleep 1000");
    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "4/4");

    // A backup can be taken only from a manager that is powered off.
    expect_backup_error(&c, "take", "manager2", "`swarmlab fault kill manager2` first");
    c.power("worker1", "kill");
    expect_backup_error(&c, "take", "worker1", "worker1 isn't a manager");
    expect_backup_error(&c, "restore", "worker1", "this lab has no backup");

    // `later` is created after the backup, so the restored swarm won't have it.
    c.power("manager2", "kill");
    assert_eq!(backup(&c, "take", "manager2").code, Some(0));
    c.ok("manager1 service create -d --name later --replicas 0 swarmlab/tools:1.0 sleep 1000");
    c.power("manager1", "kill");
    c.power("manager3", "kill");

    // Restore the backup on a node whose address the worker already knows.
    assert_eq!(backup(&c, "restore", "manager3").code, Some(0));
    c.power("manager3", "start");
    c.refused("manager3 service ls", 1, "Swarm is encrypted and needs to be unlocked");
    assert_eq!(c.feed("manager3 swarm unlock", format!("{key}\n").as_bytes()).code, Some(0));
    c.ok("manager3 swarm init --force-new-cluster --dispatcher-heartbeat 1s");
    assert_eq!(c.ok("manager3 service ls --format {{.Name}}"), "safe");

    // The worker reconnects, and the tasks on both nodes get the secret.
    c.power("worker1", "start");
    for node in ["manager3", "worker1"] {
        let task = c.until(&format!("{node} ps -q --filter name=^safe"), |out| !out.is_empty());
        assert_eq!(c.ok(&format!("{node} exec {task} cat /run/secrets/code")), "4711");
    }
}

fn backup(c: &Cluster, action: &str, node: &str) -> CommandResult {
    CommandResult::of(c.user.run(&["backup", action, node, "--cluster", "c"]))
}

fn expect_backup_error(c: &Cluster, action: &str, node: &str, message: &str) {
    let done = backup(c, action, node);
    assert!(done.code == Some(2) && done.err.contains(message), "{done:?}");
}
