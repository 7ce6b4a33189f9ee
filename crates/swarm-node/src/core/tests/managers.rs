//! Tests with several managers: forwarding, leader failure, promotion and demotion.

use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_types::{NodeRole, Reachability};

use super::*;
use crate::core::identity::Identity;
use crate::transport::dial;
use crate::transport::wire::Request;

pub(super) async fn three_managers() -> Vec<TestNode> {
    three_managers_with(init_options()).await
}

pub(super) async fn three_managers_with(options: InitOptions) -> Vec<TestNode> {
    let first = TestNode::start("manager1");
    timeout(TIMEOUT, first.handle.swarm_init(options)).await.unwrap().unwrap();
    let token = first.cluster().await.root_ca.join_tokens.manager;
    let mut managers = vec![first];
    for number in 2..=3 {
        let manager = TestNode::start(&format!("manager{number}"));
        manager.join(&managers[0], &token).await.unwrap();
        managers.push(manager);
    }
    managers[0].wait_for_nodes("three ready managers", |nodes| all_ready(3)(nodes) && reachable(nodes) == 3).await;
    managers
}

pub(super) fn reachable(nodes: &[Node]) -> usize {
    let reachable = |node: &&Node| {
        node.manager_status.as_ref().is_some_and(|status| status.reachability == Reachability::Reachable)
    };
    nodes.iter().filter(reachable).count()
}

/// Changes a node's role like `docker node promote` and `demote`, retrying on a version conflict.
pub(super) async fn change_role(manager: &TestNode, id: NodeId, role: NodeRole) -> Result<(), NodeError> {
    loop {
        let node = manager.nodes().await?.into_iter().find(|node| node.id == id).unwrap();
        let mut spec = node.spec.clone();
        spec.desired_role = role;
        let request = ControlRequest::UpdateNode { node: id.to_string(), version: node.meta.version, spec };
        match manager.handle.control(request).await {
            Err(error) if error.kind == NodeErrorKind::OutOfSequence => {}
            other => return other.map(drop),
        }
    }
}

#[tokio::test]
async fn followers_forward_requests_and_elect_a_new_leader() {
    let mut managers = three_managers().await;
    // A follower forwards the request to the leader.
    let nodes = managers[2].nodes().await.unwrap();
    assert_eq!(reachable(&nodes), 3);

    let dead = managers.remove(0);
    dead.handle.shutdown().await;
    drop(dead);
    let has_new_leader = |nodes: &[Node]| {
        nodes.iter().filter(|node| node.manager_status.as_ref().is_some_and(|status| status.leader)).count() == 1
            && reachable(nodes) == 2
    };

    // An election only delays a request.
    while !has_new_leader(&managers[0].nodes().await.unwrap()) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    managers[1].wait_for_nodes("the other manager sees the new leader", has_new_leader).await;
}

#[tokio::test]
async fn a_manager_that_has_just_lost_its_quorum_holds_a_request_and_then_refuses_it() {
    let mut managers = three_managers().await;
    let last = managers.remove(0);
    for manager in managers {
        manager.stop().await;
    }
    let steps_down = async {
        while last.handle.swarm_info().await.error.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, steps_down).await.unwrap();

    let mut request = std::pin::pin!(last.nodes());
    assert!(timeout(Duration::from_millis(200), &mut request).await.is_err(), "an election might still succeed");
    let refusal = timeout(TIMEOUT, request).await.unwrap().unwrap_err();
    assert_eq!(refusal.message, swarm_manager::manager::NO_LEADER);
}

#[tokio::test]
async fn a_request_to_an_unresponsive_leader_is_answered_by_its_successor() {
    let mut managers = three_managers().await;
    let dead = managers.remove(0).stop().await;
    // Simulate a powered-off host with a listener that accepts connections and never responds.
    let _silent = std::net::TcpListener::bind((dead.ip, dead.port)).unwrap();
    let answered = async {
        while let Err(error) = managers[0].nodes().await {
            assert_eq!(error.message, swarm_manager::manager::NO_LEADER);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    // The answer must come before the 10-second connection timeout.
    timeout(Duration::from_secs(8), answered).await.unwrap();
}

#[tokio::test]
async fn a_worker_is_promoted_and_demoted() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let id = worker.join(&manager, &token).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;

    change_role(&manager, id, NodeRole::Manager).await.unwrap();
    manager.wait_for_nodes("two managers", |nodes| reachable(nodes) == 2).await;
    worker.wait_for_nodes("the new manager answering", |nodes| nodes.len() == 2).await;

    // Keep a copy of the node's manager certificate, to try it again after the demotion.
    let (identity, _) = Identity::load(&worker.dir.path().join("swarm")).unwrap();
    let manager_credentials = identity.unwrap().credentials().unwrap();
    let request_as_manager = async || {
        let mut connection = dial(&manager.addr().to_string(), manager_credentials.client.clone()).await.unwrap();
        connection.ask::<ControlResponse>(Request::Control(Box::new(ControlRequest::GetCluster)), 0).await.unwrap()
    };
    assert!(request_as_manager().await.is_ok(), "the certificate works while the node is a manager");

    change_role(&manager, id, NodeRole::Worker).await.unwrap();
    manager.wait_for_nodes("one manager", |nodes| reachable(nodes) == 1 && all_ready(2)(nodes)).await;
    let stops_managing = async {
        while worker.nodes().await.is_ok() || worker.handle.swarm_info().await.cluster.is_some() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, stops_managing).await.unwrap();
    assert!(worker.nodes().await.unwrap_err().message.contains("Worker nodes can't be used"));
    assert!(!worker.dir.path().join("swarm/raft").exists());

    let refused = request_as_manager().await.unwrap_err();
    assert!(refused.message.contains("certificate of a former manager"), "{refused:?}");
}

#[tokio::test]
async fn a_demoted_manager_becomes_a_worker_immediately() {
    let managers = three_managers().await;
    let id = managers[2].handle.swarm_info().await.node_id.unwrap();
    change_role(&managers[0], id, NodeRole::Worker).await.unwrap();
    let is_worker = async {
        while managers[2].handle.swarm_info().await.cluster.is_some() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    // The node must become a worker promptly, without first waiting 30 seconds to conclude that it is missing from the
    // Raft group.
    timeout(Duration::from_secs(10), is_worker).await.unwrap();
}

#[tokio::test]
async fn the_last_manager_is_not_demoted() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let nodes = manager.wait_for_nodes("one ready node", all_ready(1)).await;
    assert!(change_role(&manager, nodes[0].id, NodeRole::Worker).await.is_err());
}

#[tokio::test]
async fn a_manager_that_restarts_comes_back_into_the_group() {
    let mut managers = three_managers().await;
    let last = managers.pop().unwrap().restart().await;
    managers[0].wait_for_nodes("three again", |nodes| all_ready(3)(nodes) && reachable(nodes) == 3).await;
    last.wait_for_nodes("the restarted manager sees three nodes", |nodes| nodes.len() == 3).await;
}
