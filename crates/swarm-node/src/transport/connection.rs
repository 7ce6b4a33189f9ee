//! A TLS connection that carries length-prefixed messages.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsConnector, TlsStream};
use tracing::debug;

use super::TransportError;
use super::wire::{Answer, Hello, MAX_HOPS, Request, VERSION};
use crate::ca::MANAGER_NAME;

/// The size of the length prefix, in bytes.
const PREFIX: usize = 4;

/// The maximum amount of memory allocated up front for an incoming frame. If the sender declares a greater length, the
/// rest is allocated as the bytes arrive.
const CHUNK: usize = 64 * 1024;

/// How long sent data may remain unacknowledged before the peer is considered dead.
const DEAD_AFTER: Duration = Duration::from_secs(10);

/// The timeout for connecting and completing the TLS handshake.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for a manager's response. It allows for a write request, which has to wait for a quorum and, at worst,
/// for a leader election.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for each side to close a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum frame size between authenticated nodes. It is large enough for the Raft snapshot of a large swarm.
pub(super) const MAX_FRAME: usize = 256 * 1024 * 1024;

/// A connection that carries requests and responses.
#[derive(Debug)]
pub struct Connection {
    sending: Sending,
    receiving: Receiving,
    name: String,
}

/// The sending half of a connection.
#[derive(Debug)]
pub struct Sending {
    half: WriteHalf<TlsStream<TcpStream>>,
}

/// The receiving half of a connection.
#[derive(Debug)]
pub struct Receiving {
    half: ReadHalf<TlsStream<TcpStream>>,
    limit: usize,
}

impl Connection {
    pub(super) fn new(stream: TlsStream<TcpStream>, name: String, limit: usize) -> Self {
        let (read, write) = tokio::io::split(stream);
        Self { sending: Sending { half: write }, receiving: Receiving { half: read, limit }, name }
    }

    /// Sets the maximum size of incoming frames.
    pub(super) fn set_limit(&mut self, limit: usize) {
        self.receiving.limit = limit;
    }

    /// Sends one message.
    pub async fn send<T: Serialize>(&mut self, message: &T) -> Result<(), TransportError> {
        self.sending.send(message).await
    }

    /// Receives one message.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, TransportError> {
        self.receiving.receive().await
    }

    /// Sends the request that states the connection's purpose.
    pub async fn hello(&mut self, request: Request, hops: u8) -> Result<(), TransportError> {
        debug_assert!(hops <= MAX_HOPS);
        self.send(&Hello { version: VERSION, hops, request }).await
    }

    /// Sends a request and waits for the response.
    pub async fn ask<T: DeserializeOwned>(&mut self, request: Request, hops: u8) -> Result<Answer<T>, TransportError> {
        let exchange = async {
            self.hello(request, hops).await?;
            self.receive().await
        };
        match timeout(RESPONSE_TIMEOUT, exchange).await {
            Ok(answer) => answer,
            Err(_) => Err(TransportError::Timeout(self.name.clone())),
        }
    }

    /// Splits the connection into halves that can be used concurrently.
    pub fn split(self) -> (Sending, Receiving) {
        (self.sending, self.receiving)
    }
}

impl Sending {
    /// Sends one message.
    pub async fn send<T: Serialize>(&mut self, message: &T) -> Result<(), TransportError> {
        self.send_frame(&encode(message)?).await
    }

    /// Sends bytes as one frame.
    pub async fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), TransportError> {
        let mut frame = prefix(bytes.len())?.to_vec();
        frame.extend_from_slice(bytes);
        self.send_frame(&frame).await
    }

    /// Shuts down TLS, so that the peer sees a clean close.
    pub async fn close(mut self) {
        let _ = timeout(CLOSE_TIMEOUT, self.half.shutdown()).await;
    }

    async fn send_frame(&mut self, frame: &[u8]) -> Result<(), TransportError> {
        self.half.write_all(frame).await?;
        self.half.flush().await?;
        Ok(())
    }
}

impl Receiving {
    /// Receives one message.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, TransportError> {
        let bytes = self.receive_bytes().await?.ok_or(TransportError::Closed)?;
        rmp_serde::from_slice(&bytes).map_err(|error| TransportError::Malformed(error.to_string()))
    }

    /// Receives one frame. Returns `None` if the peer has closed the connection.
    pub async fn receive_bytes(&mut self) -> Result<Option<Vec<u8>>, TransportError> {
        let mut prefix = [0; PREFIX];
        let mut filled = 0;
        while filled < PREFIX {
            match self.half.read(&mut prefix[filled..]).await? {
                0 if filled == 0 => return Ok(None),
                0 => return Err(TransportError::Closed),
                count => filled += count,
            }
        }

        let length = u32::from_be_bytes(prefix) as usize;
        if length > self.limit {
            return Err(TransportError::TooLarge { length, limit: self.limit });
        }
        let mut bytes = Vec::with_capacity(length.min(CHUNK));
        (&mut self.half).take(length as u64).read_to_end(&mut bytes).await?;
        if bytes.len() == length { Ok(Some(bytes)) } else { Err(TransportError::Closed) }
    }
}

/// Connects to a manager. With a node's normal `config`, the peer must present a manager certificate from the same
/// swarm.
pub async fn dial(addr: &str, config: Arc<ClientConfig>) -> Result<Connection, TransportError> {
    let refused = |source| TransportError::Connect { addr: addr.to_owned(), source };
    let connecting = async {
        let stream = TcpStream::connect(addr).await.map_err(refused)?;
        tune(&stream);
        // Session tickets are stored by server name, so a node's configuration, which sends no name, uses the address.
        let name = if config.enable_sni {
            ServerName::try_from(MANAGER_NAME).map_err(|error| TransportError::Malformed(error.to_string()))?
        } else {
            stream.peer_addr().map_err(refused)?.ip().into()
        };
        let stream = TlsConnector::from(config)
            .connect(name, stream)
            .await
            .map_err(|source| TransportError::Tls { addr: addr.to_owned(), source })?;
        debug!(handshake = ?stream.get_ref().1.handshake_kind(), "connected to {addr}");
        Ok(Connection::new(TlsStream::Client(stream), addr.to_owned(), MAX_FRAME))
    };
    match timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(result) => result,
        Err(_) => Err(TransportError::Timeout(addr.to_owned())),
    }
}

/// Checks that a manager accepts connections, and collects its session tickets for the next connection.
pub(crate) async fn probe(addr: &str, config: Arc<ClientConfig>) -> Result<(), TransportError> {
    let (sending, mut receiving) = dial(addr, config).await?.split();
    sending.close().await;
    let _ = timeout(CLOSE_TIMEOUT, receiving.receive_bytes()).await;
    Ok(())
}

/// Connects to `addr` and returns the local address of that connection.
pub async fn dial_local_addr(addr: &str) -> Result<SocketAddr, TransportError> {
    let refused = |source| TransportError::Connect { addr: addr.to_owned(), source };
    match timeout(HANDSHAKE_TIMEOUT, TcpStream::connect(addr)).await {
        Ok(stream) => stream.and_then(|stream| stream.local_addr()).map_err(refused),
        Err(_) => Err(TransportError::Timeout(addr.to_owned())),
    }
}

/// Disables Nagle's algorithm and enables dead peer detection.
pub(super) fn tune(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let fd = stream.as_fd();
    let seconds = u32::try_from(DEAD_AFTER.as_secs()).unwrap_or(10);
    // These socket options are best effort. Without them, it just takes longer to detect a dead peer.
    let _ = setsockopt(&fd, sockopt::KeepAlive, &true);
    let _ = setsockopt(&fd, sockopt::TcpKeepIdle, &(seconds / 2));
    let _ = setsockopt(&fd, sockopt::TcpKeepInterval, &(seconds / 5));
    let _ = setsockopt(&fd, sockopt::TcpKeepCount, &3);
    let _ = setsockopt(&fd, sockopt::TcpUserTimeout, &(seconds * 1000));
}

fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, TransportError> {
    let mut frame = vec![0; PREFIX];
    // Encode fields by name rather than by position, because fields with default values may be omitted.
    rmp_serde::encode::write_named(&mut frame, message)
        .map_err(|error| TransportError::Malformed(error.to_string()))?;
    let prefix = prefix(frame.len() - PREFIX)?;
    frame[..PREFIX].copy_from_slice(&prefix);
    Ok(frame)
}

fn prefix(length: usize) -> Result<[u8; PREFIX], TransportError> {
    if length > MAX_FRAME {
        return Err(TransportError::TooLarge { length, limit: MAX_FRAME });
    }
    Ok(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes())
}
