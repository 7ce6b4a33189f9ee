//! The Tokio task that drives a node's gossip state machine with commands, packets, keys and timers.

use std::io;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ring::rand::SystemRandom;
use swarm_gossip::{Event, Gossip, Input, MAX_DATAGRAM, Output, Stats};
use swarm_types::{EncryptionKey, NetworkId};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::sealing::{Keyring, OVERHEAD, Transport};
use super::streams::Streams;
use crate::clock::{RunningClock, sleep_until};

/// The maximum number of commands or packets handled before the resulting output is sent.
const BATCH: usize = 256;
/// The maximum number of batches handled while a timer is overdue.
const MAX_OVERDUE_BATCHES: u32 = 8;
/// How long to wait for the socket to accept an outgoing datagram.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
/// The minimum interval between warnings of the same kind.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A request from a `GossipHandle` to the gossip task.
#[derive(Debug)]
pub(super) enum Command {
    Input(Input),
    Keys(Vec<EncryptionKey>),
    Settled(NetworkId, String, oneshot::Sender<()>),
    Applied(u64),
    Leave(oneshot::Sender<()>),
}

/// How many events were sent, and how many of them the receiver has acted on.
#[derive(Debug, Default)]
pub(super) struct EventCounts {
    sent: u64,
    /// `None` if the receiver doesn't report that.
    applied: Option<u64>,
}

impl EventCounts {
    fn has_backlog(&self) -> bool {
        self.applied.is_some_and(|applied| applied < self.sent)
    }
}

/// Limits a warning to once per [`WARNING_INTERVAL`].
#[derive(Debug, Default)]
struct WarningLimiter {
    last: Option<Instant>,
}

impl WarningLimiter {
    fn is_due(&mut self) -> bool {
        let due = self.last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if due {
            self.last = Some(Instant::now());
        }
        due
    }
}

/// The state owned by the Tokio task that runs gossip.
pub(super) struct Driver {
    pub gossip: Gossip,
    /// The clock for gossip timers. It never needs to be resynchronized with the system clock, because members don't
    /// compare timestamps with each other.
    pub clock: RunningClock,
    pub udp: UdpSocket,
    pub streams: Streams,
    pub arrived: mpsc::Receiver<(SocketAddr, Vec<u8>)>,
    pub commands: mpsc::UnboundedReceiver<Command>,
    pub events: mpsc::UnboundedSender<Event>,
    pub event_counts: EventCounts,
    pub keys: Keyring,
    /// The number of payloads that couldn't be decrypted.
    pub unopened: Arc<AtomicU64>,
}

/// State that is local to the gossip driver's loop.
#[derive(Default)]
struct LoopState {
    seeds: Vec<SocketAddr>,
    waiting: Vec<(NetworkId, String, oneshot::Sender<()>)>,
    unopened: WarningLimiter,
    refused: WarningLimiter,
    malformed: WarningLimiter,
    stats: Stats,
}

impl Driver {
    /// Runs until the node leaves or all handles are dropped.
    pub(super) async fn run(mut self) {
        let random = SystemRandom::new();
        let mut state = LoopState::default();
        let mut packet = vec![0; 64 << 10];
        let mut overdue_batches = 0;

        loop {
            self.process_outputs(&random).await;
            self.reply_and_warn(&mut state);

            let wake = self.clock.set_timer(self.gossip.poll_timeout());
            // Handle waiting packets before overdue timers, so that a node isn't declared dead while its reply is still
            // unread. Limit how long the timers are postponed, so that a flood of packets can't starve them.
            let timer_is_overdue = wake.is_some_and(|at| at <= Instant::now());
            overdue_batches = if timer_is_overdue { overdue_batches + 1 } else { 0 };
            if overdue_batches > MAX_OVERDUE_BATCHES {
                self.gossip.tick(self.clock.now());
                continue;
            }

            tokio::select! {
                biased;
                command = self.commands.recv() => {
                    let Some(command) = command else { return };
                    if self.command_batch(command, &mut state, &random).await.is_break() {
                        return;
                    }
                }
                received = self.udp.recv_from(&mut packet) => self.datagram_batch(received, &mut packet, &mut state),
                Some((from, sealed)) = self.arrived.recv() => {
                    if let Some(bytes) = self.open(Transport::Stream, from, sealed, &mut state) {
                        self.gossip.handle(self.clock.now(), Input::Stream { from, bytes });
                    }
                }
                () = sleep_until(wake) => self.gossip.tick(self.clock.now()),
            }
        }
    }

    /// Handles a command and those that are queued behind it.
    async fn command_batch(&mut self, first: Command, state: &mut LoopState, random: &SystemRandom) -> ControlFlow<()> {
        self.command(first, state, random).await?;
        for _ in 1..BATCH {
            let Ok(command) = self.commands.try_recv() else { break };
            self.command(command, state, random).await?;
        }
        ControlFlow::Continue(())
    }

    /// Handles the datagram that was `received` into `packet`, and those that are queued behind it.
    fn datagram_batch(
        &mut self,
        mut received: io::Result<(usize, SocketAddr)>,
        packet: &mut [u8],
        state: &mut LoopState,
    ) {
        let mut handled = 0;
        while let Ok((length, from)) = received {
            self.datagram(from, packet.get(..length).unwrap_or_default(), state);
            handled += 1;
            if handled == BATCH {
                return;
            }
            received = self.udp.try_recv_from(packet);
        }

        if let Err(error) = received
            && error.kind() != io::ErrorKind::WouldBlock
        {
            tracing::debug!(%error, "cannot receive gossip");
        }
    }

    /// Handles a command. Breaks if the gossip driver should exit.
    async fn command(&mut self, command: Command, state: &mut LoopState, random: &SystemRandom) -> ControlFlow<()> {
        match command {
            Command::Input(input) => {
                if let Input::Seeds(seeds) = &input {
                    state.seeds.clone_from(seeds);
                }
                self.gossip.handle(self.clock.now(), input);
            }

            Command::Keys(keys) => {
                let could_seal = self.keys.can_seal();
                self.keys = Keyring::new(&keys);
                if !could_seal && self.keys.can_seal() {
                    // Contact the seed addresses again, because earlier attempts may have failed for lack of an
                    // encryption key.
                    self.gossip.handle(self.clock.now(), Input::Seeds(state.seeds.clone()));
                }
            }

            Command::Applied(count) => {
                self.event_counts.applied = Some(count);
                self.gossip.hold_acknowledgements(self.event_counts.has_backlog());
            }

            Command::Settled(network, id, reply) => state.waiting.push((network, id, reply)),
            Command::Leave(reply) => {
                self.gossip.handle(self.clock.now(), Input::Leave);
                self.process_outputs(random).await;
                let _ = reply.send(());
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }

    fn datagram(&mut self, from: SocketAddr, sealed: &[u8], state: &mut LoopState) {
        if sealed.len() > MAX_DATAGRAM + OVERHEAD {
            self.unopened(from, state);
        } else if let Some(bytes) = self.open(Transport::Datagram, from, sealed.to_vec(), state) {
            self.gossip.handle(self.clock.now(), Input::Datagram { from, bytes });
        }
    }

    fn open(
        &mut self,
        transport: Transport,
        from: SocketAddr,
        sealed: Vec<u8>,
        state: &mut LoopState,
    ) -> Option<Vec<u8>> {
        let opened = self.keys.open(transport, sealed);
        if opened.is_none() {
            self.unopened(from, state);
        }
        opened
    }

    fn unopened(&self, from: SocketAddr, state: &mut LoopState) {
        let count = self.unopened.fetch_add(1, Ordering::Relaxed) + 1;
        // Don't warn until the keys have arrived, because decryption is expected to fail before then.
        if self.keys.can_seal() && state.unopened.is_due() {
            tracing::warn!(%from, count, "dropped gossip that none of this swarm's keys can decrypt");
        }
    }

    /// Processes the state machine's outputs.
    async fn process_outputs(&mut self, random: &SystemRandom) {
        while let Some(output) = self.gossip.poll_output() {
            match output {
                Output::Event(event) => {
                    // If the receiver is gone, the events aren't needed.
                    let _ = self.events.send(event);
                    self.event_counts.sent += 1;
                    self.gossip.hold_acknowledgements(self.event_counts.has_backlog());
                }
                Output::Datagram { to, bytes } => {
                    let Some(sealed) = self.keys.seal(random, Transport::Datagram, &bytes) else { continue };
                    // A full buffer or a missing route counts as packet loss, which gossip tolerates.
                    if let Ok(Err(error)) = tokio::time::timeout(SEND_TIMEOUT, self.udp.send_to(&sealed, to)).await {
                        tracing::debug!(%to, %error, "cannot send gossip");
                    }
                }
                Output::Stream { to, bytes } => {
                    let Some(sealed) = self.keys.seal(random, Transport::Stream, &bytes) else { continue };
                    self.streams.send(to, sealed);
                }
            }
        }
    }

    /// Replies to each waiting caller whose record the peers have now acknowledged. Also logs new errors.
    fn reply_and_warn(&self, state: &mut LoopState) {
        for (network, id, reply) in std::mem::take(&mut state.waiting) {
            if self.gossip.acknowledged(network, &id) {
                let _ = reply.send(());
            } else if !reply.is_closed() {
                state.waiting.push((network, id, reply));
            }
        }

        let stats = self.gossip.stats();
        if stats.refused > state.stats.refused && state.refused.is_due() {
            let count = stats.refused;
            tracing::error!(
                count,
                "cannot announce some of this node's endpoints: there are too many, or they are too large"
            );
        }
        if stats.malformed > state.stats.malformed && state.malformed.is_due() {
            tracing::warn!(
                count = stats.malformed,
                "dropped malformed gossip; check that all nodes run the same release"
            );
        }
        state.stats = stats;
    }
}
