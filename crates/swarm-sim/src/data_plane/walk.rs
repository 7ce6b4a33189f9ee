//! Works out how the model kernels would handle traffic, using only their state.
//!
//! Each kernel's state is converted to a `NetworkView`, which [`crate::world::views`] compares with the running
//! containers. Packets are also traced through the kernels: from a container to its bridge, out of the port listed in
//! the forwarding database, through the VXLAN tunnel to the other host, and from that host's bridge to a container.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use network_plan::model::ModelNamespace;
use network_plan::overlay::{BRIDGE, VXLAN};
use network_plan::rules::table::{Action, Datum, Mapped, Table, Target};
use network_plan::{ForwardTo, Mac};
use swarm_gossip::view::{NetworkView, RemoteEndpoint, ServiceView};
use swarm_types::*;

use super::kernel::Overlay;
use super::{Plane, Planes};
use crate::disputes::Disputes;
use crate::gossip::{GossipSim, Published, address};
use crate::host::Host;

/// Where a traced packet ends up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// Delivered to a container, or to the host's own address on the network if `container` is `None`.
    At { host: usize, network: NetworkId, container: Option<String> },
    /// Dropped, for the given reason.
    Dropped(String),
}

impl Plane {
    /// Returns whether the kernel is expected to match the host's view of the network. That is the case if the daemon
    /// has reconciled the network and no manual change has been injected since.
    pub fn is_steady(&self, network: NetworkId) -> bool {
        self.reconciled && !self.retry.contains(&network) && !self.drifted.contains(&network)
    }

    /// Converts the kernel's state for a network to a `NetworkView`. `view` supplies the data that the kernel doesn't
    /// store, such as service IDs and names.
    pub fn read_back(&self, network: NetworkId, view: &NetworkView) -> Result<NetworkView, PathError> {
        let overlay = self.kernel.overlays.get(&network).ok_or(PathError::NoNamespace)?;
        let remote = remote_endpoints(&overlay.namespace)?;

        let balanced = overlay.table.as_ref().map(balanced).unwrap_or_default();
        if let Some(vip) = balanced.keys().find(|vip| claimants(view, **vip).is_empty()) {
            return Err(PathError::UnknownVirtualIp { vip: *vip });
        }

        let mut services = Vec::new();
        for service in &view.services {
            let backends = read_backends(&overlay.namespace, &balanced, view, service)?;
            services.push(ServiceView { backends, ..service.clone() });
        }
        Ok(NetworkView { remote, services, names: view.names.clone() })
    }
}

/// Returns the remote endpoints according to the VXLAN link's forwarding and neighbour entries.
fn remote_endpoints(namespace: &ModelNamespace) -> Result<BTreeSet<RemoteEndpoint>, PathError> {
    let mut by_mac = BTreeMap::new();
    for entry in namespace.forwarding(VXLAN) {
        if let ForwardTo::Remote(data_path) = entry.to {
            by_mac.insert(entry.mac, RemoteEndpoint { addresses: Vec::new(), data_path });
        }
    }

    for neighbor in namespace.neighbors(VXLAN) {
        let bridge_forwards = namespace.port_of(BRIDGE, neighbor.mac) == Some(VXLAN);
        match by_mac.get_mut(&neighbor.mac) {
            Some(endpoint) if bridge_forwards => endpoint.addresses.push(neighbor.ip),
            _ => return Err(PathError::NoForwardingEntry { ip: neighbor.ip }),
        }
    }
    Ok(by_mac.into_values().collect())
}

/// Returns backends that equal the service's own unless the kernel has wrong ones. `balanced` lists the kernel's backends
/// for each virtual IP.
fn read_backends(
    namespace: &ModelNamespace,
    balanced: &BTreeMap<IpAddr, Vec<IpAddr>>,
    view: &NetworkView,
    service: &ServiceView,
) -> Result<Vec<IpAddr>, PathError> {
    let mut backends: BTreeSet<IpAddr> = BTreeSet::new();
    for vip in &service.virtual_ips {
        if !has_address(namespace, BRIDGE, *vip) {
            return Err(PathError::MissingVirtualIp { vip: *vip, service: service.name.clone() });
        }
        let Some(found) = balanced.get(vip) else {
            return Err(PathError::MissingRule { vip: *vip, service: service.name.clone() });
        };

        // Several services may claim one virtual IP, and the kernel is right if it has the backends of any of them.
        if belongs_to_a_claimant(view, *vip, found) {
            backends.extend(backends_for(service, *vip));
        } else {
            backends.extend(found);
        }
    }

    // The kernel can't know the backends in an IP family without a virtual IP.
    backends.extend(backends_without_virtual_ip(service));
    Ok(backends.into_iter().collect())
}

/// Returns whether several services claim `vip`, and `found` are the backends of one of them. That happens if the address
/// was reassigned while tasks of the old service still advertise it, and the kernel may then serve any of the services.
fn belongs_to_a_claimant(view: &NetworkView, vip: IpAddr, found: &[IpAddr]) -> bool {
    let claimants = claimants(view, vip);
    claimants.len() > 1 && claimants.iter().any(|claimant| backends_for(claimant, vip) == found)
}

/// Returns the backends that the kernel can't know, because the service has no virtual IP in their IP family.
fn backends_without_virtual_ip(service: &ServiceView) -> Vec<IpAddr> {
    let mut backends = service.backends.clone();
    backends.retain(|backend| service.virtual_ips.iter().all(|vip| vip.is_ipv4() != backend.is_ipv4()));
    backends
}

fn claimants(view: &NetworkView, vip: IpAddr) -> Vec<&ServiceView> {
    view.services.iter().filter(|service| service.virtual_ips.contains(&vip)).collect()
}

/// Returns the service's backends in the IP family of `vip`.
fn backends_for(service: &ServiceView, vip: IpAddr) -> Vec<IpAddr> {
    service.backends.iter().copied().filter(|backend| backend.is_ipv4() == vip.is_ipv4()).collect()
}

fn has_address(namespace: &ModelNamespace, link: &str, address: IpAddr) -> bool {
    namespace.addresses_of(link).iter().any(|cidr| cidr.address == address)
}

/// Returns whether the VXLAN link is up and attached to the bridge.
fn has_tunnel(namespace: &ModelNamespace) -> bool {
    namespace.is_up(VXLAN) && namespace.master_of(VXLAN) == Some(BRIDGE)
}

/// Returns the backends of each virtual IP according to the nftables table.
fn balanced(table: &Table) -> BTreeMap<IpAddr, Vec<IpAddr>> {
    let mut found = BTreeMap::new();
    for set in &table.sets {
        for (key, target) in &set.elements {
            let [Datum::Address(vip)] = key.as_slice() else { continue };
            if let Target::Chain(name) = target {
                found.insert(*vip, chain_backends(table, name));
            } else if set.mapped == Mapped::Nothing {
                found.insert(*vip, Vec::new());
            }
        }
    }
    found
}

fn chain_backends(table: &Table, name: &str) -> Vec<IpAddr> {
    let mut found = Vec::new();
    for rule in table.chains.iter().filter(|chain| chain.name == name).flat_map(|chain| &chain.rules) {
        if let Action::Balance(backends, None) = &rule.action {
            found.extend(backends);
        }
    }
    found
}

/// Returns the answers to an ARP request from local containers and from the VXLAN link's neighbour table.
fn arp_answers(plane: &Plane, network: NetworkId, overlay: &Overlay, to: IpAddr) -> BTreeSet<Mac> {
    let mut answers = BTreeSet::new();
    for (veth, (pid, interface)) in &overlay.veths {
        let Some(inside) = plane.kernel.containers.get(pid) else { continue };
        if has_address(&inside.namespace, interface, to)
            && plane.kernel.carries(network, veth)
            && overlay.namespace.master_of(veth) == Some(BRIDGE)
        {
            answers.extend(inside.namespace.mac_of(interface));
        }
    }

    if has_tunnel(&overlay.namespace) {
        answers.extend(overlay.namespace.neighbor_of(VXLAN, to));
    }
    answers
}

fn dropped(reason: &str) -> Arrival {
    Arrival::Dropped(reason.to_owned())
}

impl Planes {
    /// Traces a packet that a container on host `from` sends to `to` on the network.
    fn walk(&self, from: usize, network: NetworkId, to: IpAddr) -> Arrival {
        let Some((host, overlay)) = self.overlay(from, network) else { return dropped("there is no namespace") };
        let namespace = &overlay.namespace;
        if !namespace.is_up(BRIDGE) {
            return dropped("the bridge is down");
        }
        if has_address(namespace, BRIDGE, to) {
            return Arrival::At { host: from, network, container: None };
        }

        let mut answers = arp_answers(host, network, overlay, to);
        let mac = match answers.pop_first() {
            Some(mac) if answers.is_empty() => mac,
            Some(_) => return dropped("the address resolves to several MAC addresses"),
            None => return dropped("the address does not resolve to a MAC address"),
        };

        match namespace.port_of(BRIDGE, mac) {
            Some(VXLAN) if has_tunnel(namespace) => self.walk_tunnel(overlay, mac, to),
            Some(port) => self.arrive(from, network, overlay, port, mac),
            None => dropped("the bridge has no port for the MAC address"),
        }
    }

    /// Traces a frame for `mac` from the sender's VXLAN link to the other host.
    fn walk_tunnel(&self, sender: &Overlay, mac: Mac, to: IpAddr) -> Arrival {
        let Some(remote) = sender.namespace.remote_of(VXLAN, mac) else {
            return dropped("the VXLAN device has no remote for the MAC address");
        };
        let Some(receiver) = (0..self.hosts.len()).find(|host| address(*host).ip() == remote) else {
            return dropped("no host has the remote's address");
        };

        // The receiving kernel selects the network by its VXLAN ID (VNI) alone.
        let mut overlays = self.hosts.get(receiver).into_iter().flat_map(|plane| &plane.kernel.overlays);
        let Some((network, overlay)) = overlays.find(|(_, overlay)| overlay.vni() == sender.vni()) else {
            return dropped("the remote host has no network with this VNI");
        };

        let namespace = &overlay.namespace;
        if !namespace.is_up(BRIDGE) || !has_tunnel(namespace) {
            return dropped("the remote bridge or VXLAN device is down or detached");
        }

        if namespace.mac_of(BRIDGE) == Some(mac) {
            if !has_address(namespace, BRIDGE, to) {
                return dropped("the remote bridge does not have the address");
            }
            return Arrival::At { host: receiver, network: *network, container: None };
        }
        match namespace.port_of(BRIDGE, mac) {
            // A bridge never forwards a frame out of the port that it arrived on.
            Some(VXLAN) | None => dropped("the remote bridge has no port for the MAC address"),
            Some(port) => self.arrive(receiver, *network, overlay, port, mac),
        }
    }

    fn arrive(&self, host: usize, network: NetworkId, overlay: &Overlay, port: &str, mac: Mac) -> Arrival {
        let behind = self.hosts.get(host).and_then(|plane| overlay.behind(&plane.kernel, port, mac));
        match behind.filter(|_| overlay.namespace.master_of(port) == Some(BRIDGE)) {
            Some((inside, _)) => Arrival::At { host, network, container: Some(inside.container.clone()) },
            None => Arrival::Dropped(format!("no container behind port {port} accepts the packet")),
        }
    }

    fn overlay(&self, host: usize, network: NetworkId) -> Option<(&Plane, &Overlay)> {
        let plane = self.hosts.get(host)?;
        Some((plane, plane.kernel.overlays.get(&network)?))
    }

    /// Traces a packet from every host to every endpoint that the host should be able to reach.
    ///
    /// `in_sync(a, b)` says whether host `a` is expected to know all endpoints of host `b`. Endpoints that were
    /// published less than `grace` ago are skipped, because gossip may not have spread them yet. Endpoints whose
    /// address has two owners are skipped too.
    pub fn check_paths(
        &self,
        gossip_sim: &GossipSim,
        hosts: &[Host],
        now: Timestamp,
        grace: std::time::Duration,
        disputes: &Disputes,
        in_sync: &dyn Fn(usize, usize) -> bool,
    ) -> Result<(), PathError> {
        let must_be_reachable = |Published { record, since }: &Published, network: NetworkId| {
            record.network == network && now.since(*since) >= grace && !disputes.affect(network, &record.addresses)
        };

        for (from, host) in hosts.iter().enumerate() {
            let Some(plane) = self.hosts.get(from).filter(|plane| plane.reconciled) else { continue };
            for id in host.facts.networks.keys().filter(|id| plane.is_steady(**id)) {
                self.check_no_leaks(from, *id)?;

                for (to, member) in gossip_sim.members.iter().enumerate() {
                    let is_steady = self.hosts.get(to).is_some_and(|plane| plane.is_steady(*id));
                    if !is_steady || !in_sync(from, to) {
                        continue;
                    }

                    for published in member.published.values().filter(|published| must_be_reachable(published, *id)) {
                        self.reaches(from, to, &published.record)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn reaches(&self, from: usize, to: usize, record: &EndpointRecord) -> Result<(), PathError> {
        let container = (record.kind != EndpointKind::LoadBalancer).then(|| record.id.clone());
        let wanted = Arrival::At { host: to, network: record.network, container };
        for ip in &record.addresses {
            let arrival = self.walk(from, record.network, *ip);
            if arrival != wanted {
                let network = record.network;
                return Err(PathError::Misdelivered {
                    from,
                    ip: *ip,
                    network,
                    wanted: Box::new(wanted),
                    arrival: Box::new(arrival),
                });
            }
        }
        Ok(())
    }

    /// Checks that a packet sent to any of the host's known neighbours either stays within the same overlay network or
    /// is dropped.
    fn check_no_leaks(&self, from: usize, network: NetworkId) -> Result<(), PathError> {
        let Some((_, overlay)) = self.overlay(from, network) else { return Ok(()) };
        for known in overlay.namespace.neighbors(VXLAN) {
            match self.walk(from, network, known.ip) {
                Arrival::At { host, network: other, container } if other != network => {
                    let ip = known.ip;
                    return Err(PathError::Leaked { from, ip, network, other, host, container });
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the state after convergence. Each host must have namespaces only for the networks that it uses, and no
    /// network may reach another network's endpoints.
    pub fn at_rest(&self, gossip_sim: &GossipSim, hosts: &[Host]) -> Result<(), PathError> {
        for (number, host) in hosts.iter().enumerate() {
            let Some(plane) = self.hosts.get(number) else { continue };
            let left = plane.kernel.overlays.keys().find(|id| !host.facts.networks.contains_key(id));
            if let Some(left) = left {
                return Err(PathError::LeftoverNamespace { host: number, network: *left });
            }

            for id in plane.kernel.overlays.keys() {
                self.check_isolated(gossip_sim, number, *id)?;
            }
        }
        Ok(())
    }

    /// Checks that no packet from host `number` on network `id` reaches an endpoint of another network.
    fn check_isolated(&self, gossip_sim: &GossipSim, number: usize, id: NetworkId) -> Result<(), PathError> {
        let published = gossip_sim.members.iter().flat_map(|member| member.published.values());
        for Published { record, .. } in published.filter(|published| published.record.network != id) {
            for ip in &record.addresses {
                if let at @ Arrival::At { .. } = self.walk(number, id, *ip) {
                    let network = record.network;
                    return Err(PathError::NotIsolated { host: number, id, ip: *ip, network, at: Box::new(at) });
                }
            }
        }
        Ok(())
    }
}

/// Kernel state that sends traffic to the wrong place.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PathError {
    #[error("there is no namespace")]
    NoNamespace,
    #[error("host {host} has a namespace for network {network}, which it does not use")]
    LeftoverNamespace { host: usize, network: NetworkId },
    #[error("{ip} has a neighbour entry but no forwarding entry")]
    NoForwardingEntry { ip: IpAddr },
    #[error("{vip} is load-balanced, but no service has that virtual IP")]
    UnknownVirtualIp { vip: IpAddr },
    #[error("the bridge lacks virtual IP {vip} of service {service}")]
    MissingVirtualIp { vip: IpAddr, service: String },
    #[error("there is no load-balancing rule for virtual IP {vip} of service {service}")]
    MissingRule { vip: IpAddr, service: String },
    #[error("packet from host {from} to {ip} on network {network}: expected {wanted:?}, got {arrival:?}")]
    Misdelivered { from: usize, ip: IpAddr, network: NetworkId, wanted: Box<Arrival>, arrival: Box<Arrival> },
    #[error(
        "packet from host {from} to {ip} on network {network} leaked into network {other} on host {host}, {container:?}"
    )]
    Leaked { from: usize, ip: IpAddr, network: NetworkId, other: NetworkId, host: usize, container: Option<String> },
    #[error("packet from host {host} on network {id} reached {ip} on network {network}: {at:?}")]
    NotIsolated { host: usize, id: NetworkId, ip: IpAddr, network: NetworkId, at: Box<Arrival> },
}
