//! The parts of the `docker network inspect` output that a node can only provide while it is attached to the swarm
//! network. These are the node's own containers, the peer nodes and (with `--verbose`) the services. This module does
//! no I/O.
//!
//! The format follows Docker Engine 28's response to `GET /networks/{id}`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use container_engine::{NetworkMember, endpoint_id};
use network_plan::Mac;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use swarm_types::{Cidr, EndpointKind, EndpointRecord, Network, NetworkPeer, NodeId};

use crate::NetworkStatus;

/// The first index (firewall mark) that Docker assigns to a load balancer.
const FIRST_BALANCER: usize = 256;

/// The number of hex digits in a peer's name.
const PEER_NAME: usize = 12;

/// Returns a network's `Containers` field, which lists this node's containers on the network by container ID.
pub fn containers(members: Vec<NetworkMember>) -> Map<String, Value> {
    let shown = members.into_iter().map(|member| {
        let info = member.info.as_ref();
        let mac = info.map(|info| info.mac.to_string());
        let ipv4 = info.and_then(|info| info.ipv4()).map(|(ip, prefix)| format!("{ip}/{prefix}"));
        let ipv6 = info.and_then(|info| info.ipv6()).map(|(ip, prefix)| format!("{ip}/{prefix}"));
        (member.container, endpoint(&member.name, &member.endpoint, mac, ipv4, ipv6))
    });
    shown.collect()
}

fn endpoint(name: &str, id: &str, mac: Option<String>, ipv4: Option<String>, ipv6: Option<String>) -> Value {
    json!({
        "Name": name,
        "EndpointID": id,
        "MacAddress": mac.unwrap_or_default(),
        "IPv4Address": ipv4.unwrap_or_default(),
        "IPv6Address": ipv6.unwrap_or_default(),
    })
}

/// Extends a swarm network's JSON with the details that only an attached node knows, such as the node's own containers
/// and the peer nodes.
pub fn add_local_view(shown: &mut Value, status: &NetworkStatus, members: Vec<NetworkMember>, verbose: bool) {
    let network = &*status.network;
    let mut shown_containers = containers(members);
    for (owner, record) in &status.endpoints {
        if owner.id == status.node && record.kind == EndpointKind::LoadBalancer {
            shown_containers.insert(balancer_sandbox(network), local_endpoint(network, record));
        }
    }

    shown["Containers"] = Value::Object(shown_containers);
    if shown["Labels"].is_null() {
        shown["Labels"] = json!({});
    }
    shown["Peers"] = status.peers.iter().map(peer).collect();
    if verbose {
        let services = services(status);
        if !services.is_empty() {
            shown["Services"] = Value::Object(services);
        }
    }
}

/// The former name of [`add_local_view`].
#[deprecated(since = "0.2.0", note = "renamed to `add_local_view`")]
pub fn take_part(shown: &mut Value, status: &NetworkStatus, members: Vec<NetworkMember>, verbose: bool) {
    add_local_view(shown, status, members, verbose);
}

/// Returns the key under which the node's load balancer is listed in `Containers`.
fn balancer_sandbox(network: &Network) -> String {
    match network.spec.ingress {
        true => "ingress-sbox".to_owned(),
        false => format!("lb-{}", network.spec.annotations.name),
    }
}

/// Returns an endpoint's name. A load balancer's endpoint has no name of its own, so Docker derives a name from the
/// network's name.
fn endpoint_name(network: &Network, record: &EndpointRecord) -> String {
    match record.kind {
        EndpointKind::LoadBalancer => format!("{}-endpoint", network.spec.annotations.name),
        EndpointKind::Task | EndpointKind::Container => record.name.clone(),
    }
}

fn local_endpoint(network: &Network, record: &EndpointRecord) -> Value {
    let of_family = |ipv4: bool| record.addresses.iter().copied().find(|ip| ip.is_ipv4() == ipv4);
    let text = |ip: IpAddr| format!("{ip}/{}", prefix(network, ip));
    endpoint(
        &endpoint_name(network, record),
        &endpoint_id(&network.id.to_string(), &record.id),
        record.addresses.first().map(|ip| Mac::of_ip(*ip).to_string()),
        of_family(true).map(text),
        of_family(false).map(text),
    )
}

/// Finds the subnet of `network` that contains `ip`, and returns its prefix length. If there is no such subnet, returns
/// 32 for IPv4 or 128 for IPv6.
fn prefix(network: &Network, ip: IpAddr) -> u8 {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let mut subnets = configs.filter_map(|config| config.subnet.parse::<Cidr>().ok());
    let found = subnets.find(|subnet| subnet.contains(ip)).map(|subnet| subnet.prefix);
    found.unwrap_or(if ip.is_ipv4() { 32 } else { 128 })
}

fn peer(from: &NetworkPeer) -> Value {
    json!({"Name": peer_name(from.id), "IP": from.addr.ip().to_string()})
}

/// Derives a stable peer name from the node ID. In Docker, each node generates a random peer name at startup.
fn peer_name(node: NodeId) -> String {
    format!("{:.PEER_NAME$}", hex::encode(Sha256::digest(format!("peer {node}"))))
}

/// Returns the `Services` field of `docker network inspect --verbose`.
fn services(status: &NetworkStatus) -> Map<String, Value> {
    let mut services = Map::new();
    let mut next_index = FIRST_BALANCER;
    for (name, endpoints) in endpoints_by_service(status) {
        let tasks: Vec<Value> = endpoints.into_iter().map(|entry| task(&status.network, entry)).collect();
        // Go prints a missing address as `<nil>`.
        let mut shown = json!({"VIP": "<nil>", "Ports": [], "LocalLBIndex": 0, "Tasks": tasks});

        // The group without a name has neither a virtual IP nor a load balancer.
        if !name.is_empty() {
            add_vip_and_ports(&mut shown, status, name);
            shown["LocalLBIndex"] = json!(next_index);
            next_index += 1;
        }
        services.insert(name.to_owned(), shown);
    }
    services
}

fn add_vip_and_ports(shown: &mut Value, status: &NetworkStatus, name: &str) {
    let Some(service) = status.services.iter().find(|service| service.name == name) else { return };
    if let Some(vip) = service.virtual_ips.first() {
        shown["VIP"] = json!(vip.to_string());
    }
    let ports = service.ports.iter();
    shown["Ports"] =
        ports.map(|port| format!("Target: {}, Publish: {}", port.target_port, port.published_port)).collect();
}

/// Groups the network's endpoints from all nodes by service name. A task is only listed once it accepts connections.
///
/// Standalone containers and the ingress load balancers belong to no service, so they are grouped under an empty
/// service name. Other load balancers aren't listed.
fn endpoints_by_service(status: &NetworkStatus) -> BTreeMap<&str, Vec<&(NetworkPeer, EndpointRecord)>> {
    let mut by_name: BTreeMap<&str, Vec<&(NetworkPeer, EndpointRecord)>> = BTreeMap::new();
    for entry in &status.endpoints {
        let (_, record) = entry;
        let is_ingress_balancer = record.kind == EndpointKind::LoadBalancer && status.network.spec.ingress;
        if record.serving || is_ingress_balancer {
            let service_name = record.service.as_ref().map_or("", |service| &service.name);
            by_name.entry(service_name).or_default().push(entry);
        }
    }
    by_name
}

fn task(network: &Network, (peer, record): &(NetworkPeer, EndpointRecord)) -> Value {
    json!({
        "Name": endpoint_name(network, record),
        "EndpointID": endpoint_id(&network.id.to_string(), &record.id),
        "EndpointIP": record.addresses.first().map(ToString::to_string).unwrap_or_default(),
        "Info": {"Host IP": peer.data_path.to_string()},
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use swarm_gossip::view::network_view;
    use swarm_types::*;

    use super::*;

    fn node(n: u128) -> NetworkPeer {
        NetworkPeer {
            id: NodeId::from_bits(n),
            name: format!("node{n}"),
            addr: format!("192.0.2.{n}:7946").parse().unwrap(),
            data_path: format!("198.51.100.{n}").parse().unwrap(),
        }
    }

    fn shop(ingress: bool) -> Arc<Network> {
        let config = IpamConfig { subnet: "10.5.0.0/24".into(), ..IpamConfig::default() };
        let ipam = IpamOptions { configs: vec![config], ..IpamOptions::default() };
        let annotations = Annotations { name: "shop".into(), ..Annotations::default() };
        let spec = NetworkSpec { annotations, ingress, ..NetworkSpec::default() };
        let id = NetworkId::from_bits(7);
        let meta = Meta::default();
        Arc::new(Network { id, meta, spec, driver_state: None, ipam: Some(ipam), pending_delete: false })
    }

    fn record(kind: EndpointKind, id: &str, address: &str, service: Option<(&str, &[&str])>) -> EndpointRecord {
        let service = service.map(|(name, virtual_ips)| ServiceBinding {
            id: ServiceId::from_bits(u128::from(name.as_bytes()[0])),
            name: name.into(),
            virtual_ips: virtual_ips.iter().map(|text| text.parse().unwrap()).collect(),
            aliases: Vec::new(),
            ports: Vec::new(),
        });
        EndpointRecord {
            network: NetworkId::from_bits(7),
            id: id.into(),
            kind,
            name: if kind == EndpointKind::LoadBalancer { String::new() } else { format!("named-{id}") },
            addresses: vec![address.parse().unwrap()],
            aliases: Vec::new(),
            service,
            serving: kind != EndpointKind::LoadBalancer,
        }
    }

    /// Returns the status of a network with these endpoints, as node 1 sees it.
    fn status(ingress: bool, endpoints: Vec<(u128, EndpointRecord)>) -> NetworkStatus {
        let peers = vec![node(1), node(2)];
        let by_id = peers.iter().map(|peer| (peer.id, peer.clone())).collect();
        let records = endpoints.iter().map(|(n, record)| (NodeId::from_bits(*n), record));
        let view = network_view(NodeId::from_bits(1), NetworkId::from_bits(7), records, &by_id);
        let endpoints = endpoints.into_iter().map(|(n, record)| (node(n), record)).collect();
        NetworkStatus { node: NodeId::from_bits(1), network: shop(ingress), peers, services: view.services, endpoints }
    }

    fn shown(status: &NetworkStatus, verbose: bool) -> Value {
        let mut shown = crate::convert::network::network(&status.network);
        assert!(shown["Containers"].is_null() && shown["Labels"].is_null(), "{shown}");
        add_local_view(&mut shown, status, Vec::new(), verbose);
        shown
    }

    #[test]
    fn the_load_balancer_of_this_node_is_among_the_containers() {
        use EndpointKind::LoadBalancer;
        // Nodes 1 and 2 each have a load balancer on the network `shop`. The view is that of node 1.
        let balancers = vec![
            (1, record(LoadBalancer, "lb-1", "10.5.0.4", None)),
            (2, record(LoadBalancer, "lb-2", "10.5.0.5", None)),
        ];
        let ingress = false;
        let verbose = false;
        let mut status = status(ingress, balancers);

        let view = shown(&status, verbose);
        let expected = json!({"lb-shop": {
            "Name": "shop-endpoint",
            "EndpointID": endpoint_id(&status.network.id.to_string(), "lb-1"),
            "MacAddress": "02:42:0a:05:00:04",
            "IPv4Address": "10.5.0.4/24",
            "IPv6Address": "",
        }});
        assert_eq!(view["Containers"], expected);
        assert_eq!(view["Labels"], json!({}));
        assert_eq!(view.get("Services"), None);

        Arc::make_mut(&mut status.network).spec.ingress = true;
        let ingress_view = shown(&status, verbose);
        assert!(ingress_view["Containers"]["ingress-sbox"].is_object(), "the ingress load balancer has a special name");
    }

    #[test]
    fn peers_have_an_address_and_a_distinct_name() {
        let ingress = false;
        let verbose = false;
        let view = shown(&status(ingress, Vec::new()), verbose);

        let addresses: Vec<_> = view["Peers"].as_array().unwrap().iter().map(|peer| peer["IP"].clone()).collect();
        assert_eq!(addresses, ["192.0.2.1", "192.0.2.2"]);
        assert_ne!(view["Peers"][0]["Name"], view["Peers"][1]["Name"]);
        assert_eq!(view["Peers"][0]["Name"].as_str().unwrap().len(), 12);
    }

    #[test]
    fn only_ingress_load_balancers_are_listed_under_services() {
        let services = |ingress| {
            let balancer = record(EndpointKind::LoadBalancer, "lb-1", "10.5.0.4", None);
            shown(&status(ingress, vec![(1, balancer)]), true)["Services"].clone()
        };
        assert_eq!(services(true)[""]["Tasks"][0]["Name"], "shop-endpoint");
        assert!(services(false).is_null());
    }

    #[test]
    fn services_are_shown_with_address_ports_and_tasks_of_all_nodes() {
        use EndpointKind::*;
        let vip: &[&str] = &["10.5.0.2"];
        let mut published = record(Task, "b", "10.5.0.7", Some(("web", vip)));
        let port = PortConfig { target_port: 80, published_port: 8080, ..PortConfig::default() };
        published.service.as_mut().unwrap().ports.push(port);
        let mut starting = record(Task, "c", "10.5.0.8", Some(("web", vip)));
        starting.serving = false;
        // Each endpoint is paired with the number of its node.
        let endpoints = vec![
            (1, record(Task, "a", "10.5.0.6", Some(("web", vip)))),
            (1, record(LoadBalancer, "lb-1", "10.5.0.4", None)),
            (1, record(Container, "d", "10.5.0.9", None)),
            (2, published),
            (2, starting),
            (2, record(Task, "e", "10.5.0.10", Some(("each", &[])))),
        ];

        let ingress = false;
        let verbose = true;
        let services = &shown(&status(ingress, endpoints), verbose)["Services"];
        let names_and_ips = |service: &Value| -> Value {
            service["Tasks"].as_array().unwrap().iter().map(|task| json!([task["Name"], task["EndpointIP"]])).collect()
        };

        // Task `c` isn't serving yet, so it isn't listed.
        let web = &services["web"];
        assert_eq!(web["VIP"], "10.5.0.2");
        assert_eq!(web["Ports"], json!(["Target: 80, Publish: 8080"]));
        assert_eq!(names_and_ips(web), json!([["named-a", "10.5.0.6"], ["named-b", "10.5.0.7"]]));
        assert_eq!(web["Tasks"][1]["Info"], json!({"Host IP": "198.51.100.2"}), "task b is on node 2");

        // The standalone container is listed under the empty name.
        assert_eq!(names_and_ips(&services[""]), json!([["named-d", "10.5.0.9"]]));
        assert_eq!(names_and_ips(&services["each"]), json!([["named-e", "10.5.0.10"]]));
        for name in ["", "each"] {
            assert_eq!(services[name]["VIP"], "<nil>");
            assert_eq!(services[name]["Ports"], json!([]));
        }

        // Services are numbered from 256, in order of name.
        assert_eq!(services[""]["LocalLBIndex"], 0);
        assert_eq!(services["each"]["LocalLBIndex"], 256);
        assert_eq!(web["LocalLBIndex"], 257);
    }
}
