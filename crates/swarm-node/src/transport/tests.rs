//! Tests of the listener, its authorization rules and Raft links.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use swarm_manager::control_api::{ControlError, ControlErrorKind, ControlRequest};
use swarm_types::{ClusterId, NodeId, NodeRole, SecretString};
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, watch};

use super::wire::{Answer, IssueRequest, Request};
use super::*;
use crate::ca::{Credentials, NewKey, Root, issue_node_certificate, joiner_config, read_request};
use crate::clock::now;

fn credentials(root: &Root, node: u128, role: NodeRole) -> Arc<Credentials> {
    let new = NewKey::create().unwrap();
    let (request, _) = read_request(&new.request).unwrap();
    let cluster = ClusterId::from_bits(1);
    let node = NodeId::from_bits(node);
    let certificate =
        issue_node_certificate(root, request, cluster, node, role, now(), Duration::from_secs(3600)).unwrap();
    Arc::new(Credentials::new(&root.certificate, &certificate, &new.key).unwrap())
}

struct Server {
    root: Root,
    credentials_sender: watch::Sender<Arc<Credentials>>,
    listener: Listener,
    incoming: mpsc::Receiver<Incoming>,
}

async fn server() -> Server {
    let root = Root::create(now()).unwrap();
    let (credentials_sender, watched) = watch::channel(credentials(&root, 1, NodeRole::Manager));
    let (mailbox, incoming) = mpsc::channel(16);
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap(), watched, mailbox, |incoming| incoming).unwrap();
    Server { root, credentials_sender, listener, incoming }
}

fn control() -> Request {
    Request::Control(Box::new(ControlRequest::GetCluster))
}

#[tokio::test]
async fn a_managers_request_arrives_with_its_identity() {
    let mut server = server().await;
    let client = credentials(&server.root, 2, NodeRole::Manager);
    let mut connection = dial(&server.listener.addr.to_string(), client.client.clone()).await.unwrap();
    let answering = async {
        let mut incoming = server.incoming.recv().await.unwrap();
        assert_eq!(incoming.peer.unwrap().node, NodeId::from_bits(2));
        assert!(matches!(incoming.request, Request::Control(_)));
        let answer: Answer<u32> = Ok(7);
        incoming.connection.send(&answer).await.unwrap();
    };
    let (answer, ()) = tokio::join!(connection.ask::<u32>(control(), 0), answering);
    assert_eq!(answer.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn a_reused_connection_is_authorized_per_request_until_the_credentials_change() {
    let Server { root, credentials_sender, listener, incoming } = server().await;
    let addr = listener.addr.to_string();
    tokio::spawn(answer_with_client_port(incoming));

    let worker = credentials(&root, 2, NodeRole::Worker).client.clone();
    let spare = Spare::default();
    let connect = async || spare.keep(&addr, &worker, dial(&addr, worker.clone()).await.unwrap());
    let hops = 0;
    let ask = async |request| spare.ask::<u16>(&addr, &worker, request, hops).await;

    connect().await;
    let first_answer = ask(Request::Root).await;
    assert!(matches!(first_answer, Some(Ok(_))), "workers can ask for the root certificate");
    assert_eq!(ask(Request::Root).await, first_answer, "the same port means the same connection");
    assert!(matches!(ask(control()).await, Some(Err(_))), "workers cannot send control requests");

    // The refusal closed the connection, so open another one.
    connect().await;
    assert!(matches!(ask(Request::Root).await, Some(Ok(_))));
    credentials_sender.send_replace(credentials(&root, 1, NodeRole::Manager));
    assert_eq!(ask(Request::Root).await, None, "with new credentials, the server hangs up instead of answering");
}

/// Answers each request with the client's port, which identifies the connection, and keeps the connection open.
async fn answer_with_client_port(mut incoming: mpsc::Receiver<Incoming>) {
    while let Some(Incoming { addr, mut connection, again, .. }) = incoming.recv().await {
        connection.send(&Answer::Ok(addr.port())).await.unwrap();
        again.send(connection).unwrap();
    }
}

#[tokio::test]
async fn roles_are_enforced() {
    let server = server().await;
    let addr = server.listener.addr.to_string();
    let worker = credentials(&server.root, 2, NodeRole::Worker);
    for request in [control(), Request::Raft { from: 2 }, Request::JoinGroup { addr: String::new(), node: None }] {
        let mut connection = dial(&addr, worker.client.clone()).await.unwrap();
        let refused = connection.ask::<u32>(request, 0).await.unwrap().unwrap_err();
        assert!(refused.message.contains("PermissionDenied"), "{refused}");
    }
    let anonymous = joiner_config(Some(&server.root.certificate)).unwrap();
    let mut connection = dial(&addr, anonymous).await.unwrap();
    assert!(connection.ask::<u32>(Request::Session, 0).await.unwrap().is_err());
}

#[tokio::test]
async fn an_anonymous_certificate_request_needs_a_token() {
    let mut server = server().await;
    let addr = server.listener.addr.to_string();
    let issue = |token: Option<&str>| {
        Request::Issue(Box::new(IssueRequest {
            request: Vec::new(),
            token: token.map(|token| SecretString(token.to_owned())),
            availability: Default::default(),
            node: None,
        }))
    };

    let anonymous = joiner_config(Some(&server.root.certificate)).unwrap();
    let mut connection = dial(&addr, anonymous.clone()).await.unwrap();
    assert!(connection.ask::<u32>(issue(None), 0).await.unwrap().is_err());
    let mut connection = dial(&addr, anonymous).await.unwrap();
    connection.hello(issue(Some("token")), 0).await.unwrap();
    assert!(server.incoming.recv().await.unwrap().peer.is_none());
}

#[tokio::test]
async fn a_large_anonymous_request_is_rejected() {
    let server = server().await;
    let anonymous = joiner_config(None).unwrap();
    let mut connection = dial(&server.listener.addr.to_string(), anonymous).await.unwrap();
    let sent = connection.send(&vec![7u8; 1_000_000]).await;
    let answer = connection.receive::<u32>().await;
    assert!(sent.is_err() || answer.is_err());
}

#[tokio::test]
async fn garbage_on_the_port_is_ignored() {
    let mut server = server().await;
    let addr = server.listener.addr;
    for _ in 0..3 {
        let mut stream = tokio::net::TcpStream::connect(addr).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    }
    let client = credentials(&server.root, 2, NodeRole::Worker);
    let mut connection = dial(&addr.to_string(), client.client.clone()).await.unwrap();
    connection.hello(Request::Session, 0).await.unwrap();
    assert!(server.incoming.recv().await.is_some());
}

#[tokio::test]
async fn a_raft_link_reports_loss_and_refusal_and_connects_once_it_can() {
    const SENDER: u64 = 2;
    const LIVE_PEER: u64 = 3;
    const DEAD_PEER: u64 = 9;

    let mut server = server().await;
    let (_, watched) = watch::channel(credentials(&server.root, 2, NodeRole::Manager));
    let (lost, mut losses) = mpsc::channel(4);

    // This port is bound but has no listener, so it refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed_addr = closed.local_addr().unwrap().to_string();
    let dead = RaftLink::new(closed_addr, (SENDER, DEAD_PEER), watched.clone(), lost.clone());
    assert!(dead.send(b"hello".to_vec()));
    assert_eq!(losses.recv().await.map(|loss| (loss.to, loss.refusal)), Some((DEAD_PEER, None)));

    let link = RaftLink::new(server.listener.addr.to_string(), (SENDER, LIVE_PEER), watched, lost);
    assert!(link.send(b"hello".to_vec()));
    let (mut sending, mut receiving) = server.incoming.recv().await.unwrap().connection.split();
    assert_eq!(receiving.receive_bytes().await.unwrap().unwrap(), b"hello");

    let refusal = ControlError::new(ControlErrorKind::FailedPrecondition, "not here");
    let answer: Answer<()> = Err(refusal.clone());
    sending.send(&answer).await.unwrap();
    let refused = losses.recv().await.unwrap();
    assert_eq!((refused.from, refused.to, refused.refusal), (SENDER, LIVE_PEER, Some(refusal)));
}

#[tokio::test]
async fn a_refused_connection_has_dockers_message() {
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed_addr = closed.local_addr().unwrap().to_string();
    let root = server().await.root;
    let client = credentials(&root, 2, NodeRole::Worker).client.clone();
    let message = dial(&closed_addr, client).await.err().unwrap().to_string();
    assert_eq!(message, format!("Error while dialing: dial tcp {closed_addr}: connect: connection refused"));
}
