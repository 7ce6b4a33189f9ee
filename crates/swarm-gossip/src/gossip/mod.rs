//! The gossip state machine of one node. It ties together membership, local records and replicas, and decides what to
//! send to which member.

mod replication;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use swarm_types::{EndpointRecord, IdSource, NetworkId, NetworkPeer, NodeId, Timestamp};

use crate::identity::{Epoch, Identity};
use crate::ledger::Ledger;
use crate::limits::{self, MAX_DATAGRAM, MAX_STREAM};
use crate::membership::{MemberEvent, Membership};
use crate::replica::{Change, Replica};
use crate::wire::{self, Body, Frame, MemberState, MemberStatus, Payload};
use crate::{Config, Event, Input, Output, Timings};

/// The largest cluster in which a node sends its record changes directly to every member. In larger clusters, it sends
/// each change to a few members, which forward it.
const MAX_DIRECT_MEMBERS: usize = 16;
/// The maximum number of nodes that are sent a `Hello` per round.
const MAX_HELLOS_PER_ROUND: usize = 4;
/// The maximum number of `Hello` replies per second. Without this limit, two nodes that disagree about each other's
/// state would exchange replies in a tight loop.
const MAX_REPLIES_PER_SECOND: u32 = 64;
/// The minimum interval between renewals of this node's identity. A node renews its identity when it is wrongly
/// declared down.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// Counters of rejected input.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of received payloads that were invalid or exceeded a limit.
    pub malformed: u64,
    /// The number of local records that weren't published because they exceeded a size or count limit.
    pub refused: u64,
}

/// A member that was declared down and has until `deadline` to show that it is still alive.
#[derive(Debug)]
struct MissingMember {
    deadline: Timestamp,
    identity: Identity,
}

/// The rate limiter for `Hello` replies, which counts them in one-second windows.
#[derive(Debug)]
struct ReplyLimit {
    window_start: Timestamp,
    remaining: u32,
}

impl ReplyLimit {
    fn new(now: Timestamp) -> Self {
        Self { window_start: now, remaining: MAX_REPLIES_PER_SECOND }
    }

    /// Counts a reply, or returns `false` if the current window allows no more.
    fn admit(&mut self, now: Timestamp) -> bool {
        if now.since(self.window_start) >= Duration::from_secs(1) {
            *self = Self::new(now);
        }
        if self.remaining == 0 {
            return false;
        }
        self.remaining -= 1;
        true
    }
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
    holds_acknowledgements: bool,
    missing: BTreeMap<NodeId, MissingMember>,
    digest_at: Option<Timestamp>,
    greet_at: Option<Timestamp>,
    reply_limit: ReplyLimit,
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
            holds_acknowledgements: false,
            missing: BTreeMap::new(),
            digest_at: None,
            greet_at: None,
            reply_limit: ReplyLimit::new(now),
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
            Input::Publish(record) => {
                if !self.ledger.publish(record) {
                    self.stats.refused += 1;
                }
            }
            Input::Withdraw { network, id } => self.ledger.withdraw((network, id)),
            Input::Seeds(seeds) => self.set_seeds(seeds),
            Input::Leave => self.leave(),
        }

        self.drain_membership();
    }

    /// Returns the next output, or `None` if there is none. Call it until it returns `None`. Changes made since the
    /// last call are batched.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.out.is_empty() && !self.left {
            self.push();
            if !self.holds_acknowledgements {
                self.acknowledge();
            }
        }
        self.out.pop_front()
    }

    /// Sets whether to postpone acknowledging other nodes' changes, for a caller that hasn't acted on their events yet.
    /// The events of a change come before its acknowledgement.
    pub fn hold_acknowledgements(&mut self, holds: bool) {
        self.holds_acknowledgements = holds;
    }

    /// Returns when [`Self::tick`] should be called next.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        if self.left {
            return None;
        }
        let sweep = self.replicas.values().filter_map(Replica::sweep_at).min();
        let missed = self.missing.values().map(|member| member.deadline).min();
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
        let expired: Vec<NodeId> =
            self.missing.iter().filter(|(_, member)| member.deadline <= self.now).map(|(node, _)| *node).collect();
        for node in expired {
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
        let missing = self.missing.values().map(|member| &member.identity);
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

    fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        let own_addr = self.membership.me().peer.addr;
        let distinct: BTreeSet<SocketAddr> =
            seeds.into_iter().filter(|seed| limits::target_is_valid(*seed) && *seed != own_addr).collect();
        self.seeds = distinct.into_iter().take(limits::MAX_SEEDS).collect();
        self.answered.retain(|addr, _| self.seeds.contains(addr));
        self.greet();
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
            Body::Hello { you, answer } => self.handle_hello(addr, &from, you, answer),
            Body::Bye => {
                let is_leaving = true;
                self.membership.learn(self.now, &from, is_leaving);
                self.drain_membership();
                self.evict(from.node());
            }
            Body::Delta(delta) => {
                let is_live = self.learn(&from);
                if is_live {
                    return self.delta(&from, delta);
                }
                self.ask_to_renew(&from);
            }
            Body::Digest { summaries, members, answer } => {
                let is_live = self.learn(&from);
                if is_live {
                    self.compare(&from, &summaries, members, answer);
                } else {
                    self.ask_to_renew(&from);
                }
            }
        }
        true
    }

    /// Handles a `Hello`, which introduces its sender and says how the sender sees this node.
    fn handle_hello(&mut self, addr: SocketAddr, from: &Identity, view_of_us: Option<MemberStatus>, wants_reply: bool) {
        if self.seeds.contains(&addr) {
            self.answered.insert(addr, from.node());
        }

        if let Some(seen) = view_of_us {
            self.correct_view_of_us(from, seen);
        }

        let is_new = !self.live.contains_key(&from.node());
        let is_live = self.learn(from);
        if !is_live {
            self.ask_to_renew(from);
            return;
        }

        if is_new {
            self.membership.ask_for_members(self.now, from);
        }
        if wants_reply {
            self.reply_with_hello(from, false);
        }
    }

    /// Corrects a sender that knows a later identity of this node, or thinks that this node is down or suspect.
    fn correct_view_of_us(&mut self, from: &Identity, seen: MemberStatus) {
        let me = self.membership.me();
        if seen.node != me.node() {
            return;
        }

        let is_current = seen.epoch == me.epoch;
        if seen.epoch > me.epoch || (is_current && seen.state == MemberState::Down) {
            self.renew_beyond(seen.epoch);
        } else if is_current && seen.state == MemberState::Suspect {
            self.membership.refute(self.now, from, seen.incarnation);
        }
    }

    /// Records that a node was heard from. Returns whether it is now a live member with exactly this identity.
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
                MemberEvent::Renamed(identity) => self.update_identity(identity),
            }
        }
        let packets = std::mem::take(&mut self.membership.packets);
        self.out.extend(packets.into_iter().map(|(to, bytes)| Output::Datagram { to, bytes }));
    }

    /// Starts replicating with a member that has come up.
    fn up(&mut self, identity: Identity) {
        let node = identity.node();
        self.ledger.add_reader(node);
        // Tell the member which version of its records we have. We drop a member's records when we consider it down,
        // and the member may not know that it has to resend them.
        self.acknowledge.insert(node);

        // The first member starts the anti-entropy rounds, at a random offset.
        if self.digest_at.is_none() {
            let period = u64::try_from(self.timings.anti_entropy.as_nanos()).unwrap_or(u64::MAX);
            self.digest_at = Some(self.now.plus(Duration::from_nanos(self.choices.below(period))));
        }

        if let Some(missing) = self.missing.remove(&node) {
            // The member was declared down, but showed before its deadline that it is alive. Restore it without
            // reporting a `Down` event.
            self.live.insert(node, missing.identity);
            return self.update_identity(identity);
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
            self.missing.insert(node, MissingMember { deadline: self.now.plus(self.timings.objection), identity });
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

    fn update_identity(&mut self, identity: Identity) {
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

    /// Sends a `Hello` to some of the nodes that should be live members but aren't: the seeds (initial contacts for
    /// joining), and members that are down.
    fn greet(&mut self) {
        let mut targets: BTreeMap<SocketAddr, Option<NodeId>> = BTreeMap::new();
        for addr in &self.seeds {
            let answered = self.answered.get(addr).is_some_and(|node| self.live.contains_key(node));
            if !answered && !self.has_live_member_at(*addr) {
                targets.insert(*addr, None);
            }
        }

        // If a seed address also belongs to a member that is down, treat the address as that member's rather than as a
        // seed. The `Hello` then tells the member that it is considered down.
        for identity in self.membership.down() {
            if !self.has_live_member_at(identity.peer.addr) {
                targets.insert(identity.peer.addr, Some(identity.node()));
            }
        }

        self.greet_at = (!targets.is_empty()).then(|| self.now.plus(self.timings.join));
        for (addr, node) in self.choose(targets.into_iter().collect(), MAX_HELLOS_PER_ROUND) {
            let you = node.and_then(|node| self.membership.status(node));
            if let Some(payload) = self.encode(Body::Hello { you, answer: true }) {
                self.out.push_back(Output::Datagram { to: addr, bytes: payload });
            }
        }
    }

    fn has_live_member_at(&self, addr: SocketAddr) -> bool {
        self.live.values().any(|identity| identity.peer.addr == addr)
    }

    /// Tells a node that isn't a live member our view of it, so that it replies with a renewed identity.
    fn ask_to_renew(&mut self, node: &Identity) {
        self.reply_with_hello(node, true);
    }

    /// Replies to the node `to` with a `Hello` that carries our view of that node's state. Replies are rate-limited.
    fn reply_with_hello(&mut self, to: &Identity, answer: bool) {
        if !self.reply_limit.admit(self.now) {
            return;
        }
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
        for (owner, changes) in swept {
            self.announce(owner, changes);
        }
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
