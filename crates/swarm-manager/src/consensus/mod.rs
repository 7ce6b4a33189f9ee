//! Log replication with the `raft` crate (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"),
//! driven sans-I/O: time comes in as ticks, and messages and disk writes go out as data.
//!
//! The I/O layer writes each [`Persist`] to disk in order and then calls [`Consensus::persisted`]. Only then are
//! dependent messages sent and the entries counted as stored on this member. This module doesn't interpret entries (see
//! [`crate::store`]) and doesn't define the wire or disk formats.

mod confirm;
mod contact;
mod log;
mod persisted;
mod recovery;
mod restart;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot};
use raft::{Config, RawNode, StateRole};
use serde::{Deserialize, Serialize};
use swarm_types::{IdSource, ManagerPeer, RaftSpec};

use crate::store::{Proposal, StoreSnapshot};
use confirm::Confirmation;
use log::{Log, Position};
pub use persisted::{Persist, PersistedEntry, PersistedHardState, PersistedSnapshot, PersistedState};
pub use recovery::RecoveredState;

/// The former name of [`RecoveredState`].
#[deprecated(since = "0.2.0", note = "renamed to `RecoveredState`")]
pub type Remains = RecoveredState;

/// A member of the Raft group.
pub type Member = ManagerPeer;

/// The contents of a snapshot.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct SnapshotData {
    /// The members by Raft ID.
    pub members: BTreeMap<u64, Member>,
    /// The Raft IDs of former members that were dropped by `--force-new-cluster`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub left_behind: BTreeSet<u64>,
    /// All objects in the store.
    pub store: StoreSnapshot,
}

/// A committed change for a member to apply, in log order.
#[derive(Debug, Clone, PartialEq)]
pub enum Committed {
    /// A proposal.
    Proposal {
        /// The proposal's index in the log.
        index: u64,
        /// The proposal.
        proposal: Box<Proposal>,
    },
    /// A new leader's empty entry was committed, so all entries from earlier terms have been applied.
    TermBegan {
        /// The term.
        term: u64,
    },
    /// The group's membership changed.
    Members {
        /// The serial number that was passed to [`Consensus::propose_member`].
        serial: u64,
        /// The Raft ID of the member that was added or removed.
        raft_id: u64,
        /// The added member, or `None` if it was removed.
        member: Option<Member>,
    },
    /// A snapshot that replaces all earlier state.
    Snapshot(Box<SnapshotData>),
}

/// An error from the Raft layer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConsensusError {
    /// Raft data couldn't be decoded.
    #[error(
        "the Raft {what} at index {index} cannot be decoded: {reason}; restore this manager from a backup, or remove it and rejoin the swarm"
    )]
    Decode {
        /// The kind of data, such as `snapshot` or `entry`.
        what: &'static str,
        /// The log index of the data.
        index: u64,
        /// The decoder's error message.
        reason: String,
    },
    /// This member's disk is missing log entries that the member once acknowledged. The member must stop participating
    /// in Raft, because it has also lost the record of its votes and could vote twice in one term. Raft requires both
    /// the log and the votes to be on stable storage (Ongaro and Ousterhout, section 5.2).
    #[error(
        "this manager's Raft log ends at entry {last}, but it previously acknowledged entry {committed}: its disk is \
         damaged or was restored from an older copy. Run \"docker node demote\" and then \"docker node promote\" \
         on another manager to rebuild the log"
    )]
    Forgotten {
        /// The index of the last entry in this member's log.
        last: u64,
        /// The index of an entry that, according to the leader, this member once had.
        committed: u64,
    },
    /// The `raft` crate returned an error.
    #[error("raft: {0}")]
    Raft(String),
    /// This member isn't the leader, so the request must go to the leader.
    #[error("this manager is not the leader")]
    NotLeader,
}

/// One member of the Raft group.
pub struct Consensus {
    raw: RawNode<Log>,
    members: BTreeMap<u64, Member>,
    left_behind: BTreeSet<u64>,
    ids: IdSource,
    timeout_of: Option<(u64, StateRole)>,
    timeout: usize,
    /// The number of ticks left during which this member may start an election without waiting for the election
    /// timeout. See [`Self::campaign_early`].
    early_campaign_ticks: usize,
    /// The number of ticks left of the former leader's extra time. See [`Self::extend_head_start`].
    head_start_ticks: usize,
    applied: Position,
    // The proposals that this member made, with their terms, by log index. Keeping them avoids decoding their log
    // entries when they are committed.
    proposed: BTreeMap<u64, (u64, Box<Proposal>)>,
    snapshot_interval: u64,
    // The memory used by the entries that were applied since the last snapshot.
    bytes_since_snapshot: usize,
    old_snapshots: u64,
    keep_entries: u64,
    messages: VecDeque<(u64, Vec<u8>)>,
    committed: VecDeque<Committed>,
    persist: VecDeque<Persist>,
    // Messages that are waiting for a disk write to complete, grouped by the sequence number of that write.
    held: VecDeque<(u64, Vec<Message>)>,
    // For each member that hasn't acknowledged a snapshot, the number of ticks since the snapshot was sent.
    snapshots_sent: BTreeMap<u64, usize>,
    // The sequence number of the pending disk write that contains a snapshot received from the leader.
    snapshot_unwritten: Option<u64>,
    // A locally created snapshot to include in the next write.
    local_snapshot: Option<PersistedSnapshot>,
    confirmation: Option<Confirmation>,
    // On the leader, the number of ticks since each other member's last message.
    silent_ticks: BTreeMap<u64, u32>,
    // On the leader, the members that have responded to it within the last election timeout.
    responsive: BTreeSet<u64>,
    // The error that stopped this member. See `check_running`.
    failure: Option<ConsensusError>,
}

/// The maximum size of a Raft message, which limits how many entries are batched.
pub const MAX_MESSAGE_BYTES: u64 = 1024 * 1024;

/// The log may use this much memory before its size triggers a snapshot. Waiting for Docker's 10,000 entries would let
/// a crash loop take several times the memory of an idle manager.
const MIN_LOG_BYTES: usize = 1024 * 1024;

/// The approximate size of a task in a snapshot.
const TASK_BYTES: usize = 2048;

/// The messages that members send each other. Proposals, reads and leadership transfers start on the leader, so a peer
/// never forwards them. A forwarded proposal would reach the log without being validated.
const PEER_MESSAGES: [MessageType; 10] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgTimeoutNow,
];

/// The first log index. A new swarm's initial state is stored as a snapshot at this index, so a new member always
/// receives a snapshot first.
pub const FIRST_INDEX: u64 = 1;

impl Consensus {
    /// Returns the first manager's initial state: a single-member group that holds `data`.
    pub fn bootstrap_state(raft_id: u64, data: &SnapshotData) -> Result<PersistedState, ConsensusError> {
        Self::state_of_one(raft_id, Position { index: FIRST_INDEX, term: 1 }, data)
    }

    fn state_of_one(
        raft_id: u64,
        Position { index, term }: Position,
        data: &SnapshotData,
    ) -> Result<PersistedState, ConsensusError> {
        let conf = ConfState { voters: vec![raft_id], ..ConfState::default() };
        let snapshot = encode_snapshot(index, term, conf, data)?;
        let snapshot = persisted_snapshot(&snapshot, true, index)?;
        let hard_state = PersistedHardState { term, vote: 0, commit: index };
        Ok(PersistedState { snapshot: Some(snapshot), entries: Vec::new(), hard_state })
    }

    /// Creates a member from its persisted state. With an empty state, the member waits for the leader to add it.
    /// `seed` determines the election timeouts.
    pub fn new(raft_id: u64, spec: &RaftSpec, seed: u64, state: PersistedState) -> Result<Self, ConsensusError> {
        let mut log = Log::default();
        log.hard_state.term = state.hard_state.term;
        log.hard_state.vote = state.hard_state.vote;
        log.hard_state.commit = state.hard_state.commit;

        // Restore the snapshot, then the entries that follow it.
        let mut members = BTreeMap::new();
        let mut left_behind = BTreeSet::new();
        let mut applied = Position::default();
        let mut committed = VecDeque::new();
        if let Some(persisted) = &state.snapshot {
            let snapshot = parse::<Snapshot>("snapshot", persisted.index, &persisted.bytes)?;
            let data: SnapshotData = decode("snapshot", persisted.index, &snapshot.data)?;
            members.clone_from(&data.members);
            left_behind.clone_from(&data.left_behind);
            applied = Position { index: persisted.index, term: persisted.term };
            committed.push_back(Committed::Snapshot(Box::new(data)));
            log.reset_to(snapshot);
        }
        restore_entries(&mut log, &state, applied.index)?;

        let config = raft_config(raft_id, spec, applied.index);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut raw = RawNode::new(&config, log, &logger).map_err(raft_error)?;

        let voters = raw.store().conf_state.voters.clone();
        // For its first election timeout, a voter with peers may start an election early (see `campaign_early`).
        let is_voter_with_peers = voters.len() > 1 && voters.contains(&raft_id);
        let early_campaign_ticks = if is_voter_with_peers { config.election_tick } else { 0 };
        if voters == [raft_id] {
            // A member that is the only voter can elect itself immediately, without waiting for an election timeout.
            raw.campaign().map_err(raft_error)?;
        }

        let mut consensus = Self {
            raw,
            members,
            left_behind,
            ids: IdSource::from_seed(seed),
            timeout_of: None,
            timeout: 0,
            early_campaign_ticks,
            head_start_ticks: 0,
            applied,
            proposed: BTreeMap::new(),
            snapshot_interval: spec.snapshot_interval.max(1),
            bytes_since_snapshot: 0,
            old_snapshots: spec.keep_old_snapshots,
            keep_entries: spec.log_entries_for_slow_followers,
            messages: VecDeque::new(),
            committed,
            persist: VecDeque::new(),
            held: VecDeque::new(),
            snapshots_sent: BTreeMap::new(),
            snapshot_unwritten: None,
            local_snapshot: None,
            confirmation: None,
            silent_ticks: BTreeMap::new(),
            responsive: BTreeSet::new(),
            failure: None,
        };
        consensus.advance()?;
        Ok(consensus)
    }

    /// Applies new Raft settings from `docker swarm update`. Changes to the heartbeat interval and election timeout
    /// take effect at the next restart.
    pub fn configure(&mut self, spec: &RaftSpec) {
        self.snapshot_interval = spec.snapshot_interval.max(1);
        self.old_snapshots = spec.keep_old_snapshots;
        self.keep_entries = spec.log_entries_for_slow_followers;
    }

    /// Returns this member's Raft ID.
    pub fn raft_id(&self) -> u64 {
        self.raw.raft.id
    }

    /// Returns whether this member is the leader.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns whether this member is asking the others for their votes.
    pub(crate) fn is_candidate(&self) -> bool {
        matches!(self.raw.raft.state, StateRole::PreCandidate | StateRole::Candidate)
    }

    /// Returns the leader's Raft ID, if known.
    pub fn leader(&self) -> Option<u64> {
        (self.raw.raft.leader_id != 0).then_some(self.raw.raft.leader_id)
    }

    /// Returns the current term.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Returns the members by Raft ID.
    pub fn members(&self) -> &BTreeMap<u64, Member> {
        &self.members
    }

    /// Returns whether `raft_id` is a former member that was dropped by `--force-new-cluster`.
    pub fn has_left_behind(&self, raft_id: u64) -> bool {
        self.left_behind.contains(&raft_id)
    }

    /// Advances time by one tick, which is one second on a real node.
    pub fn tick(&mut self) -> Result<(), ConsensusError> {
        self.check_running()?;
        if self.waits_for_former_leader() {
            return Ok(());
        }

        self.raw.tick();
        self.count_silence();
        self.campaign_early()?;
        self.retry_lost_snapshots();
        self.resend_confirmation();
        self.advance()
    }

    /// Handles a message from another member. A malformed message is rejected and changes nothing.
    pub fn step(&mut self, bytes: &[u8]) -> Result<(), ConsensusError> {
        self.check_running()?;
        let message = parse::<Message>("message", 0, bytes)?;
        // The `raft` crate takes a message without a term for one of its own.
        if !PEER_MESSAGES.contains(&message.get_msg_type()) || message.term == 0 || message.to != self.raft_id() {
            return Err(ConsensusError::Raft("unexpected message".to_owned()));
        }

        // A leader only sends a commit index that this member has acknowledged. If the index in a heartbeat is past the
        // end of the log, this member has lost data. Check for that here, because the `raft` crate would panic.
        let last = self.raw.raft.raft_log.last_index();
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat;
        if is_heartbeat && message.term >= self.raw.raft.term && message.commit > last {
            self.failure = Some(ConsensusError::Forgotten { last, committed: message.commit });
            return self.check_running();
        }

        self.record_confirmation(&message);
        self.record_contact(message.from, message.term);
        match self.raw.step(message) {
            Ok(()) | Err(raft::Error::StepPeerNotFound | raft::Error::ProposalDropped) => {}
            Err(error) => return Err(raft_error(error)),
        }
        self.advance()
    }

    /// Reports that a message to a member wasn't delivered. The leader then stops pipelining entries to that member,
    /// and resends any snapshot that the member hasn't acknowledged.
    pub fn unreachable(&mut self, raft_id: u64) {
        self.raw.report_unreachable(raft_id);
        if self.snapshots_sent.remove(&raft_id).is_some() {
            self.raw.report_snapshot(raft_id, raft::SnapshotStatus::Failure);
        }
    }

    /// Resends snapshots that go unacknowledged for an election timeout. The `raft` crate would otherwise wait forever.
    fn retry_lost_snapshots(&mut self) {
        let timeout_ticks = self.raw.raft.election_timeout();
        let raw = &mut self.raw;
        self.snapshots_sent.retain(|raft_id, ticks| {
            let waiting = raw.raft.prs().get(*raft_id).is_some_and(|p| p.state == raft::ProgressState::Snapshot);
            *ticks += 1;
            if waiting && *ticks > timeout_ticks {
                raw.report_snapshot(*raft_id, raft::SnapshotStatus::Failure);
            }
            waiting && *ticks <= timeout_ticks
        });
    }

    /// Proposes a change to the store. Fails unless this member is the leader.
    pub fn propose(&mut self, proposal: Proposal) -> Result<(), ConsensusError> {
        if !self.is_leader() {
            return Err(ConsensusError::NotLeader);
        }
        self.raw.propose(Vec::new(), encode(&proposal)?).map_err(raft_error)?;
        // The proposal is now the last entry in the log. Record its term so that we can tell if a later leader
        // overwrites the entry.
        let index = self.raw.raft.raft_log.last_index();
        self.proposed.insert(index, (self.term(), Box::new(proposal)));
        self.advance()
    }

    /// Proposes adding `member`, or removing `raft_id` if `member` is `None`.
    pub fn propose_member(&mut self, serial: u64, raft_id: u64, member: Option<&Member>) -> Result<(), ConsensusError> {
        if !self.is_leader() {
            return Err(ConsensusError::NotLeader);
        }
        let mut change = ConfChange { node_id: raft_id, id: serial, ..ConfChange::default() };
        change.set_change_type(if member.is_some() { ConfChangeType::AddNode } else { ConfChangeType::RemoveNode });
        if let Some(member) = member {
            change.set_context(encode(member)?.into());
        }
        self.raw.propose_conf_change(Vec::new(), change).map_err(raft_error)?;
        self.advance()
    }

    /// Transfers leadership to another member. Used before this member is removed.
    pub fn transfer_leader(&mut self, raft_id: u64) -> Result<(), ConsensusError> {
        self.raw.transfer_leader(raft_id);
        self.advance()
    }

    /// Reports that write `number` and all earlier writes are on disk.
    pub fn persisted(&mut self, number: u64) -> Result<(), ConsensusError> {
        self.check_running()?;
        self.raw.on_persist_ready(number);
        self.snapshot_unwritten = self.snapshot_unwritten.filter(|waiting| *waiting > number);

        while let Some((held, _)) = self.held.front()
            && *held <= number
        {
            if let Some((_, messages)) = self.held.pop_front() {
                self.send(messages);
            }
        }
        self.advance()
    }

    /// Returns the next disk write.
    pub fn poll_persist(&mut self) -> Option<Persist> {
        self.persist.pop_front()
    }

    /// Returns the next outgoing message and its recipient's Raft ID.
    pub fn poll_message(&mut self) -> Option<(u64, Vec<u8>)> {
        self.messages.pop_front()
    }

    /// Returns the next committed change to apply.
    pub fn poll_committed(&mut self) -> Option<Committed> {
        self.committed.pop_front()
    }

    /// Returns whether a snapshot is due, either because enough entries were applied or because a new member needs a
    /// snapshot.
    pub fn wants_snapshot(&self) -> bool {
        let last = self.raw.store().snapshot.get_metadata();
        let behind = self.applied.index.saturating_sub(last.index) >= self.snapshot_interval;
        // A follower only accepts a snapshot that lists it as a member.
        let newcomer = self.members.keys().any(|id| !last.get_conf_state().voters.contains(id));
        (behind || (newcomer && self.is_leader())) && self.committed.is_empty()
    }

    /// Returns whether the log has grown larger than a snapshot with `tasks` tasks would be. Comparing the two keeps the
    /// cost of snapshots proportional to the amount written.
    pub(crate) fn log_outgrew_store(&self, tasks: usize) -> bool {
        let snapshot_bytes = self.raw.store().snapshot.data.len().max(tasks.saturating_mul(TASK_BYTES));
        self.bytes_since_snapshot > snapshot_bytes.max(MIN_LOG_BYTES)
    }

    /// Creates a snapshot from `store`, which must include everything that `poll_committed` has returned.
    pub fn snapshot(&mut self, store: StoreSnapshot) -> Result<(), ConsensusError> {
        let Position { index, term } = self.applied;
        let data = SnapshotData { members: self.members.clone(), left_behind: self.left_behind.clone(), store };
        let conf = self.raw.raft.prs().conf().to_conf_state();
        let snapshot = encode_snapshot(index, term, conf, &data)?;

        let keep_after = index.saturating_sub(self.keep_entries);
        self.local_snapshot = Some(persisted_snapshot(&snapshot, false, keep_after)?);
        self.bytes_since_snapshot = 0;
        let log = self.raw.mut_store();
        log.snapshot = snapshot;
        log.compact(keep_after);
        self.advance()
    }

    /// Tells the `raft` crate which entries have been applied. Does nothing while a snapshot from the leader is still
    /// being written to disk.
    fn report_applied(&mut self) {
        if self.snapshot_unwritten.is_none() {
            self.raw.advance_apply_to(self.applied.index);
        }
    }

    /// Fails once this member has lost or couldn't decode part of the log. It must not continue, because its store
    /// would differ from the other members'.
    pub(crate) fn check_running(&self) -> Result<(), ConsensusError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Moves the `raft` crate's pending disk writes, messages and committed entries into this member's output queues.
    fn advance(&mut self) -> Result<(), ConsensusError> {
        self.check_running()?;
        // The crate hands over each batch only once, so an error in the middle of one is final.
        self.drain_ready().inspect_err(|error| self.failure = Some(error.clone()))
    }

    fn drain_ready(&mut self) -> Result<(), ConsensusError> {
        self.report_applied();
        self.pin_election_timeout();

        while self.raw.has_ready() || self.local_snapshot.is_some() {
            let mut ready = self.raw.ready();
            let number = ready.number();
            self.send(ready.take_messages());

            // The remaining messages may be sent only once this write is on disk.
            let persist = self.prepare_write(&mut ready)?;
            let committed = ready.take_committed_entries();
            self.held.push_back((number, ready.take_persisted_messages()));
            // Queue the write even if it is empty, so that `persisted` is called for every sequence number in order.
            self.persist.push_back(persist);
            self.raw.advance_append_async(ready);

            for entry in committed {
                self.commit(entry)?;
            }
            self.report_applied();
            self.pin_election_timeout();
        }
        Ok(())
    }

    /// Adds the snapshot, entries and hard state of `ready` to the in-memory log, and returns the matching disk write.
    fn prepare_write(&mut self, ready: &mut raft::Ready) -> Result<Persist, ConsensusError> {
        let number = ready.number();
        let sync = ready.must_sync();
        let mut persist = Persist { number, sync, old_snapshots: self.old_snapshots, ..Persist::default() };

        if !ready.snapshot().is_empty() {
            persist.snapshot = Some(self.install_snapshot(ready.snapshot().clone())?);
            self.snapshot_unwritten = Some(number);
        } else if let Some(local_snapshot) = self.local_snapshot.take() {
            persist.snapshot = Some(local_snapshot);
            persist.sync = true;
        }

        let entries = ready.take_entries();
        persist.entries = entries.iter().map(persisted_entry).collect::<Result<_, _>>()?;
        self.raw.mut_store().append(&entries);

        if let Some(state) = ready.hs() {
            self.raw.mut_store().hard_state = state.clone();
            persist.hard_state = Some(PersistedHardState { term: state.term, vote: state.vote, commit: state.commit });
        }
        Ok(persist)
    }

    /// Replaces this member's state with a snapshot from the leader, and returns the snapshot's disk form.
    fn install_snapshot(&mut self, snapshot: Snapshot) -> Result<PersistedSnapshot, ConsensusError> {
        let index = snapshot.get_metadata().index;
        let data: SnapshotData = decode("snapshot", index, &snapshot.data)?;

        self.members.clone_from(&data.members);
        self.left_behind.clone_from(&data.left_behind);
        self.proposed.clear();
        self.bytes_since_snapshot = 0;
        self.applied = Position { index, term: snapshot.get_metadata().term };

        let persisted = persisted_snapshot(&snapshot, true, index)?;
        self.local_snapshot = None;
        self.raw.mut_store().reset_to(snapshot);
        self.committed.push_back(Committed::Snapshot(Box::new(data)));
        Ok(persisted)
    }

    fn commit(&mut self, entry: Entry) -> Result<(), ConsensusError> {
        self.applied = Position { index: entry.index, term: entry.term };
        self.bytes_since_snapshot += size_of::<Entry>() + entry.data.len();

        match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => {
                self.committed.push_back(Committed::TermBegan { term: entry.term });
            }

            EntryType::EntryNormal => {
                let proposal = self.take_proposal(&entry)?;
                self.committed.push_back(Committed::Proposal { index: entry.index, proposal });
            }

            EntryType::EntryConfChange => self.commit_member_change(&entry)?,

            EntryType::EntryConfChangeV2 => {
                let reason = "joint consensus changes are not supported".to_owned();
                return Err(ConsensusError::Decode { what: "membership change", index: entry.index, reason });
            }
        }
        Ok(())
    }

    fn take_proposal(&mut self, entry: &Entry) -> Result<Box<Proposal>, ConsensusError> {
        // This member's own proposal needs no decoding, unless a later leader overwrote the entry.
        if let Some((term, proposal)) = self.proposed.remove(&entry.index)
            && term == entry.term
        {
            debug_assert_eq!(decode("entry", entry.index, &entry.data).as_ref(), Ok(&*proposal));
            return Ok(proposal);
        }
        Ok(Box::new(decode("entry", entry.index, &entry.data)?))
    }

    fn commit_member_change(&mut self, entry: &Entry) -> Result<(), ConsensusError> {
        let change = parse::<ConfChange>("membership change", entry.index, &entry.data)?;
        let member = match change.get_change_type() {
            ConfChangeType::RemoveNode => None,
            _ => Some(decode::<Member>("membership change", entry.index, &change.context)?),
        };

        let conf = self.raw.apply_conf_change(&change).map_err(raft_error)?;
        self.raw.mut_store().conf_state = conf;
        match &member {
            Some(member) => self.members.insert(change.node_id, member.clone()),
            None => self.members.remove(&change.node_id),
        };
        self.committed.push_back(Committed::Members { serial: change.id, raft_id: change.node_id, member });
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            // An encoding error can be ignored: it only occurs above 2 GiB, far beyond `MAX_MESSAGE_BYTES`, and Raft
            // resends lost messages.
            if let Ok(bytes) = message.write_to_bytes() {
                if message.get_msg_type() == MessageType::MsgSnapshot {
                    self.snapshots_sent.insert(message.to, 0);
                }
                self.messages.push_back((message.to, bytes));
            }
        }
    }

    /// Replaces the `raft` crate's random election timeout with one derived from the seed, so that simulations are
    /// reproducible. Like the crate, it picks a new timeout whenever the term or role changes.
    fn pin_election_timeout(&mut self) {
        let current = (self.raw.raft.term, self.raw.raft.state);
        if self.timeout_of != Some(current) {
            self.timeout_of = Some(current);
            let base = self.raw.raft.election_timeout();
            self.timeout = base + usize::try_from(self.ids.below(base as u64)).unwrap_or(0);
        }
        self.raw.raft.set_randomized_election_timeout(self.timeout);
    }
}

fn raft_config(raft_id: u64, spec: &RaftSpec, applied: u64) -> Config {
    let election_tick = usize::try_from(spec.election_tick).unwrap_or(10).max(2);
    Config {
        id: raft_id,
        election_tick,
        heartbeat_tick: usize::try_from(spec.heartbeat_tick).unwrap_or(1).clamp(1, election_tick - 1),
        applied,
        max_size_per_msg: MAX_MESSAGE_BYTES,
        max_inflight_msgs: 256,
        check_quorum: true,
        pre_vote: true,
        ..Config::default()
    }
}

fn raft_error(error: raft::Error) -> ConsensusError {
    ConsensusError::Raft(error.to_string())
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, ConsensusError> {
    let mut bytes = rmp_serde::to_vec_named(value).map_err(|error| ConsensusError::Raft(error.to_string()))?;
    // The log keeps this buffer, with any spare capacity.
    bytes.shrink_to_fit();
    Ok(bytes)
}

fn decode<T: for<'de> Deserialize<'de>>(what: &'static str, index: u64, bytes: &[u8]) -> Result<T, ConsensusError> {
    rmp_serde::from_slice(bytes).map_err(|error| ConsensusError::Decode { what, index, reason: error.to_string() })
}

fn parse<T: protobuf::Message>(what: &'static str, index: u64, bytes: &[u8]) -> Result<T, ConsensusError> {
    T::parse_from_bytes(bytes).map_err(|error| ConsensusError::Decode { what, index, reason: error.to_string() })
}

fn persisted_entry(entry: &Entry) -> Result<PersistedEntry, ConsensusError> {
    let bytes = entry.write_to_bytes().map_err(|error| ConsensusError::Raft(error.to_string()))?;
    Ok(PersistedEntry { index: entry.index, term: entry.term, bytes })
}

fn persisted_snapshot(snapshot: &Snapshot, reset: bool, keep_after: u64) -> Result<PersistedSnapshot, ConsensusError> {
    let bytes = snapshot.write_to_bytes().map_err(|error| ConsensusError::Raft(error.to_string()))?;
    let meta = snapshot.get_metadata();
    Ok(PersistedSnapshot { index: meta.index, term: meta.term, reset, keep_after, bytes })
}

fn encode_snapshot(index: u64, term: u64, conf: ConfState, data: &SnapshotData) -> Result<Snapshot, ConsensusError> {
    let mut snapshot = Snapshot::default();
    snapshot.set_data(encode(data)?.into());
    let meta = snapshot.mut_metadata();
    meta.index = index;
    meta.term = term;
    meta.set_conf_state(conf);
    Ok(snapshot)
}

/// Appends the persisted entries that follow the snapshot to `log`.
fn restore_entries(log: &mut Log, state: &PersistedState, snapshot_index: u64) -> Result<(), ConsensusError> {
    let entries = state
        .entries
        .iter()
        .filter(|entry| entry.index > snapshot_index)
        .map(|entry| parse::<Entry>("entry", entry.index, &entry.bytes))
        .collect::<Result<Vec<_>, _>>()?;
    log.append(&entries);

    // If committed entries were lost from the disk, the commit index points past the end of the log. Lower it to
    // the index of the last entry.
    let last = raft::Storage::last_index(&*log).unwrap_or(snapshot_index);
    log.hard_state.commit = log.hard_state.commit.min(last);
    Ok(())
}

#[cfg(test)]
mod tests;
