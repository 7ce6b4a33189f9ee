//! Creates a single-member Raft group from one member's disk state, to recover from a permanent loss of quorum
//! (`--force-new-cluster`).
//!
//! Every log entry is kept, even if this member doesn't know whether the entry was committed, because a user may have
//! been told that the write succeeded. Keeping the entry is safe: this member would also have committed it after
//! winning a normal election.

use std::collections::BTreeSet;

use raft::eraftpb::{ConfChange, Entry, EntryType, Snapshot};

use super::{Consensus, ConsensusError, Member, PersistedState, Position, SnapshotData, decode, parse};
use crate::store::{Proposal, StoreSnapshot};

/// The decoded Raft state from a member's disk.
#[derive(Debug)]
pub struct RecoveredState {
    /// The objects as of the snapshot.
    pub store: StoreSnapshot,
    /// The proposals after the snapshot, with their log indexes.
    pub proposals: Vec<(u64, Proposal)>,
    /// The Raft IDs of all past and present members recorded on the disk.
    members: BTreeSet<u64>,
    last: u64,
    term: u64,
}

impl RecoveredState {
    /// Decodes a member's persisted state. Fails if the member never received a snapshot, because there is nothing to
    /// recover.
    pub fn read(state: &PersistedState) -> Result<Self, ConsensusError> {
        let Some(persisted) = &state.snapshot else {
            return Err(ConsensusError::Raft("this manager has not received the swarm's state yet".to_owned()));
        };
        let snapshot = parse::<Snapshot>("snapshot", persisted.index, &persisted.bytes)?;
        let data: SnapshotData = decode("snapshot", persisted.index, &snapshot.data)?;

        let mut recovered = Self {
            store: data.store,
            proposals: Vec::new(),
            members: data.members.into_keys().chain(data.left_behind).collect(),
            last: persisted.index,
            term: state.hard_state.term.max(persisted.term),
        };

        for entry in state.entries.iter().filter(|entry| entry.index > persisted.index) {
            let entry = parse::<Entry>("entry", entry.index, &entry.bytes)?;
            match entry.get_entry_type() {
                EntryType::EntryNormal if entry.data.is_empty() => {}
                EntryType::EntryNormal => {
                    recovered.proposals.push((entry.index, decode("entry", entry.index, &entry.data)?));
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
                    let change = parse::<ConfChange>("membership change", entry.index, &entry.data)?;
                    recovered.members.insert(change.node_id);
                }
            }
            recovered.last = entry.index;
            recovered.term = recovered.term.max(entry.term);
        }
        Ok(recovered)
    }

    /// Returns the log index at which the new group starts.
    pub fn next_index(&self) -> u64 {
        self.last + 1
    }

    /// Returns the persisted state of a single-member Raft group that holds `store`. The group's term is higher than
    /// any term that this member has seen.
    pub fn state_of_one(
        self,
        raft_id: u64,
        member: Member,
        store: StoreSnapshot,
    ) -> Result<PersistedState, ConsensusError> {
        let mut left_behind = self.members;
        left_behind.remove(&raft_id);
        let data = SnapshotData { members: [(raft_id, member)].into(), left_behind, store };
        Consensus::state_of_one(raft_id, Position { index: self.last + 1, term: self.term + 1 }, &data)
    }
}
