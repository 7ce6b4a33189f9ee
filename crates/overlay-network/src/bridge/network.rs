//! Data types for local bridge networks and their endpoints.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use swarm_types::Cidr;

use crate::plan::{AddressPool, Mac};

/// The configuration of a local bridge network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BridgeNetwork {
    /// The network's ID, which also names its lease file.
    pub id: String,
    /// Interface name of the bridge, at most 15 bytes.
    pub bridge: String,
    /// The address pools: at most one for IPv4, followed by at most one for IPv6.
    pub pools: Vec<AddressPool>,
    /// The MTU. Docker's default is 1500.
    pub mtu: u32,
    /// Whether containers can reach each other (`com.docker.network.bridge.enable_icc`). If not, their bridge ports are
    /// isolated, so the containers can only reach the node.
    pub icc: bool,
    /// Whether outgoing traffic is masqueraded (`com.docker.network.bridge.enable_ip_masquerade`).
    pub masquerade: bool,
    /// Whether the network is internal, in which case endpoints get no default route.
    pub internal: bool,
}

impl BridgeNetwork {
    /// Creates a network with Docker's defaults. The IPv4 pool must come first in `pools`.
    pub fn new(id: impl Into<String>, bridge: impl Into<String>, pools: Vec<AddressPool>) -> Self {
        Self { id: id.into(), bridge: bridge.into(), pools, mtu: 1500, icc: true, masquerade: true, internal: false }
    }

    /// Creates Docker's default network: `docker0` with 172.17.0.0/16.
    pub fn docker0(id: impl Into<String>) -> Self {
        let subnet = Cidr { address: IpAddr::V4(Ipv4Addr::new(172, 17, 0, 0)), prefix: 16 };
        Self::new(id, "docker0", vec![AddressPool::of(subnet, None)])
    }

    /// Returns Docker's bridge name for a user-defined network: `br-` plus the first 12 characters of the ID.
    pub fn bridge_name(id: &str) -> String {
        format!("br-{}", id.chars().take(12).collect::<String>())
    }
}

/// The addresses requested for an endpoint. Any that aren't set are assigned automatically.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRequest {
    /// The requested IPv4 address (`--ip`).
    pub ipv4: Option<Ipv4Addr>,
    /// The requested IPv6 address (`--ip6`).
    pub ipv6: Option<Ipv6Addr>,
    /// The requested MAC address (`--mac-address`).
    pub mac: Option<Mac>,
}

impl EndpointRequest {
    /// Returns the requested address that has the same IP version as `pool`.
    pub(super) fn address(&self, pool: &AddressPool) -> Option<IpAddr> {
        match pool.gateway {
            IpAddr::V4(_) => self.ipv4.map(IpAddr::V4),
            IpAddr::V6(_) => self.ipv6.map(IpAddr::V6),
        }
    }
}

/// An endpoint's addresses on a local or swarm network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointInfo {
    /// The addresses with their subnets' prefix lengths, IPv4 first.
    pub addresses: Vec<Cidr>,
    /// The default gateways: at most one for IPv4 and one for IPv6. Empty if the network provides no outbound access.
    pub gateways: Vec<IpAddr>,
    /// The MAC address.
    pub mac: Mac,
}

impl EndpointInfo {
    /// Returns the IPv4 address and its prefix length.
    pub fn ipv4(&self) -> Option<(Ipv4Addr, u8)> {
        self.addresses.iter().find_map(|cidr| match cidr.address {
            IpAddr::V4(ip) => Some((ip, cidr.prefix)),
            IpAddr::V6(_) => None,
        })
    }

    /// Returns the IPv6 address and its prefix length.
    pub fn ipv6(&self) -> Option<(Ipv6Addr, u8)> {
        self.addresses.iter().find_map(|cidr| match cidr.address {
            IpAddr::V6(ip) => Some((ip, cidr.prefix)),
            IpAddr::V4(_) => None,
        })
    }

    /// Returns the IPv4 gateway.
    pub fn gateway4(&self) -> Option<Ipv4Addr> {
        self.gateways.iter().find_map(|ip| match ip {
            IpAddr::V4(ip) => Some(*ip),
            IpAddr::V6(_) => None,
        })
    }

    /// Returns the IPv6 gateway.
    pub fn gateway6(&self) -> Option<Ipv6Addr> {
        self.gateways.iter().find_map(|ip| match ip {
            IpAddr::V6(ip) => Some(*ip),
            IpAddr::V4(_) => None,
        })
    }
}
