//! Forwards one port from the learner's machine to a node of the lab.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::dial::Dialer;
use lab_sandbox::Protocol;

/// The maximum number of concurrent TCP connections per lab. Further clients wait.
pub const MAX_CONNECTIONS: usize = 512;
/// The maximum number of clients per UDP port. The least recently active one is evicted.
const MAX_CLIENTS: usize = 64;
/// How long to wait for a UDP reply. It is similar to the timeout of the kernel's connection tracking.
const UDP_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of the TCP listen queue.
const BACKLOG: u32 = 128;
/// The maximum size of a datagram.
const MAX_DATAGRAM: usize = 65_535;

/// The addresses of the nodes that serve a port, and the address that most recently accepted a connection.
#[derive(Debug, Default)]
pub struct Targets {
    addresses: Vec<IpAddr>,
    last_good: Option<IpAddr>,
}

/// The targets that all connections of a port share.
pub type SharedTargets = Arc<Mutex<Targets>>;

impl Targets {
    /// Changes the addresses.
    pub fn set(&mut self, addresses: Vec<IpAddr>) {
        self.addresses = addresses;
    }

    /// Returns the addresses to try, starting with the last one that worked.
    fn order(&self) -> Vec<IpAddr> {
        let last_good = self.last_good.filter(|address| self.addresses.contains(address));
        last_good
            .into_iter()
            .chain(self.addresses.iter().copied().filter(|address| Some(*address) != last_good))
            .collect()
    }
}

fn order(targets: &SharedTargets) -> Vec<IpAddr> {
    targets.lock().unwrap_or_else(PoisonError::into_inner).order()
}

/// A forwarded port. Dropping it closes the listeners and all their connections.
pub struct Relay {
    tasks: JoinSet<()>,
    /// The port on this machine.
    pub port: u16,
}

/// The resources that all relays share.
#[derive(Clone)]
pub struct RelayContext {
    /// Opens sockets in the lab's network.
    pub dialer: Dialer,
    /// Limits the number of TCP connections.
    pub connections: Arc<Semaphore>,
}

impl Relay {
    /// Closes the listeners, and waits until the port is free.
    pub async fn close(mut self) {
        self.tasks.shutdown().await;
    }

    /// Listens on `port` at all `addresses` and forwards to port `published` of the targets. Addresses that this
    /// machine lacks, such as IPv6 addresses, are skipped. Fails if that leaves no address to listen on.
    pub fn open(
        addresses: &[IpAddr],
        port: u16,
        protocol: Protocol,
        published: u16,
        targets: &SharedTargets,
        context: &RelayContext,
    ) -> io::Result<Self> {
        let mut tasks = JoinSet::new();
        // If `port` is 0, the first address gets any free port, and the others reuse it.
        let mut bound_port = port;
        let mut unavailable_error = None;
        for address in addresses {
            let local_addr = SocketAddr::new(*address, bound_port);
            match spawn(&mut tasks, local_addr, protocol, published, Arc::clone(targets), context.clone()) {
                Ok(port) => bound_port = port,
                Err(error) if is_address_unavailable(&error) => unavailable_error = Some(error),
                Err(error) => return Err(error),
            }
        }

        match unavailable_error {
            Some(error) if tasks.is_empty() => Err(error),
            _ => Ok(Self { tasks, port: bound_port }),
        }
    }
}

/// Listens on one address, adds the task that serves it, and returns the local port.
fn spawn(
    tasks: &mut JoinSet<()>,
    local_addr: SocketAddr,
    protocol: Protocol,
    published: u16,
    targets: SharedTargets,
    context: RelayContext,
) -> io::Result<u16> {
    match protocol {
        Protocol::Tcp => {
            let listener = listen(local_addr)?;
            let port = listener.local_addr()?.port();
            tasks.spawn(tcp(listener, published, targets, context));
            Ok(port)
        }
        Protocol::Udp => {
            let socket = bind(local_addr)?;
            let port = socket.local_addr()?.port();
            tasks.spawn(udp(socket, published, targets, context.dialer));
            Ok(port)
        }
    }
}

/// Returns `true` if binding failed because this machine doesn't have the address.
fn is_address_unavailable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable || error.raw_os_error() == Some(nix::libc::EAFNOSUPPORT)
}

fn listen(local_addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = if local_addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // Let a restarted lab reuse its port while old connections are in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(local_addr)?;
    socket.listen(BACKLOG)
}

fn bind(local_addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::bind(local_addr)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

async fn tcp(listener: TcpListener, published: u16, targets: SharedTargets, context: RelayContext) {
    let mut connections = JoinSet::new();
    loop {
        // Get a permit before accepting, so that excess clients wait in the kernel's queue.
        let Ok(permit) = Arc::clone(&context.connections).acquire_owned().await else { return };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };

        match accepted {
            Ok((client, _)) => {
                let targets = Arc::clone(&targets);
                let dialer = context.dialer.clone();
                connections.spawn(async move {
                    forward_connection(client, published, &targets, &dialer).await;
                    drop(permit);
                });
            }
            // The process may have run out of file descriptors. Nothing signals when one becomes free, so sleep and
            // retry.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn forward_connection(mut client: TcpStream, published: u16, targets: &SharedTargets, dialer: &Dialer) {
    match dialer.tcp(&order(targets), published).await {
        Ok(mut node) => {
            if let Ok(peer) = node.peer_addr() {
                targets.lock().unwrap_or_else(PoisonError::into_inner).last_good = Some(peer.ip());
            }
            let _ = (client.set_nodelay(true), node.set_nodelay(true));
            // Ignore the result, because the client and the node both see the connection close anyway.
            let _ = tokio::io::copy_bidirectional(&mut client, &mut node).await;
        }
        Err(why) => {
            eprintln!("port {published}: {why}");
            // Reset the connection, because a normal close would look like an empty response.
            let _ = client.set_zero_linger();
        }
    }
}

/// Forwards one UDP port, with a separate socket for each client address.
async fn udp(socket: UdpSocket, published: u16, targets: SharedTargets, dialer: Dialer) {
    let socket = Arc::new(socket);
    let mut clients: HashMap<SocketAddr, Client> = HashMap::new();
    let mut reply_tasks: JoinSet<SocketAddr> = JoinSet::new();
    let mut bytes = vec![0; MAX_DATAGRAM];

    loop {
        let received = tokio::select! {
            received = socket.recv_from(&mut bytes) => received,
            // A reply task returns its client's address when it ends.
            Some(finished) = reply_tasks.join_next() => {
                if let Ok(client) = finished {
                    clients.remove(&client);
                }
                continue;
            }
        };
        // Ignore receive errors. They only mean that an earlier reply was sent to a client that had already closed its
        // socket.
        let Ok((length, from)) = received else { continue };

        if !clients.contains_key(&from) {
            make_room(&mut clients);
            let Some(target) = order(&targets).first().copied() else { continue };
            let node = match dialer.udp(target, published).await {
                Ok(node) => Arc::new(node),
                Err(why) => {
                    eprintln!("port {published}/udp: {why}");
                    continue;
                }
            };
            let task = reply_tasks.spawn(relay_replies(Arc::clone(&node), Arc::clone(&socket), from));
            clients.insert(from, Client { node, task, last_active: Instant::now() });
        }

        if let Some(client) = clients.get_mut(&from) {
            client.last_active = Instant::now();
            // Ignore send errors, because UDP doesn't guarantee delivery.
            let _ = client.node.send(&bytes[..length]).await;
        }
    }
}

/// Evicts the least recently active client, if there is no room for another.
fn make_room(clients: &mut HashMap<SocketAddr, Client>) {
    if clients.len() >= MAX_CLIENTS
        && let Some((&silent, _)) = clients.iter().min_by_key(|(_, client)| client.last_active)
    {
        clients.remove(&silent);
    }
}

struct Client {
    node: Arc<UdpSocket>,
    task: tokio::task::AbortHandle,
    last_active: Instant,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forwards a node's replies to one client until the node has been idle for too long.
async fn relay_replies(node: Arc<UdpSocket>, socket: Arc<UdpSocket>, client: SocketAddr) -> SocketAddr {
    let mut bytes = vec![0; MAX_DATAGRAM];
    loop {
        match tokio::time::timeout(UDP_IDLE_TIMEOUT, node.recv(&mut bytes)).await {
            Ok(Ok(length)) => {
                let _ = socket.send_to(&bytes[..length], client).await;
            }
            // The node refused or timed out. The client's next datagram opens a new socket.
            Ok(Err(_)) | Err(_) => return client,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::fd::{AsRawFd as _, OwnedFd};

    use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, UnixAddr, socket};

    use super::*;

    #[test]
    fn the_last_working_target_is_tried_first_while_it_is_listed() {
        let ip = |last| IpAddr::from([10, 77, 0, last]);
        let mut targets = Targets { addresses: vec![ip(1), ip(2)], last_good: Some(ip(2)) };
        assert_eq!(targets.order(), [ip(2), ip(1)]);
        targets.set(vec![ip(1), ip(3)]);
        assert_eq!(targets.order(), [ip(1), ip(3)]);
    }

    /// Creates the relays' shared resources, connected to a fake sandbox init process that never replies.
    fn relay_context(dir: &std::path::Path) -> (OwnedFd, RelayContext) {
        let init = socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::SOCK_CLOEXEC, None).unwrap();
        nix::sys::socket::bind(init.as_raw_fd(), &UnixAddr::new(&dir.join("init.sock")).unwrap()).unwrap();
        nix::sys::socket::listen(&init, Backlog::new(1).unwrap()).unwrap();
        let dialer = Dialer::new(lab_sandbox::InitConnection::connect(dir).unwrap());
        (init, RelayContext { dialer, connections: Arc::new(Semaphore::new(1)) })
    }

    #[test]
    fn an_unavailable_address_is_skipped_unless_it_is_the_only_one() {
        let folder = tempfile::tempdir().unwrap();
        let (_init, context) = relay_context(folder.path());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();

        runtime.block_on(async {
            let targets = SharedTargets::default();
            let [v4, v6, foreign] = ["127.0.0.1", "::1", "2001:db8::1"].map(|ip| ip.parse::<IpAddr>().unwrap());
            for protocol in [Protocol::Tcp, Protocol::Udp] {
                let open = |addresses: &[IpAddr]| Relay::open(addresses, 0, protocol, 80, &targets, &context);
                assert!(open(&[v4, foreign]).unwrap().port > 0);
                assert!(is_address_unavailable(&open(&[foreign]).err().unwrap()));
            }

            let relay = Relay::open(&[v4, v6], 0, Protocol::Tcp, 80, &targets, &context).unwrap();
            assert!(std::net::TcpStream::connect((v4, relay.port)).is_ok());
            // On a machine without IPv6, the connection to the IPv6 address must fail, so that clients fall back to
            // 127.0.0.1.
            let machine_has = std::net::TcpListener::bind((v6, 0)).is_ok();
            assert_eq!(std::net::TcpStream::connect((v6, relay.port)).is_ok(), machine_has);
        });
    }
}
