//! Helpers for swarmlab's web servers: binding a local port, accepting connections, and waiting for shutdown.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Semaphore;

/// How many ports to try, starting at the default port.
const PORT_ATTEMPTS: u16 = 10;

/// Listens on the loopback address. Uses `port` if it's set, or else the first free port from `default_port` up.
pub fn bind_local(port: Option<u16>, default_port: u16) -> io::Result<std::net::TcpListener> {
    bind(Ipv4Addr::LOCALHOST.into(), port, default_port)
}

/// Like [`bind_local`], but listens on `address`.
pub fn bind(address: IpAddr, port: Option<u16>, default_port: u16) -> io::Result<std::net::TcpListener> {
    let bind = |port| std::net::TcpListener::bind((address, port));
    match port {
        Some(port) => bind(port),
        None => {
            (default_port..default_port + PORT_ATTEMPTS).find_map(|port| bind(port).ok()).map_or_else(|| bind(0), Ok)
        }
    }
}

/// Accepts and serves connections forever, at most `max_connections` at a time. Further clients wait.
pub async fn connections<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    max_connections: usize,
    serve: impl Fn(TcpStream, SocketAddr) -> F,
) {
    let permits = Arc::new(Semaphore::new(max_connections));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((stream, from)) = listener.accept().await else {
            // The process is probably out of file descriptors, so wait for other connections to close.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };

        // Keystrokes and short replies mustn't wait for more to send.
        let _ = stream.set_nodelay(true);
        let served = serve(stream, from);
        tokio::spawn(async move {
            served.await;
            drop(permit);
        });
    }
}

/// Listens for Ctrl-C, SIGTERM and SIGHUP, and replaces their default action of terminating the process.
pub struct ShutdownSignal {
    terminated: Signal,
    hung_up: Signal,
}

impl ShutdownSignal {
    /// Installs the signal handlers.
    pub fn new() -> io::Result<Self> {
        Ok(Self { terminated: signal(SignalKind::terminate())?, hung_up: signal(SignalKind::hangup())? })
    }

    /// Waits for one of the signals.
    pub async fn recv(&mut self) {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = self.terminated.recv() => {}
            _ = self.hung_up.recv() => {}
        }
    }
}
