//! Gossip-based membership and endpoint replication. Nodes learn which peers are alive and which endpoints they have,
//! without involving a manager.
//!
//! The crate does no I/O. [`Gossip`] takes decrypted payloads, local changes and the time, and produces payloads to
//! send and events. Sockets, keys and clocks are in `swarm-node/src/gossip_io`.
//!
//! - `membership` detects failures with SWIM (`foca`).
//! - `ledger` holds the node's own versioned records and each member's progress. Changes are sent immediately and
//!   retransmitted until they are acknowledged.
//! - `replica` holds a copy of another node's records. Once a second, an anti-entropy round with a random member
//!   exchanges missing changes, so records also reach members that their owner can't reach.
//! - [`view`] derives a node's view of one network from the records.
//!
//! # Trust
//!
//! Payloads are encrypted with the swarm's key, so the identities in them are trusted. Even so, no payload can make a
//! node panic, exceed the bounds in `limits`, or revert to an older update.

mod gossip;
mod identity;
mod ledger;
mod limits;
mod membership;
mod packet;
mod replica;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub mod view;
mod wire;

use std::net::SocketAddr;
use std::time::Duration;

use swarm_types::{EndpointRecord, NetworkId, NetworkPeer, NodeId};

pub use gossip::{Gossip, Stats};
pub use limits::{
    MAX_DATAGRAM, MAX_ID, MAX_NAME, MAX_NODE_NAME, MAX_NODES, MAX_RECORD_BYTES, MAX_RECORDS, MAX_RECORDS_BYTES,
    MAX_SEEDS, MAX_STREAM,
};

/// The configuration of a [`Gossip`] instance.
#[derive(Debug, Clone)]
pub struct Config {
    /// This node's identity and advertised addresses.
    pub me: NetworkPeer,
    /// The seed for all random choices.
    pub seed: u64,
    /// Protocol intervals and timeouts.
    pub timings: Timings,
}

/// Protocol intervals and timeouts. The defaults suit a LAN.
///
/// With the defaults, detecting a crash took 4.0 s on average (4.8 s at most) with 5 nodes, and 4.4 s (6.1 s at most)
/// with 20 nodes, over 60 simulated crashes. In 12 simulated hours with 2, 3 and 5 nodes at 20% packet loss, no node
/// was wrongly evicted.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// The interval between probes.
    pub probe_period: Duration,
    /// How long to wait for a direct reply before asking other members to probe indirectly.
    pub probe_rtt: Duration,
    /// How long a suspected member has to show that it is alive before it is declared down.
    pub suspicion: Duration,
    /// How long a member that was declared down has to show that it is alive before its endpoints are removed.
    pub objection: Duration,
    /// The interval between gossip rounds while membership updates are pending.
    pub spread: Duration,
    /// The interval between anti-entropy rounds, each with a random member.
    pub anti_entropy: Duration,
    /// The interval between attempts to contact seeds and members that are down.
    pub join: Duration,
    /// The initial retransmission timeout for unacknowledged changes. It doubles up to [`Self::resend_most`].
    pub resend: Duration,
    /// The maximum retransmission timeout.
    pub resend_most: Duration,
    /// After a node restarts, how long its peers keep the records that it published before the restart.
    pub restart_grace: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            probe_period: Duration::from_millis(500),
            probe_rtt: Duration::from_millis(200),
            suspicion: Duration::from_millis(2500),
            objection: Duration::from_millis(1500),
            spread: Duration::from_millis(200),
            anti_entropy: Duration::from_secs(1),
            join: Duration::from_secs(1),
            resend: Duration::from_millis(250),
            resend_most: Duration::from_secs(2),
            restart_grace: Duration::from_secs(3),
        }
    }
}

impl Timings {
    /// Slows down background activity by a factor of `times`. Use this on slow machines, where even idle gossip would
    /// keep the CPU busy. Record changes are sent as quickly as before.
    pub fn calmer(self, times: u32) -> Self {
        let slower = |time: Duration| time.saturating_mul(times.max(1));
        Self {
            probe_period: slower(self.probe_period),
            probe_rtt: slower(self.probe_rtt),
            suspicion: slower(self.suspicion),
            objection: slower(self.objection),
            anti_entropy: slower(self.anti_entropy),
            join: slower(self.join),
            resend: slower(self.resend),
            resend_most: slower(self.resend_most),
            ..self
        }
    }

    /// Raises each interval to at least 1 ms, so that no timer can cause a busy loop.
    fn at_least_a_millisecond(self) -> Self {
        let least = |time: Duration| time.max(Duration::from_millis(1));
        let probe_rtt = least(self.probe_rtt);
        Self {
            probe_rtt,
            probe_period: self.probe_period.max(probe_rtt * 2),
            suspicion: least(self.suspicion),
            objection: least(self.objection),
            spread: least(self.spread),
            anti_entropy: least(self.anti_entropy),
            join: least(self.join),
            resend: least(self.resend),
            resend_most: least(self.resend_most),
            restart_grace: self.restart_grace,
        }
    }
}

impl Config {
    /// Creates a configuration with the default timings.
    pub fn new(me: NetworkPeer, seed: u64) -> Self {
        Self { me, seed, timings: Timings::default() }
    }
}

/// An input to [`Gossip::handle`].
#[derive(Debug, Clone)]
pub enum Input {
    /// A datagram was received and decrypted.
    Datagram {
        /// The sender's address.
        from: SocketAddr,
        /// The decrypted payload.
        bytes: Vec<u8>,
    },
    /// A complete stream was received and decrypted.
    Stream {
        /// The sender's address.
        from: SocketAddr,
        /// The decrypted payload.
        bytes: Vec<u8>,
    },
    /// Publishes a local endpoint, replacing any record with the same network and ID.
    Publish(EndpointRecord),
    /// Withdraws a local endpoint.
    Withdraw {
        /// The endpoint's network.
        network: NetworkId,
        /// The record's id.
        id: String,
    },
    /// Replaces the seed addresses (the initial contacts for joining). Each address is contacted repeatedly until this
    /// node knows a live member at that address.
    Seeds(Vec<SocketAddr>),
    /// Tells the other members that this node is leaving. The node sends no messages after that.
    Leave,
}

/// An action for the I/O layer to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Sends a single datagram of at most [`MAX_DATAGRAM`] bytes.
    Datagram {
        /// The destination address.
        to: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// Sends at most [`MAX_STREAM`] bytes over a connection.
    Stream {
        /// The destination address.
        to: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// Reports a change in membership or records.
    Event(Event),
}

/// A change on another node. This node's own records don't produce events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A node joined, or changed its addresses or name.
    Up(NetworkPeer),
    /// A node left or failed. A `Removed` event for each of its records precedes this one.
    Down(NodeId),
    /// A record was added or changed.
    Changed {
        /// The node that owns the record.
        owner: NodeId,
        /// The record's new value.
        record: EndpointRecord,
    },
    /// A record was removed.
    Removed {
        /// The node that owned the record.
        owner: NodeId,
        /// The endpoint's network.
        network: NetworkId,
        /// The record's id.
        id: String,
    },
}
