//! Derives a node's view of one network from the gossiped records: remote endpoints, DNS names and service backends.
//!
//! The view is a pure function of the records and members. Nodes with the same records therefore have the same view,
//! and none of them needs a manager.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::*;

/// One network as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkView {
    /// The endpoints on other nodes.
    pub remote: BTreeSet<RemoteEndpoint>,
    /// The services that have virtual IPs or published ports, ordered by ID.
    pub services: Vec<ServiceView>,
    /// The DNS entries. If a name appears in several entries, it resolves to all of their addresses.
    pub names: Vec<NameView>,
}

/// A node's knowledge of one network, as shown by `docker network inspect`.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkStatus {
    /// This node.
    pub node: NodeId,
    /// The network, as received from the managers.
    pub network: Arc<Network>,
    /// The nodes that participate in the network.
    pub peers: Vec<NetworkPeer>,
    /// The load-balanced services.
    pub services: Vec<ServiceView>,
    /// The endpoints on all of these nodes, each with its node.
    pub endpoints: Vec<(NetworkPeer, EndpointRecord)>,
}

/// An endpoint on another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteEndpoint {
    /// The endpoint's addresses, IPv4 first.
    pub addresses: Vec<IpAddr>,
    /// The address at which the endpoint's node receives VXLAN packets.
    pub data_path: IpAddr,
}

/// A load-balanced service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceView {
    /// The service's ID.
    pub id: ServiceId,
    /// The service's name.
    pub name: String,
    /// The virtual IPs. May be empty on a network where the service only publishes ports.
    pub virtual_ips: Vec<IpAddr>,
    /// The addresses of the tasks that accept connections, sorted.
    pub backends: Vec<IpAddr>,
    /// The ports published through the routing mesh.
    pub ports: Vec<PortConfig>,
}

/// A group of DNS names that resolve to the same addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameView {
    /// The unqualified names.
    pub names: Vec<String>,
    /// The addresses that the names resolve to.
    pub addresses: Vec<IpAddr>,
    /// The name that a reverse DNS lookup of the addresses returns. It doesn't include the network name suffix. `None`
    /// if the addresses are virtual IPs, or if another entry provides their reverse name.
    pub reverse: Option<String>,
}

/// The length of a container's short ID. DNS resolves the short ID as well as the container's name.
const SHORT_ID_LENGTH: usize = 12;

/// Returns `network` as the node `me` sees it.
///
/// A service stays in the view while any of its tasks has an endpoint on the network, even if none of the tasks accepts
/// connections. As a result, connections to a service without healthy tasks are refused immediately instead of hanging.
pub fn network_view<'a>(
    me: NodeId,
    network: NetworkId,
    records: impl Iterator<Item = (NodeId, &'a EndpointRecord)>,
    peers: &BTreeMap<NodeId, NetworkPeer>,
) -> NetworkView {
    let mut view = NetworkView::default();
    let mut services: BTreeMap<ServiceId, MergedService<'a>> = BTreeMap::new();

    for (owner, record) in records.filter(|(_, record)| record.network == network) {
        if owner != me {
            // The endpoint is unreachable until its node's address is known. The node's `Up` event will trigger a new
            // view.
            let Some(peer) = peers.get(&owner) else { continue };
            view.remote.insert(RemoteEndpoint { addresses: record.addresses.clone(), data_path: peer.data_path });
        }

        if record.kind == EndpointKind::LoadBalancer {
            continue;
        }
        view.names.push(container_names(record));

        if let Some(binding) = &record.service {
            let merged = services.entry(binding.id).or_insert_with(|| MergedService::new(binding));
            merged.merge(binding);
            if record.serving {
                merged.backends.extend(record.addresses.iter().copied());
            }
        }
    }

    for (id, merged) in services {
        merged.add_to(id, &mut view);
    }
    view
}

/// Returns the DNS entry for a container's name, aliases and short ID.
fn container_names(record: &EndpointRecord) -> NameView {
    let mut names = vec![record.name.clone()];
    names.extend(record.aliases.iter().cloned());
    names.extend(record.id.get(..SHORT_ID_LENGTH).map(str::to_owned));
    names.retain(|name| !name.is_empty());
    names.dedup();
    NameView { names, addresses: record.addresses.clone(), reverse: Some(record.name.clone()) }
}

/// The merged records of one service on one network.
struct MergedService<'a> {
    binding: &'a ServiceBinding,
    ports: BTreeSet<PortConfig>,
    backends: BTreeSet<IpAddr>,
}

impl<'a> MergedService<'a> {
    fn new(binding: &'a ServiceBinding) -> Self {
        Self { binding, ports: BTreeSet::new(), backends: BTreeSet::new() }
    }

    /// Merges in the service details (`binding`) that another task of this service advertises. Tasks can advertise
    /// different details briefly during a service update. The binding with more virtual IPs and aliases wins,
    /// regardless of the merge order.
    fn merge(&mut self, binding: &'a ServiceBinding) {
        let rank =
            |binding: &ServiceBinding| (binding.virtual_ips.len(), binding.aliases.len(), binding.virtual_ips.clone());
        if rank(binding) > rank(self.binding) {
            self.binding = binding;
        }
        self.ports.extend(binding.ports.iter().cloned());
    }

    /// Adds the service's DNS names to the view, and its load balancing entry if it has a virtual IP or ports.
    fn add_to(self, id: ServiceId, view: &mut NetworkView) {
        let Self { binding, ports, backends } = self;
        let mut names = vec![binding.name.clone()];
        names.extend(binding.aliases.iter().filter(|alias| **alias != binding.name).cloned());
        let task_names = names.iter().map(|name| format!("tasks.{name}")).collect();
        let backends: Vec<IpAddr> = backends.into_iter().collect();

        // Without a healthy task, the names get no addresses and are dropped below, so they don't resolve. That is
        // why nginx fails to start before its upstream service does.
        let resolves_to_vip = !binding.virtual_ips.is_empty() && !backends.is_empty();
        let addresses = if resolves_to_vip { binding.virtual_ips.clone() } else { backends.clone() };

        // As in Docker, a reverse DNS lookup never returns a service name. For a task's address it returns the task's
        // name, and for a virtual IP it returns nothing.
        view.names.push(NameView { names, addresses, reverse: None });
        view.names.push(NameView { names: task_names, addresses: backends.clone(), reverse: None });
        view.names.retain(|entry| !entry.addresses.is_empty());

        if !binding.virtual_ips.is_empty() || !ports.is_empty() {
            let virtual_ips = binding.virtual_ips.clone();
            let ports = ports.into_iter().collect();
            view.services.push(ServiceView { id, name: binding.name.clone(), virtual_ips, backends, ports });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const NET: NetworkId = NetworkId::from_bits(7);

    fn node(n: u128) -> NodeId {
        NodeId::from_bits(n)
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    fn task(id: char, address: &str, serving: bool, virtual_ips: &[&str]) -> EndpointRecord {
        EndpointRecord {
            network: NET,
            id: id.to_string().repeat(64),
            kind: EndpointKind::Task,
            name: format!("web.{id}"),
            addresses: vec![ip(address)],
            aliases: vec![],
            service: Some(ServiceBinding {
                id: ServiceId::from_bits(1),
                name: "web".into(),
                virtual_ips: virtual_ips.iter().map(|text| ip(text)).collect(),
                aliases: vec!["shop".into()],
                ports: vec![],
            }),
            serving,
        }
    }

    fn view(records: &[(NodeId, EndpointRecord)]) -> NetworkView {
        let peer = |n: u128| NetworkPeer {
            id: node(n),
            name: format!("node{n}"),
            addr: format!("192.0.2.{n}:7946").parse().unwrap(),
            data_path: ip(&format!("192.0.2.{n}")),
        };
        let peers = [1, 2].map(|n| (node(n), peer(n))).into();
        network_view(node(1), NET, records.iter().map(|(owner, record)| (*owner, record)), &peers)
    }

    fn addresses_of(view: &NetworkView, name: &str) -> Vec<IpAddr> {
        let entries = view.names.iter().filter(|entry| entry.names.iter().any(|candidate| candidate == name));
        entries.flat_map(|entry| entry.addresses.clone()).collect()
    }

    #[test]
    fn only_endpoints_of_other_nodes_are_remote() {
        let seen = view(&[
            (node(1), task('a', "10.0.1.3", true, &["10.0.1.2"])),
            (node(2), task('b', "10.0.1.4", true, &["10.0.1.2"])),
        ]);
        let remote = RemoteEndpoint { addresses: vec![ip("10.0.1.4")], data_path: ip("192.0.2.2") };
        assert_eq!(seen.remote, [remote].into());
    }

    #[test]
    fn a_service_resolves_to_its_vip_and_its_tasks_to_their_own_addresses() {
        let seen = view(&[
            (node(1), task('a', "10.0.1.3", true, &["10.0.1.2"])),
            (node(2), task('b', "10.0.1.4", true, &["10.0.1.2"])),
        ]);
        for name in ["web", "shop"] {
            assert_eq!(addresses_of(&seen, name), [ip("10.0.1.2")]);
            assert_eq!(addresses_of(&seen, &format!("tasks.{name}")), [ip("10.0.1.3"), ip("10.0.1.4")]);
        }
        assert_eq!(addresses_of(&seen, "web.b"), [ip("10.0.1.4")]);
        assert_eq!(addresses_of(&seen, "bbbbbbbbbbbb"), [ip("10.0.1.4")], "the short id");
        assert_eq!(seen.services[0].backends, [ip("10.0.1.3"), ip("10.0.1.4")]);
        let reverse_names: Vec<&str> = seen.names.iter().filter_map(|entry| entry.reverse.as_deref()).collect();
        assert_eq!(reverse_names, ["web.a", "web.b"], "a virtual IP has no reverse entry");
    }

    #[test]
    fn a_task_that_does_not_serve_is_reachable_but_takes_no_connections() {
        let seen = view(&[
            (node(2), task('a', "10.0.1.3", false, &["10.0.1.2"])),
            (node(2), task('b', "10.0.1.4", true, &["10.0.1.2"])),
        ]);
        assert_eq!(seen.remote.len(), 2);
        assert_eq!(seen.services[0].backends, [ip("10.0.1.4")]);
        assert_eq!(addresses_of(&seen, "tasks.web"), [ip("10.0.1.4")]);
        assert_eq!(addresses_of(&seen, "web.a"), [ip("10.0.1.3")]);
    }

    #[test]
    fn without_a_serving_task_the_virtual_address_stays_but_has_no_name_or_backends() {
        let seen = view(&[(node(2), task('a', "10.0.1.3", false, &["10.0.1.2"]))]);
        assert!(addresses_of(&seen, "web").is_empty());
        assert_eq!(seen.services[0].virtual_ips, [ip("10.0.1.2")]);
        assert!(addresses_of(&seen, "tasks.web").is_empty());
        assert!(seen.services[0].backends.is_empty());
    }

    #[test]
    fn without_a_vip_the_name_resolves_to_the_serving_tasks() {
        let seen = view(&[
            (node(1), task('a', "10.0.1.3", true, &[])),
            (node(2), task('b', "10.0.1.4", true, &[])),
            (node(2), task('c', "10.0.1.5", false, &[])),
        ]);
        assert_eq!(addresses_of(&seen, "web"), [ip("10.0.1.3"), ip("10.0.1.4")]);
        assert!(seen.services.is_empty());
    }

    #[test]
    fn load_balancers_are_reachable_and_nameless() {
        let mut record = task('l', "10.0.1.9", false, &[]);
        record.kind = EndpointKind::LoadBalancer;
        record.service = None;
        let seen = view(&[(node(2), record)]);
        assert_eq!(seen.remote.len(), 1);
        assert!(seen.names.is_empty());
    }

    #[test]
    fn endpoints_of_nodes_that_are_not_members_are_left_out() {
        assert_eq!(view(&[(node(3), task('a', "10.0.1.3", true, &["10.0.1.2"]))]), NetworkView::default());
    }
}
