//! Fills managers' disks at seeded points: in the log, a snapshot or the identity file.

use swarm_types::{Annotations, ConfigSpec, IdSource, NodeRole};

use super::managers::{change_role, three_managers_with};
use super::*;
use crate::storage::full_disk;

fn frequent_snapshots() -> InitOptions {
    let mut options = init_options();
    options.spec.raft.snapshot_interval = 3;
    options
}

/// Creates a config, and returns its name.
async fn write(manager: &TestNode, ids: &mut IdSource) -> Result<String, NodeError> {
    let name = format!("config-{}", ids.next_u64());
    let spec = ConfigSpec { annotations: Annotations::named(&name), data: vec![1], templating: None };
    manager.handle.control(ControlRequest::CreateConfig(Box::new(spec))).await.map(|_| name)
}

async fn until(what: &str, mut fact: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !fact().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.expect(what);
}

async fn has_stopped(node: &TestNode) -> bool {
    node.handle.swarm_info().await.state == LocalNodeState::Error
}

/// Fills and frees one manager's disk per seed, and then checks that no acknowledged config was lost.
async fn survive_full_disks(managers: &[TestNode], seeds: u64) {
    let mut acknowledged = Vec::new();
    for seed in 0..seeds {
        let mut ids = IdSource::from_seed(seed);
        let victim = &managers[seed as usize % managers.len()];

        let writes_until_full = ids.below(12);
        full_disk::allow(victim.dir.path(), writes_until_full);
        until(&format!("seed {seed}: the manager stops"), async || {
            if let Ok(config_name) = write(victim, &mut ids).await {
                acknowledged.push(config_name);
            }
            has_stopped(victim).await
        })
        .await;
        let error = victim.nodes().await.unwrap_err();
        assert!(error.message.contains("The disk is full"), "seed {seed}: {error}");

        full_disk::allow(victim.dir.path(), u64::MAX);
        until(&format!("seed {seed}: the manager resumes"), async || write(victim, &mut ids).await.is_ok()).await;
    }

    assert!(!acknowledged.is_empty());
    for name in acknowledged {
        let request = ControlRequest::GetConfig(name.clone());
        until(&name, async || managers[0].handle.control(request.clone()).await.is_ok()).await;
    }
}

#[tokio::test]
async fn the_only_manager_resumes_with_every_acknowledged_write() {
    let manager = TestNode::start("manager1");
    manager.handle.swarm_init(frequent_snapshots()).await.unwrap();
    survive_full_disks(&[manager], 20).await;
}

#[tokio::test]
async fn leaders_and_followers_resume_with_every_acknowledged_write() {
    survive_full_disks(&three_managers_with(frequent_snapshots()).await, 9).await;
}

#[tokio::test]
async fn a_promotion_finishes_once_there_is_space() {
    // The first write stores the new certificate, which has its own retries.
    for writes in 1..8 {
        let manager = TestNode::start("manager1");
        manager.init().await;
        let worker = TestNode::start("worker1");
        let id = worker.join(&manager, &manager.cluster().await.root_ca.join_tokens.worker).await.unwrap();

        full_disk::allow(worker.dir.path(), writes);
        change_role(&manager, id, NodeRole::Manager).await.unwrap();
        until(&format!("write {writes} fails"), async || has_stopped(&worker).await).await;

        full_disk::allow(worker.dir.path(), u64::MAX);
        let mut ids = IdSource::from_seed(writes);
        until(&format!("resumed after write {writes}"), async || write(&worker, &mut ids).await.is_ok()).await;
    }
}
