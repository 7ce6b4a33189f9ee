//! A simulated network with delay, loss, duplication, partitions, and node crashes and restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use swarm_types::*;

use crate::{Config, Event, Gossip, Input, Output};

pub(super) const NETWORK: NetworkId = NetworkId::from_bits(77);

pub(super) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

pub(super) fn node(n: usize) -> NodeId {
    NodeId::from_bits(1000 + n as u128)
}

pub(super) fn addr(n: usize) -> SocketAddr {
    format!("10.9.{}.{}:7946", n / 200, n % 200 + 1).parse().unwrap()
}

pub(super) fn peer(n: usize) -> NetworkPeer {
    NetworkPeer { id: node(n), name: format!("node{n}"), addr: addr(n), data_path: addr(n).ip() }
}

/// Returns a record for the endpoint `id`. Each `state` produces a different record.
pub(super) fn record(id: &str, state: u32) -> EndpointRecord {
    EndpointRecord {
        network: NETWORK,
        id: id.into(),
        kind: EndpointKind::Task,
        name: format!("web.{id}"),
        addresses: vec![std::net::IpAddr::from((0x0a00_0000 + state).to_be_bytes())],
        aliases: vec![],
        service: Some(ServiceBinding {
            id: ServiceId::from_bits(5),
            name: "web".into(),
            virtual_ips: vec!["10.0.1.2".parse().unwrap()],
            aliases: vec!["shop".into()],
            ports: vec![],
        }),
        serving: state.is_multiple_of(2),
    }
}

/// The state that an application would build from a node's events. It must always match the node's own state.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub peers: BTreeMap<NodeId, NetworkPeer>,
    pub records: BTreeMap<(NodeId, NetworkId, String), EndpointRecord>,
    /// The number of `Removed` events so far.
    pub removals: usize,
    /// The `Down` events so far.
    pub downs: Vec<(Timestamp, NodeId)>,
}

impl Seen {
    fn event(&mut self, now: Timestamp, event: Event) {
        match event {
            Event::Up(peer) => {
                self.peers.insert(peer.id, peer);
            }
            Event::Down(id) => {
                assert!(self.peers.remove(&id).is_some(), "got a Down event for a node that was not up");
                assert!(
                    !self.records.keys().any(|(owner, ..)| *owner == id),
                    "got a Down event before the node's records were removed"
                );
                self.downs.push((now, id));
            }
            Event::Changed { owner, record } => {
                assert!(self.peers.contains_key(&owner), "got a record before its owner's Up event");
                let before = self.records.insert((owner, record.network, record.id.clone()), record.clone());
                assert_ne!(before, Some(record), "got a Changed event for an unchanged record");
            }
            Event::Removed { owner, network, id } => {
                assert!(
                    self.records.remove(&(owner, network, id)).is_some(),
                    "got a Removed event for an unknown record"
                );
                self.removals += 1;
            }
        }
    }
}

#[derive(Debug, Clone)]
struct Packet {
    from: SocketAddr,
    to: usize,
    stream: bool,
    bytes: Vec<u8>,
}

/// The network and its nodes.
pub(super) struct Net {
    pub now: Timestamp,
    pub nodes: Vec<Option<Gossip>>,
    pub seen: Vec<Seen>,
    in_flight: BTreeMap<(Timestamp, u64), Packet>,
    sent: u64,
    random: IdSource,
    /// The percentage of datagrams that are lost. Streams are lost half as often.
    pub loss: u64,
    /// The percentage of packets that are duplicated.
    pub copies: u64,
    /// The minimum and maximum packet delay.
    pub delay: (Duration, Duration),
    /// The (sender, receiver) pairs whose packets are dropped.
    pub cut: BTreeSet<(usize, usize)>,
    pub datagrams: usize,
    pub streams: usize,
    pub bytes: usize,
}

impl Net {
    /// Creates `count` nodes that all join by contacting the first node. `seed` is for the random number generator.
    pub fn new(count: usize, seed: u64) -> Self {
        let mut net = Self {
            now: Timestamp::from_secs(1_000_000),
            nodes: (0..count).map(|_| None).collect(),
            seen: (0..count).map(|_| Seen::default()).collect(),
            in_flight: BTreeMap::new(),
            sent: 0,
            random: IdSource::from_seed(seed),
            loss: 0,
            copies: 0,
            delay: (ms(1), ms(1)),
            cut: BTreeSet::new(),
            datagrams: 0,
            streams: 0,
            bytes: 0,
        };
        (0..count).for_each(|n| net.start(n));
        net
    }

    /// Like [`Self::new`], but runs until all nodes have found each other.
    pub fn joined(count: usize, seed: u64) -> Self {
        let mut net = Self::new(count, seed);
        net.until(secs(10), "all are up", |net| net.all_up());
        net
    }

    pub fn start(&mut self, n: usize) {
        self.start_with(n, Config::new(peer(n), 0));
    }

    pub fn start_with(&mut self, n: usize, config: Config) {
        let config = Config { seed: self.random.next_u64(), ..config };
        self.nodes[n] = Some(Gossip::new(self.now, config));
        self.seen[n] = Seen::default();
        self.input(n, Input::Seeds(vec![addr(0)]));
    }

    pub fn crash(&mut self, n: usize) {
        self.nodes[n] = None;
    }

    pub fn node(&self, n: usize) -> &Gossip {
        self.nodes[n].as_ref().unwrap()
    }

    pub fn input(&mut self, n: usize, input: Input) {
        let now = self.now;
        self.nodes[n].as_mut().unwrap().handle(now, input);
        self.drain(n);
    }

    pub fn publish(&mut self, n: usize, id: &str, state: u32) {
        self.input(n, Input::Publish(record(id, state)));
    }

    pub fn withdraw(&mut self, n: usize, id: &str) {
        self.input(n, Input::Withdraw { network: NETWORK, id: id.into() });
    }

    pub fn drain(&mut self, n: usize) {
        let Some(gossip) = &mut self.nodes[n] else { return };
        let mut outputs = Vec::new();
        while let Some(output) = gossip.poll_output() {
            outputs.push(output);
        }

        for output in outputs {
            match output {
                Output::Event(event) => self.seen[n].event(self.now, event),
                Output::Datagram { to, bytes } => {
                    assert!(bytes.len() <= crate::MAX_DATAGRAM);
                    self.datagrams += 1;
                    self.transmit(n, to, false, bytes);
                }
                Output::Stream { to, bytes } => {
                    assert!(bytes.len() <= crate::MAX_STREAM);
                    self.streams += 1;
                    self.transmit(n, to, true, bytes);
                }
            }
        }
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    fn transmit(&mut self, from: usize, to: SocketAddr, stream: bool, bytes: Vec<u8>) {
        self.bytes += bytes.len();
        let Some(to) = (0..self.nodes.len()).find(|n| addr(*n) == to) else { return };
        let packet = Packet { from: addr(from), to, stream, bytes };
        let lost = if stream { self.chance(self.loss / 2) } else { self.chance(self.loss) };
        if lost || self.cut.contains(&(from, to)) {
            return;
        }
        let copies = if self.chance(self.copies) { 2 } else { 1 };
        for _ in 0..copies {
            let spread = u64::try_from((self.delay.1 - self.delay.0).as_nanos()).unwrap();
            let delay = self.delay.0 + Duration::from_nanos(self.random.below(spread + 1));
            self.sent += 1;
            self.in_flight.insert((self.now.plus(delay), self.sent), packet.clone());
        }
    }

    fn next(&self) -> Option<Timestamp> {
        let timers = self.nodes.iter().flatten().filter_map(Gossip::poll_timeout);
        timers.chain(self.in_flight.first_key_value().map(|((at, _), _)| *at)).min()
    }

    /// Advances time to the next event, or to `end` if that is earlier.
    fn step(&mut self, end: Timestamp) {
        self.now = self.next().map_or(end, |at| at.max(self.now)).min(end);
        while let Some(entry) = self.in_flight.first_entry() {
            let (arrives_at, _) = *entry.key();
            if arrives_at > self.now {
                break;
            }
            let Packet { from, to, stream, bytes } = entry.remove();
            if self.nodes[to].is_some() {
                self.input(to, if stream { Input::Stream { from, bytes } } else { Input::Datagram { from, bytes } });
            }
        }

        for n in 0..self.nodes.len() {
            let now = self.now;
            if let Some(gossip) = &mut self.nodes[n]
                && gossip.poll_timeout().is_some_and(|at| at <= now)
            {
                gossip.tick(now);
                self.drain(n);
            }
        }
    }

    pub fn run(&mut self, time: Duration) {
        let end = self.now.plus(time);
        while self.now < end {
            self.step(end);
        }
    }

    /// Runs the network until `done` returns `true`, and returns how long that took. Panics after `limit`.
    pub fn until(&mut self, limit: Duration, what: &str, done: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        let end = self.now.plus(limit);
        while !done(self) {
            assert!(self.now < end, "timed out after {limit:?} waiting for: {what}\n{}", self.summary());
            // Checking the condition costs more than a step, so check only once per millisecond.
            let next_check = self.now.plus(ms(1)).min(end);
            while self.now < next_check {
                self.step(next_check);
            }
        }
        self.now.since(start)
    }

    fn summary(&self) -> String {
        let line = |n: usize| {
            let gossip = self.nodes[n].as_ref();
            let counts = gossip.map(|gossip| (gossip.peers().count(), gossip.records().count()));
            format!("node {n}: peers and records {counts:?}\n")
        };
        (0..self.nodes.len()).map(line).collect()
    }

    pub fn live(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|n| self.nodes[*n].is_some()).collect()
    }

    /// Returns whether every live node sees exactly the other live nodes.
    pub fn all_up(&self) -> bool {
        let live = self.live();
        live.iter().all(|n| {
            let peers: BTreeSet<NodeId> = self.node(*n).peers().map(|peer| peer.id).collect();
            let others: BTreeSet<NodeId> = live.iter().filter(|other| *other != n).map(|n| node(*n)).collect();
            peers == others
        })
    }

    /// Returns the records that node `n` holds, by owner and ID.
    pub fn records_on(&self, n: usize) -> BTreeMap<(NodeId, String), EndpointRecord> {
        self.node(n).records().map(|(owner, record)| ((owner, record.id.clone()), record.clone())).collect()
    }

    /// Returns the records that the live nodes own.
    pub fn expected_records(&self) -> BTreeMap<(NodeId, String), EndpointRecord> {
        let owned_by = |n: usize| self.records_on(n).into_iter().filter(move |((owner, _), _)| *owner == node(n));
        self.live().into_iter().flat_map(owned_by).collect()
    }

    /// Returns whether all live nodes see each other and hold exactly the owners' records.
    pub fn converged(&self) -> bool {
        let live = self.live();
        let own_count = |n: &usize| self.node(*n).records().filter(|(owner, _)| *owner == node(*n)).count();
        let count: usize = live.iter().map(own_count).sum();
        // Do the cheap checks first, because this runs after every step.
        if !self.all_up() || live.iter().any(|n| self.node(*n).records().count() != count) {
            return false;
        }
        let expected_records = self.expected_records();
        self.live().iter().all(|n| self.records_on(*n) == expected_records)
    }

    /// Asserts that replaying each node's events yields the node's state.
    pub fn check_events(&self) {
        for n in self.live() {
            let is_remote = |((owner, _), _): &((NodeId, String), EndpointRecord)| *owner != node(n);
            let held: BTreeMap<_, _> = self.records_on(n).into_iter().filter(is_remote).collect();
            let seen = &self.seen[n].records;
            let seen: BTreeMap<_, _> =
                seen.iter().map(|((owner, _, id), record)| ((*owner, id.clone()), record.clone())).collect();
            assert_eq!(held, seen, "the events of node {n}");
            let peers: BTreeMap<_, _> = self.node(n).peers().map(|peer| (peer.id, peer.clone())).collect();
            assert_eq!(peers, self.seen[n].peers, "the members of node {n}");
            assert_eq!(self.node(n).stats().malformed, 0, "node {n} rejected a payload as malformed");
        }
    }

    /// Partitions the nodes in `some` from all others, in both directions.
    pub fn partition(&mut self, some: &[usize]) {
        for n in 0..self.nodes.len() {
            for other in 0..self.nodes.len() {
                if some.contains(&n) != some.contains(&other) {
                    self.cut.insert((n, other));
                }
            }
        }
    }
}
