//! Works out how the model kernels would handle traffic, using only their state.
//!
//! Each kernel's state is converted to a `NetworkView`, which [`crate::world::views`] compares with the running
//! containers. Packets are also traced through the kernels: from a container to its bridge, out of the port listed in
//! the forwarding database, through the VXLAN tunnel to the other host, and from that host's bridge to a container.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use network_plan::overlay::{BRIDGE, VXLAN};
use network_plan::rules::table::{Action, Datum, Mapped, Table, Target};
use network_plan::{ForwardTo, Mac};
use swarm_gossip::view::{NetworkView, RemoteEndpoint, ServiceView};
use swarm_types::*;

use super::kernel::Overlay;
use super::{Plane, Planes};
use crate::disputes::Disputes;
use crate::gossip::{GossipSim, address};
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
    pub fn read_back(&self, network: NetworkId, view: &NetworkView) -> Result<NetworkView, String> {
        let overlay = self.kernel.overlays.get(&network).ok_or("there is no namespace")?;
        let namespace = &overlay.namespace;
        let mut remote: BTreeMap<Mac, (Vec<IpAddr>, IpAddr)> = BTreeMap::new();
        for entry in namespace.forwarding(VXLAN) {
            if let ForwardTo::Remote(at) = entry.to {
                remote.insert(entry.mac, (Vec::new(), at));
            }
        }
        for known in namespace.neighbors(VXLAN) {
            let way = remote.get_mut(&known.mac).filter(|_| namespace.port_of(BRIDGE, known.mac) == Some(VXLAN));
            way.ok_or_else(|| format!("{} has a neighbour entry but no forwarding entry", known.ip))?.0.push(known.ip);
        }
        let remote =
            remote.into_values().map(|(addresses, data_path)| RemoteEndpoint { addresses, data_path }).collect();
        let balanced = overlay.table.as_ref().map(balanced).unwrap_or_default();
        let mut claims: BTreeMap<IpAddr, Vec<&ServiceView>> = BTreeMap::new();
        for service in &view.services {
            service.virtual_ips.iter().for_each(|vip| claims.entry(*vip).or_default().push(service));
        }
        if let Some(vip) = balanced.keys().find(|vip| !claims.contains_key(vip)) {
            return Err(format!("{vip} is load-balanced, but no service has that virtual IP"));
        }
        let mut services = Vec::new();
        for service in &view.services {
            let mut backends = BTreeSet::new();
            for vip in &service.virtual_ips {
                if !namespace.addresses_of(BRIDGE).iter().any(|cidr| cidr.address == *vip) {
                    return Err(format!("the bridge lacks virtual IP {vip} of service {}", service.name));
                }
                let missing =
                    || format!("there is no load-balancing rule for virtual IP {vip} of service {}", service.name);
                let found = balanced.get(vip).ok_or_else(missing)?;
                let of_family = |one: &&IpAddr| one.is_ipv4() == vip.is_ipv4();
                let of = |one: &ServiceView| one.backends.iter().filter(of_family).copied().collect::<Vec<_>>();
                let claimants = claims.get(vip).map(Vec::as_slice).unwrap_or_default();
                match claimants.iter().find(|one| of(one) == *found) {
                    // Several services claim this virtual IP, because the IP was reassigned while tasks of the old
                    // service still advertise it. The kernel may use the backends of any of these services.
                    Some(_) if claimants.len() > 1 => backends.extend(of(service)),
                    _ => backends.extend(found),
                }
            }
            // The kernel only knows a service's IPv6 backends if the service has an IPv6 virtual IP, and likewise for
            // IPv4. Take the backends that the kernel can't know from `view`.
            let of_another = |one: &&IpAddr| !service.virtual_ips.iter().any(|vip| vip.is_ipv4() == one.is_ipv4());
            backends.extend(service.backends.iter().filter(of_another).copied());
            services.push(ServiceView { backends: backends.into_iter().collect(), ..service.clone() });
        }
        Ok(NetworkView { remote, services, names: view.names.clone() })
    }
}

/// Returns the backends of each virtual IP according to the nftables table.
fn balanced(table: &Table) -> BTreeMap<IpAddr, Vec<IpAddr>> {
    let mut found = BTreeMap::new();
    for set in &table.sets {
        for (key, target) in &set.elements {
            let [Datum::Address(vip)] = key.as_slice() else { continue };
            let backends = match target {
                Target::Chain(name) => table.chains.iter().filter(|chain| chain.name == *name).flat_map(|chain| {
                    chain.rules.iter().filter_map(|rule| match &rule.action {
                        Action::Balance(backends, None) => Some(backends.clone()),
                        _ => None,
                    })
                }),
                _ if set.mapped == Mapped::Nothing => {
                    found.insert(*vip, Vec::new());
                    continue;
                }
                _ => continue,
            };
            found.insert(*vip, backends.flatten().collect());
        }
    }
    found
}

impl Planes {
    /// Traces a packet that a container on host `from` sends to `to` on the network.
    fn walk(&self, from: usize, network: NetworkId, to: IpAddr) -> Arrival {
        let dropped = |why: &str| Arrival::Dropped(why.to_owned());
        let Some((host, overlay)) = self.overlay(from, network) else { return dropped("there is no namespace") };
        let namespace = &overlay.namespace;
        if !namespace.is_up(BRIDGE) {
            return dropped("the bridge is down");
        }
        // Find out who answers the ARP request for the destination: the bridge, a local container, or the VXLAN link
        // (which answers from its neighbour table).
        if namespace.addresses_of(BRIDGE).iter().any(|cidr| cidr.address == to) {
            return Arrival::At { host: from, network, container: None };
        }
        let mut answers: BTreeSet<Mac> = BTreeSet::new();
        for (near, (pid, interface)) in &overlay.veths {
            let Some(inside) = host.kernel.containers.get(pid) else { continue };
            let has_it = inside.namespace.addresses_of(interface).iter().any(|cidr| cidr.address == to);
            if has_it && host.kernel.carries(network, near) && namespace.master_of(near) == Some(BRIDGE) {
                answers.extend(inside.namespace.mac_of(interface));
            }
        }
        let is_plugged = namespace.is_up(VXLAN) && namespace.master_of(VXLAN) == Some(BRIDGE);
        answers.extend(namespace.neighbor_of(VXLAN, to).filter(|_| is_plugged));
        let mac = match answers.pop_first() {
            Some(mac) if answers.is_empty() => mac,
            Some(_) => return dropped("the address resolves to several MAC addresses"),
            None => return dropped("the address does not resolve to a MAC address"),
        };
        match namespace.port_of(BRIDGE, mac) {
            Some(VXLAN) if is_plugged => {}
            Some(port) => return self.arrive(from, network, overlay, port, mac),
            None => return dropped("the bridge has no port for the MAC address"),
        }
        let vni = namespace.vxlan_of(VXLAN).map(|vxlan| vxlan.vni);
        let Some(remote) = namespace.remote_of(VXLAN, mac) else {
            return dropped("the VXLAN device has no remote for the MAC address");
        };
        let Some(there) = (0..self.hosts.len()).find(|host| address(*host).ip() == remote) else {
            return dropped("no host has the remote's address");
        };
        // The receiving kernel selects the network by its VXLAN ID (VNI) alone.
        let mut overlays = self.hosts.get(there).into_iter().flat_map(|plane| &plane.kernel.overlays);
        let same = |overlay: &Overlay| overlay.namespace.vxlan_of(VXLAN).map(|vxlan| vxlan.vni) == vni;
        let Some((network, overlay)) = overlays.find(|(_, overlay)| same(overlay)) else {
            return dropped("the remote host has no network with this VNI");
        };
        let namespace = &overlay.namespace;
        let is_open = [BRIDGE, VXLAN].iter().all(|link| namespace.is_up(link));
        if !is_open || namespace.master_of(VXLAN) != Some(BRIDGE) {
            return dropped("the remote bridge or VXLAN device is down or detached");
        }
        if namespace.mac_of(BRIDGE) == Some(mac) {
            let is_its = namespace.addresses_of(BRIDGE).iter().any(|cidr| cidr.address == to);
            let balancer = Arrival::At { host: there, network: *network, container: None };
            return if is_its { balancer } else { dropped("the remote bridge does not have the address") };
        }
        match namespace.port_of(BRIDGE, mac) {
            // A bridge never forwards a frame out of the port that it arrived on.
            Some(VXLAN) | None => dropped("the remote bridge has no port for the MAC address"),
            Some(port) => self.arrive(there, *network, overlay, port, mac),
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
    ) -> Result<(), String> {
        for (from, host) in hosts.iter().enumerate() {
            let Some(plane) = self.hosts.get(from).filter(|plane| plane.reconciled) else { continue };
            for id in host.facts.networks.keys().filter(|id| plane.is_steady(**id)) {
                self.check_no_leaks(from, *id)?;
                let others = (0..hosts.len()).filter(|to| in_sync(from, *to));
                let others = others.filter(|to| self.hosts.get(*to).is_some_and(|plane| plane.is_steady(*id)));
                for to in others {
                    let published = gossip_sim.members.get(to).into_iter().flat_map(|member| member.published.values());
                    for published in published
                        .filter(|published| published.record.network == *id && now.since(published.since) >= grace)
                        .filter(|published| !disputes.affect(*id, &published.record.addresses))
                    {
                        self.reaches(from, to, &published.record)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn reaches(&self, from: usize, to: usize, record: &EndpointRecord) -> Result<(), String> {
        let container = (record.kind != EndpointKind::LoadBalancer).then(|| record.id.clone());
        let wanted = Arrival::At { host: to, network: record.network, container };
        for ip in &record.addresses {
            let arrival = self.walk(from, record.network, *ip);
            if arrival != wanted {
                let network = record.network;
                return Err(format!(
                    "packet from host {from} to {ip} on network {network}: expected {wanted:?}, got {arrival:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a packet sent to any of the host's known neighbours either stays within the same overlay network or
    /// is dropped.
    fn check_no_leaks(&self, from: usize, network: NetworkId) -> Result<(), String> {
        let Some((_, overlay)) = self.overlay(from, network) else { return Ok(()) };
        for known in overlay.namespace.neighbors(VXLAN) {
            match self.walk(from, network, known.ip) {
                Arrival::At { host, network: other, container } if other != network => {
                    let ip = known.ip;
                    return Err(format!(
                        "packet from host {from} to {ip} on network {network} leaked into network {other} on host {host}, {container:?}"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the state after convergence. Each host must have namespaces only for the networks that it uses, and no
    /// network may reach another network's endpoints.
    pub fn at_rest(&self, gossip_sim: &GossipSim, hosts: &[Host]) -> Result<(), String> {
        for (number, host) in hosts.iter().enumerate() {
            let Some(plane) = self.hosts.get(number) else { continue };
            let left = plane.kernel.overlays.keys().find(|id| !host.facts.networks.contains_key(id));
            if let Some(left) = left {
                return Err(format!("host {number} has a namespace for network {left}, which it does not use"));
            }
            let everywhere = gossip_sim.members.iter().flat_map(|member| member.published.values());
            for (id, published) in
                plane.kernel.overlays.keys().flat_map(|id| everywhere.clone().map(move |published| (id, published)))
            {
                for ip in published.record.addresses.iter().filter(|_| published.record.network != *id) {
                    if let at @ Arrival::At { .. } = self.walk(number, *id, *ip) {
                        let network = published.record.network;
                        return Err(format!(
                            "packet from host {number} on network {id} reached {ip} on network {network}: {at:?}"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}
