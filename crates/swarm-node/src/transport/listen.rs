//! The listener of a manager: accepts, shakes hands, reads the hello, refuses what the certificate does not allow, and
//! hands the rest to the event loop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager::control_api::{ControlError, ControlErrorKind};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::{TlsAcceptor, TlsStream};
use tracing::{debug, warn};

use super::TransportError;
use super::connection::{Connection, HANDSHAKE, LARGE, tune};
use super::wire::{Answer, Hello, MAX_HOPS, Request, VERSION};
use crate::ca::{CertificateFacts, Credentials, Peer};

/// Connections that have not said yet what they are for. A stranger who opens more makes others wait, at most for the
/// handshake's time limit.
const GREETING: usize = 128;

/// Largest hello of a stranger: a token and a certificate request have about one kilobyte.
const SMALL: usize = 16 * 1024;

/// Largest hello of a node: a forwarded request with a config of 1000 KiB, whose bytes take up to two each.
const MEDIUM: usize = 8 * 1024 * 1024;

/// For so long after its handshake a connection may ask again; then its certificate is checked anew, on another.
const ASKS_AGAIN: Duration = Duration::from_secs(60);

/// A connection whose client may ask what it asks.
#[derive(Debug)]
pub struct Incoming {
    /// The peer by its certificate; `None` without one.
    pub peer: Option<Peer>,
    /// From where.
    pub addr: SocketAddr,
    /// How often the request was passed on.
    pub hops: u8,
    /// The purpose that it states.
    pub request: Request,
    /// The connection.
    pub connection: Connection,
    /// Takes the connection back after the answer, to hear a further request on it.
    pub again: oneshot::Sender<Connection>,
}

/// A listener; closed when dropped. Connections that it accepted go on.
#[derive(Debug)]
pub struct Listener {
    /// Where it listens.
    pub addr: SocketAddr,
    accepting: JoinHandle<()>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Listener {
    /// Listens. `convert` makes of an incoming connection what the event loop's mailbox takes.
    pub fn bind<M: Send + 'static>(
        addr: SocketAddr,
        credentials: watch::Receiver<Arc<Credentials>>,
        mailbox: mpsc::Sender<M>,
        convert: impl Fn(Incoming) -> M + Clone + Send + Sync + 'static,
    ) -> std::io::Result<Self> {
        let listener = bind(addr)?;
        let addr = listener.local_addr()?;
        let accepting = tokio::spawn(accept(listener, credentials, mailbox, convert));
        Ok(Self { addr, accepting })
    }
}

fn bind(addr: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { tokio::net::TcpSocket::new_v4()? } else { tokio::net::TcpSocket::new_v6()? };
    // A daemon that was killed and starts again must get its port although old connections linger.
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(1024)
}

async fn accept<M: Send + 'static>(
    listener: TcpListener,
    credentials: watch::Receiver<Arc<Credentials>>,
    mailbox: mpsc::Sender<M>,
    convert: impl Fn(Incoming) -> M + Clone + Send + Sync + 'static,
) {
    let greeting = Arc::new(Semaphore::new(GREETING));
    loop {
        let Ok(permit) = greeting.clone().acquire_owned().await else { return };
        let (stream, addr) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors, most likely: others may close some.
                warn!("accept on the swarm port: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (credentials, mailbox, convert) = (credentials.clone(), mailbox.clone(), convert.clone());
        tokio::spawn(async move {
            let own = credentials.borrow().clone();
            let mut heard = timeout(HANDSHAKE, greet(stream, addr, &own)).await;
            drop(permit);
            let end = Instant::now() + ASKS_AGAIN;
            loop {
                let (peer, Hello { hops, request, .. }, connection) = match heard {
                    Ok(Ok(Some(allowed))) => allowed,
                    Ok(Ok(None)) => return,
                    Ok(Err(error)) => return debug!("connection from {addr}: {error}"),
                    Err(_) => return debug!("connection from {addr}: no hello in time"),
                };
                let (again, answered) = oneshot::channel();
                let _ = mailbox.send(convert(Incoming { peer, addr, hops, request, connection, again })).await;
                let Ok(connection) = answered.await else { return };
                heard = timeout_at(end, hear(connection, peer, addr, &own)).await;
                // with new credentials, the root that vouched for the peer may be trusted no longer
                if Instant::now() >= end || !Arc::ptr_eq(&own, &credentials.borrow()) {
                    return;
                }
            }
        });
    }
}

/// Who asks, what, and where. `None`: refused, and told so.
type Heard = Result<Option<(Option<Peer>, Hello, Connection)>, TransportError>;

/// Shakes hands and hears the first request.
async fn greet(stream: TcpStream, addr: SocketAddr, credentials: &Credentials) -> Heard {
    tune(&stream);
    let tls = |source| TransportError::Tls { addr: addr.to_string(), source };
    let stream = TlsAcceptor::from(credentials.server.clone()).accept(stream).await.map_err(tls)?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = match certificate.map(|der| CertificateFacts::read(der)) {
        Some(Ok(facts)) => Some(facts.peer),
        Some(Err(error)) => return Err(TransportError::Malformed(error.to_string())),
        None => None,
    };
    hear(Connection::new(TlsStream::Server(stream), addr.to_string(), SMALL), peer, addr, credentials).await
}

/// Reads a request, and refuses what the peer may not ask.
async fn hear(mut connection: Connection, peer: Option<Peer>, addr: SocketAddr, credentials: &Credentials) -> Heard {
    connection.set_limit(if peer.is_some() { MEDIUM } else { SMALL });
    let hello: Hello = connection.receive().await?;
    let refusal = if hello.version != VERSION {
        Some(format!("this manager speaks version {VERSION} of the protocol between nodes, not {}", hello.version))
    } else if hello.hops > MAX_HOPS {
        Some("the managers do not agree on who leads; try again".to_owned())
    } else if peer.is_some_and(|peer| peer.cluster != credentials.facts.peer.cluster) {
        Some("the certificate is of another swarm".to_owned())
    } else if !hello.request.allowed(peer.as_ref()) {
        let role = if peer.is_some() { "a worker's certificate" } else { "no certificate" };
        Some(format!("rpc error: code = PermissionDenied desc = {} requested with {role}", hello.request.name()))
    } else {
        None
    };
    if let Some(message) = refusal {
        debug!("connection from {addr} refused: {message}");
        let answer: Answer<()> = Err(ControlError::new(ControlErrorKind::InvalidArgument, message));
        connection.send(&answer).await?;
        connection.split().0.close().await;
        return Ok(None);
    }
    if peer.is_some() {
        connection.set_limit(LARGE);
    }
    Ok(Some((peer, hello, connection)))
}
