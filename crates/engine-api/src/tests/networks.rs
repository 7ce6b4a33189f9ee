//! Tests of creating, inspecting, rejecting and restoring local networks through the API. The messages and statuses
//! match Docker Engine (observed on 20.10, and checked against the source of 28.5).

use super::*;

/// Starts a test node, or returns `None` if the user running the tests isn't allowed to create bridges.
async fn node() -> Option<Node> {
    if test_skip::require_root() { Some(Node::start().await) } else { None }
}

fn network(name: &str, subnet: &str) -> Value {
    json!({"Name": name, "IPAM": {"Config": [{"Subnet": subnet}]}})
}

impl Node {
    async fn create_network(&self, body: Value) -> String {
        let answer = self.post("/networks/create", body).await;
        assert_eq!(answer.status, 201, "{}", answer.body);
        answer.json()["Id"].as_str().unwrap().to_owned()
    }

    async fn names(&self, filters: &str) -> Vec<String> {
        let listed = self.get(&format!("/networks?filters={}", filters.replace('"', "%22"))).await.json();
        listed.as_array().unwrap().iter().map(|entry| entry["Name"].as_str().unwrap().to_owned()).collect()
    }

    async fn create_error(&self, body: Value) -> (u16, String) {
        let answer = self.post("/networks/create", body).await;
        (answer.status.as_u16(), answer.message())
    }
}

#[tokio::test]
async fn a_network_is_created_inspected_and_removed() {
    let Some(node) = node().await else { return };
    let id = node
        .create_network(json!({
            "Name": "own", "Labels": {"tier": "front"}, "Internal": true, "Attachable": true,
            "Options": {"com.docker.network.driver.mtu": "1400"},
        }))
        .await;
    assert_eq!(id.len(), 64);

    for term in ["own", &id, &id[..10]] {
        let shown = node.get(&format!("/networks/{term}")).await.json();
        assert_eq!((&shown["Id"], &shown["Driver"], &shown["Scope"]), (&json!(id), &json!("bridge"), &json!("local")));
        assert_eq!(shown["IPAM"]["Config"], json!([{"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1"}]));
        assert_eq!((&shown["Internal"], &shown["Attachable"]), (&json!(true), &json!(true)));
        assert_eq!(shown["Labels"], json!({"tier": "front"}));
        assert_eq!(shown["Options"], json!({"com.docker.network.driver.mtu": "1400"}));
        assert_eq!(shown["Containers"], json!({}));
        serde_json::from_value::<bollard_stubs::models::NetworkInspect>(shown).unwrap();
    }

    // Another network gets the next free subnet.
    let next_id = node.create_network(json!({"Name": "next"})).await;
    let next = node.get(&format!("/networks/{next_id}")).await.json();
    assert_eq!(next["IPAM"]["Config"][0]["Subnet"], "172.19.0.0/16");

    assert_eq!(node.delete("/networks/own").await.status, 204);
    assert_eq!(node.delete("/networks/own").await.message(), "network own not found");

    assert_eq!(event_actions(&node, "own").await, ["create", "destroy"]);
}

/// Returns the actions of all of a network's events. Waits until the next full second, when the stream ends.
async fn event_actions(node: &Node, network: &str) -> Vec<Value> {
    let until = container_runtime::now_nanos() / 1_000_000_000 + 1;
    let path = format!("/events?since=0&until={until}&filters={{%22network%22:[%22{network}%22]}}");
    let events = node.get(&path).await.body;

    events.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["Action"].clone()).collect()
}

#[tokio::test]
async fn inspect_shows_only_the_ipam_fields_that_were_given() {
    let Some(node) = node().await else { return };
    let config =
        json!([{"Subnet": "10.5.0.0/16", "IPRange": "10.5.1.0/24", "AuxiliaryAddresses": {"router": "10.5.1.9"}}]);
    node.create_network(json!({"Name": "own", "IPAM": {"Config": config}})).await;
    assert_eq!(node.get("/networks/own").await.json()["IPAM"]["Config"], config);
}

#[tokio::test]
async fn invalid_networks_fail_with_dockers_messages() {
    let Some(node) = node().await else { return };
    node.create_network(network("own", "10.5.0.0/16")).await;
    let already = "network with name own already exists".to_owned();
    assert_eq!(node.create_error(json!({"Name": "own"})).await, (409, already));

    for (body, status, message) in [
        (json!({"Name": "host"}), 403, "operation is not permitted on predefined host network"),
        (json!({"Name": ""}), 400, "invalid name: name is empty"),
        (json!({"Name": "x", "Driver": "host"}), 403, "only one instance of \"host\" network is allowed"),
        (json!({"Name": "x", "Driver": "nope"}), 404, "plugin \"nope\" not found"),
        (json!({"Name": "x", "IPAM": {"Driver": "nope"}}), 404, "plugin \"nope\" not found"),
        (network("x", "10.5.9.0/24"), 403, "invalid pool request: Pool overlaps with other one on this address space"),
        (
            // This overlaps with the default bridge's subnet.
            network("x", "172.17.3.0/24"),
            403,
            "invalid pool request: Pool overlaps with other one on this address space",
        ),
        (
            network("x", "10.6.0.1/16"),
            400,
            "invalid network config:\ninvalid subnet 10.6.0.1/16: it should be 10.6.0.0/16",
        ),
    ] {
        assert_eq!(node.create_error(body.clone()).await, (status, message.to_owned()), "{body}");
    }

    let (status, message) = node.create_error(json!({"Name": "x", "Scope": "swarm"})).await;
    assert_eq!((status, message.as_str()), (503, "not in a swarm"), "the request goes to the managers");
    let existing_interface = json!({"Name": "x", "Options": {"com.docker.network.bridge.name": "lo"}});
    assert_eq!(node.create_error(existing_interface).await.0, 403, "an unrelated interface is not taken over");

    for name in ["bridge", "host", "none"] {
        let answer = node.delete(&format!("/networks/{name}")).await;
        let message = format!("{name} is a pre-defined network and cannot be removed");
        assert_eq!((answer.status.as_u16(), answer.message()), (403, message));
    }
    assert_eq!(node.names("{}").await, ["bridge", "host", "none", "own"], "rejected requests created nothing");
}

#[tokio::test]
async fn networks_are_found_by_filters_and_pruned() {
    let Some(node) = node().await else { return };
    node.create_network(json!({"Name": "one", "Labels": {"a": "1"}})).await;
    node.create_network(json!({"Name": "two", "Labels": {"a": "2"}})).await;

    assert_eq!(node.names("{\"dangling\":[\"true\"]}").await, ["one", "two"]);
    assert_eq!(node.names("{\"dangling\":[\"false\"]}").await, ["bridge", "host", "none"]);
    assert_eq!(node.names("{\"label\":[\"a=2\"]}").await, ["two"]);
    assert_eq!(node.names("{\"type\":[\"custom\"],\"driver\":[\"bridge\"]}").await, ["one", "two"]);
    assert_eq!(node.names("{\"name\":[\"ridg\"]}").await, ["bridge"]);
    let invalid = node.get("/networks?filters={%22dangling%22:[%22maybe%22]}").await;
    assert_eq!(invalid.status, 400);

    let pruned = node.post("/networks/prune?filters={%22label%22:[%22a=1%22]}", json!({})).await;
    assert_eq!(pruned.json(), json!({"NetworksDeleted": ["one"]}));
    let pruned = node.post("/networks/prune?filters={%22label!%22:[%22a=2%22]}", json!({})).await;
    assert_eq!(pruned.json(), json!({"NetworksDeleted": null}));
    let pruned = node.post("/networks/prune", json!({})).await;
    assert_eq!(pruned.json(), json!({"NetworksDeleted": ["two"]}));
}

#[tokio::test]
async fn a_stopped_container_is_connected_and_disconnected_for_its_next_start() {
    let Some(node) = node().await else { return };
    let network_id = node.create_network(network("own", "10.5.0.0/16")).await;
    let id = node.create("c1", tools()).await;
    let networks = async || {
        let shown = node.get("/containers/c1/json").await.json();
        serde_json::from_value::<bollard_stubs::models::ContainerInspectResponse>(shown.clone()).unwrap();
        shown["NetworkSettings"]["Networks"].clone()
    };
    assert_eq!(networks().await.as_object().unwrap().keys().collect::<Vec<_>>(), ["bridge"]);

    // Connecting records the settings, but the container gets no address while it is stopped.
    let wanted =
        json!({"Container": "c1", "EndpointConfig": {"Aliases": ["db"], "IPAMConfig": {"IPv4Address": "10.5.7.7"}}});
    assert_eq!(node.post("/networks/own/connect", wanted).await.status, 200);
    let shown = networks().await;
    assert_eq!(shown["own"]["Aliases"], json!(["db"]));
    assert_eq!(shown["own"]["DNSNames"], json!(["c1", "db", id[..12]]));
    assert_eq!((&shown["own"]["NetworkID"], &shown["own"]["IPAddress"]), (&json!(network_id), &json!("")));
    let by_network = format!("/containers/json?all=1&filters={{%22network%22:[%22{network_id}%22]}}");
    assert_eq!(node.get(&by_network).await.json()[0]["Id"], id);

    assert_invalid_connects_are_refused(&node).await;

    // Each network can be disconnected once, even the last one.
    assert_eq!(node.post("/networks/bridge/disconnect", json!({"Container": "c1"})).await.status, 200);
    assert_eq!(networks().await.as_object().unwrap().keys().collect::<Vec<_>>(), ["own"]);
    let again = node.post("/networks/bridge/disconnect", json!({"Container": "c1"})).await;
    assert_eq!(
        (again.status.as_u16(), again.message()),
        (500, format!("container {id} is not connected to the network bridge"))
    );

    assert_eq!(node.post("/networks/own/disconnect", json!({"Container": "c1"})).await.status, 200);
    assert_eq!(networks().await, json!({}));
    assert_eq!(node.delete("/networks/own").await.status, 204, "a stopped container does not block removal");
}

/// Expects the container `c1`, and the network `own` with the subnet 10.5.0.0/16.
async fn assert_invalid_connects_are_refused(node: &Node) {
    for (network_name, body, status, message) in [
        (
            "own",
            json!({"Container": "c1", "EndpointConfig": {"IPAMConfig": {"IPv4Address": "10.6.0.1"}}}),
            400,
            "invalid endpoint settings:\nno configured subnet or ip-range contain the IP address 10.6.0.1",
        ),
        (
            "bridge",
            json!({"Container": "c1", "EndpointConfig": {"Aliases": ["x"], "IPAMConfig": {"IPv4Address": "172.17.0.9"}}}),
            400,
            "invalid endpoint settings:\nuser specified IP address is supported on user defined networks only\n\
             network-scoped alias is supported only for containers in user defined networks\n\
             user specified IP address is supported only when connecting to networks with user configured subnets",
        ),
        (
            "host",
            json!({"Container": "c1"}),
            400,
            "cannot connect container to host network - container must be created in host network mode",
        ),
        (
            "none",
            json!({"Container": "c1"}),
            400,
            "container cannot be connected to multiple networks with one of the networks in private (none) mode",
        ),
        ("own", json!({"Container": "nope"}), 404, "No such container: nope"),
    ] {
        let answer = node.post(&format!("/networks/{network_name}/connect"), body).await;
        assert_eq!((answer.status.as_u16(), answer.message()), (status, message.to_owned()), "{network_name}");
    }
}

#[tokio::test]
async fn a_new_containers_network_settings_are_validated() {
    let Some(node) = node().await else { return };
    node.create_network(json!({"Name": "own"})).await;

    // A fixed address needs a network whose subnet the user chose.
    let mut body = tools();
    body["HostConfig"] = json!({"NetworkMode": "own"});
    body["NetworkingConfig"] = json!({"EndpointsConfig": {"own": {"IPAMConfig": {"IPv4Address": "172.18.0.9"}}}});
    let refused = node.post("/containers/create", body).await;
    assert_eq!(
        (refused.status.as_u16(), refused.message().as_str()),
        (
            400,
            "invalid config for network own: invalid endpoint settings:\nuser specified IP address is supported only when connecting to networks with user configured subnets"
        )
    );
}

#[tokio::test]
async fn sharing_the_network_of_a_missing_container_fails_only_at_the_start() {
    let Some(node) = node().await else { return };
    let mut body = tools();
    body["HostConfig"] = json!({"NetworkMode": "container:nobody"});
    node.create("alone", body).await;

    let start = node.post("/containers/alone/start", json!({})).await;
    assert_eq!(
        (start.status.as_u16(), start.message().as_str()),
        (500, "joining network namespace of container: No such container: nobody")
    );
    assert_eq!(node.delete("/containers/alone").await.status, 204);
}

#[tokio::test]
async fn port_bindings_are_stored_as_they_were_sent() {
    let Some(node) = node().await else { return };
    let mut body = tools();
    body["ExposedPorts"] = json!({"9000/udp": {}});
    body["HostConfig"] = json!({"PortBindings": {"80/tcp": [{"HostPort": "8080"}]}});
    let id = node.create("ports", body).await;

    let shown = node.get(&format!("/containers/{id}/json")).await.json();
    assert_eq!(shown["HostConfig"]["PortBindings"], json!({"80/tcp": [{"HostPort": "8080"}]}));
    assert_eq!(shown["NetworkSettings"]["Ports"], json!({}), "nothing is published before the start");
    assert_eq!(node.get("/containers/json?all=1").await.json()[0]["Ports"], json!([]));
}

#[tokio::test]
async fn networks_survive_a_restart() {
    let Some(node) = node().await else { return };
    let id = node.create_network(network("own", "10.5.0.0/16")).await;
    let again = engine(node.dir.path()).await;
    let names: Vec<String> = again.networks().into_iter().map(|network| network.name).collect();
    assert_eq!(names, ["bridge", "host", "none", "own"]);
    assert_eq!(again.find_network("own").unwrap().unwrap().id, id);
}
