//! Tests of issuing certificates and of TLS handshakes between nodes.

#![allow(clippy::unwrap_used)]

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConfig, ClientConnection, ConnectionCommon, HandshakeKind, ServerConnection};
use swarm_types::{ClusterId, NodeId, NodeRole, SecretString, Timestamp};

use super::*;
use crate::clock::now;

/// Issues a node certificate and returns it with its key.
fn certificate(root: &Root, node: u128, role: NodeRole, now: Timestamp) -> (String, SecretString) {
    let new = NewKey::create().unwrap();
    let (request, _) = read_request(&new.request).unwrap();
    let cluster = ClusterId::from_bits(1);
    let node = NodeId::from_bits(node);
    let expiry = Duration::from_secs(3600);
    (issue_node_certificate(root, request, cluster, node, role, now, expiry).unwrap(), new.key)
}

fn credentials(root: &Root, node: u128, role: NodeRole, now: Timestamp) -> Credentials {
    let (certificate, key) = certificate(root, node, role, now);
    Credentials::new(&root.certificate, &certificate, &key).unwrap()
}

/// Performs an in-memory handshake and returns the client's identity as the server sees it.
fn handshake(client: Arc<ClientConfig>, server: &Credentials, name: &str) -> Result<Option<Peer>, rustls::Error> {
    Ok(connect(client, server, name)?.1)
}

/// Like [`handshake`], but also returns the kind of handshake.
fn connect(
    client: Arc<ClientConfig>,
    server: &Credentials,
    name: &str,
) -> Result<(HandshakeKind, Option<Peer>), rustls::Error> {
    let mut client = ClientConnection::new(client, ServerName::try_from(name.to_owned()).unwrap())?;
    let mut server = ServerConnection::new(server.server.clone())?;
    for _ in 0..4 {
        deliver(&mut client, &mut server)?;
        deliver(&mut server, &mut client)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    let peer = server.peer_certificates().map(|chain| CertificateFacts::read(&chain[0]).unwrap().peer);
    Ok((server.handshake_kind().unwrap(), peer))
}

/// Passes everything that one side has to send to the other.
fn deliver<A, B>(from: &mut ConnectionCommon<A>, to: &mut ConnectionCommon<B>) -> Result<(), rustls::Error> {
    let mut wire = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut wire).unwrap();
    }

    let mut rest = &wire[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

#[test]
fn a_certificate_contains_node_role_and_cluster() {
    let root = Root::create(now()).unwrap();
    let facts = credentials(&root, 5, NodeRole::Worker, now()).facts;
    let peer = Peer { node: NodeId::from_bits(5), role: NodeRole::Worker, cluster: ClusterId::from_bits(1) };
    assert_eq!(facts.peer, peer);
    let left = facts.not_after.since(now());
    assert!(left > Duration::from_secs(3500) && left <= Duration::from_secs(3600), "{left:?}");
}

#[test]
fn nodes_of_one_swarm_authenticate_each_other() {
    let root = Root::create(now()).unwrap();
    let manager = credentials(&root, 1, NodeRole::Manager, now());
    let worker = credentials(&root, 2, NodeRole::Worker, now());
    let peer = handshake(worker.client.clone(), &manager, MANAGER_NAME).unwrap().unwrap();
    assert_eq!((peer.node, peer.role), (NodeId::from_bits(2), NodeRole::Worker));
    assert_eq!(handshake(joiner_config(Some(&root.certificate)).unwrap(), &manager, MANAGER_NAME).unwrap(), None);
    assert_eq!(handshake(joiner_config(None).unwrap(), &manager, MANAGER_NAME).unwrap(), None);
}

#[test]
fn nodes_authenticate_each_other_during_a_rotation() {
    let old = Root::create(now()).unwrap();
    let generated = Root::create(now()).unwrap();
    let cross_signed = old.re_sign(&generated.certificate).unwrap();
    let rotation = generated.replacing(old.digest().unwrap(), cross_signed).unwrap();
    let new = Root { certificate: rotation.certificate.clone(), key: rotation.key.clone() };

    // A node goes through three stages: `before` has only the old root, `between` has a certificate from the new root
    // but still trusts the old one, and `after` trusts only the new root.
    let before = credentials(&old, 1, NodeRole::Manager, now());
    let (leaf, key) = certificate(&new, 2, NodeRole::Manager, now());
    let chain = leaf + &rotation.cross_signed;
    let between = Credentials::new(&old.certificate, &chain, &key).unwrap();
    let after = Credentials::new(&new.certificate, &chain, &key).unwrap();

    for (client, server) in [(&before, &between), (&between, &before), (&between, &after), (&after, &between)] {
        assert!(handshake(client.client.clone(), server, MANAGER_NAME).unwrap().is_some());
    }

    let newcomer = credentials(&new, 2, NodeRole::Manager, now());
    assert!(
        handshake(newcomer.client.clone(), &after, MANAGER_NAME).unwrap().is_some(),
        "a node that joined after the rotation is accepted"
    );
    assert!(handshake(before.client.clone(), &after, MANAGER_NAME).is_err(), "the old root is no longer trusted");

    assert_eq!(between.tls_info.cert_issuer_public_key, rotation.public_key);
    assert_eq!(after.tls_info.cert_issuer_public_key, newcomer.tls_info.cert_issuer_public_key);
    assert_ne!(before.tls_info.cert_issuer_public_key, rotation.public_key);
}

#[test]
fn a_node_that_missed_the_end_of_a_rotation_is_accepted_during_the_next() {
    let roots: Vec<Root> = (0..3).map(|_| Root::create(now()).unwrap()).collect();
    let issued = |at: usize, node| {
        let (certificate, key) = certificate(&roots[at], node, NodeRole::Manager, now());
        (certificate + &roots[at - 1].re_sign(&roots[at].certificate).unwrap(), key)
    };
    let (chain, key) = issued(1, 1);
    let offline = Credentials::new(&roots[0].certificate, &chain, &key).unwrap();
    let (chain, key) = issued(2, 2);
    let manager = Credentials::new(&roots[1].certificate, &chain, &key).unwrap();
    assert!(handshake(offline.client.clone(), &manager, MANAGER_NAME).unwrap().is_some());
    assert!(handshake(manager.client.clone(), &offline, MANAGER_NAME).unwrap().is_some());
}

#[test]
fn a_worker_cannot_pass_for_a_manager() {
    let root = Root::create(now()).unwrap();
    let manager = credentials(&root, 1, NodeRole::Manager, now());
    let worker = credentials(&root, 2, NodeRole::Worker, now());
    assert!(handshake(manager.client.clone(), &worker, "10.0.0.2").is_err());
    assert!(handshake(manager.client, &worker, MANAGER_NAME).is_err());
}

#[test]
fn another_swarm_is_refused_by_both_sides() {
    let ours = Root::create(now()).unwrap();
    let theirs = Root::create(now()).unwrap();
    let manager = credentials(&ours, 1, NodeRole::Manager, now());
    let foreign = credentials(&theirs, 2, NodeRole::Manager, now());
    assert!(handshake(foreign.client.clone(), &manager, MANAGER_NAME).is_err());
    assert!(handshake(manager.client.clone(), &foreign, MANAGER_NAME).is_err());
    assert!(handshake(joiner_config(Some(&theirs.certificate)).unwrap(), &manager, MANAGER_NAME).is_err());
}

#[test]
fn an_expired_certificate_is_refused() {
    let root = Root::create(now()).unwrap();
    let manager = credentials(&root, 1, NodeRole::Manager, now());
    let past = Timestamp::from_nanos(now().as_nanos() - 7_200_000_000_000);
    let late = credentials(&root, 2, NodeRole::Worker, past);
    assert!(handshake(late.client, &manager, MANAGER_NAME).is_err());
}

#[test]
fn a_certificate_that_is_not_yet_valid_is_accepted() {
    let hours = |hours: i64| now().moved(hours * 3_600_000_000_000);
    let root = Root::create(hours(5)).unwrap();
    let manager = credentials(&root, 1, NodeRole::Manager, hours(5));
    let worker = credentials(&root, 2, NodeRole::Worker, hours(7));
    assert_eq!(handshake(worker.client, &manager, MANAGER_NAME).unwrap(), Some(worker.facts.peer));
}

#[test]
fn a_mismatched_key_is_refused() {
    let root = Root::create(now()).unwrap();
    let node = credentials(&root, 1, NodeRole::Manager, now());
    let other = NewKey::create().unwrap();
    assert!(Credentials::new(&root.certificate, &node.certificate, &other.key).is_err());
}

#[test]
fn a_request_whose_signature_is_wrong_is_refused() {
    let mut request = NewKey::create().unwrap().request;
    *request.last_mut().unwrap() ^= 1;
    assert!(read_request(&request).is_err());
    assert!(read_request(b"rubbish").is_err());
}

#[test]
fn a_session_is_resumed_with_each_manager_until_its_credentials_change() {
    let root = Root::create(now()).unwrap();
    let first = credentials(&root, 1, NodeRole::Manager, now());
    let second = credentials(&root, 2, NodeRole::Manager, now());
    let worker = credentials(&root, 3, NodeRole::Worker, now());
    for kind in [HandshakeKind::Full, HandshakeKind::Resumed, HandshakeKind::Resumed] {
        for (manager, addr) in [(&first, "10.0.0.1"), (&second, "10.0.0.2")] {
            assert_eq!(connect(worker.client.clone(), manager, addr), Ok((kind, Some(worker.facts.peer))));
        }
    }

    let renewed = credentials(&root, 1, NodeRole::Manager, now());
    assert_eq!(connect(worker.client.clone(), &renewed, "10.0.0.1").unwrap().0, HandshakeKind::Full);
    let demoted = credentials(&root, 2, NodeRole::Worker, now());
    assert!(connect(worker.client, &demoted, "10.0.0.2").is_err());
}

#[test]
fn a_client_gets_no_tickets_unless_it_asks() {
    let manager = credentials(&Root::create(now()).unwrap(), 1, NodeRole::Manager, now());
    let mut client = ClientConfig::clone(&manager.client);
    client.send_ticket_request = None;
    let client = Arc::new(client);
    for _ in 0..2 {
        assert_eq!(connect(client.clone(), &manager, MANAGER_NAME).unwrap().0, HandshakeKind::Full);
    }
}

/// A clock for TLS that is two hours behind.
#[derive(Debug)]
struct TwoHoursAgo;

impl rustls::time_provider::TimeProvider for TwoHoursAgo {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() - 7200)))
    }
}

#[test]
fn a_session_is_not_resumed_after_either_certificate_has_expired() {
    let past = now().moved(-7_200_000_000_000);
    let root = Root::create(past).unwrap();
    let meet_again = |manager_issued, worker_issued| {
        let manager = credentials(&root, 1, NodeRole::Manager, manager_issued);
        let worker = credentials(&root, 2, NodeRole::Worker, worker_issued);

        // These copies share their tickets with the originals.
        let mut earlier_manager = manager.clone();
        let mut earlier_client = worker.client.clone();
        Arc::make_mut(&mut earlier_manager.server).time_provider = Arc::new(TwoHoursAgo);
        Arc::make_mut(&mut earlier_client).time_provider = Arc::new(TwoHoursAgo);
        handshake(earlier_client, &earlier_manager, MANAGER_NAME).unwrap();
        connect(worker.client, &manager, MANAGER_NAME)
    };

    assert_eq!(meet_again(now(), now()).unwrap().0, HandshakeKind::Resumed);
    assert!(meet_again(past, now()).unwrap_err().to_string().contains("expired"));
    assert!(meet_again(now(), past).unwrap_err().to_string().contains("expired"));
}

#[test]
fn a_joining_node_accepts_only_a_manager_of_the_tokens_root() {
    let root = Root::create(now()).unwrap();
    let join = |server: Credentials| {
        let digest = swarm_manager::ca::token_digest(root_digest(&root.certificate).unwrap());
        let found = Arc::new(OnceLock::new());
        handshake(pinned_config(digest, found.clone()).unwrap(), &server, MANAGER_NAME).ok()?;
        Some(found.get().cloned().flatten().unwrap())
    };
    assert_eq!(join(credentials(&root, 1, NodeRole::Manager, now())), Some(root.certificate.clone()));
    assert_eq!(join(credentials(&root, 1, NodeRole::Worker, now())), None);
    assert_eq!(join(credentials(&root, 1, NodeRole::Manager, now().moved(-7_200_000_000_000))), None);

    let other = Root::create(now()).unwrap();
    let (leaf, key) = certificate(&other, 1, NodeRole::Manager, now());
    let presenting = |issuer: &str| Credentials::new(&root.certificate, &format!("{leaf}{issuer}"), &key).unwrap();
    assert_eq!(join(credentials(&other, 1, NodeRole::Manager, now())), None);
    assert_eq!(join(presenting(&other.certificate)), None, "presenting the right root isn't enough");
    let cross_signed = root.re_sign(&other.certificate).unwrap();
    assert!(join(presenting(&cross_signed)).is_some(), "a node can join during a rotation");
}

#[test]
fn keys_use_the_same_curve_as_dockers() {
    let root = Root::create(swarm_types::Timestamp::from_nanos(1_800_000_000_000_000_000)).unwrap();
    for key in [root.key, NewKey::create().unwrap().key] {
        assert_eq!(rcgen::KeyPair::from_pem(&key.0).unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
