//! A node's DNS servers. Each container gets a UDP and a TCP socket at 127.0.0.11 in its namespace, and one tokio
//! task on a shared thread serves both sockets. An idle server costs only those two sockets and that task.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

use super::answer::{Answer, Transport, answer, failure};
use super::forward::{forward, framed};
use super::names::{Names, Rotation};
use super::thread::ServerThread;
use super::{DnsView, redirect};
use crate::apply::{NetError, NetNamespace};

/// The server's address in each container, which is the `nameserver` in its `/etc/resolv.conf`.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
const PORT: u16 = 53;
/// The port that the server really listens on, above the ephemeral range. It is fixed, so that a client's connected UDP
/// socket still reaches the server after a daemon restart.
const REDIRECTED_PORT: u16 = 64_953;
/// The maximum number of pending upstream queries per container. Further queries are refused.
const MAX_OUTSTANDING: usize = 64;
/// The maximum number of TCP connections per container. Further connections are closed.
const MAX_CONNECTIONS: usize = 16;
/// The maximum length of a query. A name takes at most 255 bytes, and the rest leaves room for options.
const MAX_QUERY_SIZE: usize = 4096;
/// The number of UDP queries to answer before letting other tokio tasks run.
const BATCH: usize = 32;
/// How long a TCP connection may be idle between queries.
const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for reading or writing one message over TCP.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to all of a node's DNS servers. The servers stop when the last clone is dropped.
#[derive(Clone)]
pub struct DnsServers {
    shared: Arc<Shared>,
}

struct Shared {
    names: Arc<Mutex<Names>>,
    servers: Mutex<BTreeMap<String, Server>>,
    /// The aborted tokio tasks of stopped servers. Each task keeps its sockets open until the runtime drops the task.
    stopping: Mutex<Vec<(String, JoinHandle<()>)>>,
    started: AtomicUsize,
    /// Started with the first server, so that a node without containers has no such thread.
    thread: Mutex<Option<ServerThread>>,
}

struct Server {
    state: Arc<ServerState>,
    task: JoinHandle<()>,
}

/// The state shared by the tokio tasks of one container's DNS server.
struct ServerState {
    names: Arc<Mutex<Names>>,
    view: Mutex<Arc<DnsView>>,
    rotation: Mutex<Rotation>,
    outstanding: Semaphore,
}

/// Locks a mutex and ignores poisoning, since a panic can't leave this state inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for DnsServers {
    fn default() -> Self {
        Self::new()
    }
}

impl DnsServers {
    /// Creates an instance with no servers and no names.
    pub fn new() -> Self {
        let start = usize::from(Message::query().metadata.id);
        Self {
            shared: Arc::new(Shared {
                names: Arc::default(),
                servers: Mutex::default(),
                stopping: Mutex::default(),
                started: AtomicUsize::new(start),
                thread: Mutex::default(),
            }),
        }
    }

    /// Modifies the name tables. The change takes effect with the next query.
    pub fn update(&self, f: impl FnOnce(&mut Names)) {
        f(&mut lock(&self.shared.names));
    }

    /// Starts a container's server and brings up its loopback interface. `pid` is any process in the container's
    /// network namespace.
    ///
    /// Any existing server for the container is stopped first. A daemon's servers exit when the daemon does, which lets
    /// the next daemon start new servers for containers that are still running. The sockets keep the namespace alive
    /// until [`stop`](Self::stop) is called.
    ///
    /// The server runs on another thread, so it answers even while the caller's is blocked.
    ///
    /// # Errors
    /// Fails if the process no longer exists, or if something in the container already listens on the server's port.
    pub async fn start(&self, container: &str, pid: u32, view: DnsView) -> Result<(), NetError> {
        self.stop(container);
        for task in self.take_stopping(container) {
            // The old server's tokio task was aborted, so ignore the cancellation error.
            let _ = task.await;
        }

        let namespace = NetNamespace::of_pid(pid)?;
        namespace.set_up("lo", true).await?;

        let port = match redirect::install(&namespace, (ADDRESS, PORT).into(), REDIRECTED_PORT).await {
            Ok(()) => REDIRECTED_PORT,
            Err(error) => {
                tracing::warn!(%error, container, "NAT is unavailable, so the DNS server occupies the container's port 53");
                PORT
            }
        };

        let io = |source| NetError::Io { what: format!("listen on {ADDRESS}:{port} in container {container}"), source };
        let (udp, tcp) = namespace.within(|| bind(port))?.map_err(io)?;
        let runtime = self.runtime().map_err(io)?;
        // A socket belongs to the runtime in which it is converted.
        let _entered = runtime.enter();
        let udp = UdpSocket::from_std(udp).map_err(io)?;
        let tcp = TcpListener::from_std(tcp).map_err(io)?;

        let state = Arc::new(ServerState {
            names: Arc::clone(&self.shared.names),
            view: Mutex::new(Arc::new(view)),
            rotation: Mutex::new(Rotation::new(self.shared.started.fetch_add(1, Ordering::Relaxed))),
            outstanding: Semaphore::new(MAX_OUTSTANDING),
        });
        let task = runtime.spawn(serve(udp, tcp, Arc::clone(&state)));
        lock(&self.shared.servers).insert(container.to_owned(), Server { state, task });
        Ok(())
    }

    /// Replaces a container's networks and upstream servers. Does nothing if no DNS server is running for the
    /// container.
    pub fn change(&self, container: &str, view: DnsView) {
        if let Some(server) = lock(&self.shared.servers).get(container) {
            *lock(&server.state.view) = Arc::new(view);
        }
    }

    /// Stops a container's DNS server and cancels its pending queries. Does nothing if no server is running for the
    /// container.
    pub fn stop(&self, container: &str) {
        let Some(server) = lock(&self.shared.servers).remove(container) else { return };
        server.task.abort();
        let mut stopping = lock(&self.shared.stopping);
        stopping.retain(|(_, task)| !task.is_finished());
        stopping.push((container.to_owned(), server.task));
    }

    fn runtime(&self) -> io::Result<Handle> {
        let mut slot = lock(&self.shared.thread);
        let thread = slot.take().map_or_else(ServerThread::start, Ok)?;
        Ok(slot.insert(thread).runtime().clone())
    }

    fn take_stopping(&self, container: &str) -> Vec<JoinHandle<()>> {
        let mut stopping = lock(&self.shared.stopping);
        stopping.extract_if(.., |(owner, _)| owner == container).map(|(_, task)| task).collect()
    }
}

/// Binds the UDP and TCP sockets. Must run in the container's network namespace. Lingering connections to a previous
/// daemon's server don't block the TCP port, because the standard library sets `SO_REUSEADDR` on listeners.
fn bind(port: u16) -> io::Result<(std::net::UdpSocket, std::net::TcpListener)> {
    let udp = std::net::UdpSocket::bind((ADDRESS, port))?;
    let tcp = std::net::TcpListener::bind((ADDRESS, port))?;
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    Ok((udp, tcp))
}

async fn serve(udp: UdpSocket, tcp: TcpListener, state: Arc<ServerState>) {
    tokio::join!(serve_udp(Arc::new(udp), &state), serve_tcp(&tcp, &state));
}

async fn serve_udp(socket: Arc<UdpSocket>, state: &Arc<ServerState>) {
    let mut forwards = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = forwards.join_next(), if !forwards.is_empty() => {}
            ready = socket.readable() => {
                if ready.is_err() {
                    return;
                }
                if answer_batch(&socket, state, &mut forwards) {
                    tokio::task::yield_now().await;
                }
            }
        }
    }
}

/// Answers up to [`BATCH`] waiting queries, and returns whether there may be more. A query for an upstream server becomes a
/// task in `forwards`.
fn answer_batch(socket: &Arc<UdpSocket>, state: &Arc<ServerState>, forwards: &mut JoinSet<()>) -> bool {
    for _ in 0..BATCH {
        let (query, client) = match received(socket) {
            Ok(datagram) => datagram,
            Err(error) => return error.kind() != io::ErrorKind::WouldBlock,
        };
        let reply = match state.answer(&query, Transport::Udp) {
            Answer::Reply(reply) => Some(reply),
            Answer::Ignore => None,
            Answer::Forward if forwards.len() >= MAX_OUTSTANDING => failure(&query, ResponseCode::Refused),
            Answer::Forward => {
                forwards.spawn(forward_udp(Arc::downgrade(socket), Arc::clone(state), query, client));
                None
            }
        };

        if let Some(reply) = reply {
            // If the send buffer is full, drop the reply. The client will retry.
            let _ = socket.try_send_to(&reply, client);
        }
    }
    true
}

/// Holds the socket weakly, so that its port is free as soon as the server's own task has ended.
async fn forward_udp(socket: Weak<UdpSocket>, state: Arc<ServerState>, query: Vec<u8>, client: SocketAddr) {
    if let Some(reply) = state.forward(&query, Transport::Udp).await
        && let Some(socket) = socket.upgrade()
    {
        let _ = socket.try_send_to(&reply, client);
    }
}

/// Reads one datagram into a stack buffer, so that an idle server holds no buffer.
fn received(socket: &UdpSocket) -> io::Result<(Vec<u8>, SocketAddr)> {
    let mut buffer = [0; MAX_QUERY_SIZE];
    let (length, from) = socket.try_recv_from(&mut buffer)?;
    Ok((buffer[..length].to_vec(), from))
}

async fn serve_tcp(listener: &TcpListener, state: &Arc<ServerState>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            // Reap finished connections, so that they don't count towards the limit.
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) if connections.len() < MAX_CONNECTIONS => {
                    connections.spawn(serve_connection(stream, Arc::clone(state)));
                }
                Ok(excess) => drop(excess),
                Err(error) => {
                    // We are probably out of file descriptors. The connection is still pending, so `accept` would fail
                    // again immediately. Wait before retrying.
                    tracing::warn!(%error, "failed to accept a connection to a container's DNS server");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }
}

/// Answers queries in sequence until the client closes the connection, goes idle or sends an invalid message.
async fn serve_connection(mut stream: TcpStream, state: Arc<ServerState>) {
    let mut length = [0; 2];
    while let Ok(Ok(_)) = timeout(IDLE_TIMEOUT, stream.read_exact(&mut length)).await {
        let length = usize::from(u16::from_be_bytes(length));
        if length > MAX_QUERY_SIZE {
            return;
        }
        let mut query = vec![0; length];
        let Ok(Ok(_)) = timeout(TRANSFER_TIMEOUT, stream.read_exact(&mut query)).await else { return };

        let reply = match state.answer(&query, Transport::Tcp) {
            Answer::Reply(reply) => Some(reply),
            Answer::Forward => state.forward(&query, Transport::Tcp).await,
            Answer::Ignore => None,
        };
        let Some(reply) = reply else { return };
        let Ok(Ok(())) = timeout(TRANSFER_TIMEOUT, stream.write_all(&framed(&reply))).await else { return };
    }
}

impl ServerState {
    fn view(&self) -> Arc<DnsView> {
        Arc::clone(&lock(&self.view))
    }

    fn answer(&self, query: &[u8], transport: Transport) -> Answer {
        answer(&lock(&self.names), &self.view(), query, transport, &mut lock(&self.rotation))
    }

    async fn forward(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let Ok(_permit) = self.outstanding.try_acquire() else { return failure(query, ResponseCode::Refused) };
        forward(query, transport, &self.view().upstream).await
    }
}
