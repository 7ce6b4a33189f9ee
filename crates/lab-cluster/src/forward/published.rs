//! Derives a lab's published ports from Docker API responses. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde_json::Value;

use lab_sandbox::Protocol;

/// The maximum number of forwarded ports. Further ports are ignored.
pub const MAX_PORTS: usize = 256;

/// A published port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The node that publishes the port, or `None` for the routing mesh. This field is first so that mesh ports sort
    /// first.
    pub node: Option<String>,
    /// The port.
    pub port: u16,
    /// The transport protocol.
    pub protocol: Protocol,
}

/// The published ports, each with the names of the services or containers that publish it.
pub type Ports = BTreeMap<Key, BTreeSet<String>>;

/// One manager's view of its swarm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SwarmView {
    /// The swarm's id.
    pub cluster: String,
    /// The ports of the routing mesh.
    pub ports: Ports,
    /// The addresses of the nodes that are ready, managers first.
    pub addresses: Vec<IpAddr>,
    /// Whether a port has been requested but not allocated yet, so the caller should poll again soon.
    pub pending: bool,
}

fn protocol(value: &Value) -> Option<Protocol> {
    match value.as_str()? {
        "tcp" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        _ => None,
    }
}

fn port(value: &Value) -> Option<u16> {
    value.as_u64().and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Builds a view from the responses to `GET /swarm`, `/services` and `/nodes`.
pub fn swarm(swarm: &Value, services: &Value, nodes: &Value) -> SwarmView {
    let mut view = SwarmView { cluster: swarm["ID"].as_str().unwrap_or_default().to_owned(), ..SwarmView::default() };
    let ingress = |wanted: &&Value| wanted["PublishMode"].as_str().unwrap_or("ingress") == "ingress";
    for service in list(services) {
        let allocated = list(&service["Endpoint"]["Ports"]).filter(ingress).count();
        let requested = list(&service["Spec"]["EndpointSpec"]["Ports"]).filter(ingress).count();
        view.pending |= allocated < requested;

        for entry in list(&service["Endpoint"]["Ports"]).filter(ingress) {
            let Some(port) = port(&entry["PublishedPort"]) else { continue };
            let Some(protocol) = protocol(&entry["Protocol"]) else { continue };
            let name = service["Spec"]["Name"].as_str().unwrap_or_default().to_owned();
            view.ports.entry(Key { node: None, port, protocol }).or_default().insert(name);
        }
    }

    view.addresses = ready_addresses(nodes);
    view
}

/// Returns the addresses of the nodes that are ready, managers first.
fn ready_addresses(nodes: &Value) -> Vec<IpAddr> {
    let ready = |node: &&Value| node["Status"]["State"] == "ready";
    let (managers, workers): (Vec<_>, Vec<_>) =
        list(nodes).filter(ready).partition(|node| node["Spec"]["Role"] == "manager");
    let address = |node: &Value| node["Status"]["Addr"].as_str()?.parse().ok();
    managers.into_iter().chain(workers).filter_map(address).collect()
}

/// Returns the ports that a node's containers publish, given the response to `GET /containers/json`.
pub fn containers(node: &str, containers: &Value) -> Ports {
    let mut ports = Ports::new();
    for container in list(containers) {
        for entry in list(&container["Ports"]) {
            // Skip ports that are published only on the node's loopback address, because they aren't reachable from
            // outside the node.
            let address = entry["IP"].as_str().and_then(|ip| ip.parse::<IpAddr>().ok());
            if address.is_some_and(|address| address.is_loopback()) {
                continue;
            }
            let Some(port) = port(&entry["PublicPort"]) else { continue };
            let Some(protocol) = protocol(&entry["Type"]) else { continue };

            let service = container["Labels"]["com.docker.swarm.service.name"].as_str();
            let name = service.or_else(|| container["Names"][0].as_str()).unwrap_or_default().trim_start_matches('/');
            ports.entry(Key { node: Some(node.to_owned()), port, protocol }).or_default().insert(name.to_owned());
        }
    }
    ports
}

/// A node's latest report.
#[derive(Debug, Clone, Default)]
pub struct NodeView {
    /// Whether the node's socket is responding.
    pub connected: bool,
    /// The sequence number of the report that last set the `swarm` field.
    pub sequence: u64,
    /// The node's view of its swarm, if it is a manager.
    pub swarm: Option<SwarmView>,
    /// The ports that the node's containers publish.
    pub container_ports: Ports,
}

/// Merges all nodes' published ports, and returns them with the addresses of the routing mesh.
///
/// For each swarm, the latest report from a connected manager wins. If no manager is connected, the latest stale report
/// is used, because services keep running without their managers.
pub fn merge(nodes: &BTreeMap<String, NodeView>) -> (Ports, Vec<IpAddr>) {
    let mut best_by_swarm: BTreeMap<&str, &NodeView> = BTreeMap::new();
    for view in nodes.values() {
        let Some(swarm) = &view.swarm else { continue };
        let best = best_by_swarm.entry(&swarm.cluster).or_insert(view);
        if (view.connected, view.sequence) > (best.connected, best.sequence) {
            *best = view;
        }
    }

    let mut ports: Ports = nodes.values().flat_map(|view| view.container_ports.clone()).collect();
    let mut addresses = Vec::new();
    for swarm in best_by_swarm.into_values().filter_map(|view| view.swarm.as_ref()) {
        for (key, names) in &swarm.ports {
            ports.entry(key.clone()).or_default().extend(names.iter().cloned());
        }
        let mut new_addresses = swarm.addresses.clone();
        new_addresses.retain(|address| !addresses.contains(address));
        addresses.extend(new_addresses);
    }

    while ports.len() > MAX_PORTS {
        ports.pop_last();
    }
    (ports, addresses)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;

    fn key(node: Option<&str>, port: u16, protocol: Protocol) -> Key {
        Key { node: node.map(str::to_owned), port, protocol }
    }

    fn view(cluster: &str, ports: &[u16]) -> Option<SwarmView> {
        let port = |port: &u16| (key(None, *port, Protocol::Tcp), BTreeSet::from(["web".to_owned()]));
        let addresses = vec![[10, 77, 0, 11].into()];
        Some(SwarmView { cluster: cluster.into(), ports: ports.iter().map(port).collect(), addresses, pending: false })
    }

    #[test]
    fn mesh_ports_come_from_service_endpoints() {
        let services = json!([
            {"Spec": {"Name": "web", "EndpointSpec": {"Ports": [{"TargetPort": 80}, {"TargetPort": 53}]}},
             "Endpoint": {"Ports": [
                {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"},
                {"Protocol": "udp", "TargetPort": 53, "PublishedPort": 5353, "PublishMode": "ingress"},
                {"Protocol": "tcp", "TargetPort": 81, "PublishedPort": 8081, "PublishMode": "host"},
                {"Protocol": "sctp", "TargetPort": 82, "PublishedPort": 8082, "PublishMode": "ingress"},
                {"Protocol": "tcp", "TargetPort": 83, "PublishedPort": 0}]}},
            {"Spec": {"Name": "quiet"}, "Endpoint": {}},
        ]);
        let nodes = json!([
            {"Spec": {"Role": "worker"}, "Status": {"State": "ready", "Addr": "10.77.0.12"}},
            {"Spec": {"Role": "manager"}, "Status": {"State": "ready", "Addr": "10.77.0.11"}},
            {"Spec": {"Role": "worker"}, "Status": {"State": "down", "Addr": "10.77.0.13"}},
        ]);

        let view = swarm(&json!({"ID": "c1"}), &services, &nodes);
        // Host-mode, SCTP and unassigned ports are left out, as is the node that is down. Managers come first.
        let keys: Vec<&Key> = view.ports.keys().collect();
        assert_eq!(keys, [&key(None, 5353, Protocol::Udp), &key(None, 8080, Protocol::Tcp)]);
        assert_eq!(view.addresses, [IpAddr::from([10, 77, 0, 11]), IpAddr::from([10, 77, 0, 12])]);
        assert!(!view.pending);
    }

    #[test]
    fn a_requested_port_is_pending_until_it_is_allocated() {
        let unallocated = json!([{"Spec": {"EndpointSpec": {"Ports": [{"TargetPort": 80}]}}, "Endpoint": {}}]);
        assert!(swarm(&json!({}), &unallocated, &json!([])).pending);
    }

    #[test]
    fn container_ports_belong_to_their_node() {
        let found = containers(
            "worker1",
            &json!([
                {"Names": ["/one"], "Labels": {}, "Ports": [
                    {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
                    {"IP": "::", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
                    {"IP": "127.0.0.1", "PrivatePort": 81, "PublicPort": 8081, "Type": "tcp"},
                    {"PrivatePort": 82, "Type": "tcp"}]},
                {"Names": ["/web.1.x"], "Labels": {"com.docker.swarm.service.name": "web"}, "Ports": [
                    {"IP": "0.0.0.0", "PrivatePort": 53, "PublicPort": 53, "Type": "udp"}]},
            ]),
        );

        let named = |name: &str| BTreeSet::from([name.to_owned()]);
        assert_eq!(
            found.into_iter().collect::<Vec<_>>(),
            [
                (key(Some("worker1"), 53, Protocol::Udp), named("web")),
                (key(Some("worker1"), 8080, Protocol::Tcp), named("one")),
            ]
        );
    }

    #[test]
    fn the_latest_report_wins_and_connected_managers_are_preferred() {
        let node = |connected, sequence, swarm| NodeView { connected, sequence, swarm, container_ports: Ports::new() };
        let mut nodes = BTreeMap::from([
            ("manager1".to_owned(), node(true, 2, view("a", &[80, 81]))),
            ("manager2".to_owned(), node(true, 3, view("a", &[80]))),
            ("other".to_owned(), node(true, 1, view("b", &[90]))),
        ]);
        let ports = |nodes: &BTreeMap<String, NodeView>| merge(nodes).0.into_keys().map(|k| k.port).collect::<Vec<_>>();
        assert_eq!(ports(&nodes), [80, 90]);
        nodes.get_mut("manager2").unwrap().connected = false;
        assert_eq!(ports(&nodes), [80, 81, 90]);
        nodes.get_mut("manager1").unwrap().connected = false;
        assert_eq!(ports(&nodes), [80, 90], "no manager is connected, so the latest report wins");
        assert_eq!(merge(&nodes).1.len(), 1, "each address once");
    }

    #[test]
    fn the_number_of_ports_is_capped() {
        let container_ports = (1..=400).map(|port| (key(Some("n"), port, Protocol::Tcp), BTreeSet::new())).collect();
        let nodes = BTreeMap::from([("n".to_owned(), NodeView { container_ports, ..NodeView::default() })]);
        assert_eq!(merge(&nodes).0.len(), MAX_PORTS);
    }
}
