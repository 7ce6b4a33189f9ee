//! Allocation of host ports for containers.
//!
//! Each allocated port is held by a bound socket. That stops other programs from taking the port while the container
//! runs, and stops us from hijacking a port that is already in use.
//!
//! Traffic normally reaches the container through NAT rules. Anything that arrives at the socket instead (over `::1`,
//! or on a node without nftables) is relayed by [`proxy`](super::proxy), as in Docker.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrStorage, bind, listen, setsockopt, socket, sockopt,
};
use swarm_types::PortProtocol;

use super::proxy::{self, Forwarder};

/// Docker's fallback range for automatically assigned ports, used if the kernel's range can't be read.
const EPHEMERAL: (u16, u16) = (32768, 60999);

/// The host ports that are acceptable for an allocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostPorts {
    /// Any port in the kernel's ephemeral range, which usually starts at 32768.
    Any,
    /// Any free port in this inclusive range. Use equal bounds to request a specific port.
    Range(u16, u16),
}

/// The reason a port couldn't be allocated. The messages match Docker's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    /// Another container or the ingress network already has the port.
    #[error("Bind for {0} failed: port is already allocated")]
    Allocated(SocketAddr),
    /// Another program is using the port, or the address doesn't belong to the node.
    #[error("failed to bind host port {address}/{protocol}: {why}")]
    Bind {
        /// The address and port.
        address: SocketAddr,
        /// The protocol's name.
        protocol: &'static str,
        /// The kernel's error message.
        why: String,
    },
    /// Every port in the range is in use.
    #[error("all ports are allocated")]
    Exhausted,
}

/// The reason one particular port couldn't be taken. Unlike [`PortError`], it keeps the kernel's error code.
enum TakeError {
    Allocated(SocketAddr),
    Bind { address: SocketAddr, protocol: PortProtocol, errno: Errno },
}

impl From<TakeError> for PortError {
    fn from(error: TakeError) -> Self {
        match error {
            TakeError::Allocated(address) => Self::Allocated(address),
            TakeError::Bind { address, protocol, errno } => {
                Self::Bind { address, protocol: protocol_name(protocol), why: errno.desc().to_lowercase() }
            }
        }
    }
}

/// The host port allocator of one node. Clones share state. Sockets are opened in the calling thread's network
/// namespace.
#[derive(Clone, Default)]
pub struct PortAllocator(Arc<Mutex<Ports>>);

#[derive(Default)]
struct Ports {
    held: Vec<Reservation>,
    /// The last port allocated from each range. The next search starts after it, so that a port isn't reused while
    /// clients may still be trying to reach the previous container.
    last_allocated: BTreeMap<(u16, u16), u16>,
}

struct Reservation {
    owner: String,
    protocol: PortProtocol,
    address: SocketAddr,
    /// The socket that holds the port. `None` for SCTP, for which no socket is opened.
    socket: Option<OwnedFd>,
    forwarder: Option<Forwarder>,
}

impl fmt::Debug for PortAllocator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ports().held.iter().map(|one| (&one.owner, one.protocol, one.address))).finish()
    }
}

/// Returns `tcp`, `udp` or `sctp`.
pub fn protocol_name(protocol: PortProtocol) -> &'static str {
    match protocol {
        PortProtocol::Tcp => "tcp",
        PortProtocol::Udp => "udp",
        PortProtocol::Sctp => "sctp",
    }
}

impl PortAllocator {
    fn ports(&self) -> MutexGuard<'_, Ports> {
        // Ignore mutex poisoning. The list of ports is always updated in one step, so a panic can't leave it
        // inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node's wildcard addresses: `0.0.0.0`, plus `::` if IPv6 is enabled.
    pub fn any_address() -> Vec<IpAddr> {
        let off = std::fs::read_to_string("/proc/sys/net/ipv6/conf/lo/disable_ipv6");
        let mut all = vec![IpAddr::V4(Ipv4Addr::UNSPECIFIED)];
        if off.is_ok_and(|text| text.trim() == "0") {
            all.push(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
        }
        all
    }

    /// Reserves one port number on all of `addresses` until [`release`](Self::release) is called. `owner` is a
    /// container ID or another unique name.
    pub fn reserve(
        &self,
        owner: &str,
        protocol: PortProtocol,
        addresses: &[IpAddr],
        wanted: HostPorts,
    ) -> Result<u16, PortError> {
        let mut ports = self.ports();
        let (first, last) = match wanted {
            HostPorts::Any => ephemeral(),
            HostPorts::Range(first, last) => (first, last),
        };

        if first == last {
            ports.take(owner, protocol, addresses, first)?;
            return Ok(first);
        }

        let previous = ports.last_allocated.get(&(first, last)).copied();
        for port in ports_after(previous, first, last) {
            match ports.take(owner, protocol, addresses, port) {
                Ok(()) => {
                    ports.last_allocated.insert((first, last), port);
                    return Ok(port);
                }
                Err(TakeError::Allocated(_) | TakeError::Bind { errno: Errno::EADDRINUSE, .. }) => continue,
                // The error isn't specific to this port, so trying others won't help.
                Err(error) => return Err(error.into()),
            }
        }
        Err(PortError::Exhausted)
    }

    /// Starts proxying the traffic that arrives on `port` to `target`. `owner` must have reserved the port. Must be
    /// called within a tokio runtime.
    pub fn forward(&self, owner: &str, protocol: PortProtocol, port: u16, target: SocketAddr) {
        for held in self.ports().held.iter_mut() {
            if held.owner != owner || held.protocol != protocol || held.address.port() != port {
                continue;
            }
            let copy = held.socket.as_ref().map(|socket| socket.try_clone());
            if let Some(Ok(socket)) = copy {
                held.forwarder = proxy::start(socket, protocol, target)
                    .map_err(|error| tracing::warn!(address = %held.address, "failed to start the port proxy to {target}: {error}"))
                    .ok();
            }
        }
    }

    /// Releases all ports that `owner` has reserved.
    pub fn release(&self, owner: &str) {
        self.ports().held.retain(|held| held.owner != owner);
    }

    /// Releases one port that `owner` has reserved.
    pub fn release_port(&self, owner: &str, protocol: PortProtocol, port: u16) {
        self.ports()
            .held
            .retain(|held| (held.owner.as_str(), held.protocol, held.address.port()) != (owner, protocol, port));
    }
}

impl Ports {
    /// Reserves `port` on all of `addresses`, or on none.
    fn take(&mut self, owner: &str, protocol: PortProtocol, addresses: &[IpAddr], port: u16) -> Result<(), TakeError> {
        let mut taken = Vec::new();
        for ip in addresses {
            let address = SocketAddr::new(*ip, port);
            if self.held.iter().any(|held| held.protocol == protocol && conflicts(held.address, address)) {
                return Err(TakeError::Allocated(address));
            }
            let socket = open(protocol, address).map_err(|errno| TakeError::Bind { address, protocol, errno })?;
            taken.push(Reservation { owner: owner.to_owned(), protocol, address, socket, forwarder: None });
        }

        self.held.append(&mut taken);
        Ok(())
    }
}

/// Returns whether two addresses conflict: they have the same port and family, and their IPs are equal or one is a
/// wildcard.
fn conflicts(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() == other.port()
        && one.is_ipv4() == other.is_ipv4()
        && (one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified())
}

/// Opens the socket that holds a port. SCTP ports have none.
fn open(protocol: PortProtocol, address: SocketAddr) -> Result<Option<OwnedFd>, Errno> {
    let kind = match protocol {
        PortProtocol::Tcp => SockType::Stream,
        PortProtocol::Udp => SockType::Datagram,
        PortProtocol::Sctp => return Ok(None),
    };
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let fd = socket(family, kind, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;

    if address.is_ipv6() {
        setsockopt(&fd.as_fd(), sockopt::Ipv6V6Only, &true)?;
    }
    if protocol == PortProtocol::Tcp {
        // Set `SO_REUSEADDR`, so that lingering connections of a previous container don't block the port.
        setsockopt(&fd.as_fd(), sockopt::ReuseAddr, &true)?;
    }

    bind(fd.as_raw_fd(), &SockaddrStorage::from(address))?;
    if protocol == PortProtocol::Tcp {
        // Start listening, because binding alone doesn't reserve the port. With `SO_REUSEADDR`, another program could
        // still bind the port and listen on it.
        listen(&fd.as_fd(), Backlog::new(128)?)?;
    }
    Ok(Some(fd))
}

/// Yields each port from `first` to `last` once, starting after `previous` and wrapping around.
fn ports_after(previous: Option<u16>, first: u16, last: u16) -> impl Iterator<Item = u16> {
    let count = u32::from(last.saturating_sub(first)) + 1;
    let start_offset = previous.map_or(0, |port| u32::from(port.saturating_sub(first)) + 1);
    (0..count).map(move |step| {
        let offset = u16::try_from((start_offset + step) % count).unwrap_or(0);
        first.saturating_add(offset)
    })
}

fn ephemeral() -> (u16, u16) {
    let text = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let mut numbers = text.split_whitespace().filter_map(|word| word.parse().ok());
    match (numbers.next(), numbers.next()) {
        (Some(first), Some(last)) if first <= last && first > 0 => (first, last),
        _ => EPHEMERAL,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const TCP: PortProtocol = PortProtocol::Tcp;
    const LOCAL: [IpAddr; 1] = [IpAddr::V4(Ipv4Addr::LOCALHOST)];

    /// Returns a port that was free a moment ago.
    fn free() -> u16 {
        std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap().port()
    }

    fn one(port: u16) -> HostPorts {
        HostPorts::Range(port, port)
    }

    #[test]
    fn a_port_is_held_by_a_socket_until_it_is_released() {
        let ports = PortAllocator::default();
        let port = free();
        assert_eq!(ports.reserve("a", TCP, &LOCAL, one(port)), Ok(port));
        assert!(
            std::net::TcpListener::bind(("127.0.0.1", port)).is_err(),
            "other programs should not be able to bind the port"
        );

        let refused = ports.reserve("b", TCP, &LOCAL, one(port)).unwrap_err();
        assert_eq!(refused.to_string(), format!("Bind for 127.0.0.1:{port} failed: port is already allocated"));
        assert!(ports.reserve("b", PortProtocol::Udp, &LOCAL, one(port)).is_ok(), "TCP and UDP ports are independent");

        ports.release("a");
        std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    }

    #[test]
    fn a_port_in_use_by_another_program_is_refused_or_skipped() {
        let other = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let port = other.local_addr().unwrap().port();
        let ports = PortAllocator::default();
        let refused = ports.reserve("a", TCP, &LOCAL, one(port)).unwrap_err();
        assert_eq!(
            refused.to_string(),
            format!("failed to bind host port 127.0.0.1:{port}/tcp: address already in use")
        );
        let given = ports.reserve("a", TCP, &LOCAL, HostPorts::Range(port, port.saturating_add(20))).unwrap();
        assert!(given > port);
    }

    #[test]
    fn automatic_ports_ascend_and_are_not_reused_immediately() {
        let ports = PortAllocator::default();
        let (first, last) = ephemeral();
        let one = ports.reserve("a", TCP, &LOCAL, HostPorts::Any).unwrap();
        let two = ports.reserve("b", TCP, &LOCAL, HostPorts::Any).unwrap();
        assert!(first <= one && one < two && two <= last, "{one} {two}");
        ports.release("a");
        assert!(ports.reserve("c", TCP, &LOCAL, HostPorts::Any).unwrap() > two);
    }

    #[test]
    fn a_wildcard_address_conflicts_with_a_specific_one() {
        let any = SocketAddr::from(([0, 0, 0, 0], 80));
        let local = SocketAddr::from(([127, 0, 0, 1], 80));
        let six = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), 80);
        assert!(conflicts(any, local) && conflicts(local, any) && !conflicts(any, six));
        assert!(!conflicts(local, SocketAddr::from(([127, 0, 0, 2], 80))));
    }

    #[test]
    fn an_exhausted_range_says_so() {
        let ports = PortAllocator::default();
        let port = free();
        ports.reserve("a", PortProtocol::Sctp, &LOCAL, HostPorts::Range(port, port + 1)).unwrap();
        ports.reserve("a", PortProtocol::Sctp, &LOCAL, HostPorts::Range(port, port + 1)).unwrap();
        let full = ports.reserve("a", PortProtocol::Sctp, &LOCAL, HostPorts::Range(port, port + 1)).unwrap_err();
        assert_eq!(full, PortError::Exhausted);
    }

    #[tokio::test]
    async fn a_forwarded_port_proxies_in_both_directions() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let target = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let ports = PortAllocator::default();
        let port = ports.reserve("a", TCP, &LOCAL, one(free())).unwrap();
        ports.forward("a", TCP, port, target.local_addr().unwrap());

        let mut client = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        client.write_all(b"ping").await.unwrap();
        let (mut server, _) = target.accept().await.unwrap();
        let mut request = [0; 4];
        server.read_exact(&mut request).await.unwrap();
        server.write_all(b"pong").await.unwrap();
        drop(server);
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).await.unwrap();
        assert_eq!((&request, answer.as_slice()), (b"ping", b"pong".as_slice()));

        ports.release("a");
        std::net::TcpListener::bind(("127.0.0.1", port)).expect("the port should be free immediately");

        // The owner can then forward a UDP port, where the reply must come from the published port.
        let echo = tokio::net::UdpSocket::bind(("127.0.0.1", 0)).await.unwrap();
        let port = ports.reserve("a", PortProtocol::Udp, &LOCAL, HostPorts::Any).unwrap();
        ports.forward("a", PortProtocol::Udp, port, echo.local_addr().unwrap());

        let client = tokio::net::UdpSocket::bind(("127.0.0.1", 0)).await.unwrap();
        client.send_to(b"ping", ("127.0.0.1", port)).await.unwrap();
        let mut buffer = [0; 16];
        let (length, from) = echo.recv_from(&mut buffer).await.unwrap();
        echo.send_to(&buffer[..length], from).await.unwrap();
        let (length, from) = client.recv_from(&mut buffer).await.unwrap();
        assert_eq!((&buffer[..length], from.port()), (b"ping".as_slice(), port));

        ports.release("a");
        std::net::UdpSocket::bind(("127.0.0.1", port)).expect("the port should be free immediately");
    }
}
