//! The `docker_gwbridge` network. It provides outbound access for containers that are attached only to overlay
//! networks, and connects the node to the ingress network.

use std::net::IpAddr;

use swarm_types::Cidr;

use super::{BridgeDriver, BridgeNetwork, EndpointInfo, EndpointRequest};
use crate::apply::NetError;
use crate::plan::AddressPool;

/// The name of both the network and its bridge.
pub const GATEWAY_BRIDGE: &str = "docker_gwbridge";

/// Docker's name for the endpoint that connects the ingress network's namespace to `docker_gwbridge`.
pub const INGRESS_ENDPOINT: &str = "ingress-sbox";

impl BridgeNetwork {
    /// Creates `docker_gwbridge` with Docker's settings: containers can reach the node but not each other.
    pub fn gateway(id: impl Into<String>, subnet: Cidr) -> Self {
        Self { icc: false, ..Self::new(id, GATEWAY_BRIDGE, vec![AddressPool::of(subnet, None)]) }
    }
}

impl BridgeDriver {
    /// Reserves the ingress namespace's address, which is the first address after the gateway (usually 172.18.0.2).
    /// Call this right after creating the bridge, before a container can take the address. Idempotent.
    pub fn reserve_ingress(&mut self, network: &str) -> Result<EndpointInfo, NetError> {
        let request = self.networks().find(|known| known.id == network).map(first_after_gateway).unwrap_or_default();
        self.reserve(network, INGRESS_ENDPOINT, &request)
    }
}

fn first_after_gateway(network: &BridgeNetwork) -> EndpointRequest {
    let ipv4 = network.pools.first().and_then(|pool| match pool.gateway {
        IpAddr::V4(ip) => Some(u32::from(ip).saturating_add(1).into()),
        IpAddr::V6(_) => None,
    });
    EndpointRequest { ipv4, ..EndpointRequest::default() }
}
