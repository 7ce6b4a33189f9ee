//! What our web servers share: a port of this machine, taking connections, and ending when they are told to.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::Semaphore;

/// So many ports after the usual one are tried where it is taken.
const NEXT: u16 = 10;

/// Listens on this machine alone: at the port that is asked for, or at the first free one from the usual one on.
pub fn here(port: Option<u16>, usual: u16) -> io::Result<std::net::TcpListener> {
    let at = |port| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    match port {
        Some(port) => at(port),
        None => (usual..usual + NEXT).find_map(|port| at(port).ok()).map_or_else(|| at(0), Ok),
    }
}

/// Serves whoever connects, for ever, and at most so many at the same time: others wait.
pub async fn connections<F: Future<Output = ()> + Send + 'static>(
    listener: TcpListener,
    most: usize,
    serve: impl Fn(TcpStream, SocketAddr) -> F,
) {
    let permits = Arc::new(Semaphore::new(most));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((stream, from)) = listener.accept().await else {
            // out of descriptors, most likely: others may close some
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let served = serve(stream, from);
        tokio::spawn(async move {
            served.await;
            drop(permit);
        });
    }
}

/// Ctrl-C, SIGTERM, or a terminal that was closed. From its making on they no longer end the process by themselves.
pub struct End {
    terminated: Signal,
    hung_up: Signal,
}

impl End {
    /// Begins to listen for them.
    pub fn new() -> io::Result<Self> {
        Ok(Self { terminated: signal(SignalKind::terminate())?, hung_up: signal(SignalKind::hangup())? })
    }

    /// Waits for one of them.
    pub async fn comes(&mut self) {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = self.terminated.recv() => {}
            _ = self.hung_up.recv() => {}
        }
    }
}
