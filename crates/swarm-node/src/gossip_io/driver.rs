//! The task that drives a node's gossip state machine with commands, packets, keys and timers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ring::rand::SystemRandom;
use swarm_gossip::{Event, Gossip, Input, MAX_DATAGRAM, Output, Stats};
use swarm_types::{EncryptionKey, NetworkId};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::sealing::{Keyring, OVERHEAD, Way};
use super::streams::Streams;
use crate::clock::Clock;

/// The maximum number of commands or packets handled before the resulting output is sent.
const BATCH: usize = 256;
/// The maximum number of batches handled while a timer is overdue.
const PATIENCE: u32 = 8;
/// How long a send waits for the socket.
const SEND: Duration = Duration::from_millis(100);
/// The minimum interval between warnings of the same kind.
const COMPLAIN: Duration = Duration::from_secs(60);

/// A request from a handle to the task.
#[derive(Debug)]
pub(super) enum Command {
    Input(Input),
    Keys(Vec<EncryptionKey>),
    Settled(NetworkId, String, oneshot::Sender<()>),
    Leave(oneshot::Sender<()>),
}

/// Limits a warning to once per [`COMPLAIN`].
#[derive(Debug, Default)]
struct Complaint {
    last: Option<Instant>,
}

impl Complaint {
    fn is_due(&mut self) -> bool {
        let due = self.last.is_none_or(|at| at.elapsed() >= COMPLAIN);
        if due {
            self.last = Some(Instant::now());
        }
        due
    }
}

/// The state owned by the gossip task.
pub(super) struct Driver {
    pub gossip: Gossip,
    /// This clock never follows the system clock, because members only compare their own timestamps.
    pub clock: Clock,
    pub udp: UdpSocket,
    pub streams: Streams,
    pub arrived: mpsc::Receiver<(SocketAddr, Vec<u8>)>,
    pub commands: mpsc::UnboundedReceiver<Command>,
    pub events: mpsc::UnboundedSender<Event>,
    pub keys: Keyring,
    /// The number of payloads that couldn't be decrypted.
    pub unopened: Arc<AtomicU64>,
}

/// State that is local to the task's loop.
#[derive(Default)]
struct Notes {
    seeds: Vec<SocketAddr>,
    waiting: Vec<(NetworkId, String, oneshot::Sender<()>)>,
    unopened: Complaint,
    refused: Complaint,
    malformed: Complaint,
    stats: Stats,
}

impl Driver {
    /// Runs until the node leaves or all handles are dropped.
    pub(super) async fn run(mut self) {
        let random = SystemRandom::new();
        let mut notes = Notes::default();
        let mut packet = vec![0; 64 << 10];
        let mut overdue = 0;
        loop {
            self.carry_out(&random).await;
            self.look_around(&mut notes);
            let wake = self.gossip.poll_timeout().map(|at| self.clock.instant(at));
            // Read pending packets before declaring any node dead, but only up to a limit, so that a flood can't starve
            // the timers.
            overdue = if wake.is_some_and(|at| at <= Instant::now()) { overdue + 1 } else { 0 };
            if overdue > PATIENCE {
                self.gossip.tick(self.clock.now());
                continue;
            }
            tokio::select! {
                biased;
                command = self.commands.recv() => {
                    let Some(command) = command else { return };
                    if self.command(command, &mut notes, &random).await {
                        return;
                    }
                    for _ in 1..BATCH {
                        let Ok(command) = self.commands.try_recv() else { break };
                        if self.command(command, &mut notes, &random).await {
                            return;
                        }
                    }
                }
                received = self.udp.recv_from(&mut packet) => {
                    let mut received = received;
                    for _ in 0..BATCH {
                        match received {
                            Ok((length, from)) => self.datagram(from, packet.get(..length).unwrap_or_default(), &mut notes),
                            Err(ref error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
                            Err(error) => {
                                tracing::debug!(%error, "cannot receive gossip");
                                break;
                            }
                        }
                        received = self.udp.try_recv_from(&mut packet);
                    }
                }
                Some((from, sealed)) = self.arrived.recv() => {
                    if let Some(bytes) = self.open(Way::Stream, from, sealed, &mut notes) {
                        self.gossip.handle(self.clock.now(), Input::Stream { from, bytes });
                    }
                }
                () = sleep_until(wake) => self.gossip.tick(self.clock.now()),
            }
        }
    }

    /// Handles a command. Returns `true` if the task should exit.
    async fn command(&mut self, command: Command, notes: &mut Notes, random: &SystemRandom) -> bool {
        match command {
            Command::Input(input) => {
                if let Input::Seeds(seeds) = &input {
                    notes.seeds.clone_from(seeds);
                }
                self.gossip.handle(self.clock.now(), input);
            }
            Command::Keys(keys) => {
                let could = self.keys.can_seal();
                self.keys = Keyring::new(&keys);
                if !could && self.keys.can_seal() {
                    // Retry the seeds, because nothing could be sent to them without a key.
                    self.gossip.handle(self.clock.now(), Input::Seeds(notes.seeds.clone()));
                }
            }
            Command::Settled(network, id, reply) => notes.waiting.push((network, id, reply)),
            Command::Leave(reply) => {
                self.gossip.handle(self.clock.now(), Input::Leave);
                self.carry_out(random).await;
                let _ = reply.send(());
                return true;
            }
        }
        false
    }

    fn datagram(&mut self, from: SocketAddr, sealed: &[u8], notes: &mut Notes) {
        if sealed.len() > MAX_DATAGRAM + OVERHEAD {
            self.unopened(from, notes);
        } else if let Some(bytes) = self.open(Way::Datagram, from, sealed.to_vec(), notes) {
            self.gossip.handle(self.clock.now(), Input::Datagram { from, bytes });
        }
    }

    fn open(&mut self, way: Way, from: SocketAddr, sealed: Vec<u8>, notes: &mut Notes) -> Option<Vec<u8>> {
        let opened = self.keys.open(way, sealed);
        if opened.is_none() {
            self.unopened(from, notes);
        }
        opened
    }

    fn unopened(&self, from: SocketAddr, notes: &mut Notes) {
        let count = self.unopened.fetch_add(1, Ordering::Relaxed) + 1;
        // Failures are expected until the keys have arrived.
        if self.keys.can_seal() && notes.unopened.is_due() {
            tracing::warn!(%from, count, "dropped gossip that none of this swarm's keys can decrypt");
        }
    }

    /// Processes the state machine's outputs.
    async fn carry_out(&mut self, random: &SystemRandom) {
        while let Some(output) = self.gossip.poll_output() {
            match output {
                // If the receiver is gone, the events aren't needed.
                Output::Event(event) => drop(self.events.send(event)),
                Output::Datagram { to, bytes } => {
                    let Some(sealed) = self.keys.seal(random, Way::Datagram, &bytes) else { continue };
                    // A full buffer or a missing route counts as packet loss, which gossip tolerates.
                    if let Ok(Err(error)) = tokio::time::timeout(SEND, self.udp.send_to(&sealed, to)).await {
                        tracing::debug!(%to, %error, "cannot send gossip");
                    }
                }
                Output::Stream { to, bytes } => {
                    let Some(sealed) = self.keys.seal(random, Way::Stream, &bytes) else { continue };
                    self.streams.send(to, sealed);
                }
            }
        }
    }

    /// Answers callers whose records have been acknowledged, and logs new errors.
    fn look_around(&self, notes: &mut Notes) {
        let settled = |network: &NetworkId, id: &String| self.gossip.acknowledged(*network, id);
        let waiting = std::mem::take(&mut notes.waiting);
        for (network, id, reply) in waiting {
            if settled(&network, &id) {
                let _ = reply.send(());
            } else if !reply.is_closed() {
                notes.waiting.push((network, id, reply));
            }
        }
        let stats = self.gossip.stats();
        if stats.refused > notes.stats.refused && notes.refused.is_due() {
            let count = stats.refused;
            tracing::error!(
                count,
                "cannot announce some of this node's endpoints: there are too many, or they are too large"
            );
        }
        if stats.malformed > notes.stats.malformed && notes.malformed.is_due() {
            tracing::warn!(
                count = stats.malformed,
                "dropped malformed gossip; check that all nodes run the same release"
            );
        }
        notes.stats = stats;
    }
}

async fn sleep_until(wake: Option<Instant>) {
    match wake {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
