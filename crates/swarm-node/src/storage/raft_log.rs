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
    /// The closed segments, each as its number and its highest entry index.
    closed: VecDeque<(u64, u64)>,
    highest_in_current: u64,
    hard_state: PersistedHardState,
    snapshots: VecDeque<u64>,
}

impl RaftLog {
    /// Opens or creates the directory and reads its state. Corruption is repaired where possible and reported.
    pub fn open(dir: &Path, key: SealKey) -> Result<(Self, PersistedState, Vec<Repair>), StorageError> {
        create_private_dir(dir)?;
        let mut repairs = Vec::new();
        let (snapshot, snapshots) = read_snapshots(dir, &key, &mut repairs)?;
        let mut state = PersistedState { snapshot, ..PersistedState::default() };
        let mut replay = Replay::new(state.snapshot.as_ref());
        let numbers = segment::list(dir)?;
        let mut closed = VecDeque::new();
        let mut last_valid_len = 0;
        let mut damaged_from = None;
        for (position, number) in numbers.iter().enumerate() {
            let content = segment::read(dir, *number, &key)?;
            let mut highest = 0;
            for record in content.records {
                if let Record::Entry(entry) = &record {
                    highest = highest.max(entry.index);
                }
                replay.record(record);
            }
            closed.push_back((*number, highest));
            last_valid_len = content.valid_len;
            let last = position + 1 == numbers.len();
            match content.damage {
                None => {}
                Some(Damage::TornTail) if last => repairs.push(Repair {
                    path: segment::path_of(dir, *number),
                    loss: false,
                    what: format!(
                        "discarded an incomplete write at byte {}; it had not been acknowledged",
                        content.valid_len
                    ),
                }),
                Some(_) => {
                    replay.damaged();
                    damaged_from = damaged_from.or(Some(*number));
                }
            }
        }
        state.entries = replay.matching_entries();
        state.hard_state = replay.hard_state;
        let loss = replay.gap || replay.stopped;
        let next = numbers.last().map_or(1, |number| number + 1);
        let mut log = if damaged_from.is_some() || last_valid_len == 0 {
            // Write everything that was recovered to a new segment before moving corrupt files aside.
            let mut current = Segment::create(dir, next)?;
            let before = state
                .entries
                .first()
                .map_or_else(|| state.snapshot.as_ref().map_or(0, |snapshot| snapshot.index), |entry| entry.index - 1);
            let mut records = vec![Record::Reset { index: before }, Record::HardState(state.hard_state)];
            records.extend(state.entries.iter().cloned().map(Record::Entry));
            current.append(&key, &records)?;
            current.sync()?;
            let highest_in_current = state.entries.last().map_or(0, |entry| entry.index);
            let hard_state = state.hard_state;
            Self { dir: dir.to_owned(), key, current, closed, highest_in_current, hard_state, snapshots }
        } else {
            let (number, highest) = closed.pop_back().unwrap_or((next, 0));
            let current = Segment::reopen(dir, number, last_valid_len)?;
            let hard_state = state.hard_state;
            Self { dir: dir.to_owned(), key, current, closed, highest_in_current: highest, hard_state, snapshots }
        };
        if let Some(first) = damaged_from {
            log.set_aside_from(first, &state, loss, &mut repairs)?;
        } else if last_valid_len == 0 && log.closed.pop_back().is_some() {
            // The segment was created, but not even its header was written.
            let path = segment::path_of(dir, next - 1);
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

    fn write_snapshot(&mut self, persisted: &PersistedSnapshot, old: u64) -> Result<(), StorageError> {
        snapshot::write(&self.dir, &self.key, persisted)?;
        if persisted.reset {
            self.current.append(&self.key, &[Record::Reset { index: persisted.index }])?;
            self.current.sync()?;
        }
        self.snapshots.retain(|index| *index != persisted.index);
        self.snapshots.push_back(persisted.index);
        let old = usize::try_from(old.max(MIN_OLD_SNAPSHOTS)).unwrap_or(usize::MAX);
        while self.snapshots.len().saturating_sub(1) > old {
            if let Some(old) = self.snapshots.pop_front() {
                let path = snapshot::path_of(&self.dir, old);
                fs::remove_file(&path).map_err(StorageError::io("remove", &path))?;
            }
        }
        let before = self.snapshots.iter().rev().nth(1).or(self.snapshots.front()).copied().unwrap_or(0);
        let floor = persisted.keep_after.min(before);
        while let Some((number, highest)) = self.closed.front().copied() {
            if highest > floor {
                break;
            }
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
        self.closed.push_back((old.number, self.highest_in_current));
        self.highest_in_current = 0;
        Ok(())
    }

    fn set_aside_from(
        &mut self,
        first: u64,
        state: &PersistedState,
        loss: bool,
        repairs: &mut Vec<Repair>,
    ) -> Result<(), StorageError> {
        let last = state.entries.last().map(|entry| entry.index);
        let last = last.or(state.snapshot.as_ref().map(|snapshot| snapshot.index)).unwrap_or(0);
        let commit = state.hard_state.commit;
        while let Some((number, _)) = self.closed.back().copied() {
            if number < first {
                break;
            }
            self.closed.pop_back();
            let path = segment::path_of(&self.dir, number);
            let corrupt_path = set_aside(&path)?;
            let outcome = if commit > last {
                format!("committed entries {} to {commit} are lost", last + 1)
            } else if loss {
                "all later entries are lost".to_owned()
            } else {
                "nothing is lost".to_owned()
            };
            let corrupt_path = corrupt_path.display();
            let what = format!("corrupt, moved to {corrupt_path}; the log resumes after entry {last}, and {outcome}");
            repairs.push(Repair { path, loss, what });
        }
        sync_dir_of(&segment::path_of(&self.dir, first))
    }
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
                let what = format!("corrupt, moved to {}; using an older snapshot", corrupt_path.display());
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
    /// The index and term of the snapshot.
    snapshot: (u64, u64),
    /// The highest index that the next entry may have.
    next: Option<u64>,
    /// Whether log records are missing just before the record that is read next.
    gap: bool,
    stopped: bool,
}

impl Replay {
    fn new(snapshot: Option<&PersistedSnapshot>) -> Self {
        Self {
            entries: Vec::new(),
            hard_state: PersistedHardState::default(),
            snapshot: snapshot.map_or((0, 0), |snapshot| (snapshot.index, snapshot.term)),
            next: None,
            gap: false,
            stopped: false,
        }
    }

    /// Returns the log entries, or an empty list if they conflict with the snapshot. A conflict arises if the node
    /// crashed after storing a snapshot from the leader, but before discarding the entries that the snapshot replaces.
    fn matching_entries(&mut self) -> Vec<PersistedEntry> {
        let (index, term) = self.snapshot;
        let differs = |entry: &PersistedEntry| entry.index == index && entry.term != term;
        if self.entries.iter().any(differs) || self.entries.last().is_some_and(|last| last.index <= index) {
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
                (self.gap, self.stopped) = (false, index > self.snapshot.0);
            }
            Record::Entry(_) if self.stopped => {}
            Record::Entry(entry) => self.entry(entry),
        }
    }

    fn entry(&mut self, entry: PersistedEntry) {
        let follows = self.next.is_none_or(|next| entry.index <= next) && !self.gap;
        if !follows {
            if entry.index > self.snapshot.0 + 1 {
                self.stopped = true;
                return;
            }
            // The snapshot covers the earlier entries.
            self.entries.clear();
            self.gap = false;
        } else if self.next.is_none() && entry.index > self.snapshot.0 + 1 {
            self.stopped = true;
            return;
        }
        while self.entries.last().is_some_and(|last| last.index >= entry.index) {
            self.entries.pop();
        }
        self.next = Some(entry.index + 1);
        self.entries.push(entry);
    }
}
