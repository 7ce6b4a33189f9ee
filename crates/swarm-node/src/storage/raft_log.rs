//! A manager's Raft state on disk: log segments and recent snapshots in one directory.
//!
//! At least two snapshots are kept, along with all entries after the older one, so that one corrupt snapshot loses no
//! acknowledged data. Segments are deleted oldest first, once all their entries precede the second newest snapshot.
//! Older snapshots, each a complete state, are only kept for the operator (`docker swarm update --max-snapshots`).

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use swarm_manager::consensus::{Persist, PersistedEntry, PersistedHardState, PersistedSnapshot, PersistedState};

use super::file::sync_dir_of;
use super::segment::{self, Damage, Record, Segment};
use super::{Repair, SealKey, StorageError, create_private_dir, set_aside, snapshot};

/// The size at which a segment is closed and a new one started. It is small enough to free space soon after a snapshot,
/// and large enough that a small swarm needs only one or two segments.
const SEGMENT_BYTES: u64 = 1024 * 1024;

/// The minimum number of snapshots kept in addition to the newest, regardless of the configuration.
const MIN_OLD_SNAPSHOTS: u64 = 1;

/// The Raft state on disk, open for writing.
#[derive(Debug)]
pub struct RaftLog {
    dir: PathBuf,
    key: SealKey,
    current: Segment,
    closed: VecDeque<ClosedSegment>,
    highest_in_current: u64,
    hard_state: PersistedHardState,
    snapshots: VecDeque<u64>,
}

/// A segment that is no longer appended to.
#[derive(Debug, Clone, Copy)]
struct ClosedSegment {
    number: u64,
    highest_index: u64,
}

impl RaftLog {
    /// Opens or creates the directory and reads its state. Corruption is repaired where possible and reported.
    pub fn open(dir: &Path, key: SealKey) -> Result<(Self, PersistedState, Vec<Repair>), StorageError> {
        create_private_dir(dir)?;
        let mut repairs = Vec::new();
        let (snapshot, snapshots) = read_snapshots(dir, &key, &mut repairs)?;

        let mut replay = Replay::new(snapshot.as_ref());
        let Segments { mut closed, last_valid_len, first_damaged } =
            read_segments(dir, &key, &mut replay, &mut repairs)?;
        let hard_state = replay.hard_state;
        let state = PersistedState { snapshot, entries: replay.matching_entries(), hard_state };

        // Continue the last segment if possible. Otherwise, write everything that was recovered to a new one.
        let next_number = closed.back().map_or(1, |last| last.number + 1);
        let last_has_header = last_valid_len > 0;
        let can_continue = first_damaged.is_none() && last_has_header;
        let (current, highest_in_current) = if can_continue && let Some(last) = closed.pop_back() {
            (Segment::reopen(dir, last.number, last_valid_len)?, last.highest_index)
        } else {
            let highest_index = state.entries.last().map_or(0, |entry| entry.index);
            (write_recovered(dir, &key, next_number, &state)?, highest_index)
        };
        let mut log = Self { dir: dir.to_owned(), key, current, closed, highest_in_current, hard_state, snapshots };

        // The recovered state is safely on disk now, so damaged files can go.
        if let Some(first) = first_damaged {
            let entries_lost = replay.gap || replay.stopped;
            log.set_aside_from(first, &state, entries_lost, &mut repairs)?;
        } else if !last_has_header && let Some(headerless) = log.closed.pop_back() {
            // The segment was created, but not even its header was written.
            let path = segment::path_of(dir, headerless.number);
            fs::remove_file(&path).map_err(StorageError::io("remove", &path))?;
        }
        Ok((log, state, repairs))
    }

    /// Returns whether `dir` contains any Raft state.
    pub fn exists(dir: &Path) -> bool {
        dir.is_dir()
            && (segment::list(dir).is_ok_and(|list| !list.is_empty())
                || snapshot::list(dir).is_ok_and(|list| !list.is_empty()))
    }

    /// Writes the initial state of a new Raft group.
    pub fn write_state(&mut self, state: &PersistedState) -> Result<(), StorageError> {
        self.write(&[Persist {
            number: 0,
            snapshot: state.snapshot.clone(),
            old_snapshots: 0,
            entries: state.entries.clone(),
            hard_state: Some(state.hard_state),
            sync: true,
        }])
    }

    /// Writes a batch in order, syncing if any item requires it.
    ///
    /// After an error, the state on disk is unknown, and the log must be reopened before it is written again.
    pub fn write(&mut self, batch: &[Persist]) -> Result<(), StorageError> {
        let mut records = Vec::new();
        let mut sync = false;
        for persist in batch {
            if let Some(snapshot) = &persist.snapshot {
                self.flush(&mut records, true)?;
                self.write_snapshot(snapshot, persist.old_snapshots)?;
            }
            for entry in &persist.entries {
                self.highest_in_current = self.highest_in_current.max(entry.index);
                records.push(Record::Entry(entry.clone()));
            }
            if let Some(hard_state) = persist.hard_state {
                self.hard_state = hard_state;
                records.push(Record::HardState(hard_state));
            }
            sync |= persist.sync;
        }

        self.flush(&mut records, sync)?;
        if self.current.len() > SEGMENT_BYTES {
            self.rotate()?;
        }
        Ok(())
    }

    fn flush(&mut self, records: &mut Vec<Record>, sync: bool) -> Result<(), StorageError> {
        if !records.is_empty() {
            self.current.append(&self.key, records)?;
            records.clear();
        }
        if sync { self.current.sync() } else { Ok(()) }
    }

    /// Writes a snapshot, and deletes the snapshots and segments that it makes unnecessary.
    fn write_snapshot(&mut self, persisted: &PersistedSnapshot, old_snapshots: u64) -> Result<(), StorageError> {
        snapshot::write(&self.dir, &self.key, persisted)?;
        if persisted.reset {
            self.current.append(&self.key, &[Record::Reset { index: persisted.index }])?;
            self.current.sync()?;
        }

        self.snapshots.retain(|index| *index != persisted.index);
        self.snapshots.push_back(persisted.index);
        self.delete_old_snapshots(old_snapshots)?;

        // Delete old segments, but keep the entries after the previous snapshot in case this one turns out corrupt.
        let previous_snapshot = self.snapshots.iter().rev().nth(1).copied().unwrap_or(persisted.index);
        self.delete_segments_through(persisted.keep_after.min(previous_snapshot))
    }

    /// Keeps the newest snapshot and `old_snapshots` others, but at least `MIN_OLD_SNAPSHOTS` others.
    fn delete_old_snapshots(&mut self, old_snapshots: u64) -> Result<(), StorageError> {
        let max_older = usize::try_from(old_snapshots.max(MIN_OLD_SNAPSHOTS)).unwrap_or(usize::MAX);
        while self.snapshots.len().saturating_sub(1) > max_older {
            if let Some(oldest) = self.snapshots.pop_front() {
                let path = snapshot::path_of(&self.dir, oldest);
                fs::remove_file(&path).map_err(StorageError::io("remove", &path))?;
            }
        }
        Ok(())
    }

    /// Deletes the oldest closed segments, until one has an entry after `index`.
    fn delete_segments_through(&mut self, index: u64) -> Result<(), StorageError> {
        while let Some(&ClosedSegment { number, highest_index }) = self.closed.front()
            && highest_index <= index
        {
            let path = segment::path_of(&self.dir, number);
            fs::remove_file(&path).map_err(StorageError::io("remove", &path))?;
            self.closed.pop_front();
        }
        Ok(())
    }

    fn rotate(&mut self) -> Result<(), StorageError> {
        self.current.sync()?;
        let mut next = Segment::create(&self.dir, self.current.number + 1)?;
        // Repeat the hard state in the new segment, so that older segments can be deleted.
        next.append(&self.key, &[Record::HardState(self.hard_state)])?;
        next.sync()?;
        let old = std::mem::replace(&mut self.current, next);
        self.closed.push_back(ClosedSegment { number: old.number, highest_index: self.highest_in_current });
        self.highest_in_current = 0;
        Ok(())
    }

    /// Moves the closed segments from number `first` on aside, and reports what was lost.
    fn set_aside_from(
        &mut self,
        first: u64,
        state: &PersistedState,
        loss: bool,
        repairs: &mut Vec<Repair>,
    ) -> Result<(), StorageError> {
        let last_index = state.entries.last().map(|entry| entry.index);
        let last_index = last_index.or(state.snapshot.as_ref().map(|snapshot| snapshot.index)).unwrap_or(0);
        let commit = state.hard_state.commit;
        let outcome = if commit > last_index {
            format!("committed entries {} to {commit} are lost", last_index + 1)
        } else if loss {
            "all later entries are lost".to_owned()
        } else {
            "nothing is lost".to_owned()
        };

        while let Some(&ClosedSegment { number, .. }) = self.closed.back()
            && number >= first
        {
            self.closed.pop_back();
            let path = segment::path_of(&self.dir, number);
            let corrupt_path = set_aside(&path)?;
            let corrupt_path = corrupt_path.display();
            let what =
                format!("corrupt, moved to {corrupt_path}; the log resumes after entry {last_index}, and {outcome}");
            repairs.push(Repair { path, loss, what });
        }
        sync_dir_of(&segment::path_of(&self.dir, first))
    }
}

/// The segments that were found on disk.
#[derive(Default)]
struct Segments {
    closed: VecDeque<ClosedSegment>,
    /// The length of the last segment's valid prefix. It is 0 if there is no segment or its header is invalid.
    last_valid_len: u64,
    /// The number of the first segment that is corrupt.
    first_damaged: Option<u64>,
}

/// Feeds the readable records of all segments to `replay`.
fn read_segments(
    dir: &Path,
    key: &SealKey,
    replay: &mut Replay,
    repairs: &mut Vec<Repair>,
) -> Result<Segments, StorageError> {
    let numbers = segment::list(dir)?;
    let mut segments = Segments::default();
    for (position, &number) in numbers.iter().enumerate() {
        let segment::Content { records, valid_len, damage } = segment::read(dir, number, key)?;

        let mut highest_index = 0;
        for record in records {
            if let Record::Entry(entry) = &record {
                highest_index = highest_index.max(entry.index);
            }
            replay.record(record);
        }
        segments.closed.push_back(ClosedSegment { number, highest_index });
        segments.last_valid_len = valid_len;

        // A crash can only tear the last segment. Any other damage is corruption.
        let is_last = position + 1 == numbers.len();
        match damage {
            None => {}
            Some(Damage::TornTail) if is_last => repairs.push(Repair {
                path: segment::path_of(dir, number),
                loss: false,
                what: format!("discarded an incomplete write at byte {valid_len}; it had not been acknowledged"),
            }),
            Some(_) => {
                replay.damaged();
                segments.first_damaged.get_or_insert(number);
            }
        }
    }
    Ok(segments)
}

/// Creates a segment that replaces all earlier ones with `state`.
fn write_recovered(dir: &Path, key: &SealKey, number: u64, state: &PersistedState) -> Result<Segment, StorageError> {
    let index_before = match state.entries.first() {
        Some(first) => first.index - 1,
        None => state.snapshot.as_ref().map_or(0, |snapshot| snapshot.index),
    };
    let mut records = vec![Record::Reset { index: index_before }, Record::HardState(state.hard_state)];
    records.extend(state.entries.iter().cloned().map(Record::Entry));

    let mut segment = Segment::create(dir, number)?;
    segment.append(key, &records)?;
    segment.sync()?;
    Ok(segment)
}

/// Returns the newest readable snapshot and the indexes of all readable ones.
#[allow(clippy::type_complexity)]
fn read_snapshots(
    dir: &Path,
    key: &SealKey,
    repairs: &mut Vec<Repair>,
) -> Result<(Option<PersistedSnapshot>, VecDeque<u64>), StorageError> {
    let mut newest: Option<PersistedSnapshot> = None;
    let mut readable = VecDeque::new();
    let indexes = snapshot::list(dir)?;

    for index in indexes.iter().rev() {
        // Older snapshots are only read to verify them, and are dropped immediately.
        match snapshot::read(dir, key, *index)? {
            Some(found) => {
                readable.push_front(*index);
                newest.get_or_insert(found);
            }
            None => {
                let path = snapshot::path_of(dir, *index);
                let corrupt_path = set_aside(&path)?;
                let what = format!("corrupt, moved to {}", corrupt_path.display());
                repairs.push(Repair { path, loss: newest.is_none(), what });
            }
        }
    }
    Ok((newest, readable))
}

/// Replays the records of all segments to rebuild the entries that follow the snapshot.
struct Replay {
    entries: Vec<PersistedEntry>,
    hard_state: PersistedHardState,
    snapshot_index: u64,
    snapshot_term: u64,
    /// The highest index that the next entry may have.
    next: Option<u64>,
    /// Whether log records are missing just before the record that is read next.
    gap: bool,
    /// Whether entries are ignored, because earlier ones are in neither the log nor the snapshot.
    stopped: bool,
}

impl Replay {
    fn new(snapshot: Option<&PersistedSnapshot>) -> Self {
        Self {
            entries: Vec::new(),
            hard_state: PersistedHardState::default(),
            snapshot_index: snapshot.map_or(0, |snapshot| snapshot.index),
            snapshot_term: snapshot.map_or(0, |snapshot| snapshot.term),
            next: None,
            gap: false,
            stopped: false,
        }
    }

    /// Returns the log entries, or an empty list if they conflict with the snapshot. A conflict arises if the node
    /// crashed after storing a snapshot from the leader, but before discarding the entries that the snapshot replaces.
    fn matching_entries(&mut self) -> Vec<PersistedEntry> {
        let conflicts =
            self.entries.iter().any(|entry| entry.index == self.snapshot_index && entry.term != self.snapshot_term);
        let is_covered = self.entries.last().is_some_and(|last| last.index <= self.snapshot_index);
        if conflicts || is_covered {
            self.entries.clear();
        }
        std::mem::take(&mut self.entries)
    }

    fn damaged(&mut self) {
        self.gap = true;
    }

    fn record(&mut self, record: Record) {
        match record {
            // Apply the hard state (term, vote and commit index) even if earlier records are missing, so that the node
            // never votes twice in a term.
            Record::HardState(hard_state) => self.hard_state = hard_state,
            Record::Reset { index } => {
                self.entries.clear();
                self.next = Some(index + 1);
                self.gap = false;
                self.stopped = index > self.snapshot_index;
            }
            Record::Entry(_) if self.stopped => {}
            Record::Entry(entry) => self.entry(entry),
        }
    }

    fn entry(&mut self, entry: PersistedEntry) {
        let continues_log = !self.gap && self.next.is_some_and(|next| entry.index <= next);
        if !continues_log {
            if entry.index > self.snapshot_index + 1 {
                self.stopped = true;
                return;
            }
            // The snapshot covers the earlier entries.
            self.entries.clear();
            self.gap = false;
        }

        // An entry replaces those with the same or a later index.
        while self.entries.last().is_some_and(|last| last.index >= entry.index) {
            self.entries.pop();
        }
        self.next = Some(entry.index + 1);
        self.entries.push(entry);
    }
}
