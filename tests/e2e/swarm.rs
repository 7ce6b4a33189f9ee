//! Tests `docker swarm`: creating, joining and leaving a swarm, tokens, and autolock.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

const MANAGER_ADDRESS: &str = "10.77.0.11:2377";
const NO_MANAGER: &str = "This node is not a swarm manager.";

#[test]
fn swarm_is_created_joined_and_left() {
    needs!(Namespaces);
    let c = Cluster::plain(3);
    c.refused("node1 node ls", 1, NO_MANAGER);
    c.refused("node1 swarm leave", 1, "This node is not part of a swarm");

    let made = c.ok("node1 swarm init --advertise-addr 10.77.0.11");
    assert!(made.contains("docker swarm join --token SWMTKN-1-") && made.contains(" 10.77.0.11:2377"), "{made}");
    c.refused("node1 swarm init", 1, "This node is already part of a swarm.");

    let worker_token = c.ok("node1 swarm join-token -q worker");
    let manager_token = c.ok("node1 swarm join-token -q manager");
    assert_ne!(worker_token, manager_token);

    bad_tokens_and_addresses_are_refused(&c, &worker_token);
    node2_joins_as_a_worker(&c, &worker_token);
    node3_joins_with_a_rotated_token(&c, &worker_token, &manager_token);
    node3_and_the_manager_leave(&c);
}

fn bad_tokens_and_addresses_are_refused(c: &Cluster, worker_token: &str) {
    c.refused(&join_line("node2", "garbage", MANAGER_ADDRESS), 1, "invalid join token");
    c.refused(&join_line("node2", "SWMTKN-1-aa-bb", MANAGER_ADDRESS), 1, "invalid join token");
    c.refused(&join_line("node2", worker_token, "10.77.0.11:9999"), 1, "refused");

    // Use a well-formed token with the wrong secret.
    let other_last_char = if worker_token.ends_with('x') { 'y' } else { 'x' };
    let wrong = format!("{}{other_last_char}", &worker_token[..worker_token.len() - 1]);
    c.refused(&join_line("node2", &wrong, MANAGER_ADDRESS), 1, "A valid join token is necessary");
    assert_eq!(c.ok("node2 info --format {{.Swarm.LocalNodeState}}"), "inactive");
}

fn node2_joins_as_a_worker(c: &Cluster, worker_token: &str) {
    let joined = c.ok(&join_line("node2", worker_token, MANAGER_ADDRESS));
    assert_eq!(joined, "This node joined a swarm as a worker.");
    c.refused(&join_line("node2", worker_token, MANAGER_ADDRESS), 1, "already part of a swarm");
    c.refused("node2 node ls", 1, NO_MANAGER);
    c.refused("node2 swarm join-token worker", 1, NO_MANAGER);
    c.refused("node2 service ls", 1, NO_MANAGER);
}

fn node3_joins_with_a_rotated_token(c: &Cluster, worker_token: &str, manager_token: &str) {
    let rotated = c.ok("node1 swarm join-token --rotate -q worker");
    assert_ne!(rotated, worker_token);
    c.refused(&join_line("node3", worker_token, MANAGER_ADDRESS), 1, "A valid join token is necessary");
    assert_eq!(c.ok("node1 swarm join-token -q manager"), manager_token, "the other role's token stays");

    // The port is optional.
    c.ok(&join_line("node3", &rotated, "10.77.0.11"));
    c.until("node1 node ls --format {{.Status}}", |out| out == "Ready\nReady\nReady");
}

fn node3_and_the_manager_leave(c: &Cluster) {
    assert_eq!(c.ok("node3 swarm leave"), "Node left the swarm.");
    c.until("node1 node ls --format '{{.Hostname}} {{.Status}}'", |out| out.contains("node3 Down"));
    c.ok("node1 node rm node3");

    c.refused("node1 swarm leave", 1, "Use `--force` to ignore this message.");
    c.ok("node1 swarm leave --force");
    assert_eq!(c.ok("node1 info --format {{.Swarm.LocalNodeState}}"), "inactive");
    c.refused("node1 node ls", 1, NO_MANAGER);
}

fn join_line(node: &str, token: &str, address: &str) -> String {
    format!("{node} swarm join --token {token} {address}")
}

#[test]
fn tokens_and_unlock_keys_of_another_swarm_are_rejected() {
    needs!(Namespaces);
    let c = Cluster::plain(3);
    let key = init_with_autolock(&c, "node1", "10.77.0.11");
    let foreign_key = init_with_autolock(&c, "node2", "10.77.0.12");
    c.ok("node1 service create -d --name kept --replicas 0 swarmlab/tools:1.0 sleep 1000");

    // A token of node2's swarm doesn't work for node1's.
    let token = c.ok("node2 swarm join-token -q worker");
    c.refused(
        &format!("node3 swarm join --token {token} 10.77.0.11:2377"),
        1,
        "remote CA does not match fingerprint. Expected: ",
    );
    assert_eq!(c.ok("node3 info --format {{.Swarm.LocalNodeState}}"), "inactive");

    // A restart locks node1, and only its own key unlocks it.
    c.restart_daemon("node1");
    c.until("node1 info --format {{.Swarm.LocalNodeState}}", |out| out == "locked");
    c.refused("node1 service ls", 1, "Swarm is encrypted and needs to be unlocked before it can be used.");
    for wrong in [foreign_key.as_str(), "SWMKEY-1-", "garbage"] {
        let done = c.feed("node1 swarm unlock", format!("{wrong}\n").as_bytes());
        assert!(done.code == Some(1) && done.err.contains("invalid key"), "{wrong}: {done:?}");
    }
    assert_eq!(c.ok("node1 info --format {{.Swarm.LocalNodeState}}"), "locked");
    assert_eq!(c.feed("node1 swarm unlock", format!("{key}\n").as_bytes()).code, Some(0));
    c.until("node1 service ls --format {{.Name}}", |out| out == "kept");
}

/// Creates a swarm, and returns its unlock key.
fn init_with_autolock(c: &Cluster, node: &str, address: &str) -> String {
    let output = c.ok(&format!("{node} swarm init --autolock --advertise-addr {address}"));
    assert!(output.contains("SWMKEY-1-"), "{output}");
    c.ok(&format!("{node} swarm unlock-key -q"))
}

#[test]
fn settings_of_the_swarm_are_kept_and_wrong_ones_refused() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 swarm update --task-history-limit 2 --dispatcher-heartbeat 7s");
    let spec = c.ok("manager1 info --format '{{json .Swarm.Cluster.Spec}}'");
    assert!(spec.contains("\"TaskHistoryRetentionLimit\":2") && spec.contains("7000000000"), "{spec}");
    c.refused("manager1 swarm update --dispatcher-heartbeat -1s", 1, "");
    c.refused("manager1 swarm update --nonsense", 125, "unknown flag: --nonsense");
    c.refused("manager1 swarm join-token cook", 1, "unknown role cook");
}

#[test]
fn standalone_container_leaves_overlays_when_its_node_leaves() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    c.ok("manager1 network create -d overlay --attachable shop");
    c.ok("worker1 run -d --name till --network shop swarmlab/tools:1.0 sleep 1000");
    let networks = "worker1 inspect --format '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' till";
    assert_eq!(c.ok(networks), "shop");
    c.ok("worker1 swarm leave");
    assert_eq!(c.ok(networks), "");
    assert_eq!(c.ok("worker1 inspect --format {{.State.Status}} till"), "running");
}
