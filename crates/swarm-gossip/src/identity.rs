//! Member identities. An identity consists of a node and an epoch, and an epoch consists of a generation and a renewal
//! count.
//!
//! A node starts a new generation each time its daemon starts. Within a generation, the node increments its renewal
//! count each time it is wrongly declared down. An identity with a later epoch replaces the earlier one, so a returning
//! node doesn't have to wait until its peers forget its old identity.

use serde::{Deserialize, Serialize};
use swarm_types::{NetworkPeer, NodeId};

use crate::limits;

/// Orders the successive identities of one node. A later epoch replaces an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// Identifies one run of the node's daemon. The value is normally the daemon's start time in nanoseconds. If peers
    /// remember a higher value for this node, the node switches to an even higher one.
    pub generation: u64,
    /// The number of times that the node was declared down in this generation.
    pub renewal: u32,
}

impl Epoch {
    /// The highest generation accepted from peers. It is far below `u64::MAX`, so adding one can't overflow.
    pub(crate) const MAX_GENERATION: u64 = i64::MAX as u64;

    pub(crate) fn is_valid(self) -> bool {
        (1..=Self::MAX_GENERATION).contains(&self.generation) && self.renewal < u32::MAX
    }
}

/// A cluster member's SWIM identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub peer: NetworkPeer,
    pub epoch: Epoch,
}

impl Identity {
    pub(crate) fn node(&self) -> NodeId {
        self.peer.id
    }

    /// Returns whether all sizes and ranges are within limits and the addresses are usable destinations.
    pub(crate) fn is_valid(&self) -> bool {
        self.epoch.is_valid() && limits::peer_is_valid(&self.peer)
    }
}

impl foca::Identity for Identity {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        let renewal = self.epoch.renewal.checked_add(1)?;
        Some(Self { peer: self.peer.clone(), epoch: Epoch { renewal, ..self.epoch } })
    }

    fn addr(&self) -> NodeId {
        self.peer.id
    }

    /// Decides between two conflicting identities: the one with the later epoch wins. If the epochs are equal, a
    /// tie-break makes all nodes pick the same winner. Only a faulty node would use one epoch with different addresses.
    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.epoch, &self.peer) > (adversary.epoch, &adversary.peer)
    }
}
