//! Checks that each host's gossip view matches the containers running on the other hosts.
//!
//! The checks run continuously, whatever the state of the managers, for hosts that have had a healthy link for a while:
//!
//! - The hosts know each other and each other's endpoints.
//! - Their network views list exactly those endpoints, with the right addresses and data path addresses.
//! - The backends of each virtual IP are exactly the service's serving tasks.
//!
//! No two live endpoints may ever share an address. Once the swarm has converged, the published endpoints are also
//! compared with the managers' store.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use swarm_gossip::view::{NetworkView, RemoteEndpoint, network_view};
use swarm_manager::store::Store;
use swarm_types::*;

use crate::data_plane::Planes;
use crate::disputes::Disputes;
use crate::endpoints;
use crate::gossip::{GossipSim, HostGossip, address};
use crate::host::Host;
use crate::network::Network;
use crate::world::World;

/// The time within which hosts resync after their link recovers.
const RESYNC_TIME: Duration = Duration::from_secs(15);
/// The maximum time that a change takes to spread among connected hosts.
pub(crate) const PROPAGATION_TIME: Duration = Duration::from_secs(2);

/// Checks every host's view. Changes younger than `grace` may or may not have propagated, and the addresses in
/// `disputes` may lead to either of their owners.
pub(crate) fn check(
    gossip_sim: &GossipSim,
    hosts: &[Host],
    network: &Network,
    now: Timestamp,
    grace: Duration,
    planes: &Planes,
    disputes: &Disputes,
) -> Result<(), String> {
    check_unique_addresses(gossip_sim, disputes)?;
    // A host that recently started or stopped may still be missing from views, or appear under its previous node ID.
    let settled = RESYNC_TIME.max(gossip_sim.max_detection_time());
    let steady = gossip_sim.members.iter().all(|member| now.since(member.since) >= settled);
    let up = gossip_sim.members.iter().filter(|member| member.gossip.is_some()).count();
    for (number, host) in hosts.iter().enumerate() {
        let Some(gossip) = gossip_sim.members.get(number).and_then(|member| member.gossip.as_ref()) else { continue };
        let stats = gossip.stats();
        if stats != swarm_gossip::Stats::default() {
            return Err(format!("host {number} rejected gossip messages: {stats:?}"));
        }
        let is_near = |other: usize| near(gossip_sim, network, now, number, other);
        let near: BTreeMap<usize, &HostGossip> =
            gossip_sim.members.iter().enumerate().filter(|(other, _)| is_near(*other)).collect();
        let me =
            NetworkPeer { id: host.node, name: String::new(), addr: address(number), data_path: address(number).ip() };
        let peers = gossip.peers().cloned().chain([me]).map(|peer| (peer.id, peer)).collect();
        let seen = HostView { number, near, grace, now, disputes, peers, records: gossip.records().collect() };
        seen.check_peers(steady && seen.near.len() == up)?;
        for id in host.facts.networks.keys() {
            let view = network_view(host.node, *id, seen.records.iter().copied(), &seen.peers);
            seen.check_endpoints(*id, &view)
                .and_then(|()| seen.check_backends(*id, &view))
                .map_err(|reason| format!("host {number} on network {id}: {reason}"))?;
            let Some(plane) = planes.hosts.get(number).filter(|plane| plane.is_steady(*id)) else { continue };
            // A host needs its own load balancer address on the network to forward connections to services. A partition
            // can delay that address, so check the backends only if the host has it.
            let balances = host.facts.attachments.contains_key(id);
            let spread = |made: &NetworkView| if balances { seen.check_backends(*id, made) } else { Ok(()) };
            plane
                .read_back(*id, &view)
                .and_then(|made| seen.check_endpoints(*id, &made).and(spread(&made)))
                .map_err(|reason| format!("the kernel of host {number} on network {id}: {reason}"))?;
        }
    }
    planes
        .check_paths(gossip_sim, hosts, now, grace, disputes, &|one, other| near(gossip_sim, network, now, one, other))
}

/// Returns whether host `one` is expected to know all of the endpoints of host `other`.
fn near(gossip_sim: &GossipSim, network: &Network, now: Timestamp, one: usize, other: usize) -> bool {
    one == other || gossip_sim.connected_since(one, other, network).is_some_and(|since| now.since(since) >= RESYNC_TIME)
}

fn check_unique_addresses(gossip_sim: &GossipSim, disputes: &Disputes) -> Result<(), String> {
    let mut holders: BTreeMap<(NetworkId, IpAddr), (usize, &str)> = BTreeMap::new();
    for (number, member) in gossip_sim.members.iter().enumerate() {
        for published in member.published.values() {
            for ip in published.record.addresses.iter().filter(|ip| !disputes.contains(published.record.network, **ip))
            {
                let holder = (number, published.record.id.as_str());
                if let Some(other) = holders.insert((published.record.network, *ip), holder) {
                    let network = published.record.network;
                    return Err(format!("{ip} on network {network} belongs to both {other:?} and {holder:?}"));
                }
            }
        }
    }
    Ok(())
}

/// What one host knows, together with what it is expected to know.
struct HostView<'a> {
    number: usize,
    /// The hosts whose endpoints this host must know, including itself.
    near: BTreeMap<usize, &'a HostGossip>,
    grace: Duration,
    now: Timestamp,
    disputes: &'a Disputes,
    peers: BTreeMap<NodeId, NetworkPeer>,
    records: Vec<(NodeId, &'a EndpointRecord)>,
}

impl<'a> HostView<'a> {
    /// Returns a host's current and recently superseded endpoint records. Each comes with a flag that is `true` if
    /// other hosts must have the record by now.
    fn expected_records(&self, member: &'a HostGossip) -> impl Iterator<Item = (&'a EndpointRecord, bool)> {
        let (now, grace) = (self.now, self.grace);
        let published =
            member.published.values().map(move |published| (&published.record, now.since(published.since) >= grace));
        let past = member.past.iter().filter(move |(until, _)| now.since(*until) < grace);
        published.chain(past.map(|(_, record)| (record, false)))
    }

    /// Checks the host's peers and their records. If `all` is set, the host must also have no unexpected peers. Set it
    /// when the host is in sync with every running host, and no host has recently started or stopped.
    fn check_peers(&self, all: bool) -> Result<(), String> {
        let number = self.number;
        for (other, member) in &self.near {
            let Some(owner) = member.node else { continue };
            if !self.peers.contains_key(&owner) {
                return Err(format!("host {number} does not see host {other}"));
            }
            let held: Vec<&EndpointRecord> =
                self.records.iter().filter(|(of, _)| *of == owner).map(|(_, record)| *record).collect();
            if let Some((record, _)) =
                self.expected_records(member).find(|(record, sure)| *sure && !held.contains(record))
            {
                return Err(format!("host {number} is missing a record of host {other}: {record:?}"));
            }
            if let Some(old) =
                held.iter().find(|record| !self.expected_records(member).any(|(expected, _)| expected == **record))
            {
                return Err(format!("host {number} has a stale record of host {other}: {old:?}"));
            }
        }
        let known: BTreeSet<NodeId> = self.near.values().filter_map(|member| member.node).collect();
        match self.peers.keys().find(|node| all && !known.contains(node)) {
            Some(ghost) => Err(format!("host {number} sees node {ghost}, which is gone")),
            None => Ok(()),
        }
    }

    /// Checks that the view lists exactly the other hosts' endpoints.
    fn check_endpoints(&self, id: NetworkId, view: &NetworkView) -> Result<(), String> {
        for (other, member) in self.near.iter().filter(|(other, _)| **other != self.number) {
            let data_path = address(*other).ip();
            let remote = |record: &EndpointRecord| RemoteEndpoint { addresses: record.addresses.clone(), data_path };
            let on_it = || self.expected_records(member).filter(|(record, _)| record.network == id);
            let mut required = on_it().filter(|(record, sure)| *sure && !self.disputes.affect(id, &record.addresses));
            if let Some((lost, _)) = required.find(|(record, _)| !view.remote.contains(&remote(record))) {
                return Err(format!("{lost:?} of host {other} is not in the view"));
            }
            let there: BTreeSet<RemoteEndpoint> = on_it().map(|(record, _)| remote(record)).collect();
            let mut listed = view.remote.iter().filter(|one| !self.disputes.affect(id, &one.addresses));
            if let Some(ghost) = listed.find(|one| one.data_path == data_path && !there.contains(one)) {
                return Err(format!("{ghost:?} is in the view but does not exist on host {other}"));
            }
        }
        Ok(())
    }

    /// Checks each service's virtual IPs and backends.
    fn check_backends(&self, id: NetworkId, view: &NetworkView) -> Result<(), String> {
        let mut wanted: BTreeMap<ServiceId, ExpectedService<'_>> = BTreeMap::new();
        let synced = self.near.values().flat_map(|member| self.expected_records(member));
        // Records from hosts that may be unreachable are optional: the view may contain them or not.
        let near: BTreeSet<NodeId> = self.near.values().filter_map(|member| member.node).collect();
        let others = self.records.iter().filter(|(owner, _)| !near.contains(owner)).map(|(_, record)| (*record, false));
        for (record, sure) in synced.chain(others).filter(|(record, _)| record.network == id) {
            let Some(binding) = &record.service else { continue };
            let wanted = wanted.entry(binding.id).or_default();
            wanted.there |= sure && !binding.virtual_ips.is_empty();
            wanted.virtual_ips.insert(&binding.virtual_ips);
            if record.serving {
                wanted.may.extend(&record.addresses);
                wanted.must.extend(record.addresses.iter().filter(|_| sure));
            }
        }
        for service in &view.services {
            let Some(wanted) = wanted.get(&service.id) else {
                return Err(format!("service {} is in the view but has no tasks", service.name));
            };
            let backends: BTreeSet<IpAddr> = service.backends.iter().copied().collect();
            if !wanted.virtual_ips.contains(&service.virtual_ips) {
                return Err(format!("service {} has unexpected virtual IPs {:?}", service.name, service.virtual_ips));
            }
            if !wanted.must.is_subset(&backends) || !backends.is_subset(&wanted.may) {
                let (name, must) = (&service.name, &wanted.must);
                return Err(format!("service {name} has backends {backends:?}, but its serving tasks are {must:?}"));
            }
        }
        let lost = |(id, wanted): &(&ServiceId, &ExpectedService<'_>)| {
            wanted.there && !view.services.iter().any(|service| service.id == **id)
        };
        match wanted.iter().find(lost) {
            Some((service, _)) => Err(format!("service {service} is not in the view")),
            None => Ok(()),
        }
    }
}

/// The expected view of a service on a network.
#[derive(Default)]
struct ExpectedService<'a> {
    there: bool,
    virtual_ips: BTreeSet<&'a Vec<IpAddr>>,
    must: BTreeSet<IpAddr>,
    may: BTreeSet<IpAddr>,
}

/// Checks that, after convergence, the published endpoints match the managers' store exactly. [`check`] verifies that
/// all hosts know them.
pub(crate) fn at_rest(world: &World<'_>, store: &Store) -> Result<(), String> {
    for task in store.tasks().iter().filter(|task| is_running(task)) {
        let host = task.node_id.and_then(|node| world.host_of(node)).ok_or("a task has an unknown node")?;
        let published = &world.gossip_sim.members.get(host).ok_or("a host has no gossip state")?.published;
        let service = task.service_id.and_then(|id| store.services().get(id));
        for attachment in &task.networks {
            let Some(network) = store.networks().get(attachment.network_id).filter(|n| n.driver_name() == "overlay")
            else {
                continue;
            };
            let mut of_it = published.values().map(|published| &published.record).filter(|record| {
                record.network == network.id && record.kind != EndpointKind::LoadBalancer && record.name == task.name()
            });
            let addresses = endpoints::addresses(&attachment.addresses);
            let Some(record) = of_it.next().filter(|record| record.addresses == addresses) else {
                return Err(format!("host {host} does not publish task {} at {addresses:?}", task.name()));
            };
            if !record.serving {
                return Err(format!("task {} is running but not serving", task.name()));
            }
            let Some(service) = service.filter(|service| service.spec_version == task.spec_version) else { continue };
            let vips = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
            let vips = vips.filter(|vip| vip.network_id == network.id).map(|vip| vip.address.address);
            let vips: Vec<IpAddr> = vips.collect();
            if record.service.as_ref().is_none_or(|binding| binding.virtual_ips != vips) {
                return Err(format!("task {} is published with virtual IPs other than {vips:?}", task.name()));
            }
        }
    }
    let names: BTreeSet<String> =
        store.tasks().iter().filter(|task| !task.status.state.is_terminal()).map(|task| task.name()).collect();
    let published = world.gossip_sim.members.iter().flat_map(|member| member.published.values());
    let mut published =
        published.map(|published| &published.record).filter(|record| record.kind != EndpointKind::LoadBalancer);
    match published.find(|record| !names.contains(&record.name)) {
        Some(record) => Err(format!("endpoint {} is published but has no live task in the store", record.name)),
        None => Ok(()),
    }
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running && task.desired_state == DesiredState::Running
}
