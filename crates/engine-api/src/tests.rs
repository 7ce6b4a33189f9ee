//! Tests that call the API directly, with a real engine and an in-memory swarm.
//!
//! No container is started, because a test binary can't act as the shim process that supervises a container. The
//! end-to-end tests run containers with the full binary.

#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;

use container_engine::{Engine, open_local};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};

mod fake_swarm;
mod networks;
mod swarm;

use super::{Api, answer};
use fake_swarm::FakeSwarm;

/// A node's API with a temporary state directory.
struct Node {
    dir: tempfile::TempDir,
    api: Arc<Api>,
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

/// Opens an engine with its state in `dir`.
async fn engine(dir: &Path) -> Engine {
    let options = container_runtime::Options {
        shim_exe: "/proc/self/exe".into(),
        cgroups: container_runtime::CgroupMode::Ignore,
        host: None,
    };
    let (runtime, networks) = open_local(dir, options).await.unwrap();
    Engine::open(dir, runtime, networks, Arc::new(FakeSwarm::default())).await.unwrap()
}

impl Node {
    /// Starts a node that isn't in a swarm.
    async fn start() -> Self {
        Self::with_swarm(FakeSwarm::default()).await
    }

    async fn with_swarm(swarm: FakeSwarm) -> Self {
        // When running as the root user, create `docker0` in a private network namespace, so that the machine's own
        // network isn't changed.
        let _ = nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET);
        let dir = tempfile::tempdir().unwrap();
        let api = Api::new(Arc::new(swarm), engine(dir.path()).await, "node1", dir.path());
        Self { dir, api }
    }

    async fn send(&self, method: Method, path: &str, content_type: &str, body: impl Into<Vec<u8>>) -> Answer {
        let mut request = Request::builder().method(method).uri(path);
        if !content_type.is_empty() {
            request = request.header("Content-Type", content_type);
        }
        let request = request.body(Full::<bytes::Bytes>::from(body.into())).unwrap();
        let answer = answer(self.api.clone(), request).await;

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

    async fn delete(&self, path: &str) -> Answer {
        self.send(Method::DELETE, path, "", "").await
    }

    async fn create(&self, name: &str, body: Value) -> String {
        let answer = self.post(&format!("/containers/create?name={name}"), body).await;
        assert_eq!(answer.status, 201, "{}", answer.body);
        answer.json()["Id"].as_str().unwrap().to_owned()
    }
}

fn tools() -> Value {
    json!({"Image": "swarmlab/tools:1.0", "Cmd": ["true"]})
}

#[tokio::test]
async fn versions_outside_the_bounds_are_refused_with_the_bounds() {
    let node = Node::start().await;
    assert_eq!(node.get("/v1.24/version").await.status, 200);
    assert_eq!(node.get("/v1.51/version").await.json()["ApiVersion"], "1.55");
    let new = node.get("/v1.99/version").await;
    assert_eq!(new.status, 400);
    assert_eq!(new.message(), "client version 1.99 is too new. Maximum supported API version is 1.55");
    assert!(node.get("/v1.12/version").await.message().contains("Minimum supported API version is 1.24"));
}

#[tokio::test]
async fn unknown_pages_and_methods_are_not_found() {
    let node = Node::start().await;
    for path in ["/", "/nope", "/v1.44/containers", "/containers/x/nope", "/vX.1/info", "/%zz"] {
        let answer = node.get(path).await;
        assert!(answer.status == 404 || answer.status == 400, "{path}");
    }
    let answer = node.send(Method::PUT, "/info", "", "").await;
    assert_eq!((answer.status, answer.message().as_str()), (StatusCode::NOT_FOUND, "page not found"));
}

#[tokio::test]
async fn unsupported_features_are_rejected_by_name() {
    let node = Node::start().await;
    for host in [
        json!({"Annotations": {"a": "b"}}),
        json!({"PidMode": "container:db"}),
        json!({"Devices": [{"PathOnHost": "/dev/null"}]}),
        json!({"SecurityOpt": ["seccomp=/x.json"]}),
        json!({"LogConfig": {"Type": "fluentd"}}),
    ] {
        let mut body = tools();
        body["HostConfig"] = host.clone();
        let answer = node.post("/containers/create", body).await;
        assert_eq!(answer.status, 400, "{host}: {}", answer.body);
    }

    for path in ["/session", "/grpc", "/auth", "/plugins/pull", "/images/x/push"] {
        let answer = node.post(path, json!({})).await;
        assert_eq!(answer.status, 501, "{path}: {}", answer.body);
        assert!(answer.message().contains("support"), "{path}");
    }
}

#[tokio::test]
async fn a_pull_without_registry_access_says_why_it_fails() {
    let node = Node::start().await;
    let pull = node.post("/images/create?fromImage=docker.io/library/nope&tag=1", json!({})).await;
    assert_eq!(pull.status, 404);
    assert!(pull.message().contains("no registry access"));
}

#[tokio::test]
async fn files_and_images_are_refused_with_dockers_status() {
    let node = Node::start().await;
    node.create("one", tools()).await;

    for (path, status) in [
        ("/containers/one/archive", 400),
        ("/containers/nope/archive?path=/", 404),
        ("/containers/nope/changes", 404),
        ("/containers/nope/export", 404),
    ] {
        assert_eq!(node.get(path).await.status, status, "{path}");
    }

    for (path, status) in [
        ("/commit?container=nope", 404),
        ("/commit?container=one&repo=BAD", 400),
        ("/containers/one/pause", 409),
        ("/containers/one/unpause", 409),
        ("/build", 400),
        ("/build?version=2", 400),
        ("/build?t=BAD", 400),
        ("/images/create?fromSrc=http://example.org/x", 501),
    ] {
        assert_eq!(node.post(path, json!({})).await.status, status, "{path}");
    }

    let images = node.get("/images/json?all=1").await.json();
    assert!(images.as_array().unwrap().iter().all(|image| image["RepoTags"] != json!([])), "{images}");
}

#[tokio::test]
async fn a_container_is_found_by_name_and_by_unambiguous_prefix() {
    let node = Node::start().await;
    let id = node.create("one", tools()).await;
    for name in ["one", "/one", &id, &id[..12]] {
        let name = name.replace('/', "%2F");
        assert_eq!(node.get(&format!("/containers/{name}/json")).await.json()["Id"], *id);
    }
    let missing = node.get("/containers/nope/json").await;
    assert_eq!((missing.status.as_u16(), missing.message().as_str()), (404, "No such container: nope"));
    let again = node.post("/containers/create?name=one", tools()).await;
    assert_eq!(again.status, 409);
    assert!(again.message().contains(&format!("\"/one\" is already in use by container \"{id}\"")), "{}", again.body);
}

#[tokio::test]
async fn inspect_merges_the_request_with_the_image_config() {
    let node = Node::start().await;
    let mut body = tools();
    body["Env"] = json!(["A=b"]);
    body["HostConfig"] =
        json!({"RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}, "Binds": ["data:/data:ro"]});
    let id = node.create("shown", body).await;

    let shown = node.get(&format!("/containers/{id}/json")).await.json();
    assert_eq!(shown["Name"], "/shown");
    assert_eq!(shown["State"]["Status"], "created");
    assert_eq!((&shown["Path"], &shown["Config"]["Cmd"]), (&json!("true"), &json!(["true"])));
    assert!(shown["Config"]["Env"].as_array().unwrap().contains(&json!("A=b")));
    assert_eq!(shown["HostConfig"]["RestartPolicy"]["MaximumRetryCount"], 3);
    assert_eq!(shown["HostConfig"]["NetworkMode"], "bridge");
    assert_eq!(shown["Mounts"][0]["Name"], "data");
    assert_eq!(shown["Mounts"][0]["RW"], false);
    // The `bollard-stubs` types, which are generated from Docker's API spec and used by other clients, must be able to
    // parse the response.
    serde_json::from_value::<bollard_stubs::models::ContainerInspectResponse>(shown).unwrap();
}

#[tokio::test]
async fn a_created_container_is_listed_only_with_all() {
    let node = Node::start().await;
    let mut body = tools();
    body["HostConfig"] = json!({"Binds": ["data:/data:ro"]});
    node.create("listed", body).await;

    let list = node.get("/containers/json?all=1").await.json();
    serde_json::from_value::<Vec<bollard_stubs::models::ContainerSummary>>(list.clone()).unwrap();
    assert_eq!((&list[0]["Status"], &list[0]["State"]), (&json!("Created"), &json!("created")));
    assert_eq!(node.get("/containers/json").await.json(), json!([]));
}

#[tokio::test]
async fn a_mounted_volume_is_created_and_cannot_be_removed() {
    let node = Node::start().await;
    let mut body = tools();
    body["HostConfig"] = json!({"Binds": ["data:/data:ro"]});
    let id = node.create("user", body).await;

    assert_eq!(node.get("/volumes").await.json()["Volumes"][0]["Name"], "data");
    let used = node.delete("/volumes/data").await;
    assert_eq!((used.status.as_u16(), used.message()), (409, format!("remove data: volume is in use - [{id}]")));
}

#[tokio::test]
async fn a_container_that_does_not_run_answers_as_docker_does() {
    let node = Node::start().await;
    let id = node.create("still", tools()).await;
    assert_eq!(node.post("/containers/still/stop", json!({})).await.status, 304);

    let kill = node.post("/containers/still/kill", json!({})).await;
    assert_eq!(kill.status, 409);
    assert_eq!(kill.message(), format!("cannot kill container: still: container {id} is not running"));
    let exec = node.post("/containers/still/exec", json!({"Cmd": ["true"]})).await;
    assert_eq!((exec.status.as_u16(), exec.message()), (409, format!("container {id} is not running")));

    assert_eq!(node.post("/containers/still/wait", json!({})).await.json()["StatusCode"], 0);
    assert_eq!(
        node.post("/containers/still/wait?condition=maybe", json!({})).await.message(),
        "invalid condition: \"maybe\""
    );

    assert_eq!(
        node.get("/containers/still/logs").await.message(),
        "Bad parameters: you must choose at least one stream"
    );
    assert_eq!(
        node.get("/containers/still/logs?stdout=1").await.headers["content-type"],
        "application/vnd.docker.multiplexed-stream"
    );

    assert_eq!(node.post("/containers/still/rename?name=moved", json!({})).await.status, 204);
    assert_eq!(node.delete("/containers/moved").await.status, 204);
    assert_eq!(node.delete("/containers/moved").await.status, 404);
}

#[tokio::test]
async fn unknown_filters_and_values_are_named() {
    let node = Node::start().await;
    for (path, message) in [
        ("/containers/json?filters={%22foo%22:[%22x%22]}", "invalid filter 'foo'"),
        ("/containers/json?filters=nonsense", "invalid filter"),
        ("/containers/json?filters={%22status%22:[%22x%22]}", "invalid filter 'status=x'"),
        ("/images/json?filters={%22foo%22:[%22x%22]}", "invalid filter 'foo'"),
        ("/volumes?filters={%22foo%22:[%22x%22]}", "invalid filter 'foo'"),
        ("/networks?filters={%22foo%22:[%22x%22]}", "invalid filter 'foo'"),
        ("/system/df?type=nope", "unknown object type: nope"),
    ] {
        let answer = node.get(path).await;
        assert_eq!((answer.status.as_u16(), answer.message().as_str()), (400, message), "{path}");
    }
}

#[tokio::test]
async fn events_are_filtered_by_since_and_until() {
    let node = Node::start().await;
    let id = node.create("told", tools()).await;
    // Events from the container runtime reach the engine after a short delay. To give them time to arrive, the second
    // query sets `until` to the next full second.
    let path = "/events?since=1&until=2&filters={%22container%22:[%22told%22]}";
    assert_eq!(node.get(path).await.body, "");
    let until = container_runtime::now_nanos() / 1_000_000_000 + 1;
    let events = node.get(&format!("/events?since=1&until={until}&filters={{%22event%22:[%22create%22]}}")).await.body;
    let first: Value = serde_json::from_str(events.lines().next().unwrap()).unwrap();
    assert_eq!((&first["Type"], &first["Action"]), (&json!("container"), &json!("create")));
    assert_eq!((&first["Actor"]["ID"], &first["Actor"]["Attributes"]["name"]), (&json!(id), &json!("told")));
}

#[tokio::test]
async fn prune_filters_by_label_and_age() {
    let node = Node::start().await;
    for (name, label) in [("one", "1"), ("two", "2")] {
        let mut body = tools();
        body["Labels"] = json!({"a": label});
        node.create(name, body).await;
    }

    let prune = async |kind: &str, filters: Value| {
        let filters = filters.to_string().replace('"', "%22");
        node.post(&format!("/{kind}/prune?filters={filters}"), json!({})).await
    };
    let left = async || node.get("/containers/json?all=1").await.json().as_array().unwrap().len();

    // The `until` filter accepts a duration. This prune removes nothing, because no object in the test is two days old.
    assert_eq!(prune("containers", json!({"until": ["48h"]})).await.json()["ContainersDeleted"], json!([]));
    assert_eq!(prune("images", json!({"until": ["48h"], "dangling": ["false"]})).await.status, 200);
    assert_eq!(
        prune("containers", json!({"until": ["1h", "2h"]})).await.message(),
        "more than one until filter specified"
    );

    assert_eq!(left().await, 2);

    // A duration of 0 means now, so only the label decides: `two` is removed.
    assert_eq!(prune("containers", json!({"label!": ["a=1"], "until": ["0"]})).await.status, 200);
    assert_eq!(left().await, 1);
    assert!(prune("volumes", json!({"label!": ["a=1"]})).await.status.is_success());
}

#[tokio::test]
async fn the_image_list_filters_by_age() {
    let node = Node::start().await;
    node.create("one", tools()).await;
    let old = node.get("/images/json?filters={%22until%22:[%221999-01-01%22]}").await;
    assert_eq!(old.json(), json!([]), "{}", old.body);
}

#[tokio::test]
async fn a_damaged_image_archive_changes_nothing() {
    let node = Node::start().await;
    let before = node.get("/images/json").await.json();
    let answer = node.send(Method::POST, "/images/load?quiet=1", "application/x-tar", "no archive").await;
    assert!(answer.status.is_client_error(), "{} {}", answer.status, answer.body);
    assert_eq!(node.get("/images/json").await.json(), before);
    let missing = node.get("/images/library/nope:9/json").await;
    assert_eq!((missing.status.as_u16(), missing.message().as_str()), (404, "No such image: nope:9"));
}

#[tokio::test]
async fn predefined_networks_exist_and_cannot_be_removed() {
    let node = Node::start().await;
    let names: Vec<Value> =
        node.get("/networks").await.json().as_array().unwrap().iter().map(|network| network["Name"].clone()).collect();
    assert_eq!(names, ["bridge", "host", "none"]);
    let answer = node.delete("/networks/bridge").await;
    assert_eq!(
        (answer.status.as_u16(), answer.message().as_str()),
        (403, "bridge is a pre-defined network and cannot be removed")
    );
    assert_eq!(node.get("/networks/nope").await.message(), "network nope not found");
}
