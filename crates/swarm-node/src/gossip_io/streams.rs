//! Transfers payloads that are too large for a datagram. Each uses its own TCP connection, which carries a 4-byte
//! length and the encrypted payload.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use swarm_gossip::MAX_STREAM;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::sealing::OVERHEAD;

/// The maximum number of concurrent connections in each direction.
const MAX_CONNECTIONS: usize = 32;
/// The maximum number of concurrent connections to one node. At this limit, further payloads are dropped, and gossip
/// retransmits them later.
const MAX_CONNECTIONS_PER_PEER: usize = 2;
/// The timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for transferring a whole payload.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(20);
/// Payloads are read in chunks of this size. Memory is therefore allocated as the bytes arrive, not up front for the
/// length that the sender declares.
const CHUNK: u64 = 64 << 10;
/// The delay after a failed `accept`, for example when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections and sends their payloads, still encrypted, to the `arrived` channel until that channel is
/// closed.
pub(super) async fn listen(listener: TcpListener, arrived: mpsc::Sender<(SocketAddr, Vec<u8>)>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = arrived.closed() => return,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "failed to accept a gossip connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };

        // Close connections over the limit immediately. The sender retries later.
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else { continue };
        let arrived = arrived.clone();
        tokio::spawn(async move {
            pass_on(stream, from, &arrived).await;
            drop(permit);
        });
    }
}

/// Reads one connection's payload and sends it to `arrived`.
async fn pass_on(stream: TcpStream, from: SocketAddr, arrived: &mpsc::Sender<(SocketAddr, Vec<u8>)>) {
    let received = tokio::select! {
        received = timeout(TRANSFER_TIMEOUT, receive(stream)) => received,
        () = arrived.closed() => return,
    };
    match received {
        Ok(Ok(sealed)) => drop(arrived.send((from, sealed)).await),
        Ok(Err(error)) => tracing::debug!(%from, %error, "failed to read a gossip stream"),
        Err(_) => tracing::debug!(%from, "a gossip stream timed out"),
    }
}

async fn receive(mut stream: TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if !(OVERHEAD..=MAX_STREAM + OVERHEAD).contains(&length) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("invalid payload length: {length} bytes")));
    }

    let mut sealed = Vec::new();
    while sealed.len() < length {
        let rest = u64::try_from(length - sealed.len()).unwrap_or(CHUNK);
        if (&mut stream).take(rest.min(CHUNK)).read_to_end(&mut sealed).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(sealed)
}

/// Sends each payload over its own connection.
#[derive(Debug, Clone)]
pub(super) struct Streams {
    from: std::net::IpAddr,
    busy: Arc<Mutex<BTreeMap<SocketAddr, usize>>>,
}

impl Streams {
    /// Creates a sender whose connections use `from` as their source address. If `from` is the unspecified address, the
    /// kernel chooses the source address.
    pub(super) fn new(from: std::net::IpAddr) -> Self {
        Self { from, busy: Arc::default() }
    }

    /// Sends a payload in the background. If a connection limit is reached or the peer doesn't respond, the payload is
    /// dropped, and gossip retransmits it later.
    pub(super) fn send(&self, to: SocketAddr, sealed: Vec<u8>) {
        if !self.reserve(to) {
            return;
        }

        let this = self.clone();
        tokio::spawn(async move {
            if let Err(error) = this.deliver(to, &sealed).await {
                tracing::debug!(%to, %error, "failed to send a gossip stream");
            }
            this.release(to);
        });
    }

    /// Counts a new connection. Returns `false` if it would exceed a limit.
    fn reserve(&self, to: SocketAddr) -> bool {
        let mut busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        let total: usize = busy.values().sum();
        let to_peer = busy.get(&to).copied().unwrap_or(0);
        if total >= MAX_CONNECTIONS || to_peer >= MAX_CONNECTIONS_PER_PEER {
            return false;
        }
        busy.insert(to, to_peer + 1);
        true
    }

    fn release(&self, to: SocketAddr) {
        let mut busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = busy.get_mut(&to) {
            *count -= 1;
        }
        busy.retain(|_, count| *count > 0);
    }

    async fn deliver(&self, to: SocketAddr, sealed: &[u8]) -> io::Result<()> {
        let mut stream = timeout(CONNECT_TIMEOUT, self.connect(to)).await??;
        timeout(TRANSFER_TIMEOUT, transfer(&mut stream, sealed)).await?
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        if self.from.is_unspecified() || self.from.is_ipv4() != to.is_ipv4() {
            return TcpStream::connect(to).await;
        }
        let socket = if to.is_ipv4() { tokio::net::TcpSocket::new_v4() } else { tokio::net::TcpSocket::new_v6() }?;
        socket.bind(SocketAddr::new(self.from, 0))?;
        socket.connect(to).await
    }
}

async fn transfer(stream: &mut TcpStream, sealed: &[u8]) -> io::Result<()> {
    let length = u32::try_from(sealed.len()).map_err(io::Error::other)?;
    stream.write_u32(length).await?;
    stream.write_all(sealed).await?;
    stream.shutdown().await?;
    // The peer closes the connection once it has the whole payload.
    stream.read(&mut [0]).await.map(|_| ())
}
