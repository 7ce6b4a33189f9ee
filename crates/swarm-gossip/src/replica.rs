//! This node's copy of another node's records.
//!
//! The owner numbers its changes. A replica has every change up to [`Replica::complete`], and possibly later ones that
//! arrived out of order. A late message never undoes newer state: an update is applied only if its version is greater
//! than both `complete` and the stored version for that endpoint.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::{EndpointRecord, NetworkId, Timestamp};

use crate::limits;
use crate::wire::{Delta, Entry, Update, encoded_len};

/// Identifies an endpoint by its network and ID.
pub(crate) type Key = (NetworkId, String);

/// The maximum number of version ranges to remember that arrived out of order, ahead of versions that are still
/// missing.
const MAX_AHEAD: usize = 64;

/// A change to a record, to be reported to the application as an event.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Change {
    Changed(EndpointRecord),
    Removed(Key),
}

/// The latest known update for one endpoint.
#[derive(Debug, Clone)]
struct StoredEntry {
    generation: u64,
    version: u64,
    /// The record, or `None` for a tombstone.
    record: Option<EndpointRecord>,
    /// The record's encoded length.
    bytes: usize,
}

/// An update that is newer than the stored one.
struct Fresh {
    version: u64,
    key: Key,
    record: Option<EndpointRecord>,
    bytes: usize,
}

impl Fresh {
    fn new(Entry { version, update }: Entry) -> Self {
        let key = update.key();
        match update {
            Update::Here(record) => Self { version, key, bytes: encoded_len(&record), record: Some(record) },
            Update::Gone(..) => Self { version, key, bytes: 0, record: None },
        }
    }
}

/// The records that a snapshot lists, which are all that exist as of version `through`.
struct Listing {
    generation: u64,
    through: u64,
    keys: BTreeSet<Key>,
}

impl Listing {
    /// Returns whether the snapshot shows that the owner has removed a stored entry.
    fn removes(&self, key: &Key, stored: &StoredEntry) -> bool {
        !self.keys.contains(key) && stored.generation == self.generation && stored.version <= self.through
    }
}

/// This node's copy of another node's records. That other node is called the owner.
#[derive(Debug, Clone)]
pub(crate) struct Replica {
    generation: u64,
    complete: u64,
    /// Tombstones up to this version have been discarded.
    floor: u64,
    /// The version ranges that arrived out of order, ahead of versions that are still missing. Maps each range's
    /// exclusive start to its inclusive end.
    ahead: BTreeMap<u64, u64>,
    entries: BTreeMap<Key, StoredEntry>,
    bytes: usize,
    /// When to remove the records that the owner published before its restart and hasn't published again.
    sweep_at: Option<Timestamp>,
}

/// The result of applying a delta (a batch of record changes).
#[derive(Debug, PartialEq)]
pub(crate) enum Applied {
    /// The delta was ignored, because it would exceed the limits on one node's records.
    Refused,
    /// The delta contained nothing new.
    Unchanged,
    /// The delta contained new data, which caused these visible changes.
    Updated(Vec<Change>),
}

impl Replica {
    pub(crate) fn new(generation: u64) -> Self {
        Self {
            generation,
            complete: 0,
            floor: 0,
            ahead: BTreeMap::new(),
            entries: BTreeMap::new(),
            bytes: 0,
            sweep_at: None,
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn complete(&self) -> u64 {
        self.complete
    }

    /// Returns the version up to which tombstones were discarded. A member that hasn't reached this version needs a
    /// full snapshot.
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    pub(crate) fn sweep_at(&self) -> Option<Timestamp> {
        self.sweep_at
    }

    /// Switches to a new generation of the node that owns the records. The old records are kept until `sweep_at`,
    /// because containers outlive a daemon restart and should stay reachable.
    pub(crate) fn begin_generation(&mut self, generation: u64, sweep_at: Timestamp) {
        self.entries.retain(|_, stored| stored.record.is_some());
        debug_assert!(generation > self.generation, "generations must increase");
        self.generation = generation;
        self.complete = 0;
        self.floor = 0;
        self.ahead.clear();
        self.sweep_at = (!self.entries.is_empty()).then_some(sweep_at);
    }

    /// Removes the records that the owner published before it restarted and hasn't published again.
    pub(crate) fn sweep(&mut self) -> Vec<Change> {
        self.sweep_at = None;
        let generation = self.generation;
        self.remove_where(|_, stored| stored.generation < generation)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &EndpointRecord> {
        self.entries.values().filter_map(|stored| stored.record.as_ref())
    }

    /// Applies a delta. The caller must have checked that it belongs to the owner's current generation.
    pub(crate) fn apply(&mut self, delta: Delta) -> Applied {
        let Delta { after, through, whole, entries, .. } = delta;

        // A `whole` delta is a snapshot of all the owner's records, so it removes older records that it doesn't list.
        let is_new_snapshot = whole && through > self.complete;
        let snapshot = is_new_snapshot.then(|| Listing {
            generation: self.generation,
            through,
            keys: entries.iter().map(|entry| entry.update.key()).collect(),
        });
        let is_removed = |key: &Key, stored: &StoredEntry| snapshot.as_ref().is_some_and(|s| s.removes(key, stored));

        let fresh: Vec<Fresh> = entries.into_iter().filter(|entry| self.is_fresh(entry)).map(Fresh::new).collect();
        if !self.has_room(&fresh, is_removed) {
            return Applied::Refused;
        }

        let has_fresh_entries = !fresh.is_empty();
        let mut changes = self.remove_where(is_removed);
        for entry in fresh {
            changes.extend(self.store(entry));
        }

        // A snapshot covers all versions from the beginning, and makes their tombstones unnecessary.
        let range_start = if is_new_snapshot { 0 } else { after };
        let is_new_range = self.advance(range_start, through);
        if is_new_snapshot {
            self.forget(through);
        }

        if has_fresh_entries || is_new_range { Applied::Updated(changes) } else { Applied::Unchanged }
    }

    /// Returns whether an update is newer than the stored state.
    fn is_fresh(&self, entry: &Entry) -> bool {
        let later = |stored: &StoredEntry| (stored.generation, stored.version) < (self.generation, entry.version);
        entry.version > self.complete && self.entries.get(&entry.update.key()).is_none_or(later)
    }

    /// Returns whether the owner's records stay within the size and count limits after adding `fresh` and removing the
    /// entries for which `dead` returns `true`.
    fn has_room(&self, fresh: &[Fresh], dead: impl Fn(&Key, &StoredEntry) -> bool) -> bool {
        if fresh.iter().any(|fresh| fresh.bytes > limits::MAX_RECORD_BYTES) {
            return false;
        }

        let added: usize = fresh.iter().map(|fresh| fresh.bytes).sum();
        if within_limits(self.entries.len() + fresh.len(), self.bytes + added) {
            return true;
        }

        // The quick estimate is over the limit, so count exactly. Leave out the entries that this delta removes or
        // replaces, and the entries from before the owner's last restart.
        let replaced: BTreeSet<&Key> = fresh.iter().map(|fresh| &fresh.key).collect();
        let mut count = fresh.len();
        let mut bytes = added;
        for (key, stored) in &self.entries {
            if stored.generation == self.generation && !dead(key, stored) && !replaced.contains(key) {
                count += 1;
                bytes += stored.bytes;
            }
        }
        within_limits(count, bytes)
    }

    fn remove_where(&mut self, should_remove: impl Fn(&Key, &StoredEntry) -> bool) -> Vec<Change> {
        let keys: Vec<Key> = self
            .entries
            .iter()
            .filter(|(key, stored)| should_remove(key, stored))
            .map(|(key, _)| key.clone())
            .collect();
        let mut changes = Vec::new();
        for key in keys {
            let Some(stored) = self.entries.remove(&key) else { continue };
            self.bytes -= stored.bytes;
            changes.extend(stored.record.map(|_| Change::Removed(key)));
        }
        changes
    }

    fn store(&mut self, fresh: Fresh) -> Option<Change> {
        let Fresh { version, key, record, bytes } = fresh;
        let stored = StoredEntry { generation: self.generation, version, record: record.clone(), bytes };
        let before = self.entries.insert(key.clone(), stored);
        self.bytes = self.bytes + bytes - before.as_ref().map_or(0, |stored| stored.bytes);
        let before = before.and_then(|stored| stored.record);
        match (before, record) {
            (before, Some(record)) if before.as_ref() != Some(&record) => Some(Change::Changed(record)),
            (Some(_), None) => Some(Change::Removed(key)),
            _ => None,
        }
    }

    /// Marks the versions above `after`, up to and including `through`, as received. Returns whether that is new
    /// information.
    ///
    /// All versions up to `self.complete` have arrived. `self.ahead` maps the start of each later range to its end.
    fn advance(&mut self, after: u64, through: u64) -> bool {
        if through <= self.complete {
            return false;
        }

        // Earlier versions are still missing, so remember the range for later.
        if after > self.complete {
            return self.remember_ahead(after, through);
        }

        // The range may have closed the gap before ranges that arrived early.
        self.complete = through;
        while let Some(range) = self.ahead.first_entry() {
            if *range.key() > self.complete {
                break;
            }
            self.complete = self.complete.max(range.remove());
        }
        true
    }

    /// Remembers a range that arrived early. Returns `false` if it adds nothing or too many ranges are waiting.
    fn remember_ahead(&mut self, after: u64, through: u64) -> bool {
        if self.ahead.len() >= MAX_AHEAD && !self.ahead.contains_key(&after) {
            return false;
        }
        let known_end = self.ahead.entry(after).or_insert(after);
        let extends_range = through > *known_end;
        *known_end = through.max(*known_end);
        extends_range
    }

    /// Discards tombstones up to version `floor`. The owner has reported that no live member needs them.
    pub(crate) fn forget(&mut self, floor: u64) {
        self.floor = self.floor.max(floor.min(self.complete));
        let generation = self.generation;
        let floor = self.floor;
        self.entries
            .retain(|_, stored| stored.record.is_some() || stored.generation < generation || stored.version > floor);
    }

    /// Returns the current generation's updates with versions greater than `after`, in order.
    pub(crate) fn listing(&self, after: u64) -> Vec<Entry> {
        let later = |stored: &&StoredEntry| stored.generation == self.generation && stored.version > after;
        let mut entries: Vec<Entry> = self
            .entries
            .iter()
            .filter(|(_, stored)| later(stored))
            .map(|((network, id), stored)| Entry {
                version: stored.version,
                update: stored.record.clone().map_or_else(|| Update::Gone(*network, id.clone()), Update::Here),
            })
            .collect();
        entries.sort_by_key(|entry| entry.version);
        entries
    }
}

fn within_limits(entries: usize, bytes: usize) -> bool {
    entries <= limits::MAX_ENTRIES && bytes <= limits::MAX_RECORDS_BYTES
}
