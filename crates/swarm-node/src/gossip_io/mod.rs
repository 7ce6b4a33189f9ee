//! The network I/O for `swarm_gossip::Gossip`: encrypted UDP and TCP on port 7946.
//!
//! One Tokio task (`driver`) owns the state machine and receives commands from each [`GossipHandle`]. `sealing`
//! encrypts every payload, and `streams` runs each TCP transfer in its own Tokio task. The `networking` module supplies
//! the keys and the seed addresses (the initial contacts for joining), and interprets the records.

mod driver;
mod sealing;
mod streams;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use ring::rand::{SecureRandom, SystemRandom};
use swarm_gossip::{Config, Event, Gossip, Input, Timings};
use swarm_types::{EncryptionKey, EndpointRecord, NetworkId, NetworkPeer};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{mpsc, oneshot};

use crate::clock::{RunningClock, calm};
use driver::{Command, Driver, EventCounts};
use sealing::Keyring;
pub(crate) use sealing::in_use;
use streams::Streams;

/// The size of the UDP receive buffer. It holds a burst of a thousand records while the daemon is busy.
const BUFFER: usize = 4 << 20;
/// The maximum number of received TCP payloads waiting to be handled.
const STREAM_QUEUE: usize = 4;
/// The number of attempts to find an ephemeral port that is free for both UDP and TCP.
const PORT_TRIES: usize = 16;

/// A handle to the Tokio task that runs a node's gossip.
///
/// Clones share the task. Dropping the last handle stops the task without notifying the peers, which then treat this
/// node as failed. Use [`Self::leave`] to leave gracefully.
#[derive(Debug, Clone)]
pub struct GossipHandle {
    commands: mpsc::UnboundedSender<Command>,
    addr: SocketAddr,
    unopened: Arc<AtomicU64>,
}

impl GossipHandle {
    /// Starts gossiping on `listen`:`port`, over UDP and TCP.
    ///
    /// Peers reach this node at `me.addr`. If its port is 0, the bound port is advertised instead. Nothing is sent
    /// until there is a `networking:gossip` key.
    ///
    /// # Errors
    ///
    /// Fails if the port can't be bound.
    pub async fn start(
        mut me: NetworkPeer,
        listen: IpAddr,
        port: u16,
        keys: Vec<EncryptionKey>,
    ) -> io::Result<(Self, mpsc::UnboundedReceiver<Event>)> {
        let (udp, tcp) = bind(listen, port).await?;
        // Exceeding the system's limit on the buffer size requires privileges. Without privileges, the buffer is capped
        // at that limit.
        let _ = setsockopt(&udp.as_fd(), sockopt::RcvBufForce, &BUFFER)
            .or_else(|_| setsockopt(&udp.as_fd(), sockopt::RcvBuf, &BUFFER));
        if me.addr.port() == 0 {
            me.addr.set_port(udp.local_addr()?.port());
        }
        let addr = me.addr;

        let mut seed = [0; 8];
        SystemRandom::new()
            .fill(&mut seed)
            .map_err(|_| io::Error::other("failed to generate a random seed for gossip"))?;
        let mut clock = RunningClock::default();
        let timings = Timings::default().calmer(calm());
        let gossip = Gossip::new(clock.now(), Config { me, seed: u64::from_le_bytes(seed), timings });

        let (commands, commanded) = mpsc::unbounded_channel();
        let (events, event_receiver) = mpsc::unbounded_channel();
        let (arrivals, arrived) = mpsc::channel(STREAM_QUEUE);
        let unopened = Arc::new(AtomicU64::new(0));
        tokio::spawn(streams::listen(tcp, arrivals));

        let driver = Driver {
            gossip,
            clock,
            udp,
            streams: Streams::new(listen),
            arrived,
            commands: commanded,
            events,
            event_counts: EventCounts::default(),
            keys: Keyring::new(&keys),
            unopened: Arc::clone(&unopened),
        };
        tokio::spawn(driver.run());
        Ok((Self { commands, addr, unopened }, event_receiver))
    }

    /// Returns the address at which peers reach this node.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the number of received payloads that no key could decrypt.
    pub fn unopened(&self) -> u64 {
        self.unopened.load(Ordering::Relaxed)
    }

    /// Announces an endpoint of this node, replacing any record with the same network and ID.
    pub fn publish(&self, record: EndpointRecord) {
        self.command(Command::Input(Input::Publish(record)));
    }

    /// Announces that an endpoint of this node is gone.
    pub fn withdraw(&self, network: NetworkId, id: String) {
        self.command(Command::Input(Input::Withdraw { network, id }));
    }

    /// Replaces the seed addresses (the initial contacts for joining). Each address is contacted repeatedly until this
    /// node knows a live member at that address.
    pub fn seeds(&self, seeds: Vec<SocketAddr>) {
        self.command(Command::Input(Input::Seeds(seeds)));
    }

    /// Replaces the keys. All `networking:gossip` keys are used for decryption. The second newest key (or the only one)
    /// is used for encryption.
    pub fn keys(&self, keys: Vec<EncryptionKey>) {
        self.command(Command::Keys(keys));
    }

    /// Waits until every live member has acknowledged the endpoint's latest state. Returns early after `limit`, or if
    /// gossip has stopped.
    pub async fn settled(&self, network: NetworkId, id: String, limit: Duration) {
        let (reply, settled) = oneshot::channel();
        self.command(Command::Settled(network, id, reply));
        let _ = tokio::time::timeout(limit, settled).await;
    }

    /// Reports that the first `count` events have taken effect. From the first call on, other nodes' changes are
    /// acknowledged only when all events have, so that [`Self::settled`] on those nodes also waits for this node's kernel.
    pub(crate) fn applied(&self, count: u64) {
        self.command(Command::Applied(count));
    }

    /// Tells the peers that this node is leaving, and stops gossip for all clones of this handle.
    pub async fn leave(self) {
        let (reply, left) = oneshot::channel();
        self.command(Command::Leave(reply));
        let _ = left.await;
    }

    fn command(&self, command: Command) {
        // If the gossip driver has stopped, there is nothing to do.
        let _ = self.commands.send(command);
    }
}

/// Binds UDP and TCP to the same port. If `port` is 0, finds one that is free for both.
async fn bind(listen: IpAddr, port: u16) -> io::Result<(UdpSocket, TcpListener)> {
    let mut tries = if port == 0 { PORT_TRIES } else { 1 };
    loop {
        tries -= 1;
        let tcp = TcpListener::bind((listen, port)).await?;
        match UdpSocket::bind((listen, tcp.local_addr()?.port())).await {
            Ok(udp) => return Ok((udp, tcp)),
            Err(error) if tries == 0 => return Err(error),
            Err(_) => {}
        }
    }
}
