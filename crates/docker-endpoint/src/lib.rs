//! Finds a Docker engine the way the `docker` command does, and connects to it over a Unix socket, TCP (with or without
//! TLS) or SSH. The HTTP protocol on the connection is up to the caller.

mod address;
mod compat;
mod find;
mod plugin;
mod ssh;
mod tls;

use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

pub use address::{Address, Login};
#[allow(deprecated)]
pub use compat::{Trouble, USUAL, Wanted, find};
pub use find::ConnectOptions;
pub use plugin::{NODE_PLUGINS, find_plugin};
pub use tls::reason;

/// The default engine address.
pub const DEFAULT_HOST: &str = "unix:///var/run/docker.sock";

/// An engine's address and TLS configuration.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The engine's address.
    pub address: Address,
    /// The TLS configuration, used only for TCP connections.
    tls: Option<Arc<ClientConfig>>,
}

/// A bidirectional connection to an engine.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// An error from connecting to an engine.
#[derive(Debug)]
pub enum ConnectError {
    /// The socket could not be opened, because nothing is listening or permission was denied.
    Unreached(io::Error),
    /// The TLS handshake failed or ssh could not be started. Contains the error message.
    Refused(String),
}

impl Endpoint {
    /// Creates an endpoint without TLS.
    pub fn open(address: Address) -> Self {
        Self { address, tls: None }
    }

    /// Connects to the engine. Over SSH, an unreachable engine is only detected on the first read.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect(&self) -> Result<Box<dyn Stream>, ConnectError> {
        match (&self.address, &self.tls) {
            (Address::Unix(path), _) => Ok(Box::new(UnixStream::connect(path).await.map_err(ConnectError::Unreached)?)),
            (Address::Ssh(login), _) => Ok(Box::new(ssh::Session::spawn(login).map_err(refused)?)),
            (Address::Tcp(address), tls) => {
                let socket = TcpStream::connect(address).await.map_err(ConnectError::Unreached)?;
                match tls {
                    None => Ok(Box::new(socket)),
                    Some(tls) => Ok(Box::new(tls::handshake(socket, address, tls).await.map_err(refused)?)),
                }
            }
        }
    }
}

fn refused(error: impl std::error::Error) -> ConnectError {
    ConnectError::Refused(error.to_string())
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreached(error) => error.fmt(f),
            Self::Refused(reason) => reason.fmt(f),
        }
    }
}
