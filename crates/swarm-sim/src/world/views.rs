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

use crate::data_plane::{Plane, Planes};
use crate::disputes::Disputes;
use crate::endpoints;
use crate::gossip::{GossipSim, HostGossip, address};
use crate::host::Host;
use crate::network::Network;
use crate::world::World;
use crate::world::error::ViewError;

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
) -> Result<(), ViewError> {
    check_unique_addresses(gossip_sim, disputes)?;

    // A host that recently started or stopped may still be missing from views, or appear under its previous node ID.
    let settle_time = RESYNC_TIME.max(gossip_sim.max_detection_time());
    let steady = gossip_sim.members.iter().all(|member| now.since(member.since) >= settle_time);
    let hosts_up = gossip_sim.members.iter().filter(|member| member.gossip.is_some()).count();

    for (number, host) in hosts.iter().enumerate() {
        let Some(gossip) = gossip_sim.members.get(number).and_then(|member| member.gossip.as_ref()) else { continue };
        let stats = gossip.stats();
        if stats != swarm_gossip::Stats::default() {
            return Err(ViewError::RejectedGossip { host: number, stats });
        }

        let members = gossip_sim.members.iter().enumerate();
        let synced_hosts = members.filter(|(other, _)| is_in_sync(gossip_sim, network, now, number, *other)).collect();
        let me =
            NetworkPeer { id: host.node, name: String::new(), addr: address(number), data_path: address(number).ip() };
        let peers = gossip.peers().cloned().chain([me]).map(|peer| (peer.id, peer)).collect();
        let view = HostView { number, synced_hosts, grace, now, disputes, peers, records: gossip.records().collect() };

        view.check_peers()?;
        if steady && view.synced_hosts.len() == hosts_up {
            view.check_no_other_peers()?;
        }
        for id in host.facts.networks.keys() {
            view.check_network(host, planes.hosts.get(number), *id)?;
        }
    }

    let in_sync = |one, other| is_in_sync(gossip_sim, network, now, one, other);
    Ok(planes.check_paths(gossip_sim, hosts, now, grace, disputes, &in_sync)?)
}

/// Returns whether host `one` is expected to know all of the endpoints of host `other`.
fn is_in_sync(gossip_sim: &GossipSim, network: &Network, now: Timestamp, one: usize, other: usize) -> bool {
    one == other || gossip_sim.connected_since(one, other, network).is_some_and(|since| now.since(since) >= RESYNC_TIME)
}

/// Checks that no two published endpoints on a network share an address, unless that address is in `disputes`.
fn check_unique_addresses(gossip_sim: &GossipSim, disputes: &Disputes) -> Result<(), ViewError> {
    let mut holders: BTreeMap<(NetworkId, IpAddr), (usize, &str)> = BTreeMap::new();
    for (number, member) in gossip_sim.members.iter().enumerate() {
        for record in member.published.values().map(|published| &published.record) {
            let network = record.network;
            for &ip in record.addresses.iter().filter(|ip| !disputes.contains(network, **ip)) {
                if let Some((other_host, other_endpoint)) = holders.insert((network, ip), (number, record.id.as_str()))
                {
                    let other = Box::new((other_host, other_endpoint.to_owned()));
                    let holder = Box::new((number, record.id.clone()));
                    return Err(ViewError::DuplicateAddress { ip, network, other, holder });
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
    synced_hosts: BTreeMap<usize, &'a HostGossip>,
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
        let now = self.now;
        let grace = self.grace;
        let published =
            member.published.values().map(move |published| (&published.record, now.since(published.since) >= grace));
        let past = member.past.iter().filter(move |(until, _)| now.since(*until) < grace);
        published.chain(past.map(|(_, record)| (record, false)))
    }

    /// Checks the host's view of one network, and then the kernel state that was derived from it.
    fn check_network(&self, host: &Host, plane: Option<&Plane>, network: NetworkId) -> Result<(), ViewError> {
        let view = network_view(host.node, network, self.records.iter().copied(), &self.peers);
        self.check_endpoints(network, &view)
            .and_then(|()| self.check_backends(network, &view))
            .map_err(|cause| ViewError::InView { host: self.number, network, source: Box::new(cause) })?;

        let Some(plane) = plane.filter(|plane| plane.is_steady(network)) else { return Ok(()) };
        self.check_kernel(host, plane, network, &view).map_err(|cause| ViewError::InKernel {
            host: self.number,
            network,
            source: Box::new(cause),
        })
    }

    fn check_kernel(
        &self,
        host: &Host,
        plane: &Plane,
        network: NetworkId,
        view: &NetworkView,
    ) -> Result<(), ViewError> {
        let in_kernel = plane.read_back(network, view)?;
        self.check_endpoints(network, &in_kernel)?;

        // A host needs its own load balancer address on the network to forward connections to services. A partition
        // can delay that address, so check the backends only if the host has it.
        if host.facts.attachments.contains_key(&network) {
            self.check_backends(network, &in_kernel)?;
        }
        Ok(())
    }

    /// Checks that the host knows the expected peers and exactly their records.
    fn check_peers(&self) -> Result<(), ViewError> {
        let number = self.number;
        for (other, member) in &self.synced_hosts {
            let Some(owner) = member.node else { continue };
            if !self.peers.contains_key(&owner) {
                return Err(ViewError::MissingPeer { host: number, other: *other });
            }

            let held: Vec<&EndpointRecord> =
                self.records.iter().filter(|(of, _)| *of == owner).map(|(_, record)| *record).collect();
            for (record, required) in self.expected_records(member) {
                if required && !held.contains(&record) {
                    return Err(ViewError::MissingRecord {
                        host: number,
                        other: *other,
                        record: Box::new(record.clone()),
                    });
                }
            }
            for record in held {
                if !self.expected_records(member).any(|(expected, _)| expected == record) {
                    return Err(ViewError::StaleRecord {
                        host: number,
                        other: *other,
                        record: Box::new(record.clone()),
                    });
                }
            }
        }

        Ok(())
    }

    /// Checks that the host has no unexpected peers. This applies only when the host is in sync with every running
    /// host, and no host has recently started or stopped.
    fn check_no_other_peers(&self) -> Result<(), ViewError> {
        let known: BTreeSet<NodeId> = self.synced_hosts.values().filter_map(|member| member.node).collect();
        match self.peers.keys().find(|node| !known.contains(node)) {
            Some(ghost) => Err(ViewError::StalePeer { host: self.number, node: *ghost }),
            None => Ok(()),
        }
    }

    /// Checks that the view lists exactly the other hosts' endpoints.
    fn check_endpoints(&self, id: NetworkId, view: &NetworkView) -> Result<(), ViewError> {
        for (other, member) in self.synced_hosts.iter().filter(|(other, _)| **other != self.number) {
            let data_path = address(*other).ip();
            let mut allowed = BTreeSet::new();
            for (record, required) in self.expected_records(member).filter(|(record, _)| record.network == id) {
                let endpoint = RemoteEndpoint { addresses: record.addresses.clone(), data_path };
                if required && !self.disputes.affect(id, &record.addresses) && !view.remote.contains(&endpoint) {
                    return Err(ViewError::MissingEndpoint { other: *other, record: Box::new(record.clone()) });
                }
                allowed.insert(endpoint);
            }

            for endpoint in view.remote.iter().filter(|endpoint| endpoint.data_path == data_path) {
                if !allowed.contains(endpoint) && !self.disputes.affect(id, &endpoint.addresses) {
                    return Err(ViewError::StaleEndpoint { other: *other, endpoint: endpoint.clone() });
                }
            }
        }
        Ok(())
    }

    /// Returns what a view of the network must and may say about each service.
    fn expected_services(&self, id: NetworkId) -> BTreeMap<ServiceId, ExpectedService<'a>> {
        let synced = self.synced_hosts.values().flat_map(|member| self.expected_records(member));
        // Records from hosts that may be unreachable are optional: the view may contain them or not.
        let synced_nodes: BTreeSet<NodeId> = self.synced_hosts.values().filter_map(|member| member.node).collect();
        let others =
            self.records.iter().filter(|(owner, _)| !synced_nodes.contains(owner)).map(|(_, record)| (*record, false));

        let mut services: BTreeMap<ServiceId, ExpectedService<'a>> = BTreeMap::new();
        for (record, required) in synced.chain(others).filter(|(record, _)| record.network == id) {
            let Some(binding) = &record.service else { continue };
            let expected = services.entry(binding.id).or_default();
            if required && !binding.virtual_ips.is_empty() {
                expected.required = true;
            }
            expected.virtual_ips.insert(&binding.virtual_ips);
            if record.serving {
                expected.allowed_backends.extend(&record.addresses);
                if required {
                    expected.required_backends.extend(&record.addresses);
                }
            }
        }
        services
    }

    /// Checks each service's virtual IPs and backends.
    fn check_backends(&self, id: NetworkId, view: &NetworkView) -> Result<(), ViewError> {
        let wanted = self.expected_services(id);
        for service in &view.services {
            let Some(expected) = wanted.get(&service.id) else {
                return Err(ViewError::StaleService { name: service.name.clone() });
            };
            let backends: BTreeSet<IpAddr> = service.backends.iter().copied().collect();
            if !expected.virtual_ips.contains(&service.virtual_ips) {
                return Err(ViewError::WrongVirtualIps {
                    name: service.name.clone(),
                    vips: service.virtual_ips.clone(),
                });
            }
            if !expected.required_backends.is_subset(&backends) || !backends.is_subset(&expected.allowed_backends) {
                let serving = expected.required_backends.clone();
                return Err(ViewError::WrongBackends { name: service.name.clone(), backends, serving });
            }
        }

        for (service, expected) in wanted {
            if expected.required && !view.services.iter().any(|listed| listed.id == service) {
                return Err(ViewError::MissingService { service });
            }
        }
        Ok(())
    }
}

/// The expected view of a service on a network.
#[derive(Default)]
struct ExpectedService<'a> {
    required: bool,
    virtual_ips: BTreeSet<&'a Vec<IpAddr>>,
    required_backends: BTreeSet<IpAddr>,
    allowed_backends: BTreeSet<IpAddr>,
}

/// Checks that, after convergence, the published endpoints match the managers' store exactly. [`check`] verifies that
/// all hosts know them.
pub(crate) fn at_rest(world: &World<'_>, store: &Store) -> Result<(), ViewError> {
    for task in store.tasks().iter().filter(|task| is_running(task)) {
        check_task_published(world, store, task)?;
    }

    let names: BTreeSet<String> =
        store.tasks().iter().filter(|task| !task.status.state.is_terminal()).map(|task| task.name()).collect();
    for published in world.gossip_sim.members.iter().flat_map(|member| member.published.values()) {
        let record = &published.record;
        if record.kind != EndpointKind::LoadBalancer && !names.contains(&record.name) {
            return Err(ViewError::EndpointWithoutTask { name: record.name.clone() });
        }
    }
    Ok(())
}

/// Checks that a running task's host publishes it, as serving, on each of the task's overlay networks.
fn check_task_published(world: &World<'_>, store: &Store, task: &Task) -> Result<(), ViewError> {
    let host = task.node_id.and_then(|node| world.host_of(node)).ok_or(ViewError::TaskOnUnknownNode)?;
    let member = world.gossip_sim.members.get(host).ok_or(ViewError::NoGossipState)?;
    let service = task.service_id.and_then(|id| store.services().get(id));

    for attachment in &task.networks {
        let Some(network) = store.networks().get(attachment.network_id).filter(|n| n.driver_name() == "overlay") else {
            continue;
        };

        let found = published_record(member, task, network.id);
        let addresses = endpoints::addresses(&attachment.addresses);
        let Some(record) = found.filter(|record| record.addresses == addresses) else {
            return Err(ViewError::TaskNotPublished { host, task: task.name(), addresses });
        };
        if !record.serving {
            return Err(ViewError::TaskNotServing { task: task.name() });
        }

        // A task with an older spec keeps the virtual IPs that it was created with.
        let Some(service) = service.filter(|service| service.spec_version == task.spec_version) else { continue };
        let vips = virtual_ips_on(service, network.id);
        if record.service.as_ref().is_none_or(|binding| binding.virtual_ips != vips) {
            return Err(ViewError::WrongPublishedVirtualIps { task: task.name(), vips });
        }
    }
    Ok(())
}

fn published_record<'a>(member: &'a HostGossip, task: &Task, network: NetworkId) -> Option<&'a EndpointRecord> {
    let mut records = member.published.values().map(|published| &published.record);
    records.find(|record| {
        record.network == network && record.kind != EndpointKind::LoadBalancer && record.name == task.name()
    })
}

fn virtual_ips_on(service: &Service, network: NetworkId) -> Vec<IpAddr> {
    let all = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    all.filter(|vip| vip.network_id == network).map(|vip| vip.address.address).collect()
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running && task.desired_state == DesiredState::Running
}
