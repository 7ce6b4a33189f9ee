//! The gossip state machine of one node. It ties together membership, local records and replicas, and decides what to
//! send to which member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use swarm_types::{EndpointRecord, IdSource, NetworkId, NetworkPeer, NodeId, Timestamp};

use crate::identity::{Epoch, Identity};
use crate::ledger::Ledger;
use crate::limits::{self, MAX_DATAGRAM, MAX_STREAM};
use crate::membership::{MemberEvent, Membership};
use crate::replica::{Applied, Change, Replica};
use crate::wire::{
    self, Body, Delta, Entry, Frame, MAX_HOPS, MAX_SUMMARIES, MemberState, Payload, Summary, Update, encoded_len,
};
use crate::{Config, Event, Input, Output, Timings};

/// The largest cluster in which a node sends its record changes directly to every member. In larger clusters, it sends
/// each change to a few members, which forward it.
const MAX_DIRECT_MEMBERS: usize = 16;
/// The number of members to which a change is sent or forwarded in a large cluster.
const FAN_OUT: usize = 6;
/// The maximum number of datagrams for one delta (a batch of record changes). A larger delta is sent over a TCP stream.
const MAX_DATAGRAMS: usize = 8;
/// The maximum number of nodes that are sent a `Hello` per round.
const MAX_HELLOS_PER_ROUND: usize = 4;
/// The maximum number of `Hello` replies per second. Without this limit, two nodes that disagree about each other's
/// state would exchange replies in a tight loop.
const MAX_REPLIES_PER_SECOND: u32 = 64;
/// The minimum interval between renewals of this node's identity. A node renews its identity when it is wrongly
/// declared down.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time to wait for a member to acknowledge changes that were sent over a TCP stream.
const STREAM_WAIT: Duration = Duration::from_secs(1);
/// The delay between retransmission rounds. It applies when one round couldn't cover all the members whose
/// acknowledgement is overdue.
const RESEND_PAUSE: Duration = Duration::from_millis(100);

/// Counters of rejected input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of received payloads that were invalid or exceeded a limit.
    pub malformed: u64,
    /// The number of local records that weren't published because they exceeded a size or count limit.
    pub refused: u64,
}

/// The gossip state machine of one node.
#[derive(Debug)]
pub struct Gossip {
    now: Timestamp,
    timings: Timings,
    membership: Membership,
    live: BTreeMap<NodeId, Identity>,
    ledger: Ledger,
    replicas: BTreeMap<NodeId, Replica>,
    seeds: Vec<SocketAddr>,
    /// For each seed address (an initial contact for joining), the node that replied there.
    answered: BTreeMap<SocketAddr, NodeId>,
    choices: IdSource,
    out: VecDeque<Output>,
    /// The nodes whose record changes this node still has to acknowledge.
    acknowledge: BTreeSet<NodeId>,
    /// The members that were recently declared down. Each has a deadline for showing that it is still alive.
    missing: BTreeMap<NodeId, (Timestamp, Identity)>,
    digest_at: Option<Timestamp>,
    greet_at: Option<Timestamp>,
    /// The rate limiter for `Hello` replies: when the current one-second window started, and how many more replies the
    /// window allows.
    answers: (Timestamp, u32),
    renewed_at: Option<Timestamp>,
    left: bool,
    stats: Stats,
}

impl Gossip {
    /// Creates the state machine and starts a new generation of this node. A generation is one run of the node's
    /// daemon.
    ///
    /// `now` becomes the generation number, so it should be later than the start of every earlier generation. If it
    /// isn't, the node has to learn the highest earlier number from its peers and then switch to a higher one.
    pub fn new(now: Timestamp, config: Config) -> Self {
        let Config { mut me, seed, timings } = config;
        me.name = limits::truncate_node_name(&me.name).to_owned();
        let timings = timings.at_least_a_millisecond();
        let generation = u64::try_from(now.as_nanos()).unwrap_or(0).clamp(1, Epoch::MAX_GENERATION);
        let identity = Identity { peer: me, epoch: Epoch { generation, renewal: 0 } };
        let mut choices = IdSource::from_seed(seed);
        Self {
            now,
            timings,
            membership: Membership::new(identity, choices.next_u64(), &timings),
            live: BTreeMap::new(),
            ledger: Ledger::new(generation, timings.resend),
            replicas: BTreeMap::new(),
            seeds: Vec::new(),
            answered: BTreeMap::new(),
            choices,
            out: VecDeque::new(),
            acknowledge: BTreeSet::new(),
            missing: BTreeMap::new(),
            digest_at: None,
            greet_at: None,
            answers: (now, MAX_REPLIES_PER_SECOND),
            renewed_at: None,
            left: false,
            stats: Stats::default(),
        }
    }

    /// Processes an input. Malformed and hostile payloads are ignored.
    pub fn handle(&mut self, now: Timestamp, input: Input) {
        self.now = self.now.max(now);
        if self.left {
            return;
        }
        match input {
            Input::Datagram { from, bytes } => self.payload(from, &bytes, MAX_DATAGRAM),
            Input::Stream { from, bytes } => self.payload(from, &bytes, MAX_STREAM),
            Input::Publish(record) => self.stats.refused += u64::from(!self.ledger.publish(record)),
            Input::Withdraw { network, id } => self.ledger.withdraw((network, id)),
            Input::Seeds(seeds) => {
                let own_addr = self.membership.me().peer.addr;
                let distinct: BTreeSet<SocketAddr> =
                    seeds.into_iter().filter(|seed| limits::target_is_valid(*seed) && *seed != own_addr).collect();
                self.seeds = distinct.into_iter().take(limits::MAX_SEEDS).collect();
                self.answered.retain(|addr, _| self.seeds.contains(addr));
                self.greet();
            }
            Input::Leave => self.leave(),
        }
        self.drain_membership();
    }

    /// Returns the next output, or `None` if there is none. Call it until it returns `None`. Changes made since the
    /// last call are batched.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.out.is_empty() && !self.left {
            self.push();
            self.acknowledge();
        }
        self.out.pop_front()
    }

    /// Returns when [`Self::tick`] should be called next.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        if self.left {
            return None;
        }
        let sweep = self.replicas.values().filter_map(Replica::sweep_at).min();
        let missed = self.missing.values().map(|(until, _)| *until).min();
        let timeout = self.membership.next_timeout();
        let times = [timeout, self.ledger.next_resend(), sweep, missed, self.digest_at, self.greet_at];
        times.into_iter().flatten().min()
    }

    /// Advances the clock and runs the timers that are due.
    pub fn tick(&mut self, now: Timestamp) {
        self.now = self.now.max(now);
        if self.left {
            return;
        }
        self.membership.tick(self.now);
        self.drain_membership();
        let expired = |(node, (until, _)): (&NodeId, &(Timestamp, Identity))| (*until <= self.now).then_some(*node);
        for node in self.missing.iter().filter_map(expired).collect::<Vec<_>>() {
            self.evict(node);
        }
        self.resend();
        self.sweep();
        if self.digest_at.is_some_and(|at| at <= self.now) {
            self.digest();
        }
        if self.greet_at.is_some_and(|at| at <= self.now) {
            self.greet();
        }
    }

    /// Returns the records of all live nodes, including this one, each with its owner.
    pub fn records(&self) -> impl Iterator<Item = (NodeId, &EndpointRecord)> {
        let me = self.membership.me().node();
        let local = self.ledger.records().map(move |record| (me, record));
        local.chain(self.replicas.iter().flat_map(|(owner, replica)| replica.records().map(|record| (*owner, record))))
    }

    /// Returns the other nodes that are alive, or that were declared down but still have time to show that they are
    /// alive.
    pub fn peers(&self) -> impl Iterator<Item = &NetworkPeer> {
        let missing = self.missing.values().map(|(_, identity)| identity);
        self.live.values().chain(missing).map(|identity| &identity.peer)
    }

    /// Returns whether every live member has acknowledged this node's latest update (record or removal) for an
    /// endpoint.
    pub fn acknowledged(&self, network: NetworkId, id: &str) -> bool {
        self.ledger.acknowledged(network, id)
    }

    /// Returns whether a member is suspected, or is down and in its grace period.
    #[cfg(test)]
    pub(crate) fn may_evict(&self) -> bool {
        self.membership.has_suspects() || !self.missing.is_empty()
    }

    /// Returns the counters of rejected input.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    fn payload(&mut self, from: SocketAddr, bytes: &[u8], limit: usize) {
        let accepted = bytes.len() <= limit
            && match wire::open(bytes) {
                Ok(Payload::Swim(packet)) => self.membership.packet(self.now, packet),
                Ok(Payload::Frame(frame)) => self.frame(from, *frame),
                Err(_) => false,
            };
        self.stats.malformed += u64::from(!accepted);
    }

    /// Processes a frame. Returns `false` if it exceeds a limit.
    fn frame(&mut self, addr: SocketAddr, Frame { from, body }: Frame) -> bool {
        let me = self.membership.me();
        if from.node() == me.node() {
            // The frame claims to come from this node. If the frame's epoch is later than this node's current epoch,
            // switch to an even later one, so that this node's identity wins.
            if from.epoch > me.epoch {
                self.renew_beyond(from.epoch);
            }
            return true;
        }
        match body {
            Body::Hello { you, answer } => {
                if self.seeds.contains(&addr) {
                    self.answered.insert(addr, from.node());
                }
                if let Some(you) = you.filter(|you| you.node == me.node()) {
                    if (you.epoch, you.state) >= (me.epoch, MemberState::Down) {
                        self.renew_beyond(you.epoch);
                    } else if (you.epoch, you.state) == (me.epoch, MemberState::Suspect) {
                        self.membership.refute(self.now, &from, you.incarnation);
                    }
                }
                let is_new = !self.live.contains_key(&from.node());
                let live = self.learn(&from);
                if live && is_new {
                    self.membership.ask_for_members(self.now, &from);
                }
                if answer || !live {
                    self.answer(&from, !live);
                }
            }
            Body::Bye => {
                self.membership.learn(self.now, &from, true);
                self.drain_membership();
                self.evict(from.node());
            }
            Body::Delta(delta) => {
                if self.learn(&from) {
                    return self.delta(&from, delta);
                }
                self.answer(&from, true);
            }
            Body::Digest { summaries, members, answer } => {
                if self.learn(&from) {
                    self.compare(&from, &summaries, members, answer);
                } else {
                    self.answer(&from, true);
                }
            }
        }
        true
    }

    fn learn(&mut self, identity: &Identity) -> bool {
        let live = self.membership.learn(self.now, identity, false);
        self.drain_membership();
        live
    }

    /// Processes pending membership changes and queues outgoing SWIM packets.
    fn drain_membership(&mut self) {
        for event in std::mem::take(&mut self.membership.events) {
            match event {
                MemberEvent::Up(identity) => self.up(identity),
                MemberEvent::Down(node) => self.down(node),
                MemberEvent::Renamed(identity) => self.renamed(identity),
            }
        }
        let packets = std::mem::take(&mut self.membership.packets);
        self.out.extend(packets.into_iter().map(|(to, bytes)| Output::Datagram { to, bytes }));
    }

    fn up(&mut self, identity: Identity) {
        let node = identity.node();
        self.ledger.add_reader(node);
        // Tell the member which version of its records we have. We drop a member's records when we consider it down,
        // and the member may not know that it has to resend them.
        self.acknowledge.insert(node);
        if self.digest_at.is_none() {
            let period = u64::try_from(self.timings.anti_entropy.as_nanos()).unwrap_or(u64::MAX);
            self.digest_at = Some(self.now.plus(Duration::from_nanos(self.choices.below(period))));
        }
        if let Some((_, before)) = self.missing.remove(&node) {
            // The member was declared down, but showed before its deadline that it is alive. Restore it without
            // reporting a `Down` event.
            self.live.insert(node, before);
            return self.renamed(identity);
        }
        self.replicas.insert(node, Replica::new(identity.epoch.generation));
        self.out.push_back(Output::Event(Event::Up(identity.peer.clone())));
        self.live.insert(node, identity);
    }

    /// Handles a report that a member is down. The member's endpoints are kept for a grace period, so that it can
    /// refute a false report. False reports are common after a partition heals, when the nodes that were isolated
    /// report live members as down.
    fn down(&mut self, node: NodeId) {
        self.ledger.remove_reader(node);
        self.acknowledge.remove(&node);
        if let Some(identity) = self.live.remove(&node) {
            self.missing.insert(node, (self.now.plus(self.timings.objection), identity));
        }
        if self.greet_at.is_none() {
            self.greet_at = Some(self.now.plus(self.timings.join));
        }
    }

    /// Removes a member and its endpoints. This is called when a member that was declared down hasn't shown by its
    /// deadline that it is alive.
    fn evict(&mut self, node: NodeId) {
        if self.missing.remove(&node).is_none() {
            return;
        }
        if let Some(replica) = self.replicas.remove(&node) {
            let gone = replica.records().map(|record| Change::Removed((record.network, record.id.clone()))).collect();
            self.announce(node, gone);
        }
        self.out.push_back(Output::Event(Event::Down(node)));
    }

    fn renamed(&mut self, identity: Identity) {
        let node = identity.node();
        let Some(known) = self.live.get_mut(&node) else { return };
        let before = std::mem::replace(known, identity.clone());
        if before.peer != identity.peer {
            self.out.push_back(Output::Event(Event::Up(identity.peer)));
        }
        if identity.epoch.generation > before.epoch.generation {
            let sweep_at = self.now.plus(self.timings.restart_grace);
            if let Some(replica) = self.replicas.get_mut(&node) {
                replica.begin_generation(identity.epoch.generation, sweep_at);
            }
            self.ledger.add_reader(node);
            self.acknowledge.insert(node);
        }
    }

    fn announce(&mut self, owner: NodeId, changes: Vec<Change>) {
        self.out.extend(changes.into_iter().map(|change| {
            Output::Event(match change {
                Change::Changed(record) => Event::Changed { owner, record },
                Change::Removed((network, id)) => Event::Removed { owner, network, id },
            })
        }));
    }

    /// Switches this node to an epoch later than `seen`, which is this node's epoch according to its peers. If the
    /// switch starts a new generation, all of this node's records are sent again.
    fn renew_beyond(&mut self, seen: Epoch) {
        if self.renewed_at.is_some_and(|at| self.now < at.plus(RENEWAL_PAUSE)) {
            return;
        }
        self.renewed_at = Some(self.now);
        if self.membership.renew_beyond(self.now, seen) {
            self.ledger.begin_generation(self.membership.me().epoch.generation);
        }
    }

    /// Applies a delta (a batch of record changes) from a live member. Returns `false` if it exceeds a limit.
    fn delta(&mut self, from: &Identity, delta: Delta) -> bool {
        let owner = delta.owner;
        // Check the node that owns the records, which may not be the node that sent the delta. The owner must be a live
        // member, and the delta must be from the owner's current generation.
        if self.live.get(&owner).is_none_or(|identity| identity.epoch.generation != delta.generation) {
            return true;
        }
        let Some(replica) = self.replicas.get_mut(&owner) else { return true };
        let forward = (delta.hops > 0 && self.live.len() > MAX_DIRECT_MEMBERS).then(|| delta.clone());
        let floor = delta.floor;
        let applied = replica.apply(delta);
        if from.node() == owner && applied != Applied::Refused {
            replica.forget(floor);
            self.acknowledge.insert(owner);
        }
        match applied {
            Applied::Refused => return false,
            Applied::Unchanged => {}
            Applied::Updated(changes) => {
                self.announce(owner, changes);
                self.acknowledge.insert(owner);
                if let Some(delta) = forward {
                    self.forward(from.node(), delta);
                }
            }
        }
        true
    }

    fn forward(&mut self, from: NodeId, mut delta: Delta) {
        delta.hops -= 1;
        let others: Vec<NodeId> =
            self.live.keys().copied().filter(|member| *member != from && *member != delta.owner).collect();
        let chosen = self.choose(others, FAN_OUT);
        let Some(payload) = self.encode(Body::Delta(delta)) else { return };
        chosen.into_iter().for_each(|member| self.send_to(member, payload.clone()));
    }

    /// Compares a member's digest (a summary of the record versions that the member has) with the local state. The two
    /// nodes then exchange the changes that either of them lacks.
    fn compare(&mut self, from: &Identity, summaries: &[Summary], members: Option<u64>, answer: bool) {
        let member = from.node();
        let mut behind_on = Vec::new();
        for remote in summaries {
            if remote.owner == self.membership.me().node() {
                self.handle_own_summary(member, *remote);
                continue;
            }
            let Some(replica) = self.replicas.get_mut(&remote.owner) else { continue };
            if replica.generation() != remote.generation {
                continue;
            }
            if remote.owner == member {
                replica.forget(remote.floor);
            }
            if remote.complete > replica.complete() {
                behind_on.push(remote.owner);
            } else if remote.complete < replica.complete() && remote.owner != member {
                self.relay(member, remote.owner, remote.complete);
            }
        }
        // SWIM sends each membership update to random members a limited number of times, so a member can miss an
        // update. Detect and repair that here.
        let local_digest = self.members_digest();
        let differ = members.is_some_and(|remote| remote != local_digest);
        if differ {
            self.membership.ask_for_members(self.now, from);
        }
        if answer && (differ || !behind_on.is_empty()) {
            let summaries = behind_on.into_iter().filter_map(|owner| self.summary(owner)).collect();
            self.send(member, Body::Digest { summaries, members: differ.then_some(local_digest), answer: false });
        }
    }

    /// Processes a member's report of how far it has replicated this node's own records.
    fn handle_own_summary(&mut self, member: NodeId, remote: Summary) {
        let local_generation = self.ledger.generation();
        if remote.generation > local_generation {
            self.renew_beyond(Epoch { generation: remote.generation, renewal: 0 });
        } else if remote.generation == local_generation && !self.ledger.acknowledge(self.now, member, remote.complete) {
            // The member claims a version that this node never issued. That version is either forged, or from another
            // generation of this node that started at the same instant.
            self.renew_beyond(Epoch { generation: local_generation.saturating_add(1), renewal: 0 });
        }
    }

    /// Sends new local changes to the members that haven't been sent them yet.
    fn push(&mut self) {
        let behind = self.ledger.behind();
        if behind.is_empty() {
            return;
        }
        let direct = self.live.len() <= MAX_DIRECT_MEMBERS;
        let chosen = if direct { behind.clone() } else { self.choose(behind.clone(), FAN_OUT) };
        let hops = if direct { 0 } else { MAX_HOPS };
        let forwarding_delay = if direct { Duration::ZERO } else { self.timings.resend };
        let mut batches: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
        for member in behind {
            let version = self.ledger.version();
            let Some(reader) = self.ledger.reader(member) else { continue };
            if chosen.contains(&member) {
                batches.entry(reader.sent).or_default().push(member);
            }
            reader.sent = version;
            reader.resend_at.get_or_insert(self.now.plus(reader.wait + forwarding_delay));
        }
        for (after, members) in batches {
            self.send_own(&members, after, hops);
        }
    }

    /// Retransmits changes that weren't acknowledged in time.
    fn resend(&mut self) {
        let overdue = self.ledger.overdue(self.now);
        let chosen = if self.live.len() <= MAX_DIRECT_MEMBERS {
            overdue.clone()
        } else {
            self.choose(overdue.clone(), MAX_DIRECT_MEMBERS)
        };
        let mut batches: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
        for member in overdue {
            let version = self.ledger.version();
            let Some(reader) = self.ledger.reader(member) else { continue };
            if chosen.contains(&member) {
                batches.entry(reader.acknowledged).or_default().push(member);
                reader.sent = version;
                reader.wait = (reader.wait * 2).min(self.timings.resend_most);
                reader.resend_at = Some(self.now.plus(reader.wait));
            } else {
                reader.resend_at = Some(self.now.plus(RESEND_PAUSE));
            }
        }
        for (after, members) in batches {
            self.send_own(&members, after, 0);
        }
    }

    /// Sends the local changes with versions greater than `after`.
    fn send_own(&mut self, members: &[NodeId], after: u64, hops: u8) {
        let head = Delta {
            owner: self.membership.me().node(),
            generation: self.ledger.generation(),
            floor: self.ledger.floor(),
            after,
            through: self.ledger.version(),
            whole: false,
            hops,
            entries: Vec::new(),
        };
        let ledger = &self.ledger;
        let payloads = self.encode_deltas(head, |after| ledger.listing(after));
        let streamed = payloads.iter().any(|payload| payload.len() > MAX_DATAGRAM);
        for member in members {
            if streamed && let Some(reader) = self.ledger.reader(*member) {
                reader.resend_at = reader.resend_at.max(Some(self.now.plus(STREAM_WAIT)));
            }
            payloads.iter().for_each(|payload| self.send_to(*member, payload.clone()));
        }
    }

    /// Sends `member` the changes to the records of another node, `owner`, that have versions greater than `after`.
    fn relay(&mut self, member: NodeId, owner: NodeId, after: u64) {
        let Some(replica) = self.replicas.get(&owner) else { return };
        let head = Delta {
            owner,
            generation: replica.generation(),
            floor: replica.floor(),
            after,
            through: replica.complete(),
            whole: false,
            hops: 0,
            entries: Vec::new(),
        };
        let payloads = self.encode_deltas(head, |after| replica.listing(after));
        payloads.into_iter().for_each(|payload| self.send_to(member, payload));
    }

    /// Encodes the changes with versions greater than `head.after`. `listing` supplies those changes. Falls back to a
    /// full snapshot if tombstones in that range have been discarded. Small deltas are split into datagrams, and large
    /// ones are sent as one stream.
    fn encode_deltas(&self, mut head: Delta, listing: impl Fn(u64) -> Vec<Entry>) -> Vec<Vec<u8>> {
        let mut entries = listing(head.after);
        let mut sizes: Vec<usize> = entries.iter().map(encoded_len).collect();
        if head.after < head.floor || sizes.iter().sum::<usize>() > limits::MAX_RECORDS_BYTES {
            (head.after, head.whole) = (0, true);
            entries = listing(0);
            entries.retain(|entry| matches!(entry.update, Update::Here(_)));
            sizes = entries.iter().map(encoded_len).collect();
        }
        let empty = Frame { from: self.membership.me().clone(), body: Body::Delta(head.clone()) };
        // Reserve two extra bytes for the array's length prefix, which takes one byte in this empty frame but can grow
        // to three.
        let room = MAX_DATAGRAM.saturating_sub(encoded_len(&empty) + wire::HEADER_SIZE + 2);
        let total: usize = sizes.iter().sum();
        let splits = !head.whole && total <= MAX_DATAGRAMS * room && sizes.iter().all(|size| *size <= room);
        let parts = if splits { split(head, entries, &sizes, room) } else { vec![Delta { entries, ..head }] };
        parts.into_iter().filter_map(|delta| self.encode(Body::Delta(delta))).collect()
    }

    fn summary(&self, owner: NodeId) -> Option<Summary> {
        if owner == self.membership.me().node() {
            let ledger = &self.ledger;
            let (generation, complete, floor) = (ledger.generation(), ledger.version(), ledger.floor());
            return Some(Summary { owner, generation, complete, floor });
        }
        let replica = self.replicas.get(&owner)?;
        Some(Summary { owner, generation: replica.generation(), complete: replica.complete(), floor: 0 })
    }

    /// Sends the pending acknowledgements to the nodes whose record changes were received.
    fn acknowledge(&mut self) {
        for owner in std::mem::take(&mut self.acknowledge) {
            if let Some(summary) = self.summary(owner) {
                self.send(owner, Body::Digest { summaries: vec![summary], members: None, answer: false });
            }
        }
    }

    /// Runs an anti-entropy round: sends a random member a summary of the record versions that this node has, so that
    /// missed changes can be exchanged.
    fn digest(&mut self) {
        let members: Vec<NodeId> = self.live.keys().copied().collect();
        self.digest_at = (!members.is_empty()).then(|| self.now.plus(self.timings.anti_entropy));
        let Some(member) = self.choose(members.clone(), 1).pop() else { return };
        let owners: Vec<NodeId> = [self.membership.me().node()].into_iter().chain(members).collect();
        let mut digest = Some(self.members_digest());
        for owners in owners.chunks(MAX_SUMMARIES) {
            let summaries = owners.iter().filter_map(|owner| self.summary(*owner)).collect();
            self.send(member, Body::Digest { summaries, members: digest.take(), answer: true });
        }
    }

    fn members_digest(&self) -> u64 {
        wire::members_digest(self.live.values().chain([self.membership.me()]))
    }

    /// Sends a `Hello` to some of the nodes that should be live members but aren't: the seeds (initial contacts for
    /// joining), and members that are down.
    fn greet(&mut self) {
        let known = |addr: &SocketAddr| {
            let answered = self.answered.get(addr).is_some_and(|node| self.live.contains_key(node));
            answered || self.live.values().any(|identity| identity.peer.addr == *addr)
        };
        let seeds = self.seeds.iter().copied().filter(|addr| !known(addr)).map(|addr| (addr, None));
        // Skip a member that is down if a live member now has its address.
        let replaced = |addr: &SocketAddr| self.live.values().any(|identity| identity.peer.addr == *addr);
        let down = self.membership.down().map(|identity| (identity.peer.addr, Some(identity.node())));
        let down = down.filter(|(addr, _)| !replaced(addr));
        // If a seed address also belongs to a member that is down, treat the address as that member's rather than as a
        // seed. The `Hello` then tells the member that it is considered down.
        let targets: BTreeMap<SocketAddr, Option<NodeId>> = seeds.chain(down).collect();
        self.greet_at = (!targets.is_empty()).then(|| self.now.plus(self.timings.join));
        for (addr, node) in self.choose(targets.into_iter().collect(), MAX_HELLOS_PER_ROUND) {
            let you = node.and_then(|node| self.membership.status(node));
            if let Some(payload) = self.encode(Body::Hello { you, answer: true }) {
                self.out.push_back(Output::Datagram { to: addr, bytes: payload });
            }
        }
    }

    /// Replies to the node `to` with a `Hello` that carries our view of that node's state. Replies are rate-limited.
    fn answer(&mut self, to: &Identity, answer: bool) {
        if self.now.since(self.answers.0) >= Duration::from_secs(1) {
            self.answers = (self.now, MAX_REPLIES_PER_SECOND);
        }
        if self.answers.1 == 0 {
            return;
        }
        self.answers.1 -= 1;
        let you = self.membership.status(to.node());
        if let Some(bytes) = self.encode(Body::Hello { you, answer }) {
            self.out.push_back(Output::Datagram { to: to.peer.addr, bytes });
        }
    }

    /// Removes stale records once their grace period has expired. A record is stale if its owner has restarted and
    /// hasn't published it again.
    fn sweep(&mut self) {
        let now = self.now;
        let due = self.replicas.iter_mut().filter(|(_, replica)| replica.sweep_at().is_some_and(|at| at <= now));
        let swept: Vec<(NodeId, Vec<Change>)> = due.map(|(owner, replica)| (*owner, replica.sweep())).collect();
        swept.into_iter().for_each(|(owner, changes)| self.announce(owner, changes));
    }

    fn leave(&mut self) {
        self.push();
        let members: Vec<NodeId> = self.live.keys().copied().collect();
        for member in self.choose(members, MAX_DIRECT_MEMBERS) {
            self.send(member, Body::Bye);
        }
        self.membership.leave(self.now);
        self.left = true;
    }

    /// Picks up to `limit` random items from `from`.
    fn choose<T>(&mut self, mut from: Vec<T>, limit: usize) -> Vec<T> {
        let count = from.len().min(limit);
        for index in 0..count {
            let rest = u64::try_from(from.len() - index).unwrap_or(1);
            let other = index + usize::try_from(self.choices.below(rest)).unwrap_or(0);
            from.swap(index, other);
        }
        from.truncate(count);
        from
    }

    fn encode(&self, body: Body) -> Option<Vec<u8>> {
        wire::frame_payload(&Frame { from: self.membership.me().clone(), body })
    }

    fn send(&mut self, member: NodeId, body: Body) {
        if let Some(payload) = self.encode(body) {
            self.send_to(member, payload);
        }
    }

    fn send_to(&mut self, member: NodeId, bytes: Vec<u8>) {
        let Some(identity) = self.live.get(&member) else { return };
        let to = identity.peer.addr;
        if bytes.len() <= MAX_DATAGRAM {
            self.out.push_back(Output::Datagram { to, bytes });
        } else if bytes.len() <= MAX_STREAM {
            self.out.push_back(Output::Stream { to, bytes });
        } else {
            // This isn't expected to happen, because the limits on a node's records keep every payload within
            // `MAX_STREAM`.
            self.stats.refused += 1;
        }
    }
}

/// Splits a delta into parts whose entries take at most `room` bytes each.
fn split(head: Delta, entries: Vec<Entry>, sizes: &[usize], room: usize) -> Vec<Delta> {
    let mut parts = Vec::new();
    let mut part = Delta { entries: Vec::new(), ..head };
    let mut used = 0;
    for (entry, size) in entries.into_iter().zip(sizes) {
        if used + size > room
            && let Some(last) = part.entries.last()
        {
            // The delta may contain entries with versions above `head.through`, but no part's version range may end
            // later than the whole delta's.
            let end = last.version.min(head.through);
            let next = Delta { after: end, through: head.through, entries: Vec::new(), ..part };
            parts.push(Delta { through: end, ..std::mem::replace(&mut part, next) });
            used = 0;
        }
        used += size;
        part.entries.push(entry);
    }
    parts.push(part);
    parts
}
