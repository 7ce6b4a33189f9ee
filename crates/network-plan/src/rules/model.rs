//! Firewall rules in swarm terms: services, bridges, published ports and faults. The sibling modules compile this plain
//! data into nftables tables.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use swarm_types::Cidr;

/// A transport protocol.
pub use swarm_types::PortProtocol as Protocol;

/// A swarm service, as the load balancer in one overlay network's namespace sees it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VirtualService {
    /// The service's name. It appears in chain names to make listings readable.
    pub name: String,
    /// The service's virtual IPs on this network. TCP, UDP and SCTP connections to them are balanced round-robin across
    /// the backends.
    pub virtual_ips: Vec<IpAddr>,
    /// The addresses of the tasks that accept connections, in any order. If there are none, connections are refused.
    pub backends: Vec<IpAddr>,
    /// The ports published on every node. Only used on the ingress network.
    pub ports: Vec<ServicePort>,
}

/// A port that a service publishes through the ingress network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServicePort {
    /// The transport protocol.
    pub protocol: Protocol,
    /// The port published on every node.
    pub published: u16,
    /// The port that the tasks listen on.
    pub target: u16,
}

/// The rules for an overlay network's namespace on one node. The default produces no rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OverlayRules {
    /// The network's subnets.
    pub subnets: Vec<Cidr>,
    /// This node's load balancer addresses on the network. Every connection forwarded to a backend gets one of them as
    /// its source address. IPv4 connections are refused if the list has no IPv4 address, and likewise for IPv6.
    pub load_balancer: Vec<IpAddr>,
    /// The services on the network.
    pub services: Vec<VirtualService>,
    /// The interface on which traffic for published ports arrives (`eth1`). Only set on the ingress network.
    pub ingress_interface: Option<String>,
}

/// The forwarding policy for one of the node's bridges.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BridgeRules {
    /// The bridge's interface name.
    pub name: String,
    /// The bridge's subnets.
    pub subnets: Vec<Cidr>,
    /// Whether to masquerade packets that leave through another interface.
    pub masquerade: bool,
    /// Whether to block all traffic into and out of the bridge (`docker network create --internal`).
    pub internal: bool,
}

/// A host port that is forwarded to one container, as with `docker run -p` or `mode=host`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublishedPort {
    /// The transport protocol.
    pub protocol: Protocol,
    /// The host address on which the port is published. `None` or the unspecified address (`0.0.0.0`, `::`) means every
    /// host address of the same IP version as `to`.
    pub host_ip: Option<IpAddr>,
    /// The port on the node.
    pub host_port: u16,
    /// The container's address and port.
    pub to: SocketAddr,
    /// The bridge that the container is attached to.
    pub bridge: String,
}

/// Rules that forward the routing mesh's published ports to the ingress namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IngressRules {
    /// The bridge that leads to the ingress namespace (`docker_gwbridge`).
    pub bridge: String,
    /// The ingress namespace's addresses on that bridge. Only the first address of each family is used.
    pub to: Vec<IpAddr>,
    /// The published ports.
    pub ports: BTreeSet<(Protocol, u16)>,
}

/// The rules for a node's own namespace. The default produces no rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeRules {
    /// The bridges of the node's networks, including `docker_gwbridge`.
    pub bridges: Vec<BridgeRules>,
    /// Ports published by individual containers.
    pub published: Vec<PublishedPort>,
    /// Ports published by services through the routing mesh.
    pub ingress: Option<IngressRules>,
}

impl NodeRules {
    /// Returns whether any UDP port is published.
    pub fn has_udp_ports(&self) -> bool {
        let udp = |protocol| protocol == Protocol::Udp;
        self.published.iter().any(|port| udp(port.protocol))
            || self.ingress.iter().flat_map(|ingress| &ingress.ports).any(|(protocol, _)| udp(*protocol))
    }
}

/// The direction of the packets that a fault affects, from the node's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Direction {
    /// Packets from the peer.
    In,
    /// Packets to the peer.
    Out,
    /// Both directions.
    #[default]
    Both,
}

/// A network fault that a lab injects between this node and others. The loopback interface isn't affected.
///
/// As with any local firewall, a process on the node gets `EPERM` when an outgoing UDP packet is dropped. TCP treats a
/// drop as ordinary packet loss.
#[derive(Debug, Clone, PartialEq)]
pub enum FaultRule {
    /// Drops packets that match all of the given fields.
    Drop {
        /// The peer's address. `None` matches any peer.
        peer: Option<IpAddr>,
        /// The transport protocol. If `port` is set, `None` matches TCP, UDP and SCTP.
        protocol: Option<Protocol>,
        /// The source or destination port.
        port: Option<u16>,
        /// The direction of the packets.
        direction: Direction,
    },
    /// Randomly drops a percentage of the packets to and from the peer.
    Loss {
        /// The peer's address. `None` matches any peer.
        peer: Option<IpAddr>,
        /// The loss rate from 0 to 100, with a resolution of 0.0001. Other values are clamped, and NaN counts as 0.
        percent: f64,
    },
}

/// Returns a subnet's network address and prefix length.
pub(super) fn network(subnet: Cidr) -> (IpAddr, u8) {
    (subnet.network().address, subnet.prefix)
}
