//! A manager's listener. It accepts TLS connections, reads the first request, authorizes it against the peer's
//! certificate, and passes it to the event loop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager::control_api::{ControlError, ControlErrorKind};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::{TlsAcceptor, TlsStream};
use tracing::{debug, warn};

use super::TransportError;
use super::connection::{Connection, HANDSHAKE_TIMEOUT, MAX_FRAME, tune};
use super::wire::{Answer, Hello, MAX_HOPS, Request, VERSION};
use crate::ca::{CertificateFacts, Credentials, Peer};

/// The maximum number of connections that haven't sent their first request yet. A client that uses up this limit can
/// delay other clients, but only until its own handshakes time out.
const MAX_HANDSHAKES: usize = 128;

/// The maximum request size from an unauthenticated client. A token and a CSR take about one kilobyte.
const MAX_ANONYMOUS_REQUEST: usize = 16 * 1024;

/// The maximum request size from a node. It is large enough for a forwarded 1000 KiB config, which can double in size
/// when it is encoded.
const MAX_NODE_REQUEST: usize = 8 * 1024 * 1024;

/// How long a connection can be reused after its handshake. After that, the peer must reconnect, so that its
/// certificate is verified again.
const MAX_REUSE: Duration = Duration::from_secs(60);

/// An authorized request and its connection.
#[derive(Debug)]
pub struct Incoming {
    /// The peer's identity, or `None` if it presented no certificate.
    pub peer: Option<Peer>,
    /// The peer's address.
    pub addr: SocketAddr,
    /// The number of times that the request has been forwarded.
    pub hops: u8,
    /// The request.
    pub request: Request,
    /// The connection on which to respond.
    pub connection: Connection,
    /// After the response, send the connection on this channel, so that the listener can read another request from it.
    pub again: oneshot::Sender<Connection>,
}

/// A listener on the swarm port. Dropping it closes the socket, but not the accepted connections.
#[derive(Debug)]
pub struct Listener {
    /// The bound address.
    pub addr: SocketAddr,
    accepting: JoinHandle<()>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

impl Listener {
    /// Starts listening. Each authorized request is converted with `convert` and sent to `mailbox`.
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
    // Let a restarted daemon bind the port while old connections are still in `TIME_WAIT`.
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
    let handshakes = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let Ok(permit) = handshakes.clone().acquire_owned().await else { return };
        let (stream, addr) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process is probably out of file descriptors, so wait for some to be closed.
                warn!("failed to accept a connection on the swarm port: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        tokio::spawn(serve(stream, addr, permit, credentials.clone(), mailbox.clone(), convert.clone()));
    }
}

/// Passes one connection's requests to the event loop. The `permit` is held until the first has arrived.
async fn serve<M>(
    stream: TcpStream,
    addr: SocketAddr,
    permit: OwnedSemaphorePermit,
    credentials: watch::Receiver<Arc<Credentials>>,
    mailbox: mpsc::Sender<M>,
    convert: impl Fn(Incoming) -> M,
) {
    let handshake_credentials = credentials.borrow().clone();
    let mut received = timeout(HANDSHAKE_TIMEOUT, handshake(stream, addr, &handshake_credentials)).await;
    drop(permit);

    let reuse_deadline = Instant::now() + MAX_REUSE;
    loop {
        let (peer, Hello { hops, request, .. }, connection) = match received {
            Ok(Ok(Some(allowed))) => allowed,
            // The request was refused, and the peer has been told.
            Ok(Ok(None)) => return,
            Ok(Err(error)) => return debug!("connection from {addr}: {error}"),
            Err(_) => return debug!("connection from {addr}: timed out waiting for a request"),
        };

        // The connection comes back after the response if it may carry another request.
        let (again, answered) = oneshot::channel();
        let _ = mailbox.send(convert(Incoming { peer, addr, hops, request, connection, again })).await;
        let Ok(connection) = answered.await else { return };
        received = timeout_at(reuse_deadline, receive_request(connection, peer, addr, &handshake_credentials)).await;

        // Stop reusing the connection if it is too old or this node's credentials have changed. After such a
        // change, the root CA that signed the peer's certificate may no longer be trusted.
        if Instant::now() >= reuse_deadline || !Arc::ptr_eq(&handshake_credentials, &credentials.borrow()) {
            return;
        }
    }
}

/// A peer, its request and its connection. `None` means that the request was refused and the peer has been told.
type ReceivedRequest = Result<Option<(Option<Peer>, Hello, Connection)>, TransportError>;

/// Performs the TLS handshake and reads the first request.
async fn handshake(stream: TcpStream, addr: SocketAddr, credentials: &Credentials) -> ReceivedRequest {
    tune(&stream);
    let tls = |source| TransportError::Tls { addr: addr.to_string(), source };
    let stream = TlsAcceptor::from(credentials.server.clone()).accept(stream).await.map_err(tls)?;

    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = match certificate.map(|der| CertificateFacts::read(der)) {
        Some(Ok(facts)) => Some(facts.peer),
        Some(Err(error)) => return Err(TransportError::Malformed(error.to_string())),
        None => None,
    };

    let connection = Connection::new(TlsStream::Server(stream), addr.to_string(), MAX_ANONYMOUS_REQUEST);
    receive_request(connection, peer, addr, credentials).await
}

/// Reads a request and refuses it if the peer isn't authorized.
async fn receive_request(
    mut connection: Connection,
    peer: Option<Peer>,
    addr: SocketAddr,
    credentials: &Credentials,
) -> ReceivedRequest {
    connection.set_limit(if peer.is_some() { MAX_NODE_REQUEST } else { MAX_ANONYMOUS_REQUEST });
    let hello: Hello = connection.receive().await?;

    if let Some(message) = refusal(&hello, peer, credentials) {
        warn!(error = message, remote = %addr.ip(), "refused a connection to the swarm port");
        let answer: Answer<()> = Err(ControlError::new(ControlErrorKind::InvalidArgument, message));
        connection.send(&answer).await?;
        connection.split().0.close().await;
        return Ok(None);
    }

    if peer.is_some() {
        connection.set_limit(MAX_FRAME);
    }
    Ok(Some((peer, hello, connection)))
}

/// Returns the message with which a request is refused, or `None` if it's allowed.
fn refusal(hello: &Hello, peer: Option<Peer>, credentials: &Credentials) -> Option<String> {
    if hello.version != VERSION {
        Some(format!("this manager uses version {VERSION} of the node protocol, not {}", hello.version))
    } else if hello.hops > MAX_HOPS {
        Some("the managers disagree about which one is the leader; try again".to_owned())
    } else if peer.is_some_and(|peer| peer.cluster != credentials.facts.peer.cluster) {
        Some("the certificate belongs to a different swarm".to_owned())
    } else if !hello.request.allowed(peer.as_ref()) {
        let role = if peer.is_some() { "a worker's certificate" } else { "no certificate" };
        Some(format!("rpc error: code = PermissionDenied desc = {} requested with {role}", hello.request.name()))
    } else {
        None
    }
}
