//! Tests of creating, inspecting, updating and removing swarm objects through the API. The managers' validation is
//! tested in `swarm-manager`.

use super::*;

fn service(name: &str, image: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}}, "Mode": {"Replicated": {"Replicas": 2}}})
}

#[tokio::test]
async fn a_service_is_created_updated_by_version_and_removed() {
    let node = Node::with_swarm(FakeSwarm::new()).await;
    let created = node.post("/services/create", service("web", "swarmlab/web:1.0")).await;
    assert_eq!(created.status, 201, "{}", created.body);
    let id = created.json()["ID"].as_str().unwrap().to_owned();
    let shown = node.get("/services/web").await.json();
    assert_eq!((&shown["ID"], &shown["Spec"]["Mode"]["Replicated"]["Replicas"]), (&json!(id), &json!(2)));
    let version = shown["Version"]["Index"].as_u64().unwrap();
    serde_json::from_value::<bollard_stubs::models::Service>(shown).unwrap();

    let update = async |version: u64| {
        node.post(&format!("/services/{id}/update?version={version}"), service("web", "swarmlab/web:2.0")).await
    };
    assert_eq!(update(version).await.json(), json!({"Warnings": null}));

    // The update changed the version, so the same request now fails.
    let stale = update(version).await;
    assert_eq!(stale.status, 500, "{}", stale.body);
    assert!(stale.message().contains("update out of sequence"), "{}", stale.body);
    let shown = node.get(&format!("/services/{id}")).await.json();
    assert_eq!(shown["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"], "swarmlab/web:2.0");
    assert_eq!(shown["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"], "swarmlab/web:1.0");

    let taken = node.post("/services/create", service("web", "swarmlab/web:1.0")).await;
    assert_eq!(taken.status, 409, "{}", taken.body);
    assert_eq!(node.delete("/services/web").await.status, 200);
    let missing = node.get("/services/web").await;
    assert_eq!((missing.status.as_u16(), missing.message().as_str()), (404, "service web not found"));
}

#[tokio::test]
async fn a_secret_is_shown_without_its_value_and_a_config_with_it() {
    let node = Node::with_swarm(FakeSwarm::new()).await;
    let body = json!({"Name": "one", "Data": "aGVsbG8="});
    assert_eq!(node.post("/secrets/create", body.clone()).await.status, 201);
    assert_eq!(node.post("/configs/create", body).await.status, 201);
    let secret = node.get("/secrets/one").await;
    assert!(!secret.body.contains("aGVsbG8") && secret.json()["Spec"]["Name"] == "one", "{}", secret.body);
    assert_eq!(node.get("/configs/one").await.json()["Spec"]["Data"], "aGVsbG8=");
    assert_eq!(node.delete("/secrets/one").await.status, 204);
    assert_eq!(node.get("/secrets").await.json(), json!([]));
}

#[tokio::test]
async fn an_overlay_is_swarm_scoped_and_its_name_is_unique() {
    let node = Node::with_swarm(FakeSwarm::new()).await;
    let overlay = json!({"Name": "shop", "Driver": "overlay"});
    assert_eq!(node.post("/networks/create", overlay.clone()).await.status, 201);
    let shown = node.get("/networks/shop").await.json();
    assert_eq!((&shown["Scope"], &shown["Driver"]), (&json!("swarm"), &json!("overlay")));
    let again = node.post("/networks/create", overlay).await;
    assert_eq!((again.status.as_u16(), again.message().as_str()), (409, "network with name shop already exists"));
    assert_eq!(node.delete("/networks/shop").await.status, 204);
}
