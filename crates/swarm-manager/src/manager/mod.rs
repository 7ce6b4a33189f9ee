//! A complete manager behind one sans-I/O interface: the store, a Raft member and, on the leader, the control plane
//! components.
//!
//! The caller (a node's event loop or the simulator) passes in messages, requests and time. After each call it drains
//! [`Manager::poll_output`], which yields disk writes ([`Output::Persist`], acknowledged with [`Manager::persisted`]),
//! outgoing messages, responses and applied changes. [`Manager::poll_timeout`] says when to call [`Manager::tick`]
//! next.
//!
//! Every manager applies the log, but only the leader runs components, accepts writes and talks to agents. The caller
//! handles sockets, certificates, disks and forwarding requests to the leader.

mod components;
mod in_flight;
mod initial_networks;
mod keys;
mod members;
#[cfg(test)]
mod partition_tests;
mod requests;
mod roles;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use swarm_types::*;

use crate::consensus::{Committed, Consensus, ConsensusError, Member, PersistedState, RecoveredState, SnapshotData};
use crate::control_api::{self, ControlError, ControlErrorKind, ControlRequest, ControlResponse};
use crate::dispatcher::AgentNode;
use crate::store::{Applied, Event, Proposal, ProposalId, Store, StoreAction};
use components::Components;
use in_flight::{InFlight, Pending, Proposer};
use members::{MemberChange, MemberChanges};
use roles::Leaving;

pub use crate::consensus::Persist;
pub use keys::{KEY_BYTES, KEY_ROTATION, KEY_SUBSYSTEMS, first_network_keys};

/// The length of a Raft tick. Docker's default heartbeat interval (1 tick) and election timeout (10 ticks) assume
/// one-second ticks.
pub const TICK: Duration = Duration::from_secs(1);

/// How far apart the managers of a lab may start on a busy machine. Shorter ticks don't make them start any faster.
const BOOT_SPREAD: Duration = Duration::from_secs(3);

/// A manager's identity and settings.
#[derive(Debug, Clone)]
pub struct ManagerConfig {
    /// The manager's nonzero Raft ID. The leader chooses it when adding the manager, and the first manager chooses its
    /// own.
    pub raft_id: u64,
    /// The manager's node ID.
    pub node_id: NodeId,
    /// The Raft settings, read at startup.
    pub raft: RaftSpec,
    /// The seed for IDs, jitter and election timeouts. A real node uses fresh entropy.
    pub seed: u64,
}

/// A request ID, unique within this manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A successful response to a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The response to [`Manager::control`].
    Control(ControlResponse),
    /// The response to [`Manager::write`], sent once the write is applied.
    Written,
    /// The response to [`Manager::add_member`].
    Member {
        /// The new member's Raft ID.
        raft_id: u64,
        /// All members by Raft ID.
        members: BTreeMap<u64, Member>,
    },
}

/// An action or notification for the caller.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Write this to disk, then call [`Manager::persisted`] with its number. Writes must be done in order.
    Persist(Persist),
    /// Send a message to another manager, and call [`Manager::unreachable`] if that fails.
    SendRaft {
        /// The recipient's Raft ID.
        to: u64,
        /// The recipient's node ID and address. `None` if the recipient was just removed from the Raft group, in which
        /// case the caller may drop the message.
        member: Option<Member>,
        /// The message.
        bytes: Vec<u8>,
    },
    /// Send a message to an agent, or drop it if the agent isn't connected.
    SendAgent {
        /// The agent's node.
        node: NodeId,
        /// The message.
        message: DispatcherMessage,
    },
    /// A request has completed.
    Answered {
        /// The request's ID.
        request: RequestId,
        /// The result.
        answer: Result<Answer, ControlError>,
    },
    /// Changes were applied to the store.
    Applied(Vec<Event>),
    /// The whole store was replaced by a snapshot, so any state derived from it must be rebuilt.
    Replaced,
    /// Leadership changed.
    Leader {
        /// The leader, if known.
        leader: Option<Member>,
        /// Whether this manager is the leader and has started its components.
        this: bool,
    },
    /// This manager is no longer a member of the Raft group.
    Removed,
    /// The network keys are due for rotation. Call [`Manager::rotate_network_keys`].
    RotateNetworkKeys,
}

/// A swarm manager. See the module documentation.
pub struct Manager {
    config: ManagerConfig,
    consensus: Consensus,
    store: Store,
    ids: IdSource,
    next_serial: u64,
    next_request: u64,
    next_tick: Timestamp,
    tick: Duration,
    components: Components,
    in_flight: InFlight,
    // The cached result of working out which Raft members to remove. It is set only when no other role changes are
    // pending, and is reset to `None` whenever a node or a member changes.
    cached_removals: Option<Leaving>,
    keys_due: Timestamp,
    // The term in which this manager started its components as the leader.
    leading: Option<u64>,
    announced: Option<Leadership>,
    // Queued write requests from users.
    writes: VecDeque<(RequestId, Box<ControlRequest>)>,
    member_changes: MemberChanges,
    outputs: VecDeque<Output>,
}

/// The contents of an [`Output::Leader`].
#[derive(Clone, PartialEq)]
struct Leadership {
    leader: Option<Member>,
    is_this_manager: bool,
}

impl Manager {
    /// Returns the initial disk state of a new swarm's first manager: the cluster, the manager's own `node` and the
    /// initial networks.
    pub fn bootstrap_state(
        now: Timestamp,
        config: &ManagerConfig,
        addr: String,
        cluster: Cluster,
        node: Node,
    ) -> Result<PersistedState, ConsensusError> {
        let mut actions =
            vec![StoreAction::Create(Object::Cluster(cluster.into())), StoreAction::Create(Object::Node(node.into()))];
        // Use a different seed so that these IDs don't collide with IDs that the manager generates later.
        let mut ids = IdSource::from_seed(config.seed.rotate_left(32) ^ now.as_nanos() as u64);
        actions.extend(initial_networks::initial_networks(&mut ids));

        let mut store = Store::default();
        let id = ProposalId { proposer: config.raft_id, serial: 0 };
        store.apply(crate::consensus::FIRST_INDEX, Proposal { id, now, atomic: true, actions });

        let members = BTreeMap::from([(config.raft_id, Member { node_id: config.node_id, addr })]);
        let data = SnapshotData { members, store: store.snapshot(), ..SnapshotData::default() };
        Consensus::bootstrap_state(config.raft_id, &data)
    }

    /// Converts a member's on-disk `state` into the state of a single-manager cluster, for `--force-new-cluster`. The
    /// new cluster keeps all objects and uses `spec` as its settings. Its only Raft member is this manager, with the
    /// address `addr`.
    pub fn state_of_one(
        now: Timestamp,
        config: &ManagerConfig,
        addr: String,
        spec: &ClusterSpec,
        state: &PersistedState,
    ) -> Result<PersistedState, ConsensusError> {
        let mut recovered = RecoveredState::read(state)?;
        let mut store = Store::restore(std::mem::take(&mut recovered.store));
        for (index, proposal) in std::mem::take(&mut recovered.proposals) {
            store.apply(index, proposal);
        }

        // Apply the new settings as one more entry.
        let mut actions = Vec::new();
        if let Some(cluster) = store.cluster().filter(|cluster| cluster.spec != *spec) {
            let mut cluster = Cluster::clone(cluster);
            cluster.spec = spec.clone();
            if !spec.auto_lock_managers {
                cluster.unlock_key = None;
            }
            actions.push(StoreAction::Update(Object::Cluster(cluster.into())));
        }
        let id = ProposalId { proposer: config.raft_id, serial: u64::try_from(now.as_nanos()).unwrap_or(0) };
        store.apply(recovered.next_index(), Proposal { id, now, atomic: true, actions });

        recovered.state_of_one(config.raft_id, Member { node_id: config.node_id, addr }, store.snapshot())
    }

    /// Creates a manager from its persisted state. With an empty state, the manager waits for the leader to add it with
    /// [`Manager::add_member`], which also assigns its Raft ID.
    pub fn new(now: Timestamp, config: ManagerConfig, state: PersistedState) -> Result<Self, ConsensusError> {
        let mut ids = IdSource::from_seed(config.seed);
        let consensus = Consensus::new(config.raft_id, &config.raft, ids.next_u64(), state)?;
        let components = Components::new(&mut ids);

        let mut manager = Self {
            consensus,
            store: Store::default(),
            // Start the proposal serial numbers at the current time in nanoseconds. They then keep increasing across
            // restarts, because a manager never makes more than one proposal per nanosecond.
            next_serial: u64::try_from(now.as_nanos()).unwrap_or(0),
            next_request: 1,
            next_tick: now.plus(TICK),
            tick: TICK,
            ids,
            components,
            in_flight: InFlight::default(),
            cached_removals: None,
            keys_due: now,
            leading: None,
            announced: None,
            writes: VecDeque::new(),
            member_changes: MemberChanges::default(),
            outputs: VecDeque::new(),
            config,
        };
        manager.run(now)?;
        Ok(manager)
    }

    /// Sets the length of a Raft tick, overriding [`TICK`]. All members of a group must use the same value.
    pub fn set_tick(&mut self, now: Timestamp, tick: Duration) {
        self.tick = tick;
        self.next_tick = now.plus(tick);
        if tick < TICK && !tick.is_zero() {
            self.consensus.extend_head_start(BOOT_SPREAD.div_duration_f64(tick) as usize);
        }
    }

    /// Limits the tasks that this manager assigns to each node. Call this right after [`Manager::new`].
    ///
    /// A service that asks for more than all nodes can run gets one more task than fits. That task stays pending and
    /// gives the reason.
    pub fn limit_tasks(&mut self, per_node: u32) {
        self.components.iter_mut().for_each(|component| component.limit_tasks(per_node));
    }

    /// Returns the store, which reflects the log entries that this manager has applied.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns this manager's Raft ID.
    pub fn raft_id(&self) -> u64 {
        self.config.raft_id
    }

    /// Returns whether this manager is the leader and has started its components.
    pub fn is_leader(&self) -> bool {
        self.leading.is_some()
    }

    /// Returns whether this manager is asking the others to elect it.
    pub fn is_candidate(&self) -> bool {
        self.consensus.is_candidate()
    }

    /// Returns the current Raft term.
    pub fn term(&self) -> u64 {
        self.consensus.term()
    }

    /// Returns whether an error has stopped this manager for good. Other errors reject only the input that caused them.
    pub fn has_failed(&self) -> bool {
        self.consensus.check_running().is_err()
    }

    /// Returns the leader, if known.
    pub fn leader(&self) -> Option<&Member> {
        self.consensus.leader().and_then(|id| self.consensus.members().get(&id))
    }

    /// Returns the members of the Raft group by Raft ID.
    pub fn members(&self) -> &BTreeMap<u64, Member> {
        self.consensus.members()
    }

    /// Returns whether `raft_id` is a former member that was dropped by `--force-new-cluster`.
    pub fn has_left_behind(&self, raft_id: u64) -> bool {
        self.consensus.has_left_behind(raft_id)
    }

    /// Returns this manager's view of each member's status by node ID, as shown by `docker node ls`.
    pub fn manager_statuses(&self) -> BTreeMap<NodeId, ManagerStatus> {
        let mut statuses = BTreeMap::new();
        for (raft_id, member) in self.consensus.members() {
            let reachability = match self.consensus.recently_active(*raft_id) {
                Some(true) => Reachability::Reachable,
                Some(false) => Reachability::Unreachable,
                None => Reachability::Unknown,
            };
            let leader = self.consensus.leader() == Some(*raft_id);
            let status = ManagerStatus { raft_id: *raft_id, addr: member.addr.clone(), leader, reachability };
            statuses.insert(member.node_id, status);
        }
        statuses
    }

    /// Returns the next output, if any.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when to call [`Manager::tick`] next.
    pub fn poll_timeout(&self) -> Timestamp {
        if !self.is_leader() {
            return self.next_tick;
        }
        let timeouts = self.components.iter().filter_map(|component| component.poll_timeout());
        timeouts.chain([self.keys_due]).fold(self.next_tick, Ord::min)
    }

    /// Advances time to `now` and runs any timers that are due.
    pub fn tick(&mut self, now: Timestamp) -> Result<(), ConsensusError> {
        while self.next_tick <= now {
            self.consensus.tick()?;
            let isolated_for = self.tick * self.consensus.ticks_without_quorum();
            self.components.dispatcher.allow_for_isolation(now, isolated_for, &self.store);

            // Skip the ticks missed during a long pause, for example while a laptop was suspended. Running all of them
            // now would trigger an election even though no member was down.
            self.next_tick = self.next_tick.plus(self.tick);
            if self.next_tick <= now {
                self.next_tick = now.plus(self.tick);
            }
        }

        self.request_key_rotation(now);
        if self.leading.is_some() {
            for component in self.components.iter_mut() {
                if component.poll_timeout().is_some_and(|at| at <= now) {
                    component.tick(now, &self.store);
                }
            }
        }

        self.run(now)
    }

    /// Shifts pending deadlines after the clock was adjusted by `offset_nanos`, so that their remaining time is
    /// unchanged. Later calls must use the adjusted clock.
    pub fn clock_set(&mut self, offset_nanos: i64) {
        for at in [&mut self.next_tick, &mut self.keys_due] {
            *at = at.moved(offset_nanos);
        }
        self.components.iter_mut().for_each(|component| component.clock_set(offset_nanos));
    }

    /// Reports that this process has stood still for `stall`. That time doesn't count towards the nodes' heartbeat timeouts,
    /// or towards the monitoring period of an update. Call it before any other input.
    pub fn stalled(&mut self, now: Timestamp, stall: Duration) {
        self.components.iter_mut().for_each(|component| component.stalled(now, stall));
    }

    /// Handles a Raft message from another manager. The caller must have authenticated the sender.
    pub fn handle_raft(&mut self, now: Timestamp, bytes: &[u8]) -> Result<(), ConsensusError> {
        self.consensus.step(bytes)?;
        self.run(now)
    }

    /// Reports that a message to a member wasn't delivered.
    pub fn unreachable(&mut self, raft_id: u64) {
        self.consensus.unreachable(raft_id);
    }

    /// Reports that write `number` and all earlier writes are on disk.
    pub fn persisted(&mut self, now: Timestamp, number: u64) -> Result<(), ConsensusError> {
        self.consensus.persisted(number)?;
        self.run(now)
    }

    /// Handles a message from an authenticated agent. If this manager isn't the leader, it responds with
    /// [`DispatcherMessage::SessionInvalid`], which names the leader.
    pub fn handle_agent(
        &mut self,
        now: Timestamp,
        from: &AgentNode,
        message: AgentMessage,
    ) -> Result<(), ConsensusError> {
        self.components.dispatcher.handle_agent(now, from, message, &self.store);
        self.run(now)
    }

    /// Writes to the store atomically on behalf of the caller, for example to record a new or renewed certificate.
    pub fn write(&mut self, now: Timestamp, actions: Vec<StoreAction>) -> Result<RequestId, ConsensusError> {
        let id = self.request_id();
        if self.leading.is_none() {
            self.answer(id, Err(not_leader()));
            return Ok(id);
        }
        self.request(now, id, actions, Pending::Applied);
        self.run(now)?;
        Ok(id)
    }

    /// Adds a node to the Raft group, or responds with its Raft ID if it is already a member. The node must have the
    /// manager role and should be listening on `addr`.
    pub fn add_member(&mut self, now: Timestamp, node_id: NodeId, addr: String) -> Result<RequestId, ConsensusError> {
        let id = self.request_id();
        if self.leading.is_none() {
            self.answer(id, Err(not_leader()));
            return Ok(id);
        }
        let raft_id = self.ids.next_u64().max(1);
        let member = Some(Member { node_id, addr });
        self.member_changes.waiting.push_back(MemberChange { request: Some(id), raft_id, member });
        self.run(now)?;
        Ok(id)
    }

    fn request_id(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    fn answer(&mut self, request: RequestId, answer: Result<Answer, ControlError>) {
        self.outputs.push_back(Output::Answered { request, answer });
    }

    fn request(
        &mut self,
        now: Timestamp,
        id: RequestId,
        actions: Vec<StoreAction>,
        pending: Pending,
    ) -> Option<ProposalId> {
        let proposal = self.propose(now, actions, true);
        match proposal {
            Some(proposal) => self.in_flight.answers(proposal, id, pending),
            None => self.answer(id, Err(not_leader())),
        }
        proposal
    }

    fn next_proposal(&mut self) -> ProposalId {
        self.next_serial += 1;
        ProposalId { proposer: self.config.raft_id, serial: self.next_serial }
    }

    /// Proposes actions. Returns `None` if Raft isn't accepting proposals, as during a leadership transfer.
    fn propose(&mut self, now: Timestamp, actions: Vec<StoreAction>, atomic: bool) -> Option<ProposalId> {
        let id = self.next_proposal();
        self.consensus.propose(Proposal { id, now, atomic, actions }).ok().map(|()| id)
    }

    /// Proposes a non-atomic batch of actions on behalf of `proposer`. Returns `false` if the batch is empty or Raft
    /// isn't accepting proposals. A batch that wasn't accepted isn't queued, because the proposer recomputes it later.
    fn propose_for(&mut self, proposer: Proposer, now: Timestamp, actions: Vec<StoreAction>) -> bool {
        if actions.is_empty() {
            return false;
        }
        let Some(id) = self.propose(now, actions, false) else { return false };
        self.in_flight.insert(proposer, id);
        true
    }

    /// Applies committed entries and polls the components until there is no more work.
    fn run(&mut self, now: Timestamp) -> Result<(), ConsensusError> {
        loop {
            self.consensus.check_running()?;
            while let Some(committed) = self.consensus.poll_committed() {
                self.apply(now, committed);
            }
            if self.consensus.wants_snapshot() || self.consensus.log_outgrew_store(self.store.tasks().len()) {
                self.consensus.snapshot(self.store.snapshot())?;
            }

            self.follow_leadership();
            if !self.drive(now)? {
                break;
            }
        }

        // Hand the resulting messages and disk writes to the caller.
        while let Some((node, message)) = self.components.dispatcher.poll_message() {
            self.outputs.push_back(Output::SendAgent { node, message });
        }
        while let Some(persist) = self.consensus.poll_persist() {
            self.outputs.push_back(Output::Persist(persist));
        }
        while let Some((to, bytes)) = self.consensus.poll_message() {
            let member = self.consensus.members().get(&to).cloned();
            self.outputs.push_back(Output::SendRaft { to, member, bytes });
        }
        Ok(())
    }

    fn apply(&mut self, now: Timestamp, committed: Committed) {
        match committed {
            Committed::Proposal { index, proposal } => self.apply_proposal(now, index, *proposal),
            Committed::TermBegan { term } => {
                if self.consensus.is_leader() && self.consensus.term() == term && self.leading != Some(term) {
                    self.start_leading(now, term);
                }
            }
            Committed::Members { serial, raft_id, member } => {
                self.cached_removals = None;
                self.member_changed(ProposalId { proposer: self.config.raft_id, serial }, raft_id);
                let was_removed = member.is_none();
                if was_removed && raft_id == self.config.raft_id {
                    self.outputs.push_back(Output::Removed);
                }
            }
            Committed::Snapshot(data) => {
                self.store = Store::restore(data.store);
                self.cached_removals = None;
                self.outputs.push_back(Output::Replaced);
            }
        }
    }

    fn apply_proposal(&mut self, now: Timestamp, index: u64, proposal: Proposal) {
        let id = proposal.id;
        let applied = self.store.apply(index, proposal);
        self.settle(id, &applied);

        if self.is_leader() {
            for event in &applied.events {
                for component in self.components.iter_mut() {
                    component.handle(now, event, &self.store);
                }
            }
        }

        // Refresh the state that is derived from the cluster and from the nodes.
        let cluster_changed = applied.events.iter().any(|event| matches!(event.object(), Object::Cluster(_)));
        if cluster_changed && let Some(cluster) = self.store.cluster() {
            self.consensus.configure(&cluster.spec.raft);
        }
        if applied.events.iter().any(|event| matches!(event.object(), Object::Node(_))) {
            self.cached_removals = None;
        }

        if !applied.events.is_empty() {
            self.outputs.push_back(Output::Applied(applied.events));
        }
    }

    fn start_leading(&mut self, now: Timestamp, term: u64) {
        // Fail any requests that are left from an earlier term.
        self.step_down();

        self.leading = Some(term);
        self.cached_removals = None;
        self.plan_key_rotation(now);
        for component in self.components.iter_mut() {
            component.start(now, &self.store);
        }
    }

    /// Reports the outcome of a proposal to its proposer.
    fn settle(&mut self, id: ProposalId, applied: &Applied) {
        if let Some((request, pending)) = self.in_flight.settled(id) {
            let answer = match (applied.refused.first(), pending) {
                (Some((_, refused)), Pending::Control { request, .. }) => Err(control_api::refusal(&request, refused)),
                (Some((_, refused)), Pending::Applied) => {
                    Err(ControlError::new(ControlErrorKind::Internal, refused.to_string()))
                }
                (None, Pending::Control { response, .. }) => Ok(Answer::Control(response)),
                (None, Pending::Applied) => Ok(Answer::Written),
            };
            self.answer(request, answer);
        }
    }

    /// Fails all pending requests after this manager has lost leadership.
    fn step_down(&mut self) {
        self.leading = None;
        // Fail the pending requests, because this manager can no longer tell whether their proposals will be committed.
        let changes = std::mem::take(&mut self.member_changes).waiting;
        for request in self.in_flight.clear().chain(changes.into_iter().filter_map(|change| change.request)) {
            self.answer(request, Err(lost_leadership()));
        }
        for (request, _) in std::mem::take(&mut self.writes) {
            self.answer(request, Err(not_leader()));
        }
    }

    /// Detects and announces leadership changes.
    fn follow_leadership(&mut self) {
        if self.leading.is_some_and(|term| !self.consensus.is_leader() || self.consensus.term() != term) {
            self.step_down();
        }

        let current = Leadership { leader: self.leader().cloned(), is_this_manager: self.is_leader() };
        if self.announced.as_ref() == Some(&current) {
            return;
        }

        self.announced = Some(current.clone());
        if !current.is_this_manager {
            self.components.dispatcher.stop(current.leader.clone());
        }
        self.outputs.push_back(Output::Leader { leader: current.leader, this: current.is_this_manager });
    }

    /// Polls every proposer that has no proposal in flight. Returns whether anything was proposed.
    fn drive(&mut self, now: Timestamp) -> Result<bool, ConsensusError> {
        if self.leading.is_none() {
            return Ok(false);
        }

        let mut proposed = self.process_writes(now);

        // Nothing is applied between these calls, so all components see the same store.
        let mut decided = Vec::new();
        for (index, component) in self.components.iter_mut().enumerate() {
            let proposer = Proposer::Component(index);
            if !self.in_flight.has(proposer) {
                decided.push((proposer, component.poll_actions(now, &self.store)));
            }
        }
        for (proposer, actions) in decided {
            proposed |= self.propose_for(proposer, now, actions);
        }

        proposed |= self.reconcile_roles(now)?;
        proposed |= self.change_members()?;
        Ok(proposed)
    }
}

fn not_leader() -> ControlError {
    ControlError::new(ControlErrorKind::Unavailable, NO_LEADER)
}

fn lost_leadership() -> ControlError {
    let message = "rpc error: code = Unavailable desc = leadership changed while the request was in progress; check whether it took effect before retrying";
    ControlError::new(ControlErrorKind::Unavailable, message)
}

/// Docker's error message for a swarm that has no leader.
pub const NO_LEADER: &str = "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";
