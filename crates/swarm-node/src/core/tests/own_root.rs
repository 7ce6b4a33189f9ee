//! Tests of `docker swarm ca --rotate --ca-cert FILE --ca-key FILE`, which installs a user-supplied root CA.

use swarm_manager::control_api::Rotate;
use swarm_types::GivenRoot;

use super::root_rotation::{new_root, trust};
use super::*;
use crate::ca::Root;

/// Updates the cluster with an optional root certificate and key, applying `change` to the spec.
pub(super) async fn update_root(
    manager: &TestNode,
    root: Option<(&str, &str)>,
    change: impl FnOnce(&mut ClusterSpec),
) -> Result<(), NodeError> {
    let cluster = manager.cluster().await;
    let mut spec = Box::new(cluster.spec);
    change(&mut spec);
    let given = |(certificate, key): (&str, &str)| GivenRoot {
        certificate: certificate.to_owned(),
        key: SecretString(key.to_owned()),
    };
    let rotate = Rotate { root: root.map(given), ..Rotate::default() };
    let request = ControlRequest::UpdateCluster { version: cluster.meta.version, spec, rotate, fresh: None };
    manager.handle.control(request).await.map(drop)
}

/// Creates a root CA as an administrator would, and returns its certificate and key. Unlike the root CAs that a swarm
/// generates, it has an RSA key in PKCS #1 format, and a subject with two organizational units.
fn openssl_root() -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let openssl = |line: &str| {
        let output =
            std::process::Command::new("openssl").args(line.split(' ')).current_dir(&directory).output().unwrap();
        assert!(output.status.success(), "openssl {line}: {}", String::from_utf8_lossy(&output.stderr));
    };
    openssl("genrsa -traditional -out key.pem 2048");
    openssl("req -x509 -new -key key.pem -out root.pem -days 3650 -subj /C=DE/O=Example/OU=Machines/OU=Swarms/CN=Root");
    let read = |name| std::fs::read_to_string(directory.path().join(name)).unwrap();
    (read("root.pem"), read("key.pem"))
}

#[tokio::test]
async fn a_supplied_root_is_installed_and_its_key_is_redacted() {
    if !test_skip::require_program("openssl") {
        return;
    }
    let (supplied, key) = openssl_root();
    assert!(key.starts_with("-----BEGIN RSA PRIVATE KEY-----"));
    let supplied = supplied.as_str();
    let key = key.as_str();

    let manager = TestNode::start("manager1");
    manager.init().await;
    let before = manager.cluster().await.root_ca;
    let worker = TestNode::start("worker1");
    worker.join(&manager, &before.join_tokens.worker).await.unwrap();

    update_root(&manager, Some((supplied, key)), |_| {}).await.unwrap();
    let root = new_root(&manager, &before.certificate).await;
    assert_eq!(root, supplied);
    manager
        .wait_for_nodes("both nodes trust the supplied root", |nodes| all_ready(2)(nodes) && trust(supplied)(nodes))
        .await;
    let shown = manager.cluster().await;
    assert_eq!((shown.root_ca.key, shown.root_ca.rotation), (SecretString::default(), None));

    let late = TestNode::start("worker2");
    late.join(&manager, &shown.root_ca.join_tokens.worker).await.unwrap();
    let manager = manager.restart().await;
    manager.wait_for_nodes("all three nodes", all_ready(3)).await;

    // Supplying the same root CA again doesn't start a rotation, but going back to a generated root CA does.
    update_root(&manager, Some((supplied, key)), |_| {}).await.unwrap();
    assert_eq!(manager.cluster().await.root_ca.rotation, None);
    update_root(&manager, None, |spec| spec.ca_force_rotate += 1).await.unwrap();
    let root = new_root(&manager, supplied).await;
    manager.wait_for_nodes("the next root everywhere", |nodes| all_ready(3)(nodes) && trust(&root)(nodes)).await;
}

#[tokio::test]
async fn an_invalid_root_is_refused_and_changes_nothing() {
    let manager = TestNode::start("manager1");
    manager.init().await;
    let before = manager.cluster().await;
    let supplied = Root::create(now()).unwrap();
    let other = Root::create(now()).unwrap();
    let both = supplied.certificate.clone() + &other.certificate;

    for (certificate, key, fragment) in [
        ("", supplied.key.0.as_str(), "if a signing CA key is provided, the signing CA cert must also be provided"),
        (&supplied.certificate, &other.key.0, "certificate key mismatch"),
        (&supplied.certificate, "", "reachable external CA corresponding to the desired CA certificate"),
        (&both, &supplied.key.0, "the desired CA certificate cannot contain multiple certificates"),
    ] {
        let refused = update_root(&manager, Some((certificate, key)), |_| {}).await.unwrap_err();
        assert_eq!(refused.kind, NodeErrorKind::InvalidArgument);
        assert!(refused.message.starts_with("rpc error: code = InvalidArgument desc = "), "{refused}");
        assert!(refused.message.ends_with(fragment), "{refused} instead of {fragment}");
    }
    assert_eq!(manager.cluster().await, before);
}
