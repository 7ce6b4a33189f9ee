//! The records that nodes exchange about endpoints on swarm networks. An endpoint is a container or a node's load
//! balancer.
//!
//! Each node is the only writer of its own endpoint records. `swarm-gossip` distributes them, and `overlay-network`
//! uses them for DNS and the data plane. None of this depends on the managers.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::*;

/// A node's identity and addresses for overlay networking.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NetworkPeer {
    /// The node ID.
    pub id: NodeId,
    /// The hostname, for display.
    pub name: String,
    /// The gossip address (port 7946, UDP and TCP).
    pub addr: std::net::SocketAddr,
    /// The address for VXLAN traffic: `--data-path-addr` if set, otherwise the IP address of `addr`.
    pub data_path: IpAddr,
}

/// The kind of an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EndpointKind {
    /// A task's container.
    Task,
    /// A standalone container, attached with `docker run --network` or `docker network connect`.
    Container,
    /// A node's load balancer. When the node forwards a connection from a virtual IP to a task, it uses the load
    /// balancer's address as the source address.
    LoadBalancer,
}

/// An endpoint on a swarm network, with its addresses and names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRecord {
    /// The network.
    pub network: NetworkId,
    /// An ID that is unique within the network: a container ID (64 hex digits), or `lb-` followed by a node ID.
    pub id: String,
    /// The kind of endpoint.
    pub kind: EndpointKind,
    /// The container's name (`web.1.<task id>`).
    pub name: String,
    /// The endpoint's addresses, IPv4 first.
    pub addresses: Vec<IpAddr>,
    /// The container's DNS aliases on this network.
    pub aliases: Vec<String>,
    /// The service that the endpoint belongs to.
    pub service: Option<ServiceBinding>,
    /// Whether the endpoint accepts service traffic, meaning that it is healthy and not about to stop.
    pub serving: bool,
}

/// The service that an endpoint belongs to, with the service's addresses and names on the endpoint's network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceBinding {
    /// The service ID.
    pub id: ServiceId,
    /// The service name.
    pub name: String,
    /// The service's virtual IPs on this network. If empty, the name resolves to the tasks' addresses (DNS round
    /// robin).
    pub virtual_ips: Vec<IpAddr>,
    /// The service's DNS aliases on this network.
    pub aliases: Vec<String>,
    /// The ports published through the routing mesh, including dynamically assigned ones. Set only on the ingress
    /// network.
    pub ports: Vec<PortConfig>,
}

/// A container's attachment to a swarm network, including everything that the container's node tells other nodes about
/// the attachment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmAttachment {
    /// The network.
    pub network: NetworkId,
    /// The network name.
    pub name: String,
    /// The container's addresses on the network, with prefix lengths, IPv4 first.
    pub addresses: Vec<Cidr>,
    /// The container's DNS aliases.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// The service that the container belongs to.
    #[serde(default)]
    pub service: Option<ServiceBinding>,
    /// Whether the network is internal (has no external connectivity).
    #[serde(default)]
    pub internal: bool,
    /// Whether this is the ingress network, which provides no DNS names.
    #[serde(default)]
    pub ingress: bool,
}

/// A container that is about to be connected to its swarm networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoiningContainer {
    /// The container ID, 64 hex digits.
    pub container: String,
    /// The container name.
    pub name: String,
    /// The PID of a process in the container's network namespace.
    pub pid: u32,
    /// Whether the container belongs to a task or was attached manually.
    pub kind: EndpointKind,
    /// The container's networks, in interface order.
    pub attachments: Vec<(SwarmAttachment, String)>,
    /// Whether the container accepts traffic as soon as it is connected. This is `true` for a standalone container, and
    /// for a container that was already serving traffic before the daemon restarted. Other containers accept traffic
    /// only once their task is running.
    pub serving: bool,
}
