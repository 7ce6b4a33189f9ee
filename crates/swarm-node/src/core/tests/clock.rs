//! Tests of system clock jumps in a running swarm.

use swarm_manager::control_api::ControlRequest;
use swarm_manager::store::Event;

use super::services::{create_service, running};
use super::*;

const HOUR: i64 = 3_600_000_000_000;
const DAY: i64 = 24 * HOUR;

/// Starts a manager and a worker with a short heartbeat period.
async fn swarm_of_two() -> [TestNode; 2] {
    let manager = TestNode::start("manager1");
    let mut options = init_options();
    options.spec.heartbeat_period = Duration::from_millis(500);
    timeout(TIMEOUT, manager.handle.swarm_init(options)).await.unwrap().unwrap();
    let worker = TestNode::start("worker1");
    worker.join(&manager, &manager.cluster().await.root_ca.join_tokens.worker).await.unwrap();
    manager.wait_for_nodes("two ready nodes", all_ready(2)).await;
    [manager, worker]
}

#[tokio::test]
async fn clock_jumps_keep_live_nodes_ready_and_dead_nodes_are_still_detected() {
    let [manager, worker] = swarm_of_two().await;
    let mut events = manager.handle.subscribe();

    // After each jump, the swarm must still be able to start two more tasks.
    manager.clock.set(HOUR);
    let mut replicas = 2;
    create_service(&manager, replicas).await;
    running(&manager, replicas as usize).await;
    for (node, jump) in [(&worker, HOUR), (&worker, -2 * HOUR), (&manager, -2 * HOUR)] {
        node.clock.set(jump);
        replicas += 2;
        services::scale(&manager, replicas).await;
        running(&manager, replicas as usize).await;
    }

    // No node stopped being ready at any point.
    while let Ok(event) = events.try_recv() {
        if let Event::Updated { new: Object::Node(node), .. } = &*event.event {
            assert_eq!(node.status.state, NodeState::Ready, "{:?}", node.status);
        }
    }

    worker.stop().await;
    let lost = |nodes: &[Node]| nodes.iter().any(|node| node.status.state == NodeState::Down);
    manager.wait_for_nodes("the dead worker is down", lost).await;

    // The dead worker's four tasks still count as running, beside their replacements.
    running(&manager, replicas as usize + 4).await;
}

#[tokio::test]
async fn a_certificate_renewed_after_a_clock_jump_still_works_after_jumping_back() {
    let [manager, worker] = swarm_of_two().await;
    let ends = |nodes: &[Node]| nodes.iter().map(|node| node.certificate.not_after).min().unwrap();
    let first = ends(&manager.nodes().await.unwrap());
    let set = |by| [&manager, &worker].map(|node| node.clock.set(by));
    set(80 * DAY);
    let renewed = |nodes: &[Node]| ends(nodes) >= first.moved(79 * DAY);
    manager.wait_for_nodes("both have new certificates", renewed).await;
    set(-80 * DAY);
    let manager = manager.restart().await;
    let worker = worker.restart().await;
    manager.wait_for_nodes("both are back", all_ready(2)).await;
    assert!(manager.handle.control(ControlRequest::GetCluster).await.is_ok());
    worker.stop().await;
}
