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
use crate::endpoints;
use crate::gossip::{HostGossip, Talk, address};
use crate::host::Host;
use crate::network::Network;
use crate::world::World;

/// The time within which hosts resync after their link recovers.
const REUNION: Duration = Duration::from_secs(15);
/// The maximum time that a change takes to spread among connected hosts.
pub(crate) const NEWS: Duration = Duration::from_secs(2);

/// Checks every host's view. Changes younger than `grace` may or may not have propagated.
pub(crate) fn check(
    talk: &Talk,
    hosts: &[Host],
    network: &Network,
    now: Timestamp,
    news: Duration,
    planes: &Planes,
) -> Result<(), String> {
    nobody_shares_an_address(talk)?;
    // A host that recently started or stopped may still be missing from views, or appear under its previous node ID.
    let settled = REUNION.max(talk.longest_detection());
    let steady = talk.members.iter().all(|member| now.since(member.since) >= settled);
    let up = talk.members.iter().filter(|member| member.gossip.is_some()).count();
    for (number, host) in hosts.iter().enumerate() {
        let Some(gossip) = talk.members.get(number).and_then(|member| member.gossip.as_ref()) else { continue };
        let stats = gossip.stats();
        if stats != swarm_gossip::Stats::default() {
            return Err(format!("host {number} rejected gossip messages: {stats:?}"));
        }
        let is_near = |other: usize| near(talk, network, now, number, other);
        let near: BTreeMap<usize, &HostGossip> =
            talk.members.iter().enumerate().filter(|(other, _)| is_near(*other)).collect();
        let me =
            NetworkPeer { id: host.node, name: String::new(), addr: address(number), data_path: address(number).ip() };
        let peers = gossip.peers().cloned().chain([me]).map(|peer| (peer.id, peer)).collect();
        let seen = Seen { number, near, news, now, peers, records: gossip.records().collect() };
        seen.knows_the_near(steady && seen.near.len() == up)?;
        for id in host.facts.networks.keys() {
            let view = network_view(host.node, *id, seen.records.iter().copied(), &seen.peers);
            seen.names_what_is_there(*id, &view)
                .and_then(|()| seen.spreads_connections(*id, &view))
                .map_err(|reason| format!("host {number} on network {id}: {reason}"))?;
            let Some(plane) = planes.hosts.get(number).filter(|plane| plane.is_steady(*id)) else { continue };
            // A host that was partitioned before it got its own address on the network refuses connections to services
            // until it gets one.
            let balances = host.facts.attachments.contains_key(id);
            let spread = |made: &NetworkView| if balances { seen.spreads_connections(*id, made) } else { Ok(()) };
            plane
                .read_back(*id, &view)
                .and_then(|made| seen.names_what_is_there(*id, &made).and(spread(&made)))
                .map_err(|reason| format!("the kernel of host {number} on network {id}: {reason}"))?;
        }
    }
    planes.check_ways(talk, hosts, now, news, &|one, other| near(talk, network, now, one, other))
}

/// Returns whether host `one` must know all endpoints of host `other`.
fn near(talk: &Talk, network: &Network, now: Timestamp, one: usize, other: usize) -> bool {
    one == other || talk.in_touch(one, other, network).is_some_and(|since| now.since(since) >= REUNION)
}

fn nobody_shares_an_address(talk: &Talk) -> Result<(), String> {
    let mut holders: BTreeMap<(NetworkId, IpAddr), (usize, &str)> = BTreeMap::new();
    for (number, member) in talk.members.iter().enumerate() {
        for told in member.told.values() {
            for ip in &told.record.addresses {
                let holder = (number, told.record.id.as_str());
                if let Some(other) = holders.insert((told.record.network, *ip), holder) {
                    let network = told.record.network;
                    return Err(format!("{ip} on network {network} belongs to both {other:?} and {holder:?}"));
                }
            }
        }
    }
    Ok(())
}

/// Describes an address that belongs to two endpoints, or to an endpoint and a service, if there is one. Withdrawn
/// endpoints count as long as some host still knows them.
///
/// One task on two nodes counts as two endpoints. This happens when a restored manager reschedules a task that was
/// pending in the backup.
pub(crate) fn disputed_address(talk: &Talk) -> Option<String> {
    let told = talk.members.iter().flat_map(|member| member.told.values().map(|told| (member.node, &told.record)));
    let known = talk.members.iter().flat_map(|member| &member.gossip).flat_map(|gossip| gossip.records());
    let mut holders = BTreeMap::new();
    told.chain(known.map(|(node, record)| (Some(node), record))).find_map(|(node, record)| {
        let vips = record.service.iter().flat_map(|service| &service.virtual_ips).map(|ip| (ip, ("a service", None)));
        record.addresses.iter().map(|ip| (ip, (record.id.as_str(), node))).chain(vips).find_map(|(ip, holder)| {
            let first = *holders.entry((record.network, *ip)).or_insert(holder);
            (first != holder).then(|| format!("{ip} belongs to both {first:?} and {holder:?}"))
        })
    })
}

/// What one host knows, together with what it is expected to know.
struct Seen<'a> {
    number: usize,
    /// The hosts whose endpoints this host must know, including itself.
    near: BTreeMap<usize, &'a HostGossip>,
    news: Duration,
    now: Timestamp,
    peers: BTreeMap<NodeId, NetworkPeer>,
    records: Vec<(NodeId, &'a EndpointRecord)>,
}

impl<'a> Seen<'a> {
    /// Returns a host's current and recent records, each with whether it must have propagated by now.
    fn said(&self, member: &'a HostGossip) -> impl Iterator<Item = (&'a EndpointRecord, bool)> {
        let (now, news) = (self.now, self.news);
        let told = member.told.values().map(move |told| (&told.record, now.since(told.since) >= news));
        let past = member.past.iter().filter(move |(until, _)| now.since(*until) < news);
        told.chain(past.map(|(_, record)| (record, false)))
    }

    /// Checks the host's peers and their records. If `all` is set, it must have no other peers, because no other host
    /// is up or has changed recently.
    fn knows_the_near(&self, all: bool) -> Result<(), String> {
        let number = self.number;
        for (other, member) in &self.near {
            let Some(owner) = member.node else { continue };
            if !self.peers.contains_key(&owner) {
                return Err(format!("host {number} does not see host {other}"));
            }
            let held: Vec<&EndpointRecord> =
                self.records.iter().filter(|(of, _)| *of == owner).map(|(_, record)| *record).collect();
            if let Some((record, _)) = self.said(member).find(|(record, sure)| *sure && !held.contains(record)) {
                return Err(format!("host {number} is missing a record of host {other}: {record:?}"));
            }
            if let Some(old) = held.iter().find(|record| !self.said(member).any(|(said, _)| said == **record)) {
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
    fn names_what_is_there(&self, id: NetworkId, view: &NetworkView) -> Result<(), String> {
        for (other, member) in self.near.iter().filter(|(other, _)| **other != self.number) {
            let data_path = address(*other).ip();
            let remote = |record: &EndpointRecord| RemoteEndpoint { addresses: record.addresses.clone(), data_path };
            let on_it = || self.said(member).filter(|(record, _)| record.network == id);
            if let Some((lost, _)) = on_it().find(|(record, sure)| *sure && !view.remote.contains(&remote(record))) {
                return Err(format!("{lost:?} of host {other} is not in the view"));
            }
            let there: BTreeSet<RemoteEndpoint> = on_it().map(|(record, _)| remote(record)).collect();
            if let Some(ghost) = view.remote.iter().find(|one| one.data_path == data_path && !there.contains(one)) {
                return Err(format!("{ghost:?} is in the view but does not exist on host {other}"));
            }
        }
        Ok(())
    }

    /// Checks each service's virtual IPs and backends.
    fn spreads_connections(&self, id: NetworkId, view: &NetworkView) -> Result<(), String> {
        let mut wanted: BTreeMap<ServiceId, Wanted<'_>> = BTreeMap::new();
        let said = self.near.values().flat_map(|member| self.said(member));
        // Records from hosts that may be unreachable are allowed but not required.
        let near: BTreeSet<NodeId> = self.near.values().filter_map(|member| member.node).collect();
        let others = self.records.iter().filter(|(owner, _)| !near.contains(owner)).map(|(_, record)| (*record, false));
        for (record, sure) in said.chain(others).filter(|(record, _)| record.network == id) {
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
        let lost = |(id, wanted): &(&ServiceId, &Wanted<'_>)| {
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
struct Wanted<'a> {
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
        let told = &world.talk.members.get(host).ok_or("a host has no gossip state")?.told;
        let service = task.service_id.and_then(|id| store.services().get(id));
        for attachment in &task.networks {
            let Some(network) = store.networks().get(attachment.network_id).filter(|n| n.driver_name() == "overlay")
            else {
                continue;
            };
            let mut of_it = told.values().map(|told| &told.record).filter(|record| {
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
    let told = world.talk.members.iter().flat_map(|member| member.told.values());
    let mut told = told.map(|told| &told.record).filter(|record| record.kind != EndpointKind::LoadBalancer);
    match told.find(|record| !names.contains(&record.name)) {
        Some(record) => Err(format!("endpoint {} is published but has no live task in the store", record.name)),
        None => Ok(()),
    }
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running && task.desired_state == DesiredState::Running
}
