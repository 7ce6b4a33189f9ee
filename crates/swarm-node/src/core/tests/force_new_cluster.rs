//! Tests of `--force-new-cluster`: one manager forms a new cluster and the others rejoin it.

use std::collections::BTreeSet;

use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_manager::store::Event;
use swarm_types::{Annotations, SecretBytes, SecretSpec, ServiceId};

use super::managers::{reachable, three_managers};
use super::services::{create_service, running};
use super::*;

/// Returns the options that `docker swarm init --force-new-cluster` sends, with a short heartbeat period so that
/// missing nodes are detected quickly.
pub(super) fn forced(present: &ClusterSpec) -> InitOptions {
    let spec = ClusterSpec { heartbeat_period: Duration::from_millis(200), ..present.clone() };
    InitOptions { force_new_cluster: true, spec, ..init_options() }
}

pub(super) async fn force_new_cluster(manager: &TestNode) -> NodeId {
    let present = manager.handle.swarm_info().await.cluster.unwrap().spec.clone();
    timeout(TIMEOUT, manager.handle.swarm_init(forced(&present))).await.unwrap().unwrap()
}

/// Creates a secret and waits until `follower` has replicated it.
pub(super) async fn create_secret(manager: &TestNode, follower: &TestNode) {
    let mut events = follower.handle.subscribe();
    let data = SecretBytes(b"s3cr3t".to_vec());
    let spec = SecretSpec { annotations: Annotations::named("key"), data, ..SecretSpec::default() };
    manager.handle.control(ControlRequest::CreateSecret(Box::new(spec))).await.unwrap();
    while !matches!(*events.recv().await.unwrap().event, Event::Created(Object::Secret(_))) {}
}

pub(super) async fn secret_exists(manager: &TestNode) -> bool {
    manager.handle.control(ControlRequest::GetSecret("key".to_owned())).await.is_ok()
}

async fn service(manager: &TestNode) -> ServiceId {
    match manager.handle.control(ControlRequest::GetService("web".to_owned())).await.unwrap() {
        ControlResponse::Object(Object::Service(service)) => service.id,
        other => panic!("{other:?}"),
    }
}

fn one_leads_and_others_are(state: NodeState) -> impl Fn(&[Node]) -> bool {
    move |nodes| {
        let (managers, others): (Vec<&Node>, Vec<&Node>) = nodes.iter().partition(|node| node.manager_status.is_some());
        managers.len() == 1
            && managers[0].manager_status.as_ref().unwrap().leader
            && managers[0].status.state == NodeState::Ready
            && others.iter().all(|node| node.status.state == state)
    }
}

#[tokio::test]
async fn force_new_cluster_recovers_from_lost_quorum_and_the_others_rejoin() {
    let mut managers = three_managers().await;
    let created = create_service(&managers[0], 3).await;
    running(&managers[0], 3).await;
    create_secret(&managers[0], &managers[1]).await;
    let cluster = managers[0].cluster().await;

    let survivor = managers.remove(1);
    let id = survivor.handle.swarm_info().await.node_id.unwrap();
    // Stop the other two managers at the same time, so that the remaining manager never becomes leader.
    let stopped: Vec<StoppedNode> = vec![managers.remove(0).stop().await, managers.remove(0).stop().await];

    assert_eq!(force_new_cluster(&survivor).await, id);
    let nodes = survivor.wait_for_nodes("the others down", one_leads_and_others_are(NodeState::Down)).await;
    assert_eq!(nodes.len(), 3);
    assert_eq!(survivor.cluster().await.root_ca, cluster.root_ca, "the join tokens are unchanged");
    assert_eq!(survivor.cluster().await.id, cluster.id);
    assert_eq!(service(&survivor).await, created);
    assert!(secret_exists(&survivor).await);

    let tasks = async {
        while survivor.runner.running().len() < 3 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, tasks).await.expect("all tasks run on the surviving manager");

    // The two restarted managers must join the new group, even though together they are a majority of the old Raft
    // group.
    let back: Vec<TestNode> = stopped.into_iter().map(StoppedNode::start).collect();
    survivor.wait_for_nodes("three managers again", |nodes| all_ready(3)(nodes) && reachable(nodes) == 3).await;
    let leaders = |nodes: &[Node]| {
        nodes.iter().filter(|node| node.manager_status.as_ref().is_some_and(|s| s.leader)).map(|node| node.id).collect()
    };
    for manager in &back {
        let nodes = manager.wait_for_nodes("the others see three managers", |nodes| reachable(nodes) == 3).await;
        assert_eq!(BTreeSet::from([id]), leaders(&nodes));
    }
}

#[tokio::test]
async fn running_managers_join_a_forced_new_cluster() {
    let managers = three_managers().await;
    create_secret(&managers[0], &managers[2]).await;
    let id = force_new_cluster(&managers[2]).await;
    assert!(secret_exists(&managers[2]).await);
    managers[2]
        .wait_for_nodes("all managers have rejoined", |nodes| all_ready(3)(nodes) && reachable(nodes) == 3)
        .await;
    for manager in &managers {
        let leads = |nodes: &[Node]| {
            nodes.iter().any(|node| node.id == id && node.manager_status.as_ref().is_some_and(|status| status.leader))
        };
        manager.wait_for_nodes("all agree on the leader", leads).await;
    }
}

#[tokio::test]
async fn force_new_cluster_on_a_single_manager_keeps_its_state_across_a_restart() {
    let manager = TestNode::start("manager1");
    let id = manager.init().await;
    create_service(&manager, 2).await;
    let before = running(&manager, 2).await;
    let token = manager.cluster().await.root_ca.join_tokens.worker;

    assert_eq!(force_new_cluster(&manager).await, id);
    let after = running(&manager, 2).await;
    let ids = |tasks: &[swarm_types::Task]| tasks.iter().map(|task| task.id).collect::<BTreeSet<_>>();
    assert_eq!(ids(&before), ids(&after), "the tasks keep running");
    assert_eq!(manager.cluster().await.spec.heartbeat_period, Duration::from_millis(200));

    let manager = manager.restart().await;
    manager.wait_for_nodes("ready again", all_ready(1)).await;
    assert_eq!(manager.cluster().await.root_ca.join_tokens.worker, token);
    let worker = TestNode::start("worker1");
    worker.join(&manager, &token).await.unwrap();
}
