//! Manages the `docker_gwbridge` network, which is created on first use. It connects the ingress network to the node,
//! and gives external connectivity to containers that are only on overlay networks.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use container_runtime::Result;
use overlay_network::rules::IngressRules;
use overlay_network::{
    EndpointInfo, EndpointRequest, GATEWAY_BRIDGE, HostPorts, INGRESS_ENDPOINT, IngressLink, PortAllocator,
};

use super::super::{Engine, lock};
use super::{NetworkMember, Networks, internal, of_net};
use crate::attachment::endpoint_id;

/// The owner name under which the routing mesh reserves its ports in the node's port allocator.
const INGRESS: &str = "ingress";

impl Networks {
    /// Adds an interface on `docker_gwbridge` to a container, without changing its default route. This call is
    /// idempotent.
    pub(super) async fn gateway_attach(&self, container: &str, pid: u32, interface: &str) -> Result<EndpointInfo> {
        let network = self.ensure_gateway().await?;
        let mut driver = self.driver.lock().await;
        let driver = driver.as_mut().map_err(|unavailable| unavailable.clone())?;
        // Reserve the ingress namespace's address on the bridge first, so that no container can take that address.
        driver.reserve_ingress(&network.id).map_err(of_net)?;
        let desired = EndpointRequest::default();
        driver.attach(&network.id, container, &desired, pid, interface).await.map_err(of_net)
    }

    /// Removes a container's `docker_gwbridge` interface, if it has one.
    pub(super) async fn gateway_detach(&self, container: &str) {
        let known = lock(&self.registry).by_name(GATEWAY_BRIDGE).map(|network| network.id.clone());
        let mut driver = self.driver.lock().await;
        if let Some(id) = known
            && let Ok(driver) = &mut *driver
            && let Err(error) = driver.detach(&id, container).await
        {
            tracing::warn!(container, "failed to detach the container from {GATEWAY_BRIDGE}: {error}");
        }
    }

    /// Returns the settings that connect the ingress network's namespace to the `docker_gwbridge` bridge. The
    /// namespace's address is normally 172.18.0.2.
    ///
    /// The bridge is created if necessary, and can't be removed while the ingress network uses it.
    pub async fn ingress_link(&self) -> Result<IngressLink> {
        self.has_ingress.store(true, Ordering::Relaxed);
        let network = self.ensure_gateway().await?;
        let mut driver = self.driver.lock().await;
        let driver = driver.as_mut().map_err(|unavailable| unavailable.clone())?;
        let info = driver.reserve_ingress(&network.id).map_err(of_net)?;
        match (info.addresses.first(), info.gateways.first()) {
            (Some(address), Some(gateway)) => {
                Ok(IngressLink { bridge: GATEWAY_BRIDGE.into(), address: *address, gateway: *gateway })
            }
            _ => Err(internal(format!("the {GATEWAY_BRIDGE} network has no IP addresses"))),
        }
    }

    /// Marks `docker_gwbridge` as no longer used by the ingress network. Call this when the node leaves the swarm.
    pub fn release_ingress(&self) {
        self.has_ingress.store(false, Ordering::Relaxed);
    }

    /// Forwards the node ports listed in `rules` to the ingress network. If `rules` is `None`, no ports are forwarded.
    ///
    /// Each port is also reserved, so that no container can publish it. If a port is already in use, a warning is
    /// logged.
    pub async fn hand_over(&self, rules: Option<IngressRules>) -> Result<()> {
        let mut driver = self.driver.lock().await;
        let before = self.filter.lock().await.set_ingress(rules.clone());

        let ingress_address = rules.as_ref().and_then(|rules| rules.to.first().copied());
        let old_ports = before.map(|rules| rules.ports).unwrap_or_default();
        let new_ports = rules.map(|rules| rules.ports).unwrap_or_default();
        for (protocol, port) in old_ports.difference(&new_ports) {
            self.ports.release_port(INGRESS, *protocol, *port);
        }
        for (protocol, port) in new_ports.difference(&old_ports) {
            let everywhere = PortAllocator::any_address();
            let wanted = HostPorts::Range(*port, *port);
            if let Err(error) = self.ports.reserve(INGRESS, *protocol, &everywhere, wanted) {
                tracing::warn!("failed to reserve a port for the routing mesh on this node: {error}");
            } else if let Some(to) = ingress_address {
                self.ports.forward(INGRESS, *protocol, *port, SocketAddr::new(to, *port));
            }
        }

        match &mut *driver {
            Ok(driver) => self.sync_rules(driver).await.map_err(internal),
            Err(unavailable) => Err(unavailable.clone()),
        }
    }
}

impl Engine {
    /// Returns the endpoints on a local network: those of containers and, on `docker_gwbridge`, the ingress endpoint.
    pub async fn network_members(&self, network_id: &str) -> Vec<NetworkMember> {
        let mut members = self.network_endpoints(network_id);
        let networks = &self.inner.networks;
        let driver = networks.driver.lock().await;
        if let Ok(driver) = &*driver
            && networks.has_ingress.load(Ordering::Relaxed)
            && let Some(info) = driver.lookup(network_id, INGRESS_ENDPOINT)
        {
            members.push(NetworkMember {
                container: INGRESS_ENDPOINT.into(),
                name: format!("gateway_{INGRESS_ENDPOINT}"),
                endpoint: endpoint_id(network_id, INGRESS_ENDPOINT),
                info: Some(info),
            });
        }
        members
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use swarm_types::PortProtocol;

    use super::*;

    #[tokio::test]
    async fn gateway_bridge_is_created_on_demand_and_reserves_ingress_address_and_ports() {
        if !test_skip::require_root() {
            return;
        }

        // Use a new network namespace, so that the test doesn't change the machine's network.
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let networks = Networks::open(dir.path(), Arc::default()).await.unwrap();
        assert!(lock(&networks.registry).by_name(GATEWAY_BRIDGE).is_none());

        let link = networks.ingress_link().await.unwrap();
        assert_eq!((link.bridge.as_str(), link.address.to_string().as_str()), ("docker_gwbridge", "172.18.0.2/16"));
        assert_eq!(link.gateway.to_string(), "172.18.0.1");

        let rules = |ports: &[u16]| IngressRules {
            bridge: GATEWAY_BRIDGE.into(),
            to: vec![link.address.address],
            ports: ports.iter().map(|port| (PortProtocol::Tcp, *port)).collect::<BTreeSet<_>>(),
        };
        let free = |port: u16| std::net::TcpListener::bind(("0.0.0.0", port)).is_ok();
        networks.hand_over(Some(rules(&[8080, 8081]))).await.unwrap();
        assert!(!free(8080) && !free(8081), "published ports are reserved");
        networks.hand_over(Some(rules(&[8081]))).await.unwrap();
        assert!(free(8080) && !free(8081));
        networks.hand_over(None).await.unwrap();
        assert!(free(8081));

        drop(networks);
        let networks = Networks::open(dir.path(), Arc::default()).await.unwrap();
        assert_eq!(networks.ingress_link().await.unwrap(), link, "the link is unchanged after a restart");
    }
}
