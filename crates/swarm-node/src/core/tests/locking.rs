//! Tests of autolock, where managers need the unlock key after a restart.

use std::path::Path;

use swarm_manager::ca::format_unlock_key;
use swarm_manager::control_api::{ControlRequest, ControlResponse, Rotate};
use swarm_types::NodeRole;

use super::managers::{change_role, three_managers};
use super::*;

/// Text that only appears in the identity file if the key is unencrypted.
const PLAINTEXT_KEY: &str = "PRIVATE KEY";

async fn unlock_key(manager: &TestNode) -> SecretString {
    match manager.handle.control(ControlRequest::GetUnlockKey).await.unwrap() {
        ControlResponse::UnlockKey(key) => SecretString(format_unlock_key(&key.0)),
        other => panic!("{other:?}"),
    }
}

async fn set_autolock(manager: &TestNode, auto_lock: bool, rotate: Rotate) {
    let cluster = manager.cluster().await;
    let spec = Box::new(ClusterSpec { auto_lock_managers: auto_lock, ..cluster.spec });
    let request = ControlRequest::UpdateCluster { version: cluster.meta.version, spec, rotate, fresh: None };
    manager.handle.control(request).await.unwrap();
}

/// Reads the identity file and its backup.
fn on_disk(dir: &Path) -> [String; 2] {
    ["identity", "identity.previous"]
        .map(|name| std::fs::read_to_string(dir.join("swarm").join(name)).unwrap_or_default())
}

async fn wait_for_identity(node: &TestNode, what: &str, wanted: impl Fn(&[String; 2]) -> bool) {
    let waiting = async {
        while !wanted(&on_disk(node.dir.path())) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, waiting)
        .await
        .unwrap_or_else(|_| panic!("the identity of {} never became {what}", node.runner.name));
}

fn is_locked(files: &[String; 2]) -> bool {
    files.iter().all(|file| file.contains("sealed") && !file.contains(PLAINTEXT_KEY))
}

fn is_plaintext(files: &[String; 2]) -> bool {
    files.iter().all(|file| file.contains(PLAINTEXT_KEY))
}

async fn unlock(node: &TestNode, key: &SecretString) -> Result<(), NodeError> {
    timeout(TIMEOUT, node.handle.swarm_unlock(key.clone())).await.unwrap()
}

#[tokio::test]
async fn a_locked_manager_waits_for_its_key_and_then_restores_its_state() {
    let manager = TestNode::start("manager1");
    let mut options = init_options();
    options.spec.auto_lock_managers = true;
    let id = timeout(TIMEOUT, manager.handle.swarm_init(options)).await.unwrap().unwrap();
    let cluster = manager.cluster().await;
    let key = unlock_key(&manager).await;
    assert!(key.0.starts_with("SWMKEY-1-"));
    let [identity_file, _backup] = on_disk(manager.dir.path());
    assert!(!identity_file.contains(PLAINTEXT_KEY));
    assert!(unlock(&manager, &key).await.unwrap_err().message.contains("swarm is not locked"));

    // After a restart, the manager refuses requests until it gets the right key.
    let manager = manager.restart().await;
    let info = manager.handle.swarm_info().await;
    assert_eq!(info.state, LocalNodeState::Locked);
    assert!(!info.control_available);
    let refused = manager.nodes().await.unwrap_err();
    assert!(refused.message.starts_with("Swarm is encrypted and needs to be unlocked"), "{refused}");
    let refused = manager.handle.swarm_init(init_options()).await.unwrap_err();
    assert!(refused.message.starts_with("This node is already part of a swarm."), "{refused}");
    let refused = manager.handle.swarm_leave(false).await.unwrap_err();
    assert!(refused.message.starts_with("Swarm is encrypted and locked."), "{refused}");

    let other = SecretString(format_unlock_key(&[7; 32]));
    for (wrong, fragment) in
        [("", "invalid key string"), ("SWMKEY-1-AAAA", "invalid key provided"), (&other.0, "provided")]
    {
        let refused = unlock(&manager, &SecretString(wrong.to_owned())).await.unwrap_err();
        assert!(refused.message.contains(fragment), "{refused}");
    }

    unlock(&manager, &key).await.unwrap();
    let nodes = manager.wait_for_nodes("the same node, ready again", all_ready(1)).await;
    assert_eq!(nodes[0].id, id);
    assert_eq!(manager.cluster().await.root_ca, cluster.root_ca);
    assert!(!on_disk(manager.dir.path()).concat().contains(PLAINTEXT_KEY), "the next start needs the key again");
}

#[tokio::test]
async fn all_managers_apply_enabling_rotating_and_disabling_autolock() {
    let mut managers = three_managers().await;
    set_autolock(&managers[0], true, Rotate::default()).await;
    for manager in &managers {
        wait_for_identity(manager, "locked", is_locked).await;
    }

    // After a rotation, only the new key unlocks a restarted manager.
    let old_key = unlock_key(&managers[0]).await;
    let old_files = on_disk(managers[2].dir.path());
    set_autolock(&managers[0], true, Rotate { unlock_key: true, ..Rotate::default() }).await;
    wait_for_identity(&managers[2], "locked with the new key", |files| {
        files.iter().all(|file| !old_files.contains(file))
    })
    .await;
    let new_key = unlock_key(&managers[0]).await;
    assert_ne!(old_key, new_key);

    let restarted = managers.pop().unwrap().restart().await;
    assert!(unlock(&restarted, &old_key).await.unwrap_err().message.contains("invalid key provided"));
    unlock(&restarted, &new_key).await.unwrap();
    restarted.wait_for_nodes("three ready managers", all_ready(3)).await;

    set_autolock(&managers[0], false, Rotate::default()).await;
    wait_for_identity(&restarted, "unencrypted", is_plaintext).await;
    let restarted = restarted.restart().await;
    restarted.wait_for_nodes("three ready managers, without a key", all_ready(3)).await;
}

#[tokio::test]
async fn a_demoted_manager_needs_no_key() {
    let mut managers = three_managers().await;
    set_autolock(&managers[0], true, Rotate::default()).await;
    let third = managers.pop().unwrap();
    wait_for_identity(&third, "locked", is_locked).await;
    let id = third.handle.swarm_info().await.node_id.unwrap();
    change_role(&managers[0], id, NodeRole::Worker).await.unwrap();
    wait_for_identity(&third, "unencrypted", is_plaintext).await;
    let third = third.restart().await;
    assert_ne!(third.handle.swarm_info().await.state, LocalNodeState::Locked);
    managers[0].wait_for_nodes("three ready nodes", all_ready(3)).await;
}

#[tokio::test]
async fn a_node_without_its_key_can_still_leave_by_force() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    set_autolock(&manager, true, Rotate::default()).await;
    wait_for_identity(&manager, "locked", is_locked).await;
    let manager = manager.restart().await;
    assert_eq!(manager.handle.swarm_info().await.state, LocalNodeState::Locked);
    manager.handle.swarm_leave(true).await.unwrap();
    assert_eq!(manager.handle.swarm_info().await.state, LocalNodeState::Inactive);
    manager.init().await;
}
