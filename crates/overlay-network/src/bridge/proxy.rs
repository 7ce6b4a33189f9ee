//! A userland proxy for published ports. It relays the traffic that NAT rules don't redirect to the container:
//! connections over `::1`, or all traffic if there are no NAT rules. As with `docker-proxy`, the container sees the
//! node's address instead of the client's.

use std::collections::HashMap;
use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use swarm_types::PortProtocol;
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// The maximum number of concurrent connections per listener. Further connections wait in the kernel's backlog.
const MAX_CONNECTIONS: usize = 256;

/// The maximum number of clients tracked per UDP socket. Datagrams from further clients are dropped.
const MAX_UDP_CLIENTS: usize = 256;

/// How long the proxy waits for a reply to a UDP client before it forgets that client. Docker uses the same value.
const UDP_TIMEOUT: Duration = Duration::from_secs(90);

/// The maximum size of a datagram.
const MAX_DATAGRAM: usize = 65535;

/// A socket that its owner can close synchronously, even while an async task is polling it. This makes a released port
/// available again immediately.
struct Shared<T>(Arc<Mutex<Option<T>>>);

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Shared<T> {
    fn new(socket: T) -> Self {
        Self(Arc::new(Mutex::new(Some(socket))))
    }

    fn lock(&self) -> MutexGuard<'_, Option<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self) {
        self.lock().take();
    }

    /// Polls the socket until the operation is ready. Returns `None` if the socket has been closed.
    async fn wait<R>(&self, mut poll: impl FnMut(&T, &mut Context<'_>) -> Poll<R>) -> Option<R> {
        poll_fn(|context| match &*self.lock() {
            Some(socket) => poll(socket, context).map(Some),
            None => Poll::Ready(None),
        })
        .await
    }
}

/// A handle to a running proxy. Dropping it stops the proxy.
pub(super) struct Forwarder {
    task: JoinHandle<()>,
    close: Box<dyn Fn() + Send>,
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        (self.close)();
        self.task.abort();
    }
}

/// Starts proxying from `socket`, which must be bound, non-blocking and, for TCP, listening.
pub(super) fn start(socket: OwnedFd, protocol: PortProtocol, target: SocketAddr) -> std::io::Result<Forwarder> {
    match protocol {
        PortProtocol::Tcp => {
            let socket = Shared::new(TcpListener::from_std(socket.into())?);
            let task = tokio::spawn(proxy_tcp(socket.clone(), target));
            Ok(Forwarder { task, close: Box::new(move || socket.close()) })
        }
        PortProtocol::Udp => {
            let socket = Shared::new(UdpSocket::from_std(socket.into())?);
            let task = tokio::spawn(proxy_udp(socket.clone(), target));
            Ok(Forwarder { task, close: Box::new(move || socket.close()) })
        }
        PortProtocol::Sctp => Err(std::io::ErrorKind::Unsupported.into()),
    }
}

async fn proxy_tcp(listener: Shared<TcpListener>, target: SocketAddr) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Some(accepted) = listener.wait(|socket, context| socket.poll_accept(context)).await else { return };
        match accepted {
            Ok((mut client, _)) => drop(tokio::spawn(async move {
                if let Ok(mut server) = TcpStream::connect(target).await {
                    // An error on either side just ends the connection. There is no caller to report it to.
                    let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
                }
                drop(permit);
            })),
            // Errors from `accept`, such as too many open files or an aborted connection, are temporary, so wait and
            // try again.
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// The proxy's state for one UDP client.
struct UdpFlow {
    /// A socket that only this client uses, so that the target's replies can be told apart.
    to_target: Arc<UdpSocket>,
    /// The task that relays the replies. It ends when the flow is idle.
    relay: JoinHandle<()>,
}

/// Relays datagrams between clients and `target` until the socket is closed.
async fn proxy_udp(socket: Shared<UdpSocket>, target: SocketAddr) {
    let mut flows: HashMap<SocketAddr, UdpFlow> = HashMap::new();
    let mut buffer = vec![0; MAX_DATAGRAM];
    loop {
        let mut datagram = ReadBuf::new(&mut buffer);
        let client = match socket.wait(|socket, context| socket.poll_recv_from(context, &mut datagram)).await {
            Some(Ok(client)) => client,
            Some(Err(_)) => continue,
            None => return,
        };

        // Find the client's flow, or start one.
        flows.retain(|_, flow| !flow.relay.is_finished());
        let to_target = match flows.get(&client) {
            Some(flow) => flow.to_target.clone(),
            None if flows.len() >= MAX_UDP_CLIENTS => continue,
            None => {
                let Ok(to_target) = connected(target).await.map(Arc::new) else { continue };
                let relay = tokio::spawn(relay_replies(to_target.clone(), socket.clone(), client));
                flows.insert(client, UdpFlow { to_target: to_target.clone(), relay });
                to_target
            }
        };

        let _ = to_target.send(datagram.filled()).await;
    }
}

async fn connected(target: SocketAddr) -> std::io::Result<UdpSocket> {
    let any: IpAddr = if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(target).await?;
    Ok(socket)
}

async fn relay_replies(from: Arc<UdpSocket>, to: Shared<UdpSocket>, client: SocketAddr) {
    let mut buffer = vec![0; MAX_DATAGRAM];
    while let Ok(Ok(length)) = tokio::time::timeout(UDP_TIMEOUT, from.recv(&mut buffer)).await {
        match &*to.lock() {
            // If the send buffer is full, drop the datagram.
            Some(socket) => drop(socket.try_send_to(&buffer[..length], client)),
            None => return,
        }
    }
}
