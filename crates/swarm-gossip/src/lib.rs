//! swarm-gossip: which nodes live, and what each of them says of its endpoints, without asking a manager.
//!
//! Pure: [`Gossip`] takes opened payloads, wishes and the time, and gives out payloads to send and events. Left out:
//! sockets, keys and clocks (`swarm-node/src/gossip_io`).
//!
//! - `membership`: who lives, by SWIM (`foca`).
//! - `ledger`: a node's own records, numbered, and how far each member has them. It sends what a member lacks at once, and
//!   again until the member has said that it has it.
//! - `replica`: what is known of another node's records. Once a second it is compared with what a random member knows,
//!   whoever knows more sends it: so records also reach members that their owner does not reach.
//! - [`view`]: what a node makes of the records for one network.
//!
//! Trust: payloads come from nodes of the swarm, since they are sealed with the swarm's key, so identities are believed.
//! Still nothing that arrives can make a node panic, hold more than the limits in `limits`, or go back to an older word.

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

/// What a node's gossip is made with.
#[derive(Debug, Clone)]
pub struct Config {
    /// This node, as others shall reach it.
    pub me: NetworkPeer,
    /// All random choices follow from it.
    pub seed: u64,
    /// Times between actions.
    pub timings: Timings,
}

/// Times between actions; the defaults suit a LAN. With them 60 simulated deaths among 5 nodes were noticed after 4.0 s on
/// the average and 4.8 s at most, among 20 nodes after 4.4 s and 6.1 s; in 12 simulated hours of 2, 3 and 5 nodes that
/// lost 20 % of all packets nobody was given up.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// How often a member is probed.
    pub probe_period: Duration,
    /// How long a direct answer may take before others are asked to probe.
    pub probe_rtt: Duration,
    /// How long a suspect has to refute.
    pub suspicion: Duration,
    /// How long one that is taken for dead has to object, before its endpoints go.
    pub objection: Duration,
    /// How often news of members are passed on while there are any.
    pub spread: Duration,
    /// How often what is known is compared with a random member's knowledge.
    pub anti_entropy: Duration,
    /// How often nodes are greeted that should be members and are not.
    pub join: Duration,
    /// After which time an unacknowledged change is sent again; doubles up to [`Self::resend_most`].
    pub resend: Duration,
    /// The longest time between two such sendings.
    pub resend_most: Duration,
    /// How long records of a node's earlier life stand after its new life began.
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
    /// So many times slower in what goes on while nothing happens, for machines on which that alone keeps the processor busy. News are
    /// told as soon as ever.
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

    /// Nothing may happen endlessly often.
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
    /// With default timings.
    pub fn new(me: NetworkPeer, seed: u64) -> Self {
        Self { me, seed, timings: Timings::default() }
    }
}

/// What happens to a node's gossip.
#[derive(Debug, Clone)]
pub enum Input {
    /// A packet arrived, already opened.
    Datagram {
        /// From where.
        from: SocketAddr,
        /// Its payload.
        bytes: Vec<u8>,
    },
    /// A stream arrived whole, already opened.
    Stream {
        /// From where.
        from: SocketAddr,
        /// Its payload.
        bytes: Vec<u8>,
    },
    /// This node has this endpoint now; replaces what it said of the same network and id before.
    Publish(EndpointRecord),
    /// This node no longer has this endpoint.
    Withdraw {
        /// The endpoint's network.
        network: NetworkId,
        /// The record's id.
        id: String,
    },
    /// Addresses to greet while nobody there is known as a member; replaces earlier ones.
    Seeds(Vec<SocketAddr>),
    /// Tells the others that this node goes; afterwards nothing more is sent.
    Leave,
}

/// What the edge shall do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send this as one packet: at most [`MAX_DATAGRAM`] bytes.
    Datagram {
        /// Where to.
        to: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// Send this by a connection: at most [`MAX_STREAM`] bytes.
    Stream {
        /// Where to.
        to: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// Something changed.
    Event(Event),
}

/// What changed among the other nodes. A node's own records make no events: it knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A node is there, or a node that is there has changed its addresses or name.
    Up(NetworkPeer),
    /// A node is gone. All its records were removed before, each with its own event.
    Down(NodeId),
    /// A record is new or changed.
    Changed {
        /// The node that it was issued for.
        owner: NodeId,
        /// As it is now.
        record: EndpointRecord,
    },
    /// A record is gone.
    Removed {
        /// The node that it was issued for.
        owner: NodeId,
        /// The endpoint's network.
        network: NetworkId,
        /// The record's id.
        id: String,
    },
}
