//! Networks, addresses and published ports.

use serde::{Deserialize, Serialize};

use crate::*;

/// The label that marks a swarm network as a placeholder for a predefined node-local network, such as `host` or
/// `bridge`. Users can't set this label, and networks that have it are hidden from users.
pub const PREDEFINED_LABEL: &str = "com.docker.swarm.predefined";

/// The user's specification of a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// Name and labels.
    pub annotations: Annotations,
    /// The network driver; default `overlay`.
    pub driver: Option<Driver>,
    /// Whether the network also has IPv6 addresses.
    pub ipv6: bool,
    /// Whether the network is internal (has no external connectivity).
    pub internal: bool,
    /// Whether `docker run` may attach standalone containers.
    pub attachable: bool,
    /// Whether this is the routing mesh's ingress network. A swarm has at most one.
    pub ingress: bool,
    /// IP address management (IPAM) options.
    pub ipam: Option<IpamOptions>,
    /// The scope: `swarm` or `local`. Empty means `swarm`.
    pub scope: String,
}

/// A network's IP address management (IPAM) options.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct IpamOptions {
    /// The driver.
    pub driver: Driver,
    /// One entry for each subnet.
    pub configs: Vec<IpamConfig>,
}

/// One subnet of a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct IpamConfig {
    /// The subnet in CIDR notation. Allocated automatically if empty.
    pub subnet: String,
    /// The range within the subnet to allocate addresses from, in CIDR notation. Empty means the whole subnet.
    pub range: String,
    /// The gateway address. Defaults to the first address if empty.
    pub gateway: String,
    /// Reserved (auxiliary) addresses, by name.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub reserved: std::collections::BTreeMap<String, String>,
}

/// A swarm-scoped network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// The network ID.
    pub id: NetworkId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The user's specification.
    pub spec: NetworkSpec,
    /// The driver and its allocated options (VXLAN IDs). `None` until the network is allocated.
    pub driver_state: Option<Driver>,
    /// The allocated subnets. `None` until the network is allocated.
    pub ipam: Option<IpamOptions>,
    /// Whether removal was requested while tasks were still using the network.
    #[serde(default)]
    pub pending_delete: bool,
}

impl Network {
    /// Returns the name of the network driver.
    pub fn driver_name(&self) -> &str {
        let driver = self.driver_state.as_ref().or(self.spec.driver.as_ref());
        driver.map(|driver| driver.name.as_str()).filter(|name| !name.is_empty()).unwrap_or("overlay")
    }

    /// Returns whether this is a placeholder for a node-local network (`host`, `bridge`).
    pub fn is_predefined(&self) -> bool {
        self.spec.annotations.labels.get(PREDEFINED_LABEL).is_some_and(|value| value == "true")
    }
}

/// A service's request to be attached to a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NetworkAttachmentConfig {
    /// The network's ID or name, as the user gave it. The control API resolves names to IDs.
    pub target: String,
    /// DNS aliases on the network.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// Specific addresses to request.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// Driver options.
    #[serde(default)]
    pub driver_options: std::collections::BTreeMap<String, String>,
}

/// A task's or node's attachment to a network, with its addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    /// The network ID.
    pub network_id: NetworkId,
    /// One address for each IP family that the network has, with the subnet's prefix length.
    pub addresses: Vec<Cidr>,
    /// DNS aliases on the network.
    #[serde(default)]
    pub aliases: Vec<String>,
}

/// A transport protocol of a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum PortProtocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

/// How a port is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum PublishMode {
    /// Published on every node through the routing mesh.
    #[default]
    Ingress,
    /// Published directly on the nodes that run a task.
    Host,
}

/// A published port, either requested or allocated.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct PortConfig {
    /// An optional name, for display.
    pub name: String,
    /// The protocol.
    pub protocol: PortProtocol,
    /// The port inside the container.
    pub target_port: u16,
    /// The published port, or 0 to have the swarm assign a port between 30000 and 32767.
    pub published_port: u16,
    /// How the port is published.
    pub publish_mode: PublishMode,
}

/// The service discovery mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum EndpointMode {
    /// The service has a virtual IP on each network.
    #[default]
    Vip,
    /// DNS returns the tasks' addresses in round-robin order.
    DnsRoundRobin,
}

/// The user's specification of a service's endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EndpointSpec {
    /// The service discovery mode.
    pub mode: EndpointMode,
    /// Ports to publish.
    pub ports: Vec<PortConfig>,
}

/// A service's virtual IP on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualIp {
    /// The network ID.
    pub network_id: NetworkId,
    /// The address, with the subnet's prefix length.
    pub address: Cidr,
}

/// The ports and virtual IPs allocated to a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ServiceEndpoint {
    /// The endpoint spec that the ports and virtual IPs were allocated from.
    pub spec: EndpointSpec,
    /// The published ports, including dynamically assigned ones.
    pub ports: Vec<PortConfig>,
    /// The virtual IPs.
    pub virtual_ips: Vec<VirtualIp>,
}
