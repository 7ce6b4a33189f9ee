//! The in-memory Raft log that the `raft` crate reads from. The I/O layer writes it to disk (see [`super::Persist`]).

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

/// Identifies a log entry.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    pub index: u64,
    pub term: u64,
}

/// The latest snapshot and the entries after it, plus some earlier entries for slow followers.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub hard_state: HardState,
    pub conf_state: ConfState,
    pub snapshot: Snapshot,
    /// The index and term of the entry just before the first entry in this log.
    before: Position,
    entries: VecDeque<Entry>,
}

impl Log {
    /// Replaces the whole log with a snapshot.
    pub fn reset_to(&mut self, snapshot: Snapshot) {
        let meta = snapshot.get_metadata();
        self.before = Position { index: meta.index, term: meta.term };
        self.conf_state = meta.get_conf_state().clone();
        self.entries.clear();

        if self.hard_state.commit < meta.index {
            self.hard_state.commit = meta.index;
        }
        if self.hard_state.term < meta.term {
            self.hard_state.term = meta.term;
        }
        self.snapshot = snapshot;
    }

    /// Appends entries, replacing any existing entries at the same or later indexes.
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let keep = first.index.saturating_sub(self.before.index + 1);
        self.entries.truncate(usize::try_from(keep).unwrap_or(usize::MAX));
        self.entries.extend(entries.iter().filter(|entry| entry.index > self.before.index).cloned());
    }

    /// Discards entries up to and including `index`.
    pub fn compact(&mut self, index: u64) {
        while let Some(entry) = self.entries.front()
            && entry.index <= index
        {
            self.before = Position { index: entry.index, term: entry.term };
            self.entries.pop_front();
        }
    }

    fn last(&self) -> u64 {
        self.before.index + self.entries.len() as u64
    }

    fn at(&self, index: u64) -> Option<&Entry> {
        let index = index.checked_sub(self.before.index + 1)?;
        self.entries.get(usize::try_from(index).ok()?)
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.before.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }

        let mut found: Vec<Entry> = (low..high).filter_map(|index| self.at(index).cloned()).collect();
        raft::util::limit_size(&mut found, max_size.into());
        Ok(found)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.before.index {
            return Ok(self.before.term);
        }
        if index == self.snapshot.get_metadata().index {
            return Ok(self.snapshot.get_metadata().term);
        }
        if index < self.before.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.at(index).map(|entry| entry.term).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let meta = self.snapshot.get_metadata();
        // Send the snapshot only if it lists the follower as a member, because the follower would otherwise ignore it.
        if meta.index == 0 || meta.index < request_index || !meta.get_conf_state().voters.contains(&to) {
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(self.snapshot.clone())
    }
}
