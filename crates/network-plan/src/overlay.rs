//! Builds the plans for an overlay network on one node: its namespace, and its interfaces inside containers.
//!
//! There is no MAC learning or flooding. Every reachable MAC address has a permanent entry, built from gossip. `vxlan0`
//! answers ARP requests and neighbour solicitations locally, so they never travel between nodes, and looking up an
//! unused address causes no traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::Cidr;

use super::{
    BridgePort, ForwardTo, ForwardingEntry, LinkKind, LinkPlan, Mac, Namespace, Neighbor, NetPlan, RoutePlan, VxlanPlan,
};

mod compat;

#[allow(deprecated)]
pub use compat::{Surroundings, cable, cable_name, ingress_cable, ingress_cable_name, speaks_of};

/// The name of the bridge in an overlay's namespace.
pub const BRIDGE: &str = "br0";
/// The name of the VXLAN link in an overlay's namespace.
pub const VXLAN: &str = "vxlan0";
/// The name of the interface that connects the ingress namespace to the node's bridge.
pub const INGRESS: &str = "eth1";

/// Bridge port flags that disable MAC learning and flooding.
const STATIC: BridgePort = BridgePort { isolated: false, learning: false, flooding: false, hairpin: false };

/// An overlay network's configuration on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayNetwork {
    /// The network's 25-character ID.
    pub id: String,
    /// VXLAN network identifier, 1 to 16777215.
    pub vni: u32,
    /// The network's subnets.
    pub subnets: Vec<Subnet>,
    /// The network's MTU. It is the MTU of the network between the nodes, minus 50 bytes for VXLAN (70 over IPv6),
    /// minus any encryption overhead.
    pub mtu: u32,
    /// This node's load balancer addresses. They are the source addresses of load-balanced connections to virtual IPs.
    pub load_balancer: Vec<Cidr>,
    /// Whether this is the ingress network, which carries traffic for published ports.
    pub ingress: bool,
    /// Whether traffic between nodes is encrypted. The plan for the network's namespace is the same either way, because
    /// encryption happens in a separate namespace.
    pub encrypted: bool,
}

/// A subnet of an overlay network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    /// The address range.
    pub subnet: Cidr,
    /// The gateway address, which is assigned to the bridge on every node.
    pub gateway: IpAddr,
}

/// A container's endpoint on an overlay network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayPort {
    /// The container's ID, which is unique on the network.
    pub endpoint: String,
    /// The PID of a process in the container's network namespace.
    pub pid: u32,
    /// The interface name inside the container, such as `eth0`.
    pub interface: String,
    /// The endpoint's addresses, with their subnets' prefix lengths.
    pub addresses: Vec<Cidr>,
    /// The endpoint's MAC address.
    pub mac: Mac,
}

/// An endpoint on another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemotePort {
    /// The endpoint's IP addresses.
    pub addresses: Vec<IpAddr>,
    /// The endpoint's MAC address.
    pub mac: Mac,
    /// The underlay address of the endpoint's node.
    pub vtep: IpAddr,
}

/// The veth pair that connects the ingress namespace to the node's namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngressLink {
    /// The bridge in the node's namespace: `docker_gwbridge`.
    pub bridge: String,
    /// The address of `eth1` in the ingress namespace.
    pub address: Cidr,
    /// The default gateway of the ingress namespace, which is the bridge's address.
    pub gateway: IpAddr,
}

/// The invalid part of an overlay network's configuration. The first field is always the network's ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidNetwork {
    /// The ID is too short or isn't alphanumeric.
    #[error("{0:?} is not a valid overlay network ID")]
    Id(String),
    /// The VXLAN network identifier is out of range.
    #[error("overlay network {0}: its VXLAN id {1} is not between 1 and 16777215")]
    Vni(String, u32),
    /// The MTU is out of range.
    #[error("overlay network {0}: an MTU of {1} bytes is out of range; set the network's MTU option to 1500")]
    Mtu(String, u32),
    /// A gateway is outside its subnet.
    #[error("overlay network {0}: its gateway {1} is not in its subnet {2}")]
    Gateway(String, IpAddr, Cidr),
}

impl OverlayNetwork {
    /// Validates the configuration.
    pub fn validate(&self) -> Result<(), InvalidNetwork> {
        if self.id.len() < 10 || !self.id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(InvalidNetwork::Id(self.id.clone()));
        }
        if !(1..1 << 24).contains(&self.vni) {
            return Err(InvalidNetwork::Vni(self.id.clone(), self.vni));
        }
        // IPv6 needs an MTU of at least 1280 (RFC 8200), and IPv4 at least 68 (RFC 791).
        if !(68..=65535).contains(&self.mtu) || (self.mtu < 1280 && self.has_ipv6()) {
            return Err(InvalidNetwork::Mtu(self.id.clone(), self.mtu));
        }
        if let Some(subnet) = self.subnets.iter().find(|subnet| !subnet.subnet.contains(subnet.gateway)) {
            return Err(InvalidNetwork::Gateway(self.id.clone(), subnet.gateway, subnet.subnet));
        }
        Ok(())
    }

    /// Returns the name of the file onto which the network's namespace is bind-mounted to keep it alive. Docker Engine
    /// uses the same name.
    pub fn pin_name(&self) -> String {
        pin_name(&self.id)
    }

    fn has_ipv6(&self) -> bool {
        self.subnets.iter().any(|subnet| subnet.subnet.is_ipv6())
    }

    fn subnet_of(&self, ip: IpAddr) -> Option<&Subnet> {
        self.subnets.iter().find(|subnet| subnet.subnet.contains(ip))
    }
}

/// Returns the name of the file onto which a network's namespace is bind-mounted to keep it alive.
pub fn pin_name(network: &str) -> String {
    format!("1-{}", network.chars().take(10).collect::<String>())
}

/// Returns the interface name for the bridge side of an endpoint's veth pair. The name is `veth` plus 11 characters, to
/// fit the kernel's 15-byte limit.
pub fn veth_name(endpoint: &str) -> String {
    let id: String = endpoint.chars().filter(char::is_ascii_alphanumeric).take(11).collect();
    format!("veth{id}")
}

/// Returns the interface name for the node's side of the ingress veth pair.
pub fn ingress_veth_name(network: &str) -> String {
    format!("veth{}", network.chars().take(10).collect::<String>())
}

/// This node's view of the rest of the network. While an optional field is `None` (not known yet), the plan leaves the
/// corresponding kernel state unchanged.
#[derive(Debug, Clone, Copy)]
pub struct RemoteState<'a> {
    /// This node's address in the underlay.
    pub data_path: IpAddr,
    /// UDP port of VXLAN packets.
    pub port: u16,
    /// The endpoints on other nodes.
    pub peers: Option<&'a BTreeSet<RemotePort>>,
    /// The virtual addresses of services.
    pub virtual_ips: Option<&'a BTreeSet<IpAddr>>,
}

/// Returns the plan for the network's namespace, without the containers' veth pairs.
pub fn namespace<'a>(
    network: &OverlayNetwork,
    surroundings: RemoteState<'_>,
    ports: impl IntoIterator<Item = &'a OverlayPort>,
) -> NetPlan {
    let bridge = bridge_link(network, surroundings);
    let vxlan = vxlan_link(network, surroundings);
    let mut plan = NetPlan {
        links: vec![LinkPlan::new("lo", LinkKind::Existing), bridge, vxlan],
        sysctls: required_sysctls(),
        sysctls_if_present: optional_sysctls(network),
        ..NetPlan::default()
    };

    if let Some(peers) = surroundings.peers {
        remote_tables(network, surroundings.data_path, peers, ports, &mut plan);
    }
    plan
}

/// Returns the plan for the bridge, which has the gateway, load balancer and virtual IP addresses.
fn bridge_link(network: &OverlayNetwork, surroundings: RemoteState<'_>) -> LinkPlan {
    let mut bridge = LinkPlan::new(BRIDGE, LinkKind::Bridge);
    bridge.mac = bridge_mac(network);
    bridge.mtu = Some(network.mtu);

    let gateways = network.subnets.iter().map(|subnet| Cidr { address: subnet.gateway, prefix: subnet.subnet.prefix });
    let own_addresses = gateways.chain(network.load_balancer.iter().copied());
    let virtual_ips = surroundings.virtual_ips.into_iter().flatten().filter(|ip| network.subnet_of(**ip).is_some());
    for cidr in own_addresses.chain(virtual_ips.map(|ip| Cidr::host(*ip))) {
        if !bridge.addresses.iter().any(|existing| existing.address == cidr.address) {
            bridge.addresses.push(cidr);
        }
    }
    bridge.only_these_addresses = surroundings.virtual_ips.is_some();
    bridge
}

fn vxlan_link(network: &OverlayNetwork, surroundings: RemoteState<'_>) -> LinkPlan {
    let local = surroundings.data_path;
    let mut vxlan =
        LinkPlan::new(VXLAN, LinkKind::Vxlan(VxlanPlan { vni: network.vni, port: surroundings.port, local }));
    vxlan.mtu = Some(network.mtu);
    vxlan.master = Some(BRIDGE.into());
    vxlan.port = STATIC;
    vxlan
}

fn required_sysctls() -> Vec<(String, String)> {
    settings(&[
        ("net/ipv4/ip_forward", "1"),
        ("net/ipv4/conf/all/send_redirects", "0"),
        ("net/ipv4/conf/default/send_redirects", "0"),
        ("net/ipv4/conf/all/rp_filter", "0"),
        ("net/ipv4/conf/default/rp_filter", "0"),
        // Removing a primary address must not remove the other addresses in its subnet.
        ("net/ipv4/conf/all/promote_secondaries", "1"),
    ])
}

/// Returns the sysctls that only exist with certain links or kernel features.
fn optional_sysctls(network: &OverlayNetwork) -> Vec<(String, String)> {
    // Without IPv6 subnets, disable IPv6 to suppress router solicitations and multicast membership reports.
    let disable_ipv6 = if network.has_ipv6() { "0" } else { "1" };
    let forwarding = if network.has_ipv6() { "1" } else { "0" };

    settings(&[
        ("net/ipv4/conf/br0/send_redirects", "0"),
        ("net/ipv4/conf/br0/rp_filter", "0"),
        // Nearly all packets here are forwarded, so looking up a local socket before routing is wasted work (see
        // the kernel's ip-sysctl docs).
        ("net/ipv4/ip_early_demux", "0"),
        // Bridged traffic between containers bypasses netfilter.
        ("net/bridge/bridge-nf-call-iptables", "0"),
        ("net/bridge/bridge-nf-call-ip6tables", "0"),
        ("net/ipv6/conf/default/accept_dad", "0"),
        ("net/ipv6/conf/default/accept_ra", "0"),
        ("net/ipv6/conf/default/disable_ipv6", disable_ipv6),
        ("net/ipv6/conf/br0/disable_ipv6", disable_ipv6),
        ("net/ipv6/conf/vxlan0/disable_ipv6", disable_ipv6),
        ("net/ipv6/conf/all/forwarding", forwarding),
    ])
}

/// Returns the plan for a container's veth pair, to apply in the network's namespace. The pair's other end is created
/// in the container.
pub fn veth(network: &OverlayNetwork, port: &OverlayPort) -> NetPlan {
    let name = veth_name(&port.endpoint);
    let peer_namespace = Namespace::Pid(port.pid);
    let kind = LinkKind::Veth { peer: port.interface.clone(), peer_mac: Some(port.mac), peer_namespace };
    let mut link = LinkPlan::new(&name, kind);
    link.mtu = Some(network.mtu);
    link.master = Some(BRIDGE.into());
    link.port = STATIC;
    let local_entry = ForwardingEntry { mac: port.mac, to: ForwardTo::Port };
    NetPlan {
        links: vec![link],
        forwarding: BTreeMap::from([(name, BTreeSet::from([local_entry]))]),
        ..NetPlan::default()
    }
}

/// Returns the plan for the container's end of the veth pair. It routes the network's other subnets through the
/// gateway, but sets no default route.
pub fn interface(network: &OverlayNetwork, port: &OverlayPort) -> NetPlan {
    let mut link = LinkPlan::new(&port.interface, LinkKind::Existing);
    link.mac = Some(port.mac);
    link.mtu = Some(network.mtu);
    link.addresses = port.addresses.clone();

    let disable_ipv6 = if port.addresses.iter().any(|cidr| cidr.is_ipv6()) { "0" } else { "1" };
    NetPlan {
        links: vec![LinkPlan::new("lo", LinkKind::Existing), link],
        routes: routes_to_other_subnets(network, port),
        sysctls_if_present: vec![(format!("net/ipv6/conf/{}/disable_ipv6", port.interface), disable_ipv6.into())],
        ..NetPlan::default()
    }
}

fn routes_to_other_subnets(network: &OverlayNetwork, port: &OverlayPort) -> Vec<RoutePlan> {
    let mut routes = Vec::new();
    for own in port.addresses.iter().filter_map(|cidr| network.subnet_of(cidr.address)) {
        for other in network.subnets.iter().filter(|other| *other != own) {
            let destination = other.subnet.network();
            let same_family = other.subnet.is_ipv6() == own.subnet.is_ipv6();
            let directly_attached = port.addresses.iter().any(|cidr| destination.contains(cidr.address));
            if same_family && !directly_attached {
                routes.push(RoutePlan { destination, via: Some(own.gateway), dev: port.interface.clone() });
            }
        }
    }
    routes
}

/// Returns the plan for the ingress veth pair, to apply in the node's namespace. `pin` is the path at which the ingress
/// namespace is bind-mounted.
pub fn ingress_veth(network: &OverlayNetwork, ingress: &IngressLink, pin: &std::path::Path) -> NetPlan {
    let kind = LinkKind::Veth {
        peer: INGRESS.into(),
        peer_mac: Some(Mac::of_ip(ingress.address.address)),
        peer_namespace: Namespace::Path(pin.to_owned()),
    };
    let mut link = LinkPlan::new(ingress_veth_name(&network.id), kind);
    link.master = Some(ingress.bridge.clone());
    link.port = BridgePort { isolated: true, ..BridgePort::default() };
    NetPlan { links: vec![link], ..NetPlan::default() }
}

/// Returns the plan for the ingress namespace's end of the veth pair.
pub fn ingress_interface(ingress: &IngressLink) -> NetPlan {
    let mut link = LinkPlan::new(INGRESS, LinkKind::Existing);
    link.mac = Some(Mac::of_ip(ingress.address.address));
    link.addresses = vec![ingress.address];
    link.only_these_addresses = true;
    let destination = if ingress.gateway.is_ipv4() { Cidr::ALL_IPV4 } else { Cidr::ALL_IPV6 };
    NetPlan {
        links: vec![link],
        routes: vec![RoutePlan { destination, via: Some(ingress.gateway), dev: INGRESS.into() }],
        ..NetPlan::default()
    }
}

/// Derives the bridge's MAC address from this node's load balancer address. The gateway address wouldn't give a unique
/// MAC address, because every node has the same gateway address.
fn bridge_mac(network: &OverlayNetwork) -> Option<Mac> {
    let balancers = network.load_balancer.iter().map(|cidr| cidr.address);
    balancers.clone().find(IpAddr::is_ipv4).or_else(|| balancers.clone().next()).map(Mac::of_ip)
}

/// Returns whether `peer` claims the MAC address or an IP address of `port`. That happens when the peer record is
/// stale, for example because the container moved to this node.
pub fn conflicts_with(peer: &RemotePort, port: &OverlayPort) -> bool {
    peer.mac == port.mac || port.addresses.iter().any(|cidr| peer.addresses.contains(&cidr.address))
}

/// Adds the neighbours and forwarding entries of `vxlan0` to `plan`.
///
/// Invalid data is skipped, so that one bad record doesn't affect the others:
///
/// - a VTEP that is this node, isn't a unicast address, or isn't in the underlay's address family;
/// - IP addresses outside the network, and multicast MAC addresses;
/// - addresses that belong to a local container;
/// - duplicate claims to an address (the first in sort order wins).
fn remote_tables<'a>(
    network: &OverlayNetwork,
    data_path: IpAddr,
    peers: &BTreeSet<RemotePort>,
    ports: impl IntoIterator<Item = &'a OverlayPort>,
    plan: &mut NetPlan,
) {
    // The addresses of the bridge and of local containers come before any peer's claim.
    let own_mac = bridge_mac(network);
    let mut taken_macs: BTreeSet<Mac> = own_mac.into_iter().collect();
    let mut taken_ips: BTreeSet<IpAddr> =
        plan.links.iter().flat_map(|link| &link.addresses).map(|cidr| cidr.address).collect();
    for port in ports {
        taken_macs.insert(port.mac);
        taken_ips.extend(port.addresses.iter().map(|cidr| cidr.address));
    }

    let mut neighbors = BTreeSet::new();
    let mut forwarding = BTreeSet::new();
    for peer in peers.iter().filter(|peer| is_usable_peer(peer, data_path)) {
        let is_first_claim = taken_macs.insert(peer.mac);
        if !is_first_claim {
            continue;
        }

        forwarding.insert(ForwardingEntry { mac: peer.mac, to: ForwardTo::Port });
        forwarding.insert(ForwardingEntry { mac: peer.mac, to: ForwardTo::Remote(peer.vtep) });
        for ip in peer.addresses.iter().filter(|ip| network.subnet_of(**ip).is_some()) {
            if taken_ips.insert(*ip) {
                neighbors.insert(Neighbor { ip: *ip, mac: peer.mac });
            }
        }
    }

    plan.neighbors.insert(VXLAN.into(), neighbors);
    plan.forwarding.insert(VXLAN.into(), forwarding);
}

/// Returns whether a peer has a unicast MAC address, and a VTEP that this node can send to from `data_path`.
fn is_usable_peer(peer: &RemotePort, data_path: IpAddr) -> bool {
    let has_usable_vtep =
        peer.vtep != data_path && peer.vtep.is_ipv4() == data_path.is_ipv4() && is_remote_unicast(peer.vtep);
    let is_multicast_mac = peer.mac.0[0] & 1 == 1;
    let is_zero_mac = peer.mac.0 == [0; 6];
    has_usable_vtep && !is_multicast_mac && !is_zero_mac
}

fn is_remote_unicast(ip: IpAddr) -> bool {
    let broadcast = matches!(ip, IpAddr::V4(ip) if ip.is_broadcast());
    !ip.is_unspecified() && !ip.is_multicast() && !ip.is_loopback() && !broadcast
}

fn settings(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::Ipv4Addr;

    use proptest::prelude::*;

    use super::*;

    fn network() -> OverlayNetwork {
        let subnet =
            |subnet: &str, gateway: &str| Subnet { subnet: subnet.parse().unwrap(), gateway: gateway.parse().unwrap() };
        OverlayNetwork {
            id: "0123456789abcdefghijklmno".into(),
            vni: 4097,
            subnets: vec![subnet("10.0.1.0/24", "10.0.1.1"), subnet("fd00::/64", "fd00::1")],
            mtu: 1450,
            load_balancer: vec!["10.0.1.9/24".parse().unwrap()],
            ingress: false,
            encrypted: false,
        }
    }

    fn node(n: u8) -> IpAddr {
        Ipv4Addr::new(192, 168, 0, n).into()
    }

    fn ip(n: u8) -> IpAddr {
        Ipv4Addr::new(10, 0, 1, n).into()
    }

    fn peer(n: u8, vtep: IpAddr) -> RemotePort {
        RemotePort { addresses: vec![ip(n)], mac: Mac::of_ip(ip(n)), vtep }
    }

    fn port(n: u8) -> OverlayPort {
        let addresses = vec![Cidr { address: ip(n), prefix: 24 }];
        OverlayPort {
            endpoint: format!("{n:064x}"),
            pid: 1,
            interface: "eth0".into(),
            addresses,
            mac: Mac::of_ip(ip(n)),
        }
    }

    fn planned(peers: &[RemotePort], ports: &[OverlayPort]) -> NetPlan {
        let peers = peers.iter().cloned().collect();
        let surroundings = RemoteState { data_path: node(1), port: 4789, peers: Some(&peers), virtual_ips: None };
        namespace(&network(), surroundings, ports)
    }

    fn known(plan: &NetPlan) -> Vec<IpAddr> {
        plan.neighbors[VXLAN].iter().map(|neighbor| neighbor.ip).collect()
    }

    #[test]
    fn a_peer_gets_a_neighbour_entry_and_two_fdb_entries() {
        let plan = planned(&[peer(3, node(2))], &[]);
        let mac = Mac::of_ip(ip(3));
        assert_eq!(plan.neighbors[VXLAN], BTreeSet::from([Neighbor { ip: ip(3), mac }]));
        let entry = |to| ForwardingEntry { mac, to };
        let both = BTreeSet::from([entry(ForwardTo::Port), entry(ForwardTo::Remote(node(2)))]);
        assert_eq!(plan.forwarding[VXLAN], both);
    }

    #[test]
    fn invalid_records_are_skipped_without_affecting_others() {
        let mut multicast_mac = peer(20, node(2));
        multicast_mac.mac = Mac([0x33, 0x33, 0, 0, 0, 1]);
        let mut with_foreign_address = peer(21, node(2));
        with_foreign_address.addresses.push(Ipv4Addr::new(172, 16, 0, 1).into());
        let peers = [
            peer(3, node(2)),
            // These VTEPs are this node, unspecified, multicast, and in the wrong family.
            peer(4, node(1)),
            peer(5, Ipv4Addr::UNSPECIFIED.into()),
            peer(6, Ipv4Addr::new(224, 0, 0, 1).into()),
            peer(7, "fd00::2".parse().unwrap()),
            multicast_mac,
            with_foreign_address,
            // These claim the addresses of a local container, the gateway, and this node's load balancer.
            peer(8, node(2)),
            peer(1, node(2)),
            peer(9, node(2)),
        ];

        // Only the valid peer remains, and the one address of peer 21 that is inside the network.
        let plan = planned(&peers, &[port(8)]);
        assert_eq!(known(&plan), [ip(3), ip(21)]);
        assert!(plan.forwarding[VXLAN].iter().all(|entry| entry.mac != Mac::of_ip(ip(8))));
    }

    #[test]
    fn the_first_of_two_claims_to_an_address_wins() {
        let plan = planned(&[peer(3, node(3)), peer(3, node(2))], &[]);
        let entry = |to| ForwardingEntry { mac: Mac::of_ip(ip(3)), to };
        let expected = BTreeSet::from([entry(ForwardTo::Port), entry(ForwardTo::Remote(node(2)))]);
        assert_eq!(plan.forwarding[VXLAN], expected);
        assert_eq!(known(&plan), [ip(3)]);
    }

    #[test]
    fn existing_state_is_kept_while_peers_and_services_are_unknown() {
        let surroundings = RemoteState { data_path: node(1), port: 4789, peers: None, virtual_ips: None };
        let plan = namespace(&network(), surroundings, []);
        assert!(plan.neighbors.is_empty() && plan.forwarding.is_empty());
        assert!(!plan.links[1].only_these_addresses);
    }

    #[test]
    fn the_bridge_has_gateway_balancer_and_virtual_addresses_and_the_balancers_mac() {
        let virtual_ips = BTreeSet::from([ip(7), Ipv4Addr::new(10, 9, 9, 9).into()]);
        let surroundings = RemoteState { data_path: node(1), port: 4789, peers: None, virtual_ips: Some(&virtual_ips) };
        let plan = namespace(&network(), surroundings, []);
        let bridge = &plan.links[1];
        let addresses: Vec<String> = bridge.addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["10.0.1.1/24", "fd00::1/64", "10.0.1.9/24", "10.0.1.7/32"]);
        assert_eq!(bridge.mac, Some(Mac::of_ip(ip(9))));
        assert!(bridge.only_these_addresses);
    }

    #[test]
    fn other_subnets_are_routed_through_the_gateway() {
        let mut network = network();
        assert_eq!(interface(&network, &port(3)).routes, vec![], "no route to a subnet of the other address family");
        network.subnets.push(Subnet { subnet: "10.0.2.0/24".parse().unwrap(), gateway: "10.0.2.1".parse().unwrap() });
        let routes = interface(&network, &port(3)).routes;
        assert_eq!(routes.len(), 1);
        assert_eq!((routes[0].destination.to_string().as_str(), routes[0].via), ("10.0.2.0/24", Some(ip(1))));
    }

    #[test]
    fn invalid_configurations_are_rejected_with_a_reason() {
        assert_eq!(network().check(), Ok(()));
        let assert_rejected = |change: fn(&mut OverlayNetwork), reason: &str| {
            let mut network = network();
            change(&mut network);
            let error = network.check().unwrap_err();
            assert!(error.contains(reason), "{error}");
        };
        assert_rejected(|network| network.vni = 0, "VXLAN id 0");
        assert_rejected(|network| network.vni = 1 << 24, "VXLAN id 16777216");
        assert_rejected(|network| network.mtu = 1000, "1000 bytes");
        assert_rejected(|network| network.id = "../../etc/passwd".into(), "not a valid overlay network ID");
        assert_rejected(|network| network.subnets[0].gateway = node(1), "not in its subnet");
    }

    #[test]
    fn names_fit_the_kernel_limit_and_match_docker() {
        assert_eq!(network().pin_name(), "1-0123456789");
        assert!(veth_name(&"f".repeat(64)).len() <= 15 && ingress_veth_name(&network().id).len() <= 15);
    }

    fn any_peer() -> impl Strategy<Value = RemotePort> {
        let ip = prop_oneof![
            any::<u32>().prop_map(|n| Ipv4Addr::from(n).into()),
            (0u8..20).prop_map(ip),
            any::<u128>().prop_map(|n| std::net::Ipv6Addr::from(n).into()),
        ];
        let mac = prop_oneof![any::<[u8; 6]>().prop_map(Mac), (0u8..20).prop_map(|n| Mac::of_ip(super::tests::ip(n)))];
        let vtep = prop_oneof![ip.clone(), (0u8..4).prop_map(node)];
        (proptest::collection::vec(ip, 0..4), mac, vtep).prop_map(|(addresses, mac, vtep)| RemotePort {
            addresses,
            mac,
            vtep,
        })
    }

    proptest! {
        #[test]
        fn tables_stay_consistent_for_arbitrary_peers(peers in proptest::collection::vec(any_peer(), 0..40)) {
            let plan = planned(&peers, &[port(8)]);
            let neighbors = &plan.neighbors[VXLAN];
            let forwarding = &plan.forwarding[VXLAN];
            let macs: BTreeSet<Mac> = forwarding.iter().map(|entry| entry.mac).collect();
            prop_assert_eq!(forwarding.len(), 2 * macs.len(), "each MAC address has one port and one VTEP");
            prop_assert!(neighbors.iter().all(|neighbor| macs.contains(&neighbor.mac)), "every neighbour has an FDB entry");
            let ips: BTreeSet<IpAddr> = neighbors.iter().map(|neighbor| neighbor.ip).collect();
            prop_assert_eq!(ips.len(), neighbors.len(), "no IP address appears twice");
            prop_assert!(!ips.contains(&ip(8)) && !macs.contains(&Mac::of_ip(ip(8))), "local endpoints have no remote entries");
        }
    }
}
