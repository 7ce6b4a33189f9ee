//! The gossip simulation. Each host runs a [`Gossip`] over the same faulty network as the managers, and publishes every
//! change to its endpoints ([`crate::endpoints`]).
//!
//! Gossip has its own event queue and random source, so it doesn't change what happens to managers and agents for a
//! given seed. After every event, the simulator checks that no withdrawn record has reappeared. [`crate::world::views`]
//! checks what hosts know about each other. Encryption is not modelled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use swarm_gossip::{Config, Event, Gossip, Input, Output, Timings};
use swarm_types::*;

use crate::digest::Digest;
use crate::endpoints::{self, Key};
use crate::host::Host;
use crate::network::Network;

const PORT: u16 = 7946;
/// The time after the last change within which all hosts must have the same gossip records.
const CONVERGENCE_TIME: Duration = Duration::from_secs(10);
/// How long a host may take after starting to republish all of its gossip records.
const REPUBLISH_TIME: Duration = Duration::from_secs(30);
/// How long a manager must have been reachable before the simulator assumes that a host has contacted it.
const CONTACT_TIME: Duration = Duration::from_secs(5);
/// How long superseded records are remembered.
const HISTORY_RETENTION: Duration = Duration::from_secs(5);

struct Packet {
    from: usize,
    to: usize,
    stream: bool,
    bytes: Vec<u8>,
}

/// A published endpoint record and the time of its publication.
#[derive(Clone)]
pub(crate) struct Published {
    pub record: EndpointRecord,
    pub since: Timestamp,
}

/// The gossip state of one host.
pub(crate) struct HostGossip {
    /// The host's current or last node ID. It changes when the host leaves the swarm and rejoins.
    pub node: Option<NodeId>,
    /// `None` while the host's processes are down.
    pub gossip: Option<Gossip>,
    timeout: Option<Timestamp>,
    /// When the host's processes last started or stopped.
    pub since: Timestamp,
    /// The currently published endpoints.
    pub published: BTreeMap<Key, Published>,
    /// Recently withdrawn or replaced records, with the time at which each was superseded.
    pub past: VecDeque<(Timestamp, EndpointRecord)>,
    /// The endpoints that this host has published and then withdrawn.
    withdrawn: BTreeSet<Key>,
    /// Endpoints that other nodes have withdrawn and whose withdrawal this host has seen.
    seen_withdrawn: BTreeSet<(NodeId, Key)>,
    /// `true` from when the host starts until it first publishes its endpoints.
    restarted: bool,
    /// The number of gossip events received from other hosts.
    pub events_received: u64,
    /// The values of the host's change counters when it last published its endpoints, used to detect new changes.
    change_counters: (u64, u64),
    managers: Vec<ManagerPeer>,
    /// When the host first contacted a manager after starting. Before that, the host knows no gossip peers, because the
    /// peer list isn't stored on disk (as in Docker).
    introduced: Option<Timestamp>,
    /// For each other host, the last time the link to it was partitioned or degraded.
    last_disrupted: BTreeMap<usize, Timestamp>,
}

/// The gossip state of all hosts, and the packets in transit between them.
pub(crate) struct GossipSim {
    pub now: Timestamp,
    pub members: Vec<HostGossip>,
    in_flight: BTreeMap<(Timestamp, u64), Packet>,
    serial: u64,
    random: IdSource,
    digest: Digest,
    violation: Option<GossipError>,
    /// Whether hosts probe their peers less often than usual. This is set in scenarios that span a simulated day.
    pub is_slow: bool,
}

/// Returns a host's gossip address. Its IP is also the host's data path address.
pub(crate) fn address(host: usize) -> SocketAddr {
    SocketAddr::from(([10, 77, 0, u8::try_from(11 + host).unwrap_or(u8::MAX)], PORT))
}

fn manager_ip(peer: &ManagerPeer) -> Option<IpAddr> {
    let (ip, _port) = peer.addr.rsplit_once(':')?;
    ip.parse().ok()
}

impl GossipSim {
    pub fn new(seed: u64, hosts: usize, now: Timestamp) -> Self {
        Self {
            now,
            members: (0..hosts).map(|_| HostGossip::new(now)).collect(),
            in_flight: BTreeMap::new(),
            serial: 0,
            // Keep this random stream independent of the stream that `World` derives from the same seed.
            random: IdSource::from_seed(seed ^ 0x6055_1900_6055_1900),
            digest: Digest::default(),
            violation: None,
            is_slow: false,
        }
    }

    fn probe_period(&self) -> Duration {
        Duration::from_secs(if self.is_slow { 2 } else { 1 })
    }

    /// Returns the maximum time until the other hosts remove a dead host from their peer lists.
    ///
    /// Each of `n` peers is probed within `2n - 1` periods (Das, Gupta and Motivala, "SWIM", section 4.3). The probe
    /// takes one more period. The peer is then suspected and has time to refute the suspicion.
    pub fn max_detection_time(&self) -> Duration {
        let peers = u32::try_from(self.members.len().saturating_sub(1)).unwrap_or(0);
        let Timings { suspicion, objection, .. } = Timings::default();
        self.probe_period() * 2 * peers + suspicion + objection
    }

    /// Starts gossip on a host whose processes have started.
    pub fn start(&mut self, host: usize, state: &Host, now: Timestamp, network: &Network) {
        let now = self.now.max(now);
        let addr = address(host);
        let id = state.node;
        let me = NetworkPeer { id, name: format!("host-{host}"), addr, data_path: addr.ip() };

        // Probe peers less often than a real node does, because simulating gossip packets takes most of a run's CPU
        // time.
        let period = self.probe_period();
        let timings = Timings {
            probe_period: period,
            probe_rtt: Duration::from_millis(400),
            anti_entropy: period * 2,
            ..Timings::default()
        };
        let config = Config { me, seed: self.random.next_u64(), timings };

        if let Some(member) = self.members.get_mut(host) {
            if member.node != Some(id) {
                member.node = Some(id);
                member.withdrawn.clear();
            }
            member.restarted = true;
            member.managers.clear();
            member.introduced = None;
            member.gossip = Some(Gossip::new(now, config));
            member.since = now;
            member.seen_withdrawn.clear();
        }

        self.sync_host(host, state, now, network);
    }

    /// Stops gossip on a host whose processes have exited.
    pub fn stop(&mut self, host: usize, now: Timestamp) {
        let now = self.now.max(now);
        if let Some(member) = self.members.get_mut(host).filter(|member| member.gossip.is_some()) {
            member.gossip = None;
            member.timeout = None;
            member.since = now;
        }
    }

    /// Announces that the host is leaving the swarm, then stops its gossip.
    pub fn leave(&mut self, host: usize, now: Timestamp, network: &Network) {
        self.input(host, now, Input::Leave, network);
        self.stop(host, now);
    }

    /// Stops gossip on a host that is no longer in the swarm, and discards the host's records.
    pub fn forget(&mut self, host: usize, now: Timestamp) {
        self.stop(host, now);
        if let Some(member) = self.members.get_mut(host) {
            member.published.clear();
            member.past.clear();
        }
    }

    /// Passes the current managers and endpoints to a host's gossip.
    pub fn sync_host(&mut self, number: usize, host: &Host, now: Timestamp, network: &Network) {
        // The gossip simulation's clock may be ahead of the main simulation's clock, so use the later of the two times.
        let now = self.now.max(now);
        let Some(member) = self.members.get_mut(number).filter(|member| member.gossip.is_some()) else { return };

        let mut inputs = Vec::new();
        if member.managers != host.managers {
            member.managers.clone_from(&host.managers);
            let seeds = host.managers.iter().filter_map(manager_ip).map(|ip| SocketAddr::new(ip, PORT));
            inputs.push(Input::Seeds(seeds.collect()));
        }

        // This runs after every event and usually nothing has changed, so compare the counters first.
        let change_counters = (host.runtime.changes(), host.facts.changes);
        let restarted = std::mem::take(&mut member.restarted);
        let changed_while_running = !restarted && member.change_counters != change_counters;
        if changed_while_running {
            member.change_counters = change_counters;
        }
        if restarted || changed_while_running {
            member.publish_changes(endpoints::of(host), restarted, now, &mut inputs);
        }

        for input in inputs {
            self.input(number, now, input, network);
        }
    }

    /// Records the pairs of hosts whose link is currently partitioned or degraded, because those hosts will need time
    /// to resync once the link recovers. Call this before changing the simulated network.
    pub fn record_disruption(&mut self, network: &Network, now: Timestamp) {
        let now = self.now.max(now);
        let count = self.members.len();
        for (host, member) in self.members.iter_mut().enumerate() {
            let last_disrupted = (0..count).filter(|other| !network.is_calm() || !network.reaches(host, *other));
            member.last_disrupted.extend(last_disrupted.map(|other| (other, now)));
        }
    }

    /// Records which hosts have contacted a manager.
    pub fn introduce(&mut self, network: &Network, now: Timestamp) {
        for host in 0..self.members.len() {
            if self.members[host].introduced.is_none() && self.has_contacted_manager(host, network, now) {
                self.members[host].introduced = Some(now);
            }
        }
    }

    fn has_contacted_manager(&self, host: usize, network: &Network, now: Timestamp) -> bool {
        let seeds: BTreeSet<IpAddr> = self.members[host].managers.iter().filter_map(manager_ip).collect();
        let managers: Vec<usize> =
            (0..self.members.len()).filter(|other| *other != host && seeds.contains(&address(*other).ip())).collect();

        // A swarm's only manager has no other manager to contact, so it waits for the other hosts to contact it.
        let mut links = managers.iter().filter_map(|manager| self.linked_since(host, *manager, network));
        managers.is_empty() || links.any(|since| now.since(since) >= CONTACT_TIME)
    }

    /// Returns the time since which two hosts have been able to learn about each other through gossip, or `None` if
    /// they currently can't. That requires a healthy link between the hosts, and each host must have contacted a
    /// manager.
    pub fn connected_since(&self, one: usize, other: usize, network: &Network) -> Option<Timestamp> {
        let introduced = |host: usize| self.members.get(host).and_then(|member| member.introduced);
        Some(self.linked_since(one, other, network)?.max(introduced(one)?).max(introduced(other)?))
    }

    /// Returns the time since which two hosts have both been gossiping over a healthy link, or `None` if that isn't
    /// currently the case.
    fn linked_since(&self, one: usize, other: usize, network: &Network) -> Option<Timestamp> {
        if !network.is_calm() || !network.reaches(one, other) {
            return None;
        }
        let member = self.members.get(one)?;
        let peer = self.members.get(other)?;
        if member.gossip.is_none() || peer.gossip.is_none() {
            return None;
        }
        let last_disrupted = member.last_disrupted.get(&other).copied().unwrap_or_default();
        Some(last_disrupted.max(member.since).max(peer.since))
    }

    fn input(&mut self, host: usize, now: Timestamp, input: Input, network: &Network) {
        self.now = self.now.max(now);
        let now = self.now;
        if let Some(gossip) = self.members.get_mut(host).and_then(|member| member.gossip.as_mut()) {
            gossip.handle(now, input);
        }
        self.drain(host, network);
    }

    /// Processes all packets and timeouts up to `end`.
    pub fn run_until(&mut self, end: Timestamp, network: &Network) -> Result<(), GossipError> {
        loop {
            let packet_at = self.in_flight.first_key_value().map(|((at, _), _)| *at);
            let timeouts = self.members.iter().enumerate().filter_map(|(host, member)| Some((member.timeout?, host)));
            let timeout = timeouts.min();

            // A packet goes before a timeout that is due at the same time.
            if let Some(at) = packet_at
                && at <= end
                && timeout.is_none_or(|(timeout_at, _)| at <= timeout_at)
            {
                self.deliver_next_packet(network);
            } else if let Some((at, host)) = timeout
                && at <= end
            {
                self.tick(host, at, network);
            } else {
                return self.violation.take().map_or(Ok(()), Err);
            }
        }
    }

    fn deliver_next_packet(&mut self, network: &Network) {
        let Some(((at, _), Packet { from, to, stream, bytes })) = self.in_flight.pop_first() else { return };
        self.now = self.now.max(at);
        if network.reaches(from, to) {
            let from = address(from);
            let input = if stream { Input::Stream { from, bytes } } else { Input::Datagram { from, bytes } };
            self.input(to, at, input, network);
        }
    }

    fn tick(&mut self, host: usize, at: Timestamp, network: &Network) {
        self.now = self.now.max(at);
        if let Some(gossip) = &mut self.members[host].gossip {
            gossip.tick(self.now);
        }
        self.drain(host, network);
    }

    /// Handles a host's pending gossip output, and notes its next timeout. The network may lose or duplicate a
    /// datagram. A stream arrives at most once, and takes three times as long.
    fn drain(&mut self, host: usize, network: &Network) {
        while let Some(output) =
            self.members.get_mut(host).and_then(|member| member.gossip.as_mut()).and_then(Gossip::poll_output)
        {
            match output {
                Output::Event(event) => self.on_event(host, &event),
                Output::Datagram { to, bytes } => {
                    for wait in network.draw_copies_with(&mut self.random) {
                        self.send(host, to, wait, false, bytes.clone());
                    }
                }
                Output::Stream { to, bytes } => {
                    if !network.breaks_with(&mut self.random) {
                        let wait = network.draw_delay_with(&mut self.random) * 3;
                        self.send(host, to, wait, true, bytes);
                    }
                }
            }
        }

        if let Some(member) = self.members.get_mut(host) {
            member.timeout = member.gossip.as_ref().and_then(Gossip::poll_timeout);
        }
    }

    fn send(&mut self, from: usize, to: SocketAddr, wait: Duration, stream: bool, bytes: Vec<u8>) {
        let Some(to) = (0..self.members.len()).find(|host| address(*host) == to) else { return };
        self.serial += 1;
        self.in_flight.insert((self.now.plus(wait), self.serial), Packet { from, to, stream, bytes });
    }

    /// Records and checks a gossip event that `host` received about another host.
    fn on_event(&mut self, host: usize, event: &Event) {
        let owner = match event {
            Event::Up(peer) => peer.id,
            Event::Down(node) => *node,
            Event::Changed { owner, .. } | Event::Removed { owner, .. } => *owner,
        };

        if let Some(member) = self.members.get_mut(host) {
            member.events_received += 1;
        }
        self.digest.add(host as u64);
        self.digest.add(self.now.as_nanos() as u64);
        self.digest.add(owner.bits() as u64);

        self.track_withdrawals(host, owner, event);
    }

    /// Records which of the withdrawals of `owner` a host has seen, and checks that none of them is undone.
    fn track_withdrawals(&mut self, host: usize, owner: NodeId, event: &Event) {
        let Some(publisher) = self.members.iter().find(|member| member.node == Some(owner)) else { return };
        match event {
            Event::Changed { record, .. } => {
                let key = (record.network, record.id.clone());
                let seen_withdrawn = self.members[host].seen_withdrawn.contains(&(owner, key.clone()));
                let reappeared = seen_withdrawn && publisher.withdrawn.contains(&key);
                // A withdrawn endpoint must never reappear. Load balancer endpoints are exempt, because a node that
                // rejoins a network republishes that endpoint under the same ID.
                if reappeared && record.kind != EndpointKind::LoadBalancer {
                    self.violation = Some(GossipError::EndpointReappeared { name: record.name.clone(), host });
                }
            }

            // When a host restarts, its peers remove the host's old records until the host republishes them. So only
            // treat a removal as final if the host that owns the record has been up for a while.
            Event::Removed { network, id, .. } => {
                let key = (*network, id.clone());
                if self.now.since(publisher.since) > REPUBLISH_TIME && publisher.withdrawn.contains(&key) {
                    self.members[host].seen_withdrawn.insert((owner, key));
                }
            }

            // After a host declares a peer dead, other hosts may send it stale copies of that peer's records. Withdrawn
            // records may then reappear, so stop checking for that.
            Event::Down(_) => self.members[host].seen_withdrawn.retain(|(node, _)| *node != owner),
            Event::Up(_) => {}
        }
    }

    /// Returns the current time of the gossip simulation.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Checks that every pair of hosts can learn about each other through gossip. On failure, the error names two hosts
    /// that can't.
    pub fn check_all_connected(&self, network: &Network) -> Result<(), GossipError> {
        for one in 0..self.members.len() {
            for other in 0..self.members.len() {
                if self.connected_since(one, other, network).is_none() {
                    return Err(GossipError::NoContact { one, other });
                }
            }
        }
        Ok(())
    }

    /// Runs gossip with no new input for long enough to converge.
    pub fn run_until_converged(&mut self, network: &Network) -> Result<(), GossipError> {
        self.run_until(self.now.plus(CONVERGENCE_TIME), network)
    }

    /// Returns a digest of all gossip events that the hosts received.
    pub fn digest(&self) -> u64 {
        self.digest.value()
    }
}

impl HostGossip {
    fn new(now: Timestamp) -> Self {
        Self {
            node: None,
            gossip: None,
            timeout: None,
            since: now,
            published: BTreeMap::new(),
            past: VecDeque::new(),
            withdrawn: BTreeSet::new(),
            seen_withdrawn: BTreeSet::new(),
            restarted: false,
            events_received: 0,
            change_counters: (0, 0),
            managers: Vec::new(),
            introduced: None,
            last_disrupted: BTreeMap::new(),
        }
    }

    /// Publishes the changes since the last call, or all records after a restart.
    fn publish_changes(
        &mut self,
        wanted: BTreeMap<Key, EndpointRecord>,
        restarted: bool,
        now: Timestamp,
        inputs: &mut Vec<Input>,
    ) {
        let gone: Vec<Key> = self.published.keys().filter(|key| !wanted.contains_key(*key)).cloned().collect();
        for key in gone {
            if let Some(withdrawn) = self.published.remove(&key) {
                self.past.push_back((now, withdrawn.record));
            }
            inputs.push(Input::Withdraw { network: key.0, id: key.1.clone() });
            self.withdrawn.insert(key);
        }

        for (key, record) in wanted {
            let changed = self.published.get(&key).is_none_or(|published| published.record != record);
            if changed || restarted {
                inputs.push(Input::Publish(record.clone()));
            }
            if changed {
                self.withdrawn.remove(&key);
                if let Some(replaced) = self.published.insert(key, Published { record, since: now }) {
                    self.past.push_back((now, replaced.record));
                }
            }
        }

        while self.past.pop_front_if(|(until, _)| now.since(*until) > HISTORY_RETENTION).is_some() {}
    }
}

/// A violated invariant of the gossip protocol.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GossipError {
    #[error("withdrawn endpoint {name} reappeared on host {host}")]
    EndpointReappeared { name: String, host: usize },
    #[error("hosts {one} and {other} never made contact")]
    NoContact { one: usize, other: usize },
}
