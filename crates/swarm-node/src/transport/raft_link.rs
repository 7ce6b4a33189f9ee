//! Sends Raft messages to one other manager, reconnecting whenever the connection breaks.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager::control_api::ControlError;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tracing::error;

use super::connection::dial;
use super::wire::{Answer, Request};
use super::{Sending, TransportError};
use crate::ca::Credentials;

/// The maximum number of messages queued for one peer. The limit bounds the memory that a slow peer can tie up.
/// Dropping further messages is safe, because Raft retransmits them.
const QUEUE: usize = 256;

/// The initial delay between connection attempts.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The timeout for sending one message, which may be a snapshot.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// A report that a Raft message wasn't delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// The sender's Raft ID.
    pub from: u64,
    /// The receiver's Raft ID.
    pub to: u64,
    /// The receiver's address.
    pub addr: String,
    /// The receiver's error, or `None` if it was unreachable.
    pub refusal: Option<ControlError>,
}

/// A link to another manager. Dropping it closes the connection.
#[derive(Debug)]
pub struct RaftLink {
    /// The manager's address.
    pub addr: String,
    queue: mpsc::Sender<Vec<u8>>,
    sending: JoinHandle<()>,
}

impl Drop for RaftLink {
    fn drop(&mut self) {
        self.sending.abort();
    }
}

impl RaftLink {
    /// Creates a link from Raft member `from` to member `to` at `addr`. Delivery failures are reported to `lost`.
    pub fn new(
        addr: String,
        (from, to): (u64, u64),
        credentials: watch::Receiver<Arc<Credentials>>,
        lost: mpsc::Sender<Loss>,
    ) -> Self {
        let (queue, messages) = mpsc::channel(QUEUE);
        let sending =
            tokio::spawn(send(Loss { from, to, addr: addr.clone(), refusal: None }, credentials, messages, lost));
        Self { addr, queue, sending }
    }

    /// Queues a message. Returns `false` and drops the message if the queue is full.
    pub fn send(&self, message: Vec<u8>) -> bool {
        self.queue.try_send(message).is_ok()
    }
}

/// An open connection to a peer.
struct Link {
    sending: Sending,
    /// Gets a value when the peer closes the connection without a refusal.
    closed: tokio::sync::oneshot::Receiver<()>,
}

/// Sends the queued messages. `loss` names both ends of the link, and is reported to `lost` after each failure.
async fn send(
    loss: Loss,
    credentials: watch::Receiver<Arc<Credentials>>,
    mut messages: mpsc::Receiver<Vec<u8>>,
    lost: mpsc::Sender<Loss>,
) {
    let mut link: Option<Link> = None;
    let mut backoff = FIRST_BACKOFF;
    let mut retry_at = Instant::now();

    while let Some(message) = messages.recv().await {
        // A write to a closed connection succeeds, which would make a restarted peer wait for two more heartbeats.
        link.take_if(|link| link.closed.try_recv().is_ok());
        if link.is_none() && Instant::now() >= retry_at {
            match connect(&loss, &credentials, &lost).await {
                Ok(opened) => {
                    link = Some(opened);
                    backoff = FIRST_BACKOFF;
                }
                Err(error) => {
                    error!(%error, module = "raft", peer = loss.addr, "error sending message to peer");
                    retry_at = Instant::now() + backoff;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            }
        }

        let sent = match &mut link {
            Some(link) => matches!(timeout(SEND_TIMEOUT, link.sending.send_bytes(&message)).await, Ok(Ok(()))),
            None => false,
        };
        if !sent {
            link = None;
            // Discard the messages queued for the broken connection. Raft resends those that are still needed.
            while messages.try_recv().is_ok() {}
            if lost.send(loss.clone()).await.is_err() {
                return;
            }
        }
    }
}

/// Opens a Raft connection from member `loss.from` to `loss.addr`. If the peer later refuses it, `loss` is reported to
/// `lost` with the refusal.
async fn connect(
    loss: &Loss,
    credentials: &watch::Receiver<Arc<Credentials>>,
    lost: &mpsc::Sender<Loss>,
) -> Result<Link, TransportError> {
    let config = credentials.borrow().client.clone();
    let mut connection = dial(&loss.addr, config).await?;
    connection.hello(Request::Raft { from: loss.from }, 0).await?;
    let (sending, mut receiving) = connection.split();

    let loss = loss.clone();
    let lost = lost.clone();
    let (on_close, closed) = tokio::sync::oneshot::channel();
    // The only message that the peer ever sends is a refusal. Reading also detects a closed connection and processes
    // TLS messages.
    tokio::spawn(async move {
        if let Ok(Err(refusal)) = receiving.receive::<Answer<()>>().await {
            error!(error = %refusal, module = "raft", peer = loss.addr, "error sending message to peer");
            let _ = lost.send(Loss { refusal: Some(refusal), ..loss }).await;
        } else {
            let _ = on_close.send(());
        }
    });
    Ok(Link { sending, closed })
}
