//! The Raft state that the I/O layer writes to disk and reads back after a restart.

use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::Consensus;

/// A write that must be on disk before [`Consensus::persisted`] is called with its `number`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Persist {
    /// The increasing sequence number of this write.
    pub number: u64,
    /// A snapshot that replaces all previously written data up to the snapshot's index (see
    /// [`PersistedSnapshot::reset`]).
    pub snapshot: Option<PersistedSnapshot>,
    /// The number of older snapshots to keep in addition to this one.
    pub old_snapshots: u64,
    /// The entries to append. An entry replaces all entries with the same or a later index.
    pub entries: Vec<PersistedEntry>,
    /// Term, vote and commit index, if they changed.
    pub hard_state: Option<PersistedHardState>,
    /// Whether the write must be flushed with `fsync` before it is reported as persisted.
    pub sync: bool,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedEntry {
    /// The entry's index in the log.
    pub index: u64,
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The encoded entry.
    #[serde(with = "serde_bytes_compat")]
    pub bytes: Vec<u8>,
}

/// Raft's hard state (section 5.2 of the paper: persistent state on all servers).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PersistedHardState {
    /// The current term.
    pub term: u64,
    /// The candidate that this member voted for in the current term, or 0 for none.
    pub vote: u64,
    /// The last index known to be committed.
    pub commit: u64,
}

/// A snapshot that replaces the log up to an index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedSnapshot {
    /// The index of the last entry in the snapshot.
    pub index: u64,
    /// The term of the last entry in the snapshot.
    pub term: u64,
    /// `true` if the snapshot came from the leader, which invalidates all entries on disk. `false` if it was created
    /// locally, in which case the entries after `keep_after` are kept.
    pub reset: bool,
    /// Entries up to and including this index may be deleted.
    pub keep_after: u64,
    /// The encoded snapshot.
    #[serde(with = "serde_bytes_compat")]
    pub bytes: Vec<u8>,
}

mod serde_bytes_compat {
    //! Serializes a `Vec<u8>` as a byte string instead of a sequence of numbers.
    use serde::{Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl<'de> de::Visitor<'de> for Bytes {
            type Value = Vec<u8>;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
            fn visit_byte_buf<E: de::Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
                Ok(bytes)
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<u8>, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = seq.next_element()? {
                    bytes.push(byte);
                }
                Ok(bytes)
            }
        }
        deserializer.deserialize_bytes(Bytes)
    }
}

/// The Raft state read from disk after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PersistedState {
    /// The last snapshot, if any.
    pub snapshot: Option<PersistedSnapshot>,
    /// The entries after the snapshot, and possibly some before it.
    pub entries: Vec<PersistedEntry>,
    /// The last hard state.
    pub hard_state: PersistedHardState,
}
