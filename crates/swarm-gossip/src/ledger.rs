//! This node's own records, and each member's progress in replicating them.
//!
//! Each change gets the next version number. A removal is kept as a tombstone until every live member has acknowledged
//! it. A member that was down and missed a discarded tombstone receives a full snapshot of the records when it returns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::{EndpointRecord, NetworkId, NodeId, Timestamp};

use crate::limits;
use crate::replica::Key;
use crate::wire::{Entry, Update, encoded_len};

/// This node's latest update for one endpoint.
#[derive(Debug, Clone)]
struct LocalEntry {
    version: u64,
    /// The record, or `None` for a tombstone.
    record: Option<EndpointRecord>,
    bytes: usize,
}

/// A member's progress in replicating this node's records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader {
    /// The member has acknowledged all changes up to this version.
    pub acknowledged: u64,
    /// All changes up to this version have been sent to the member, either directly or by way of other members.
    pub sent: u64,
    /// When to retransmit if no acknowledgement arrives.
    pub resend_at: Option<Timestamp>,
    /// The current retransmission timeout.
    pub wait: Duration,
}

/// The versioned log of this node's own records.
#[derive(Debug, Clone)]
pub(crate) struct Ledger {
    generation: u64,
    version: u64,
    /// Tombstones up to this version have been discarded.
    floor: u64,
    entries: BTreeMap<Key, LocalEntry>,
    /// The keys of `entries`, indexed by version.
    order: BTreeMap<u64, Key>,
    /// The versions of the tombstones in `entries`.
    removals: BTreeSet<u64>,
    bytes: usize,
    readers: BTreeMap<NodeId, Reader>,
    resend: Duration,
}

impl Ledger {
    pub(crate) fn new(generation: u64, resend: Duration) -> Self {
        Self {
            generation,
            version: 0,
            floor: 0,
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            removals: BTreeSet::new(),
            bytes: 0,
            readers: BTreeMap::new(),
            resend,
        }
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &EndpointRecord> {
        self.entries.values().filter_map(|entry| entry.record.as_ref())
    }

    /// Adds or replaces a record. Returns `false` if the record, or all records together, would exceed the limits.
    #[must_use]
    pub(crate) fn publish(&mut self, record: EndpointRecord) -> bool {
        let key = (record.network, record.id.clone());
        let before = self.entries.get(&key);
        if before.is_some_and(|entry| entry.record.as_ref() == Some(&record)) {
            return true;
        }

        let bytes = encoded_len(&record);
        let is_new = before.is_none_or(|entry| entry.record.is_none());
        let live_records = self.entries.len() - self.removals.len();
        let total_records = live_records + usize::from(is_new);
        let total_bytes = self.bytes + bytes - before.map_or(0, |entry| entry.bytes);
        if !limits::record_is_valid(&record)
            || bytes > limits::MAX_RECORD_BYTES
            || total_records > limits::MAX_RECORDS
            || total_bytes > limits::MAX_RECORDS_BYTES
        {
            return false;
        }

        self.append(key, Some(record), bytes);
        true
    }

    /// Removes a record, leaving a tombstone.
    pub(crate) fn withdraw(&mut self, key: Key) {
        if self.entries.get(&key).is_some_and(|entry| entry.record.is_some()) {
            self.append(key, None, 0);
        }
    }

    fn append(&mut self, key: Key, record: Option<EndpointRecord>, bytes: usize) {
        self.version += 1;
        self.bytes += bytes;
        self.order.insert(self.version, key.clone());
        if record.is_none() {
            self.removals.insert(self.version);
        }
        if let Some(before) = self.entries.insert(key, LocalEntry { version: self.version, record, bytes }) {
            self.order.remove(&before.version);
            self.removals.remove(&before.version);
            self.bytes -= before.bytes;
        }
        self.discard_tombstones();
    }

    /// Discards the tombstones that every member has acknowledged. If too many tombstones remain, also discards the
    /// oldest ones.
    pub(crate) fn discard_tombstones(&mut self) {
        let known = self.readers.values().map(|reader| reader.acknowledged).min().unwrap_or(self.version);
        while let Some(version) = self.removals.first().copied() {
            if version > known && self.removals.len() <= limits::MAX_RECORDS {
                break;
            }
            self.removals.remove(&version);
            if let Some(key) = self.order.remove(&version) {
                self.entries.remove(&key);
            }
            self.floor = version;
        }
    }

    /// Starts a new generation of this node. Resets every member's replication progress, so that all records are sent
    /// again.
    pub(crate) fn begin_generation(&mut self, generation: u64) {
        self.generation = generation;
        let members: Vec<NodeId> = self.readers.keys().copied().collect();
        self.readers.clear();
        self.discard_tombstones();
        members.into_iter().for_each(|member| self.add_reader(member));
    }

    /// Starts tracking a member that has none of the records yet.
    pub(crate) fn add_reader(&mut self, member: NodeId) {
        let reader = Reader { acknowledged: 0, sent: 0, resend_at: None, wait: self.resend };
        self.readers.insert(member, reader);
    }

    pub(crate) fn remove_reader(&mut self, member: NodeId) {
        self.readers.remove(&member);
        self.discard_tombstones();
    }

    /// Records that a member has all changes up to `complete`. Returns `false` if that version was never issued.
    #[must_use]
    pub(crate) fn acknowledge(&mut self, now: Timestamp, member: NodeId, complete: u64) -> bool {
        if complete > self.version {
            return false;
        }

        let resend = self.resend;
        let Some(reader) = self.readers.get_mut(&member) else { return true };
        let before = std::mem::replace(&mut reader.acknowledged, complete);
        if complete >= reader.sent {
            // The member has everything that it was sent, so there is nothing to retransmit.
            reader.sent = complete;
            reader.resend_at = None;
            reader.wait = resend;
        } else if complete != before {
            // Changes are still outstanding, but the version has moved, so restart the backoff. It moves backwards if
            // an old message arrives late, or if the member considered this node down and dropped its records.
            reader.resend_at = Some(now.plus(resend));
            reader.wait = resend;
        }

        if complete > before {
            self.discard_tombstones();
        }
        true
    }

    /// Returns the members to which some changes haven't been sent yet.
    pub(crate) fn behind(&self) -> Vec<NodeId> {
        let behind = self.readers.iter().filter(|(_, reader)| reader.sent < self.version);
        behind.map(|(member, _)| *member).collect()
    }

    /// Returns the members whose acknowledgement is overdue.
    pub(crate) fn overdue(&self, now: Timestamp) -> Vec<NodeId> {
        let overdue = self.readers.iter().filter(|(_, reader)| reader.resend_at.is_some_and(|at| at <= now));
        overdue.map(|(member, _)| *member).collect()
    }

    pub(crate) fn next_resend(&self) -> Option<Timestamp> {
        self.readers.values().filter_map(|reader| reader.resend_at).min()
    }

    pub(crate) fn reader(&mut self, member: NodeId) -> Option<&mut Reader> {
        self.readers.get_mut(&member)
    }

    /// Returns whether every member has acknowledged the latest update for this endpoint.
    pub(crate) fn acknowledged(&self, network: NetworkId, id: &str) -> bool {
        let Some(entry) = self.entries.get(&(network, id.to_owned())) else { return true };
        self.readers.values().all(|reader| reader.acknowledged >= entry.version)
    }

    /// Returns the updates with versions greater than `after`, in order.
    pub(crate) fn listing(&self, after: u64) -> Vec<Entry> {
        let range = (std::ops::Bound::Excluded(after), std::ops::Bound::Unbounded);
        let keys = self.order.range(range);
        let entries = keys.filter_map(|(version, key)| self.entries.get(key).map(|entry| (version, key, entry)));
        entries
            .map(|(version, (network, id), entry)| Entry {
                version: *version,
                update: entry.record.clone().map_or_else(|| Update::Gone(*network, id.clone()), Update::Here),
            })
            .collect()
    }
}
