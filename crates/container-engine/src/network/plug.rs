//! Connects a container to its networks when it starts, and disconnects it when it exits.

use container_runtime::{ContainerId, Result};
use overlay_network::plan::{LinkKind, LinkPlan, NetPlan};
use overlay_network::{BridgeDriver, EndpointInfo, GATEWAY_BRIDGE, NetNamespace};
use swarm_types::SwarmAttachment;

use super::super::{Engine, Entry};
use super::registry::LocalNetwork;
use super::swarm::info_of;
use super::{internal, of_net, setup_failed};
use crate::attachment::{Attachment, Endpoint, endpoint_id};

/// A container on a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkMember {
    /// The container's id.
    pub container: String,
    /// The container's name.
    pub name: String,
    /// The endpoint's id.
    pub endpoint: String,
    /// The endpoint's addresses, or `None` on the `host` and `none` networks.
    pub info: Option<EndpointInfo>,
}

/// The network that an attachment resolves to. For a swarm network, this includes the container's addresses on that
/// network.
#[derive(Debug, Clone)]
pub(in super::super) enum ResolvedNetwork {
    Local(LocalNetwork),
    Swarm(SwarmAttachment),
}

/// An endpoint to create.
pub(in super::super) struct PlannedEndpoint {
    pub attachment: Attachment,
    pub network: ResolvedNetwork,
    /// The interface name, or empty if there is no interface.
    pub interface: String,
}

impl ResolvedNetwork {
    pub(super) fn id(&self) -> String {
        match self {
            Self::Local(network) => network.id.clone(),
            Self::Swarm(attachment) => attachment.network.to_string(),
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Local(network) => &network.name,
            Self::Swarm(attachment) => &attachment.name,
        }
    }

    pub(super) fn driver(&self) -> &str {
        match self {
            Self::Local(network) => &network.driver,
            Self::Swarm(_) => "overlay",
        }
    }

    /// Returns whether this is a predefined network. Predefined networks never change, so containers refer to them by
    /// name instead of ID.
    fn is_predefined(&self) -> bool {
        matches!(self, Self::Local(network) if network.is_predefined())
    }

    /// Returns `attachment` updated with this network's name and ID.
    pub(super) fn named(&self, attachment: &Attachment) -> Attachment {
        Attachment {
            network: self.name().to_owned(),
            network_id: if self.is_predefined() { String::new() } else { self.id() },
            ..attachment.clone()
        }
    }
}

impl Engine {
    /// Resolves an attachment to a local or swarm network. For a swarm network, this asks the managers for addresses,
    /// unless the container already has addresses on that network.
    pub(super) async fn find_for(
        &self,
        id: &ContainerId,
        entry: &Entry,
        attachment: &Attachment,
    ) -> Result<ResolvedNetwork> {
        if let Some(network) = self.find_network(attachment.key())? {
            network.check_connectable()?;
            return Ok(ResolvedNetwork::Local(network));
        }

        let addresses = attachment.requested_addresses().iter().map(ToString::to_string).collect();
        let mut found = self.swarm_attachment(id, entry, attachment.key(), addresses).await?;

        // The container's hostname is an alias too, except on the ingress network.
        let hostname = self.inner.runtime.inspect(id)?.config.hostname.filter(|_| !found.ingress);
        for alias in attachment.aliases.iter().cloned().chain(hostname) {
            if !found.aliases.contains(&alias) {
                found.aliases.push(alias);
            }
        }
        Ok(ResolvedNetwork::Swarm(found))
    }

    /// Finds the network for each of a container's attachments. Starting a container does this first, so that a missing
    /// network causes an error before anything has been set up.
    pub(in super::super) async fn find_networks(
        &self,
        id: &ContainerId,
        entry: &Entry,
    ) -> Result<Vec<PlannedEndpoint>> {
        self.check_linked_containers(id, entry)?;

        let mut wanted: Vec<PlannedEndpoint> = Vec::new();
        let attachments = entry.record().attachments();
        for attachment in attachments {
            let network = self.find_for(id, entry, &attachment).await.map_err(setup_failed)?;
            let interface = entry.options_on(network.name(), &network.id()).interface().unwrap_or_default();
            wanted.push(PlannedEndpoint { attachment: network.named(&attachment), network, interface });
        }

        // Name the remaining interfaces, avoiding the names that were requested.
        let mut used: Vec<String> = wanted.iter().map(|planned| planned.interface.clone()).collect();
        for PlannedEndpoint { network, interface, .. } in &mut wanted {
            if matches!(network.driver(), "host" | "null") {
                interface.clear();
            } else if interface.is_empty() {
                *interface = free_interface(&used);
                used.push(interface.clone());
            }
        }
        Ok(wanted)
    }

    /// Connects a container to its networks, once its namespaces have been set up. On failure, call
    /// [`release`](Self::release) to roll back.
    pub(in super::super) async fn plug(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: i32,
        wanted: Vec<PlannedEndpoint>,
    ) -> Result<()> {
        let pid = u32::try_from(pid).map_err(internal)?;
        self.create_endpoints(id, entry, pid, &wanted).await.map_err(setup_failed)?;
        self.save(id)?;

        let endpoints = entry.record().endpoints.clone();
        for endpoint in endpoints.iter().filter(|one| !one.is_added_gateway()) {
            self.emit_endpoint_event(id, endpoint, "connect");
        }
        Ok(())
    }

    async fn create_endpoints(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        wanted: &[PlannedEndpoint],
    ) -> Result<()> {
        entry.record().attachments = Some(wanted.iter().map(|planned| planned.attachment.clone()).collect());
        if wanted.iter().any(|planned| planned.network.driver() == "null") {
            loopback(pid).await?;
        }

        // A standalone container receives traffic as soon as it starts. A swarm task receives traffic later, once it is
        // reported as ready.
        let serving = entry.record().task.is_none();
        let endpoints = self.join_all(id, entry, pid, wanted, serving).await?;
        entry.record().endpoints.clone_from(&endpoints);
        self.configure_endpoints(id, entry, pid, &endpoints).await
    }

    /// Applies the sysctls of a container's `new` endpoints, and updates its default route, ports and DNS.
    pub(super) async fn configure_endpoints(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        new: &[Endpoint],
    ) -> Result<()> {
        self.configure_interfaces(entry, pid, new).await?;
        self.update_default_route(id, entry, pid).await?;
        self.configure_dns(id, entry, pid).await
    }

    /// Creates an interface for the container on each network in `wanted`, and returns the endpoints in the same order.
    /// If the container is on an overlay and needs a route to the outside, an interface on `docker_gwbridge` is added
    /// too.
    pub(super) async fn join_all(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        wanted: &[PlannedEndpoint],
        serving: bool,
    ) -> Result<Vec<Endpoint>> {
        // Bridges are joined one by one. Overlays are collected, and then joined in a single request.
        let mut endpoints = Vec::new();
        let mut overlays = Vec::new();
        for PlannedEndpoint { attachment, network, interface } in wanted {
            let info = match network {
                ResolvedNetwork::Local(network) if network.driver == "bridge" => {
                    let mut driver = self.inner.networks.driver.lock().await;
                    let driver = driver.as_mut().map_err(|unavailable| unavailable.clone())?;
                    let info = driver.attach(&network.id, id.as_str(), &attachment.wish, pid, interface).await;
                    Some(info.map_err(of_net)?)
                }
                ResolvedNetwork::Local(_) => None,
                ResolvedNetwork::Swarm(attachment) => {
                    self.check_overlay_subnets(attachment)?;
                    overlays.push((attachment.clone(), interface.clone()));
                    info_of(attachment)
                }
            };
            endpoints.push(Endpoint {
                id: endpoint_id(&network.id(), id.as_str()),
                network: network.name().to_owned(),
                network_id: network.id(),
                driver: network.driver().to_owned(),
                interface: interface.clone(),
                info,
                gateway_priority: attachment.gateway_priority,
            });
        }

        if overlays.is_empty() {
            return Ok(endpoints);
        }
        let needs_gateway = overlays.iter().any(|(attachment, _)| !attachment.internal);
        self.join_swarm(id, entry, pid, overlays, serving).await?;

        // Overlays have no route to the outside, so add one unless another endpoint provides it.
        let existing = entry.record().endpoints.clone();
        let has_gateway = endpoints.iter().chain(&existing).any(Endpoint::has_gateway);
        if needs_gateway && !has_gateway {
            let used: Vec<String> = endpoints.iter().chain(&existing).map(|one| one.interface.clone()).collect();
            endpoints.push(self.join_gateway(id, pid, free_interface(&used)).await?);
        }
        Ok(endpoints)
    }

    /// Connects a container to `docker_gwbridge`, with the lowest priority for its default route.
    async fn join_gateway(&self, id: &ContainerId, pid: u32, interface: String) -> Result<Endpoint> {
        let info = self.inner.networks.gateway_attach(id.as_str(), pid, &interface).await?;
        let network = self.inner.networks.ensure_gateway().await?;
        Ok(Endpoint {
            id: endpoint_id(&network.id, id.as_str()),
            network: GATEWAY_BRIDGE.into(),
            network_id: network.id,
            driver: "bridge".into(),
            interface,
            info: Some(info),
            gateway_priority: i64::MIN,
        })
    }

    /// Chooses the endpoint for the container's default route, and forwards the container's published ports to that
    /// endpoint. Call this whenever the endpoints change.
    pub(super) async fn update_default_route(&self, id: &ContainerId, entry: &Entry, pid: u32) -> Result<()> {
        let endpoints = entry.record().endpoints.clone();
        let gateway_endpoint = gateway_endpoint(&endpoints);
        if let Some(Endpoint { interface, info: Some(info), .. }) = gateway_endpoint {
            BridgeDriver::route(pid, interface, info).await.map_err(internal)?;
        }
        self.publish(id, entry, gateway_endpoint).await
    }

    /// Releases a stopped container's interfaces, addresses and ports, and emits `disconnect` events.
    pub(in super::super) async fn unplug(&self, id: &ContainerId, entry: &Entry) {
        let endpoints = entry.record().endpoints.clone();
        self.release(id, entry).await;
        for endpoint in endpoints.iter().filter(|one| !one.is_added_gateway()) {
            self.emit_endpoint_event(id, endpoint, "disconnect");
        }
    }

    /// Like `unplug`, but without events. It is safe to call when nothing was set up.
    pub(in super::super) async fn release(&self, id: &ContainerId, entry: &Entry) {
        let networks = &self.inner.networks;
        self.stop_dns(id);
        networks.ports.release(id.as_str());
        self.leave_swarm(id, entry).await;
        let endpoints = {
            let mut record = entry.record();
            record.published.clear();
            std::mem::take(&mut record.endpoints)
        };

        let mut driver = networks.driver.lock().await;
        if let Ok(driver) = &mut *driver {
            for network in driver.networks_of(id.as_str()) {
                if let Err(error) = driver.detach(&network, id.as_str()).await {
                    tracing::warn!(container = %id, "failed to remove the container's veth pair: {error}");
                }
            }
        }
        drop(driver);

        self.sync_port_rules(id, entry).await;
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.has_names() && !endpoint.is_swarm()) {
            self.update_names(&endpoint.network_id, &endpoint.network);
        }

        // Skip the save if the container is being removed, because its record no longer exists.
        if self.inner.runtime.inspect(id).is_ok()
            && let Err(error) = self.save(id)
        {
            tracing::warn!(container = %id, "{error}");
        }
    }

    /// Returns the containers that are currently connected to a network.
    pub fn network_endpoints(&self, network_id: &str) -> Vec<NetworkMember> {
        let mut members = Vec::new();
        for (id, entry) in self.inner.runtime.all_metadata() {
            let found = entry.record().endpoints.iter().find(|one| one.network_id == network_id).cloned();
            let Some(endpoint) = found else { continue };
            let name = match endpoint.is_added_gateway() {
                true => format!("gateway_{}", &endpoint.id[..12]),
                false => self.inner.runtime.inspect(&id).map(|one| one.name).unwrap_or_default(),
            };
            members.push(NetworkMember { container: id.to_string(), name, endpoint: endpoint.id, info: endpoint.info });
        }
        members
    }

    /// Emits a network `connect` or `disconnect` event.
    pub(super) fn emit_endpoint_event(&self, id: &ContainerId, endpoint: &Endpoint, action: &str) {
        let attributes = [("container", id.as_str()), ("name", &endpoint.network), ("type", &endpoint.driver)];
        self.emit_event("network", action, &endpoint.network_id, &attributes);
    }
}

/// Returns the endpoint for the default route: the highest-priority endpoint that has a gateway. In a tie, the first
/// endpoint wins.
pub(super) fn gateway_endpoint(endpoints: &[Endpoint]) -> Option<&Endpoint> {
    // `max_by_key` returns the last maximum, so iterate in reverse.
    endpoints.iter().rev().filter(|endpoint| endpoint.has_gateway()).max_by_key(|endpoint| endpoint.gateway_priority)
}

/// Returns the first interface name in the sequence `eth0`, `eth1`, ... that isn't in `used`.
pub(super) fn free_interface(used: &[String]) -> String {
    let mut names = (0..).map(|number: u32| format!("eth{number}"));
    names.find(|name| !used.contains(name)).unwrap_or_default()
}

async fn loopback(pid: u32) -> Result<()> {
    let plan = NetPlan { links: vec![LinkPlan::new("lo", LinkKind::Existing)], ..NetPlan::default() };
    NetNamespace::of_pid(pid).map_err(internal)?.apply(&plan).await.map_err(internal)?;
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn endpoint(network: &str, gateway: Option<&str>, gateway_priority: i64) -> Endpoint {
        let info = EndpointInfo {
            addresses: vec!["10.0.0.2/24".parse().unwrap()],
            gateways: gateway.iter().map(|ip| ip.parse().unwrap()).collect(),
            mac: overlay_network::Mac([2, 0, 0, 0, 0, 1]),
        };
        Endpoint {
            id: String::new(),
            network: network.into(),
            network_id: network.into(),
            driver: "bridge".into(),
            interface: String::new(),
            info: Some(info),
            gateway_priority,
        }
    }

    #[test]
    fn default_route_uses_the_first_gateway_unless_another_has_priority() {
        let name = |endpoints: &[Endpoint]| gateway_endpoint(endpoints).map(|one| one.network.clone());
        let gateway = Some("10.0.0.1");
        assert_eq!(name(&[]), None);
        assert_eq!(name(&[endpoint("internal", None, 9)]), None);
        let several = [endpoint("internal", None, 9), endpoint("a", gateway, 0), endpoint("b", gateway, 0)];
        assert_eq!(name(&several).as_deref(), Some("a"));
        let several = [endpoint("a", gateway, 0), endpoint("b", gateway, 5)];
        assert_eq!(name(&several).as_deref(), Some("b"));
    }

    #[test]
    fn a_new_interface_gets_the_lowest_name_that_is_free() {
        assert_eq!(free_interface(&[]), "eth0");
        assert_eq!(free_interface(&["eth0".into(), "eth2".into(), String::new()]), "eth1");
    }
}
