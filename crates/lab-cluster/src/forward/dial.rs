//! Lets a process outside the sandbox open sockets in the sandbox's network. The sandbox's init process creates each
//! socket and passes it to the outside process. This works because a socket stays in the network namespace in which it
//! was created.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream, UdpSocket};

use lab_sandbox::{InitConnection, Protocol, SandboxError};

/// The timeout for connecting to a node. It is needed because a powered-off node never responds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// An error from connecting to the sandbox's init process or to a node.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("no node is ready to accept the connection")]
    NoNode,
    #[error("{0}: {1}")]
    Connect(IpAddr, std::io::Error),
    #[error("{0}: no response within {seconds} s", seconds = CONNECT_TIMEOUT.as_secs())]
    Timeout(IpAddr),
}

/// Requests sockets in the lab's network from the sandbox's init process.
#[derive(Clone)]
pub struct Dialer(Arc<Mutex<InitConnection>>);

impl Dialer {
    /// Creates a dialer that uses this connection to the sandbox's init process.
    pub fn new(connection: InitConnection) -> Self {
        Self(Arc::new(Mutex::new(connection)))
    }

    /// Sends a request to the sandbox's init process, using a thread that is allowed to block. A request normally takes
    /// milliseconds.
    pub async fn ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(&InitConnection) -> Result<T, SandboxError> + Send + 'static,
    ) -> Result<T, DialError> {
        let connection = Arc::clone(&self.0);
        let task = move || request(&connection.lock().unwrap_or_else(PoisonError::into_inner));
        Ok(tokio::task::spawn_blocking(task).await??)
    }

    async fn socket(&self, protocol: Protocol) -> Result<OwnedFd, DialError> {
        self.ask(move |connection| connection.socket(protocol)).await
    }

    /// Connects to the first address that accepts a TCP connection.
    pub async fn tcp(&self, addresses: &[IpAddr], port: u16) -> Result<TcpStream, DialError> {
        let mut why = DialError::NoNode;
        for address in addresses {
            let socket = std::net::TcpStream::from(self.socket(Protocol::Tcp).await?);
            let connecting = TcpSocket::from_std_stream(socket).connect(SocketAddr::new(*address, port));
            match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => why = DialError::Connect(*address, error),
                Err(_) => why = DialError::Timeout(*address),
            }
        }
        Err(why)
    }

    /// Returns a UDP socket that is connected to `address`.
    pub async fn udp(&self, address: IpAddr, port: u16) -> Result<UdpSocket, DialError> {
        let socket = std::net::UdpSocket::from(self.socket(Protocol::Udp).await?);
        let connect = || -> std::io::Result<UdpSocket> {
            socket.set_nonblocking(true)?;
            socket.connect(SocketAddr::new(address, port))?;
            UdpSocket::from_std(socket)
        };
        connect().map_err(|error| DialError::Connect(address, error))
    }
}
