//! Tests of the API over a real socket, with a real engine and event loop. The responses are tested in `engine-api`,
//! and running containers is tested end to end with the whole binary.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use engine_api::Api;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use swarm_node::core::{NodeOptions, start};
use tokio::net::{UnixListener, UnixStream};

use crate::tasks::EngineTasks;
use crate::this_node::ThisNode;

/// A node that isn't in a swarm, serving its API on a temporary socket.
struct Node {
    dir: tempfile::TempDir,
}

/// A complete response.
struct Answer {
    status: StatusCode,
    headers: http::HeaderMap,
    body: String,
}

impl Answer {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }

    fn message(&self) -> String {
        self.json()["message"].as_str().unwrap().to_owned()
    }
}

impl Node {
    async fn start() -> Self {
        // When running as root, create `docker0` in a private network namespace instead of on the host.
        let _ = nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET);
        let dir = tempfile::tempdir().unwrap();
        let options = container_runtime::Options {
            shim_exe: "/proc/self/exe".into(),
            cgroups: container_runtime::CgroupMode::Ignore,
            host: None,
        };
        let runner = Arc::new(EngineTasks::open(dir.path(), options, "node1", Default::default(), Err).await.unwrap());
        let (node, _) = start(NodeOptions::new(dir.path().to_owned(), runner.clone())).unwrap();
        let this_node = ThisNode { node, networking: runner.networking().clone() };
        let api = Api::new(Arc::new(this_node), runner.engine().clone(), "node1", dir.path());
        let listener = UnixListener::bind(dir.path().join("docker.sock")).unwrap();
        tokio::spawn(super::api(listener, api, |_| {}));
        Self { dir }
    }

    async fn send(&self, method: Method, path: &str, content_type: &str, body: impl Into<Vec<u8>>) -> Answer {
        let stream = UnixStream::connect(self.dir.path().join("docker.sock")).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let mut request = Request::builder().method(method).uri(path).header("Host", "docker");
        if !content_type.is_empty() {
            request = request.header("Content-Type", content_type);
        }
        let answer = sender.send_request(request.body(Full::<bytes::Bytes>::from(body.into())).unwrap()).await.unwrap();

        let status = answer.status();
        let headers = answer.headers().clone();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        Answer { status, headers, body: String::from_utf8(body.to_vec()).unwrap() }
    }

    async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, "", "").await
    }

    async fn post(&self, path: &str, body: Value) -> Answer {
        self.send(Method::POST, path, "application/json", body.to_string()).await
    }
}

#[tokio::test]
async fn ping_reports_version_os_and_swarm_state() {
    let node = Node::start().await;
    for method in [Method::GET, Method::HEAD] {
        let answer = node.send(method.clone(), "/_ping", "", "").await;
        assert_eq!(answer.status, 200);
        assert_eq!(answer.body, if method == Method::GET { "OK" } else { "" });
        for (name, value) in
            [("api-version", "1.55"), ("docker-experimental", "false"), ("ostype", "linux"), ("swarm", "inactive")]
        {
            assert_eq!(answer.headers[name], value);
        }
    }
}

#[tokio::test]
async fn swarm_requests_outside_a_swarm_say_so() {
    let node = Node::start().await;
    for path in ["/nodes", "/services", "/tasks", "/secrets", "/configs", "/swarm", "/services/web/logs?stdout=1"] {
        let answer = node.get(path).await;
        assert_eq!(answer.status, 503, "{path}: {}", answer.body);
        assert!(answer.message().starts_with("This node is not a swarm manager."), "{path}");
    }
    let answer = node.post("/swarm/leave", json!({})).await;
    assert_eq!((answer.status.as_u16(), answer.message().as_str()), (503, "This node is not part of a swarm"));
    let info = node.get("/info").await.json();
    assert_eq!(info["Swarm"]["LocalNodeState"], "inactive");
    assert_eq!(info["Swarm"]["ControlAvailable"], false);
}

#[tokio::test]
async fn bad_bodies_are_refused_and_nothing_changes() {
    let node = Node::start().await;
    let path = "/containers/create?name=bad";
    let bad = async |content_type: &str, body: Vec<u8>| node.send(Method::POST, path, content_type, body).await;

    assert_eq!(bad("application/json", b"{".to_vec()).await.status, 400);
    assert_eq!(bad("application/json", Vec::new()).await.message(), "invalid JSON: got EOF while reading request body");
    assert_eq!(
        bad("text/plain", b"{}".to_vec()).await.message(),
        "unsupported Content-Type header (text/plain): must be 'application/json'"
    );
    let wrong = bad("application/json", br#"{"Image": 5}"#.to_vec()).await;
    assert_eq!(
        wrong.message(),
        "json: cannot unmarshal number into Go struct field ContainerCreateConfig.Image of type string"
    );

    let oversized = vec![b' '; docker_api::limits::MAX_JSON_BODY + 1];
    assert_eq!(bad("application/json", oversized).await.status, 413);
    assert_eq!(node.get("/containers/json?all=1").await.json(), json!([]));
}
