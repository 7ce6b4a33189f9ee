//! Tests of `docker swarm ca --rotate` while nodes join, stop and restart.

use swarm_manager::control_api::{ControlRequest, Rotate};

use super::managers::three_managers;
use super::*;

/// Requests a rotation of the root CA.
async fn rotate(manager: &TestNode) {
    let cluster = manager.cluster().await;
    let mut spec = Box::new(cluster.spec);
    spec.ca_force_rotate += 1;
    let version = cluster.meta.version;
    let rotate = Rotate::default();
    manager.handle.control(ControlRequest::UpdateCluster { version, spec, rotate, fresh: None }).await.unwrap();
}

/// Returns a predicate that checks that every node trusts `root`.
pub(super) fn trust(root: &str) -> impl Fn(&[Node]) -> bool {
    move |nodes| nodes.iter().all(|node| node.description.as_ref().is_some_and(|found| found.tls.trust_root == root))
}

/// Returns the public key of the CA that issued a node's certificate.
fn issuer_of<'a>(nodes: &'a [Node], hostname: &str) -> Option<&'a [u8]> {
    let mut descriptions = nodes.iter().map(|node| node.description.as_ref().unwrap());
    let found = descriptions.find(|description| description.hostname == hostname)?;
    Some(&found.tls.cert_issuer_public_key)
}

pub(super) async fn new_root(manager: &TestNode, old: &str) -> String {
    let waiting = async {
        loop {
            let root = manager.cluster().await.root_ca;
            if root.certificate != old && root.rotation.is_none() {
                return root.certificate;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, waiting).await.expect("the rotation finishes")
}

#[tokio::test]
async fn rotation_gives_all_nodes_certificates_from_the_new_root() {
    let mut managers = three_managers().await;
    let before = managers[0].cluster().await.root_ca;
    let worker = TestNode::start("worker1");
    worker.join(&managers[0], &before.join_tokens.worker).await.unwrap();

    // Send the request to a manager that is probably a follower.
    rotate(&managers[2]).await;
    let root = new_root(&managers[0], &before.certificate).await;
    managers[0]
        .wait_for_nodes("four nodes that trust the new root", |nodes| all_ready(4)(nodes) && trust(&root)(nodes))
        .await;

    let tokens = managers[0].cluster().await.root_ca.join_tokens;
    assert_ne!(tokens, before.join_tokens);
    let late = TestNode::start("worker2");
    let refused = late.join(&managers[0], &before.join_tokens.worker).await.unwrap_err();
    assert!(refused.message.contains("remote CA does not match fingerprint"), "{refused}");

    // The root certificate's digest is public, so anyone could combine an old join token's secret with the new digest.
    // Such a token must be rejected too.
    let (new_prefix, _) = tokens.worker.0.rsplit_once('-').unwrap();
    for old in [&before.join_tokens.worker, &before.join_tokens.manager] {
        let (_, old_secret) = old.0.rsplit_once('-').unwrap();
        let patched = SecretString(format!("{new_prefix}-{old_secret}"));
        assert_eq!(late.join(&managers[0], &patched).await.unwrap_err(), messages::invalid_token());
    }
    late.join(&managers[0], &tokens.worker).await.unwrap();

    let third = managers.pop().unwrap().restart().await;
    let worker = worker.restart().await;
    third.wait_for_nodes("all five nodes, ready again", all_ready(5)).await;

    rotate(&managers[0]).await;
    let next = new_root(&managers[0], &root).await;
    managers[0].wait_for_nodes("a second new root", |nodes| all_ready(5)(nodes) && trust(&next)(nodes)).await;
    drop(worker);
}

#[tokio::test]
async fn rotation_waits_for_an_offline_node() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let before = manager.cluster().await.root_ca;
    let worker = TestNode::start("worker1");
    worker.join(&manager, &before.join_tokens.worker).await.unwrap();
    let worker = worker.stop().await;

    rotate(&manager).await;
    let issuers_differ = |nodes: &[Node]| issuer_of(nodes, "manager1") != issuer_of(nodes, "worker1");
    manager.wait_for_nodes("a manager with a new certificate", issuers_differ).await;
    assert_eq!(
        manager.cluster().await.root_ca.certificate,
        before.certificate,
        "the old root is kept while the worker is offline"
    );

    let _worker = worker.start();
    let root = new_root(&manager, &before.certificate).await;
    manager.wait_for_nodes("both nodes with the new root", |nodes| all_ready(2)(nodes) && trust(&root)(nodes)).await;
}
