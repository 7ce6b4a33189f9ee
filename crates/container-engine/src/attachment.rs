//! An attachment is a container's request to join a network. An endpoint is the connection that results from the
//! request. Both are stored in the container's record.

use std::net::IpAddr;

use container_runtime::hex;
use overlay_network::{EndpointInfo, EndpointRequest, GATEWAY_BRIDGE};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use swarm_types::{PortProtocol, SwarmAttachment};

/// The name of the routing mesh's network. A container's address on this network is only used for inbound connections.
const INGRESS: &str = "ingress";

/// A container's request to be connected to a network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Attachment {
    /// The network's name. If the network didn't exist when the attachment was requested, this is the name or ID that
    /// the user gave.
    pub network: String,
    /// The network's ID, once known. The ID distinguishes the network from a later one with the same name.
    pub network_id: String,
    /// Additional DNS names for the container on this network.
    pub aliases: Vec<String>,
    /// The requested addresses.
    pub wish: EndpointRequest,
    /// The gateway priority. Among the container's networks, the one with the highest priority provides the default
    /// route.
    pub gateway_priority: i64,
}

impl Attachment {
    /// Creates an attachment to `network` with default settings.
    pub fn to(network: impl Into<String>) -> Self {
        Self { network: network.into(), ..Self::default() }
    }

    /// Creates the attachment for a swarm task. The managers assign a task's addresses.
    pub fn to_swarm(attachment: &SwarmAttachment) -> Self {
        Self {
            network: attachment.name.clone(),
            network_id: attachment.network.to_string(),
            aliases: attachment.aliases.clone(),
            ..Self::default()
        }
    }

    /// Returns the network's ID if it is known, or else its name.
    pub fn key(&self) -> &str {
        if self.network_id.is_empty() { &self.network } else { &self.network_id }
    }

    /// Returns the static addresses that were requested, IPv4 first.
    pub(crate) fn requested_addresses(&self) -> Vec<IpAddr> {
        [self.wish.ipv4.map(IpAddr::V4), self.wish.ipv6.map(IpAddr::V6)].into_iter().flatten().collect()
    }
}

/// A running container's endpoint on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The endpoint's id, 64 hexadecimal digits.
    pub id: String,
    /// The network's name.
    pub network: String,
    /// The network's id.
    pub network_id: String,
    /// The network's driver.
    pub driver: String,
    /// The interface name in the container. Empty for the `host` and `null` drivers.
    pub interface: String,
    /// The endpoint's addresses. `None` for the `host` and `null` drivers.
    #[serde(rename = "place")]
    pub info: Option<EndpointInfo>,
    /// See [`Attachment::gateway_priority`].
    pub gateway_priority: i64,
}

impl Endpoint {
    /// Returns whether this is the `docker_gwbridge` endpoint that the engine adds for external connectivity.
    pub fn is_added_gateway(&self) -> bool {
        self.network == GATEWAY_BRIDGE
    }

    /// Returns whether this endpoint can provide the container's default route.
    pub(crate) fn has_gateway(&self) -> bool {
        self.info.as_ref().is_some_and(|info| !info.gateways.is_empty())
    }

    /// Returns whether the network is a swarm overlay.
    pub fn is_swarm(&self) -> bool {
        self.driver == "overlay"
    }

    /// Returns whether the container's hostname resolves to this endpoint's addresses.
    pub fn is_own_address(&self) -> bool {
        !(self.is_added_gateway() || self.is_swarm() && self.network == INGRESS)
    }

    /// Returns whether containers on this network can look each other up by DNS name. As in Docker, they can't on the
    /// three predefined networks.
    pub fn has_names(&self) -> bool {
        self.info.is_some() && self.network != "bridge" && self.is_own_address()
    }

    /// Returns whether a container with this endpoint needs an embedded DNS server. The server is needed on the ingress
    /// network, and on every network where containers can look each other up by name.
    pub fn has_server(&self) -> bool {
        self.has_names() || self.is_swarm()
    }

    /// Returns the IP addresses without their prefix lengths.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.info.iter().flat_map(|info| info.addresses.iter().map(|cidr| cidr.address)).collect()
    }
}

/// Derives an endpoint ID from the network and the container, which together identify the endpoint.
pub fn endpoint_id(network: &str, container: &str) -> String {
    hex(&Sha256::digest(format!("endpoint {network} {container}")))
}

/// A port on the node that is forwarded to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Published {
    /// The container's port.
    pub port: u16,
    /// The protocol.
    pub protocol: PortProtocol,
    /// The node's address. `0.0.0.0` means all of the node's IPv4 addresses, and `::` all of its IPv6 addresses.
    pub host_ip: IpAddr,
    /// The node's port.
    pub host_port: u16,
}
