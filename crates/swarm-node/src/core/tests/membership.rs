//! Tests of creating, joining and leaving a swarm, of join tokens, and of restarts.

use swarm_manager::control_api::{ControlRequest, Rotate};
use swarm_types::{NodeRole, NodeState};

use super::*;

#[tokio::test]
async fn requests_outside_a_swarm_fail_with_dockers_messages() {
    let node = TestNode::start("alone");
    let refused = node.nodes().await.unwrap_err();
    assert!(refused.message.starts_with("This node is not a swarm manager. Use \"docker swarm init\""), "{refused}");
    assert_eq!(refused.kind, NodeErrorKind::Unavailable);
    assert_eq!(node.handle.swarm_leave(false).await.unwrap_err().message, "This node is not part of a swarm");
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
}

#[tokio::test]
async fn the_first_manager_leads_and_is_ready() {
    let node = TestNode::start("manager1");
    let id = node.init().await;
    let nodes = node.wait_for_nodes("one ready node", all_ready(1)).await;
    assert_eq!(nodes[0].id, id);
    assert_eq!(nodes[0].description.as_ref().unwrap().hostname, "manager1");
    assert!(nodes[0].manager_status.as_ref().unwrap().leader);
    let info = node.handle.swarm_info().await;
    assert_eq!((info.state, info.nodes, info.managers), (LocalNodeState::Active, 1, 1));
    assert!(info.control_available);
    assert_eq!(info.node_addr, node.ip.to_string());
    let second_init = node.handle.swarm_init(init_options()).await.unwrap_err();
    assert!(second_init.message.starts_with("This node is already part of a swarm."), "{second_init}");
}

#[tokio::test]
async fn five_nodes_form_a_swarm() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let workers: Vec<TestNode> = (1..=4).map(|number| TestNode::start(&format!("worker{number}"))).collect();
    for worker in &workers {
        worker.join(&manager, &token).await.unwrap();
    }
    let nodes = manager.wait_for_nodes("five ready nodes", all_ready(5)).await;
    assert_eq!(nodes.iter().filter(|node| node.role == NodeRole::Worker).count(), 4);
    let refused = workers[0].nodes().await.unwrap_err();
    assert!(refused.message.contains("Worker nodes can't be used to view or modify cluster state."), "{refused}");
    let info = workers[0].handle.swarm_info().await;
    assert_eq!((info.state, info.control_available), (LocalNodeState::Active, false));
    assert_eq!(info.remote_managers[0].addr, manager.addr().to_string());
}

#[tokio::test]
async fn wrong_and_rotated_tokens_are_refused() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let cluster = manager.cluster().await;
    let old = cluster.root_ca.join_tokens.worker.clone();
    let joiner = TestNode::start("worker1");

    let malformed = joiner.join(&manager, &SecretString("SWMTKN-1-x".to_owned())).await.unwrap_err();
    assert_eq!(malformed.message, "invalid join token");

    // A token is `SWMTKN-1-<root digest>-<secret>`. This one has the right secret, but another root's digest.
    let (_, secret) = old.0.rsplit_once('-').unwrap();
    let foreign = SecretString(format!("SWMTKN-1-{}-{secret}", "0".repeat(50)));
    let refused = joiner.join(&manager, &foreign).await.unwrap_err();
    assert!(refused.message.starts_with("remote CA does not match fingerprint. Expected: "), "{refused}");

    let rotate = Rotate { worker_token: true, ..Rotate::default() };
    let version = cluster.meta.version;
    let spec = Box::new(cluster.spec);
    let request = ControlRequest::UpdateCluster { version, spec, rotate, fresh: None };
    manager.handle.control(request).await.unwrap();
    let refused = joiner.join(&manager, &old).await.unwrap_err();
    assert!(refused.message.ends_with("A valid join token is necessary to join this cluster"), "{refused}");
    assert_eq!(joiner.handle.swarm_info().await.state, LocalNodeState::Inactive);

    let new = manager.cluster().await.root_ca.join_tokens.worker;
    assert_ne!(new, old);
    joiner.join(&manager, &new).await.unwrap();
}

#[tokio::test]
async fn everything_survives_a_restart_of_all_nodes() {
    let manager = TestNode::start("manager1");
    let id = manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let worker_id = worker.join(&manager, &token).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;
    let manager = manager.restart().await;
    let worker = worker.restart().await;
    let nodes = manager.wait_for_nodes("two ready nodes again", all_ready(2)).await;
    assert!(nodes.iter().any(|node| node.id == id) && nodes.iter().any(|node| node.id == worker_id));
    assert_eq!(manager.cluster().await.root_ca.join_tokens.worker, token);
    assert_eq!(worker.handle.swarm_info().await.node_id, Some(worker_id));
}

#[tokio::test]
async fn a_truncated_identity_is_an_error_until_the_node_leaves_or_it_is_restored() {
    let manager = TestNode::start("manager1");
    let id = manager.init().await;
    let stopped = manager.stop().await;

    // Cut the identity file and its backup in half.
    let mut originals = Vec::new();
    for name in ["identity", "identity.previous"] {
        let file = stopped.dir.path().join("swarm").join(name);
        if file.exists() {
            let intact = std::fs::read(&file).unwrap();
            std::fs::write(&file, &intact[..intact.len() / 2]).unwrap();
            originals.push((file, intact));
        }
    }

    let broken = stopped.start();
    let info = broken.handle.swarm_info().await;
    assert_eq!(info.state, LocalNodeState::Error);
    assert!(info.error.contains("swarm/identity"), "{}", info.error);
    assert!(broken.nodes().await.unwrap_err().message.starts_with("This node is not a swarm manager. Use"));
    let second_init = broken.handle.swarm_init(init_options()).await.unwrap_err();
    assert!(second_init.message.starts_with("This node is already part of a swarm."), "{second_init}");

    // Restoring the files brings the same node back.
    let stopped = broken.stop().await;
    for (file, intact) in &originals {
        std::fs::write(file, intact).unwrap();
    }
    let back = stopped.start();
    assert_eq!(back.wait_for_nodes("the same node", all_ready(1)).await[0].id, id);

    // With corrupt files, the node can also leave the swarm and start over with a new ID.
    let stopped = back.stop().await;
    for (file, _) in &originals {
        std::fs::write(file, "{").unwrap();
    }
    let broken = stopped.start();
    broken.handle.swarm_leave(false).await.unwrap();
    assert_eq!(broken.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert_ne!(broken.init().await, id);
}

#[tokio::test]
async fn a_worker_that_leaves_is_down_and_can_rejoin() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let first = worker.join(&manager, &token).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;

    worker.handle.swarm_leave(false).await.unwrap();
    assert_eq!(worker.handle.swarm_info().await.state, LocalNodeState::Inactive);
    let is_down = |nodes: &[Node]| nodes.iter().any(|node| node.id == first && node.status.state == NodeState::Down);
    manager.wait_for_nodes("the worker down", is_down).await;

    manager.handle.control(ControlRequest::RemoveNode { node: first.to_string(), force: false }).await.unwrap();
    let second = worker.join(&manager, &token).await.unwrap();
    assert_ne!(first, second);
    manager.wait_for_nodes("two ready nodes again", all_ready(2)).await;
}

#[tokio::test]
async fn the_last_manager_leaves_by_force_only() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let refused = manager.handle.swarm_leave(false).await.unwrap_err();
    assert!(refused.message.contains("Removing the last manager erases all current state of the swarm."), "{refused}");
    manager.handle.swarm_leave(true).await.unwrap();
    assert_eq!(manager.handle.swarm_info().await.state, LocalNodeState::Inactive);
    assert!(!manager.dir.path().join("swarm").exists());
    manager.init().await;
}

#[tokio::test]
async fn a_removed_node_is_refused() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let id = worker.join(&manager, &token).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;
    manager.handle.control(ControlRequest::RemoveNode { node: id.to_string(), force: true }).await.unwrap();
    let worker = worker.restart().await;
    manager.wait_for_nodes("one node", |nodes| nodes.len() == 1).await;
    assert_ne!(worker.handle.swarm_info().await.state, LocalNodeState::Active);
}

#[tokio::test]
async fn init_on_a_port_in_use_reports_the_address_and_stays_inactive() {
    let node = TestNode::start("manager1");
    let _taken = std::net::TcpListener::bind(node.addr()).unwrap();
    let error = node.handle.swarm_init(init_options()).await.unwrap_err();
    assert!(error.message.contains(&node.addr().to_string()), "{error}");
    assert_eq!(node.handle.swarm_info().await.state, LocalNodeState::Inactive);
}
