//! Tests of `--external-ca protocol=cfssl,url=...`, where a CA outside the swarm signs the certificates.

use swarm_types::ExternalCa;

use super::authority::{Authority, Behavior};
use super::own_root::update_root;
use super::root_rotation::{new_root, trust};
use super::*;
use crate::ca::Root;

fn signs(authority: &Authority, root: &Root) -> Vec<ExternalCa> {
    vec![ExternalCa { url: authority.url.clone(), certificate: root.certificate.clone(), ..ExternalCa::default() }]
}

#[tokio::test]
async fn an_external_ca_signs_for_a_root_without_a_local_key() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let original = manager.cluster().await.root_ca;

    // Rotate to a root whose key only the external CA holds. The manager gets an empty key.
    let root = Root::create(now()).unwrap();
    let authority = Authority::start(&root, &[&original.certificate, &root.certificate]).await;
    let external = signs(&authority, &root);
    update_root(&manager, Some((&root.certificate, "")), |spec| spec.external_cas.clone_from(&external)).await.unwrap();
    assert_eq!(new_root(&manager, &original.certificate).await, root.certificate);
    let trusting = trust(&root.certificate);
    let nodes =
        manager.wait_for_nodes("the manager with the root", |nodes| all_ready(1)(nodes) && trusting(nodes)).await;
    assert!(authority.has_signed_for(&nodes[0].id.to_string()));

    // The external CA also signs for a node that joins.
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let id = worker.join(&manager, &token).await.unwrap();
    assert!(authority.has_signed_for(&id.to_string()));
    manager.wait_for_nodes("both nodes", all_ready(2)).await;

    // The manager verifies the certificates that the CA returns, and doesn't sign a certificate itself if the CA
    // refuses.
    for (behavior, fragment) in
        [(Behavior::WrongRole, "for a different node, role or swarm"), (Behavior::Refusing, "not today")]
    {
        authority.set(behavior);
        let refused = TestNode::start("worker2").join(&manager, &token).await.unwrap_err();
        assert!(refused.message.contains("failed to sign CSR") && refused.message.contains(fragment), "{refused}");
    }

    // The external CA can't be removed while the root depends on it.
    authority.set(Behavior::Honest);
    let refused = update_root(&manager, None, |spec| spec.external_cas.clear()).await.unwrap_err();
    assert!(refused.message.ends_with("external CA corresponding to the current CA certificate"), "{refused}");

    // To replace this root CA, the external CA that holds its key must cross-sign the new root certificate.
    update_root(&manager, None, |spec| spec.ca_force_rotate += 1).await.unwrap();
    let next = new_root(&manager, &root.certificate).await;
    assert!(authority.has_signed_for("swarm-ca"));
    manager.wait_for_nodes("a root with a key again", |nodes| all_ready(2)(nodes) && trust(&next)(nodes)).await;

    // The manager holds the new root's key, so nodes can join without the external CA.
    update_root(&manager, None, |spec| spec.external_cas.clear()).await.unwrap();
    drop(authority);
    let token = manager.cluster().await.root_ca.join_tokens.worker;
    TestNode::start("worker3").join(&manager, &token).await.unwrap();
}

#[tokio::test]
async fn an_untrusted_or_unresponsive_external_ca_causes_errors() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let before = manager.cluster().await;
    let root = Root::create(now()).unwrap();

    // A CA that is configured for `root`, but whose TLS certificate comes from another root, is refused.
    let untrusted = Root::create(now()).unwrap();
    let authority = Authority::start(&untrusted, &[&before.root_ca.certificate]).await;
    let external = signs(&authority, &root);
    let refused =
        update_root(&manager, Some((&root.certificate, "")), |spec| spec.external_cas = external).await.unwrap_err();
    assert!(refused.message.ends_with("external CA corresponding to the desired CA certificate"), "{refused}");
    assert_eq!(manager.cluster().await, before);

    // The manager keeps serving requests while it waits for a CA that never responds.
    let authority = Authority::start(&root, &[&before.root_ca.certificate]).await;
    authority.set(Behavior::Silent);
    let external = signs(&authority, &root);
    update_root(&manager, Some((&root.certificate, "")), |spec| spec.external_cas = external).await.unwrap();

    let token = before.root_ca.join_tokens.worker;
    let worker = TestNode::start("worker1");
    let joining = worker.join(&manager, &token);
    let (refused, version) = tokio::join!(joining, async { manager.cluster().await.meta.version });
    assert!(version > before.meta.version);
    assert!(refused.unwrap_err().message.contains("timed out after 5 s"));
}
