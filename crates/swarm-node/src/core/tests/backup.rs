//! Tests of restoring a swarm from a copy of a stopped manager's `swarm` directory. An incomplete copy is rejected and
//! left untouched.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use swarm_types::NodeRole;

use super::force_new_cluster::{create_secret, force_new_cluster, forced, secret_exists};
use super::managers::{change_role, reachable, three_managers, three_managers_with};
use super::*;

/// The files in a `swarm` directory, keyed by relative path.
type Backup = BTreeMap<PathBuf, Vec<u8>>;

fn read(state_dir: &Path) -> Backup {
    let top = state_dir.join("swarm");
    let mut files = Backup::new();
    let mut folders = vec![top.clone()];
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else {
                files.insert(path.strip_prefix(&top).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    files
}

fn write(backup: &Backup, state_dir: &Path) {
    let top = state_dir.join("swarm");
    let _ = fs::remove_dir_all(&top);
    for (path, content) in backup {
        fs::create_dir_all(top.join(path).parent().unwrap()).unwrap();
        fs::write(top.join(path), content).unwrap();
    }
}

/// Starts a node on a new machine from `backup`.
fn restored(backup: &Backup) -> TestNode {
    let dir = TempDir::new().unwrap();
    let ip = own_ip();
    write(backup, dir.path());
    start_at(dir, (ip, own_port(ip)), "spare")
}

async fn backup_of_a_new_swarm() -> Backup {
    let manager = TestNode::start("manager1");
    manager.init().await;
    create_secret(&manager, &manager).await;
    read(manager.stop().await.dir.path())
}

fn only(backup: &Backup, wanted: impl Fn(&str) -> bool) -> Backup {
    backup.clone().into_iter().filter(|(path, _)| wanted(path.to_str().unwrap())).collect()
}

/// Restores `backup` on a new node and returns the error with which `--force-new-cluster` fails. Also asserts that the
/// Raft log is intact.
async fn refusal(backup: &Backup) -> String {
    let node = restored(backup);
    let forcing = node.handle.swarm_init(forced(&init_options().spec));
    let error = timeout(TIMEOUT, forcing).await.unwrap().unwrap_err();
    let left = read(node.stop().await.dir.path());
    for (path, content) in only(backup, |path| path.starts_with("raft")) {
        assert!(left.values().any(|kept| *kept == content), "{path:?} is lost after: {error}");
    }
    error.message
}

#[tokio::test]
async fn a_followers_backup_restores_the_swarm_at_a_new_address() {
    let mut managers = three_managers().await;
    create_secret(&managers[0], &managers[1]).await;
    let before = managers[0].cluster().await;
    let backup = read(managers.remove(1).stop().await.dir.path());
    for manager in managers {
        manager.stop().await;
    }

    let spare = restored(&backup);
    force_new_cluster(&spare).await;
    assert!(secret_exists(&spare).await);
    assert_eq!(spare.cluster().await.id, before.id);
    let worker = TestNode::start("worker1");
    let id = worker.join(&spare, &before.root_ca.join_tokens.worker).await.unwrap();
    let is_ready = |node: &Node| node.id == id && node.status.state == NodeState::Ready;
    spare.wait_for_nodes("a worker that joined with the old token", |nodes| nodes.iter().any(is_ready)).await;
}

#[tokio::test]
async fn a_backup_without_its_keys_does_not_become_an_empty_swarm() {
    let backup = only(&backup_of_a_new_swarm().await, |path| !path.starts_with("identity"));
    let message = refusal(&backup).await;
    assert!(message.contains("swarm/identity is missing"), "{message}");
    // `swarm init` must succeed despite the incomplete backup, because a crash during an earlier `swarm init` would
    // leave the same files behind.
    restored(&backup).init().await;
}

#[tokio::test]
async fn a_backup_with_a_missing_or_truncated_log_is_refused() {
    let intact = backup_of_a_new_swarm().await;
    let mut truncated = intact.clone();
    for (_, content) in truncated.iter_mut().filter(|(path, _)| path.to_str().unwrap().contains("snapshot")) {
        content.truncate(content.len() / 2);
    }
    assert_ne!(truncated, intact, "{:?}", intact.keys());
    for backup in [only(&intact, |path| !path.starts_with("raft")), truncated] {
        let message = refusal(&backup).await;
        assert!(message.contains("backup"), "{message}");
    }
}

#[tokio::test]
async fn the_log_of_one_swarm_with_the_keys_of_another_is_refused() {
    let mut mixed = only(&backup_of_a_new_swarm().await, |path| path.starts_with("raft"));
    mixed.extend(only(&backup_of_a_new_swarm().await, |path| !path.starts_with("raft")));
    let message = refusal(&mixed).await;
    assert!(message.contains("key"), "{message}");
}

#[tokio::test]
async fn a_manager_restored_from_a_stale_backup_reports_it_and_recovers_by_demotion() {
    // Use a long election timeout to keep the same leader. This test needs a leader that remembers which entries the
    // third manager acknowledged before losing them. A new leader would simply send those entries again.
    let mut options = init_options();
    options.spec.raft.election_tick = 50;
    let mut managers = three_managers_with(options).await;
    let stopped = managers.remove(2).stop().await;
    let backup = read(stopped.dir.path());
    let third = stopped.start();
    let id = third.handle.swarm_info().await.node_id.unwrap();

    // The leader only notices that the third manager has lost entries if that manager acknowledged them earlier. Stop
    // the second manager, so that the secret can't be committed without the third manager's acknowledgement.
    let second = managers.remove(1).stop().await;
    create_secret(&managers[0], &third).await;
    let second = second.start();
    second.wait_for_nodes("three managers", |nodes| reachable(nodes) == 3).await;
    let stopped = third.stop().await;
    write(&backup, stopped.dir.path());

    let third = stopped.start();
    let info = wait_for_state(&third, LocalNodeState::Error).await;
    assert!(info.error.contains("an older copy") && info.error.contains("docker node demote"), "{}", info.error);

    change_role(&managers[0], id, NodeRole::Worker).await.unwrap();
    wait_for_state(&third, LocalNodeState::Active).await;
    change_role(&managers[0], id, NodeRole::Manager).await.unwrap();
    third.wait_for_nodes("three managers again", |nodes| reachable(nodes) == 3).await;
    assert!(secret_exists(&third).await);
}

async fn wait_for_state(node: &TestNode, state: LocalNodeState) -> crate::core::SwarmInfo {
    let waiting = async {
        loop {
            let info = node.handle.swarm_info().await;
            if info.state == state {
                return info;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.unwrap()
}
