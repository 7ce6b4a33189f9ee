//! Publishes container ports on the node. Ports are reserved when the container starts, released when it exits, and
//! forwarded by firewall rules.

use std::net::{IpAddr, SocketAddr};

use container_runtime::{ContainerId, Error, Kind, Result};
use overlay_network::rules::{BridgeRules, PublishedPort};
use overlay_network::{BridgeDriver, EndpointInfo, HostPorts, PortAllocator};

use super::super::{Engine, Entry, Record};
use super::Networks;
use super::plug::gateway_endpoint;
use crate::attachment::{Endpoint, Published};

impl Engine {
    /// Returns the node's port allocator. Any other code that forwards ports on the node must reserve them through this
    /// allocator too.
    pub fn ports(&self) -> &PortAllocator {
        &self.inner.networks.ports
    }

    /// Reserves the node ports that a container wants to publish. Ports that are already reserved for the container are
    /// kept. Traffic to the ports is forwarded to the endpoint that provides the container's default route.
    pub(super) async fn publish(
        &self,
        id: &ContainerId,
        entry: &Entry,
        gateway_endpoint: Option<&Endpoint>,
    ) -> Result<()> {
        let desired = entry.record().ports.all();
        if !desired.is_empty()
            && let Some(endpoint) = gateway_endpoint
            && let Some(info) = &endpoint.info
        {
            if entry.record().published.is_empty() {
                let taken = self.reserve_ports(id, entry, endpoint)?;
                entry.record().published = taken;
            }
            self.forward(id, &entry.record().published, info);
        } else {
            // There are no ports to publish, or no endpoint to forward them to.
            self.ports().release(id.as_str());
            entry.record().published.clear();
        }

        self.sync_port_rules(id, entry).await;
        Ok(())
    }

    /// Updates the node's firewall rules to match the container's published ports.
    pub(super) async fn sync_port_rules(&self, id: &ContainerId, entry: &Entry) {
        let networks = &self.inner.networks;
        let mut driver = networks.driver.lock().await;
        if let Ok(driver) = &mut *driver {
            let rules = published_rules(&entry.record().clone(), driver);
            let changed = networks.filter.lock().await.set_published(id.as_str(), rules);
            if changed {
                networks.apply_rules(driver).await;
            }
        }
    }

    /// Reserves a node port for each port that the container publishes. If one is unavailable, all are released.
    fn reserve_ports(&self, id: &ContainerId, entry: &Entry, endpoint: &Endpoint) -> Result<Vec<Published>> {
        let network = self.find_network(&endpoint.network_id)?;
        let binding = network.and_then(|network| network.host_binding());

        let mut taken = Vec::new();
        for desired in entry.record().ports.all() {
            let addresses = bind_addresses(desired.host_ip, binding);
            let wanted = match desired.host_ports {
                (0, _) => HostPorts::Any,
                (first, last) => HostPorts::Range(first, last),
            };

            match self.ports().reserve(id.as_str(), desired.port.protocol, &addresses, wanted) {
                Ok(host_port) => taken.extend(addresses.into_iter().map(|host_ip| Published {
                    port: desired.port.number,
                    protocol: desired.port.protocol,
                    host_ip,
                    host_port,
                })),
                Err(error) => {
                    self.ports().release(id.as_str());
                    let name = self.inner.runtime.inspect(id).map(|one| one.name).unwrap_or_default();
                    return Err(Error::new(
                        Kind::Internal,
                        format!(
                            "driver failed programming external connectivity on endpoint {name} ({}): {error}",
                            endpoint.id
                        ),
                    ));
                }
            }
        }
        Ok(taken)
    }

    fn forward(&self, id: &ContainerId, published: &[Published], info: &EndpointInfo) {
        for one in published {
            if let Some(to) = target(info, one).or_else(|| info.addresses.first().map(|cidr| cidr.address)) {
                let to = SocketAddr::new(to, one.port);
                self.ports().forward(id.as_str(), one.protocol, one.host_port, to);
            }
        }
    }

    /// Reserves the ports of a running container again after a daemon restart.
    pub(super) fn republish(&self, id: &ContainerId, entry: &Entry) {
        let record = entry.record().clone();
        for one in &record.published {
            let wanted = HostPorts::Range(one.host_port, one.host_port);
            if let Err(error) = self.ports().reserve(id.as_str(), one.protocol, &[one.host_ip], wanted) {
                tracing::warn!(container = %id, "failed to restore a published port: {error}");
            }
        }
        if let Some(Endpoint { info: Some(info), .. }) = gateway_endpoint(&record.endpoints) {
            self.forward(id, &record.published, info);
        }
    }

    /// Returns the ports that are currently published for a container.
    pub fn published(&self, id: &ContainerId) -> Vec<Published> {
        self.entry(id).map(|entry| entry.record().published.clone()).unwrap_or_default()
    }
}

impl Networks {
    /// Applies the node's firewall rules. The caller must hold the bridge driver's lock, so that outdated rules can't
    /// overwrite newer ones.
    pub(super) async fn sync_rules(&self, driver: &BridgeDriver) -> std::result::Result<(), overlay_network::NetError> {
        let bridges = driver.networks().map(|network| BridgeRules {
            name: network.bridge.clone(),
            subnets: network.pools.iter().map(|pool| pool.subnet).collect(),
            masquerade: network.masquerade,
            internal: network.internal,
        });
        let mut filter = self.filter.lock().await;
        filter.set_bridges(bridges.collect());
        filter.apply().await
    }

    /// Applies the firewall rules, and only logs any error. If nftables is unavailable, published ports fall back to
    /// the userspace proxy.
    pub(super) async fn apply_rules(&self, driver: &BridgeDriver) {
        if let Err(error) = self.sync_rules(driver).await {
            tracing::warn!("failed to update the node's firewall rules: {error}");
        }
    }
}

/// Returns the node addresses to publish a port on. `network_default` is the network's `host_binding_ipv4`.
fn bind_addresses(requested: Option<IpAddr>, network_default: Option<IpAddr>) -> Vec<IpAddr> {
    let any_ipv4 = IpAddr::from([0, 0, 0, 0]);
    match (requested, network_default) {
        (Some(ip), _) if ip != any_ipv4 => vec![ip],
        (_, Some(ip)) => vec![ip],
        // `-p 0.0.0.0:80:80` binds IPv4 only.
        (Some(_), None) => vec![any_ipv4],
        (None, None) => PortAllocator::any_address(),
    }
}

fn published_rules(record: &Record, driver: &BridgeDriver) -> Vec<PublishedPort> {
    let Some(Endpoint { network_id, info: Some(info), .. }) = gateway_endpoint(&record.endpoints) else {
        return Vec::new();
    };
    let Some(bridge) = driver.networks().find(|network| network.id == *network_id) else { return Vec::new() };

    let mut rules = Vec::new();
    for published in &record.published {
        let Some(address) = target(info, published) else { continue };
        rules.push(PublishedPort {
            protocol: published.protocol,
            host_ip: Some(published.host_ip).filter(|ip| !ip.is_unspecified()),
            host_port: published.host_port,
            to: SocketAddr::new(address, published.port),
            bridge: bridge.bridge.clone(),
        });
    }
    rules
}

/// Returns the container's address in the same IP family as the published address.
fn target(info: &EndpointInfo, published: &Published) -> Option<IpAddr> {
    info.addresses.iter().map(|cidr| cidr.address).find(|ip| ip.is_ipv4() == published.host_ip.is_ipv4())
}
