//! The gossip messages and their MessagePack encoding. Structs are encoded as arrays, so new fields can be appended.
//! Decoded values are validated against [`limits`](crate::limits). SWIM packets have their own codec in `packet`.
//!
//! A payload starts with the format version and a type byte, followed by either a SWIM packet or a [`Frame`].

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarm_types::{EndpointRecord, NetworkId, NetworkPeer, NodeId};

use crate::identity::{Epoch, Identity};
use crate::limits;

/// The format version. Payloads with any other version are rejected.
const VERSION: u8 = 2;
/// The type byte of a SWIM packet.
const SWIM: u8 = 0;
/// The type byte of a [`Frame`].
const FRAME: u8 = 1;
/// The size of the payload header (version and type) in bytes.
pub(crate) const HEADER_SIZE: usize = 2;
/// The maximum nesting depth when decoding. Our messages use less than half of it.
const MAX_DEPTH: usize = 32;

/// Encodes a node ID as 16 bytes instead of 25 characters.
mod node_id {
    use serde::{Deserialize, Deserializer, Serializer};
    use swarm_types::NodeId;

    pub(super) fn serialize<S: Serializer>(id: &NodeId, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u128(id.bits())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<NodeId, D::Error> {
        u128::deserialize(deserializer).map(NodeId::from_bits)
    }
}

/// The wire format of an [`Identity`].
#[derive(Serialize, Deserialize)]
struct WireIdentity {
    #[serde(with = "node_id")]
    id: NodeId,
    name: String,
    addr: std::net::SocketAddr,
    data_path: std::net::IpAddr,
    #[serde(rename = "life")]
    epoch: Epoch,
}

impl Serialize for Identity {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let NetworkPeer { id, name, addr, data_path } = self.peer.clone();
        WireIdentity { id, name, addr, data_path, epoch: self.epoch }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Identity {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let WireIdentity { id, name, addr, data_path, epoch } = WireIdentity::deserialize(deserializer)?;
        let identity = Self { peer: NetworkPeer { id, name, addr, data_path }, epoch };
        if identity.is_valid() { Ok(identity) } else { Err(serde::de::Error::custom("invalid node identity")) }
    }
}

/// A message that isn't part of SWIM.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Frame {
    /// The sender.
    pub from: Identity,
    /// The message.
    pub body: Body,
}

/// The content of a [`Frame`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Body {
    /// Announces the sender, and tells the receiver what the sender knows about the receiver's state, if anything.
    Hello {
        /// The sender's view of the receiver's state.
        you: Option<MemberStatus>,
        /// Whether the receiver should reply with a `Hello`.
        answer: bool,
    },
    /// Announces that the sender is leaving.
    Bye,
    /// Carries changes to one node's records.
    Delta(Delta),
    /// Summarizes which record versions the sender has. A receiver that has newer changes replies with them.
    Digest {
        /// One summary for each node whose records are covered, up to [`MAX_SUMMARIES`].
        summaries: Vec<Summary>,
        /// A hash of the members that the sender considers alive, including the sender itself. Only present if this
        /// digest is part of a full anti-entropy round (the periodic comparison with a random member).
        members: Option<u64>,
        /// Whether the receiver should ask for the changes that it lacks. It does so by replying with its own summary
        /// of each node whose records are newer on the sender.
        answer: bool,
    },
}

/// One node's view of another node's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberStatus {
    /// The node being described.
    #[serde(with = "node_id")]
    pub node: NodeId,
    /// The node's latest known epoch.
    #[serde(rename = "life")]
    pub epoch: Epoch,
    /// The node's SWIM incarnation number. A suspected node shows that it is alive by announcing a higher number.
    pub incarnation: u16,
    /// The node's presumed state.
    pub state: MemberState,
}

/// A member's SWIM state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum MemberState {
    Alive,
    /// The member is suspected of having failed. It will be declared down unless it shows that it is alive.
    Suspect,
    Down,
}

/// Returns an order-independent hash of the members and their epochs.
pub(crate) fn members_digest<'a>(members: impl Iterator<Item = &'a Identity>) -> u64 {
    members.fold(0, |sum, member| {
        let bits = member.node().bits();
        let words = [(bits >> 64) as u64, bits as u64, member.epoch.generation, member.epoch.renewal.into()];
        let mixed = words.into_iter().fold(0, |state, word| swarm_types::IdSource::from_seed(state ^ word).next_u64());
        sum.wrapping_add(mixed)
    })
}

/// A node's progress in replicating one owner's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Summary {
    /// The node that owns the records.
    #[serde(with = "node_id")]
    pub owner: NodeId,
    /// The owner's generation.
    pub generation: u64,
    /// All changes up to this version are known.
    pub complete: u64,
    /// Tombstones up to this version have been discarded. Only meaningful if the sender is the owner.
    pub floor: u64,
}

/// The maximum number of summaries per digest, chosen so that a digest fits in a datagram.
pub(crate) const MAX_SUMMARIES: usize = 24;

/// Changes to one node's records. Contains every record and tombstone whose latest version is in `(after, through]`,
/// and possibly later ones.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Delta {
    /// The node that owns the records.
    #[serde(with = "node_id")]
    pub owner: NodeId,
    /// The owner's generation.
    pub generation: u64,
    /// Tombstones up to this version have been discarded. Only meaningful if the sender is the owner.
    pub floor: u64,
    /// The exclusive start of the version range, or 0 to start from the beginning.
    pub after: u64,
    /// The inclusive end of the version range.
    pub through: u64,
    /// Whether this delta is a full snapshot. A snapshot has `after` set to 0 and contains no tombstones. Instead, a
    /// record with a version up to `through` counts as removed if the snapshot doesn't list it.
    pub whole: bool,
    /// The number of times that the delta may still be forwarded.
    pub hops: u8,
    /// The changes, ordered by version.
    pub entries: Vec<Entry>,
}

/// The maximum number of times that a change is forwarded.
pub(crate) const MAX_HOPS: u8 = 3;

/// A versioned update for one endpoint.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The version that the owner assigned to the update.
    pub version: u64,
    /// The endpoint's new state.
    #[serde(rename = "word")]
    pub update: Update,
}

/// An endpoint's state, as published by its owner.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Update {
    /// The endpoint exists and has this record.
    Here(EndpointRecord),
    /// The endpoint was removed (a tombstone).
    Gone(NetworkId, String),
}

impl Update {
    /// Returns the endpoint's network and ID.
    pub(crate) fn key(&self) -> (NetworkId, String) {
        match self {
            Self::Here(record) => (record.network, record.id.clone()),
            Self::Gone(network, id) => (*network, id.clone()),
        }
    }

    fn is_valid(&self) -> bool {
        match self {
            Self::Here(record) => limits::record_is_valid(record),
            Self::Gone(_, id) => limits::id_is_valid(id),
        }
    }
}

impl Delta {
    fn is_valid(&self) -> bool {
        let bounds = self.after <= self.through && self.through <= Epoch::MAX_GENERATION && self.floor <= self.through;
        let ascending = self.entries.windows(2).all(|pair| pair[0].version < pair[1].version);
        let above = self.entries.first().is_none_or(|entry| entry.version > self.after);
        let end = self.entries.last().is_none_or(|entry| entry.version <= Epoch::MAX_GENERATION);
        let valid_if_whole =
            !self.whole || (self.after == 0 && self.entries.iter().all(|e| matches!(e.update, Update::Here(_))));
        let keys: std::collections::BTreeSet<_> = self.entries.iter().map(|entry| entry.update.key()).collect();

        bounds
            && ascending
            && above
            && end
            && valid_if_whole
            && self.hops <= MAX_HOPS
            && self.entries.len() <= limits::MAX_ENTRIES
            && keys.len() == self.entries.len()
            && self.entries.iter().all(|entry| entry.update.is_valid())
    }
}

impl Summary {
    fn is_valid(&self) -> bool {
        self.floor <= self.complete
            && self.complete <= Epoch::MAX_GENERATION
            && (1..=Epoch::MAX_GENERATION).contains(&self.generation)
    }
}

impl Body {
    fn is_valid(&self) -> bool {
        match self {
            Self::Hello { you, .. } => you.is_none_or(|you| you.epoch.is_valid()),
            Self::Bye => true,
            Self::Delta(delta) => delta.is_valid(),
            Self::Digest { summaries, .. } => {
                summaries.len() <= MAX_SUMMARIES && summaries.iter().all(Summary::is_valid)
            }
        }
    }
}

/// The error for a payload that no correct node would send.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Malformed {
    #[error("malformed gossip: empty payload")]
    Empty,
    #[error("malformed gossip: unsupported format (version {0})")]
    Version(u8),
    #[error("malformed gossip: {0}")]
    Decode(#[from] rmp_serde::decode::Error),
    #[error("malformed gossip: trailing bytes after the frame")]
    TrailingBytes,
    #[error("malformed gossip: a field is out of range")]
    OutOfRange,
    #[error("malformed gossip: truncated packet")]
    Truncated(bytes::TryGetError),
    #[error("malformed gossip: the packet buffer is too small")]
    BufferTooSmall,
    #[error("malformed gossip: unknown member state {0}")]
    MemberState(u8),
    #[error("malformed gossip: unknown message type {0}")]
    MessageType(u8),
    #[error("malformed gossip: unknown IP version {0}")]
    IpVersion(u8),
    #[error("malformed gossip: node name is not valid UTF-8")]
    NodeName(#[source] std::string::FromUtf8Error),
    #[error("malformed gossip: invalid node identity")]
    Identity,
}

/// A decoded payload.
#[derive(Debug, PartialEq)]
pub(crate) enum Payload<'a> {
    /// A SWIM packet, which foca handles.
    Swim(&'a [u8]),
    /// One of this crate's own messages.
    Frame(Box<Frame>),
}

/// Decodes a value, and returns it with the number of bytes consumed.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize), Malformed> {
    let mut rest = bytes;
    let mut deserializer = rmp_serde::Deserializer::new(&mut rest);
    deserializer.set_max_depth(MAX_DEPTH);
    let value = T::deserialize(&mut deserializer)?;
    Ok((value, bytes.len() - rest.len()))
}

/// Decodes and validates a payload.
pub(crate) fn open(payload: &[u8]) -> Result<Payload<'_>, Malformed> {
    match payload {
        [VERSION, SWIM, packet @ ..] => Ok(Payload::Swim(packet)),
        [VERSION, FRAME, frame @ ..] => {
            let (frame, read) = decode::<Frame>(frame)?;
            if HEADER_SIZE + read != payload.len() {
                return Err(Malformed::TrailingBytes);
            }
            if !frame.body.is_valid() {
                return Err(Malformed::OutOfRange);
            }
            Ok(Payload::Frame(Box::new(frame)))
        }
        [version, ..] => Err(Malformed::Version(*version)),
        [] => Err(Malformed::Empty),
    }
}

/// Wraps a SWIM packet in a payload.
pub(crate) fn swim_payload(packet: &[u8]) -> Vec<u8> {
    [&[VERSION, SWIM], packet].concat()
}

/// Encodes a frame as a payload. Returns `None` if encoding fails, which doesn't happen with our types.
pub(crate) fn frame_payload(frame: &Frame) -> Option<Vec<u8>> {
    let mut payload = vec![VERSION, FRAME];
    rmp_serde::encode::write(&mut payload, frame).ok()?;
    Some(payload)
}

/// A writer that only counts bytes.
struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a value's encoded size in bytes.
pub(crate) fn encoded_len(value: &impl Serialize) -> usize {
    let mut counter = Counter(0);
    // Treat a value that can't be encoded as too large.
    rmp_serde::encode::write(&mut counter, value).map_or(usize::MAX / 4, |()| counter.0)
}
