//! The isolated network namespace in which encrypted networks send their plaintext VXLAN packets. The namespace's only
//! exit is a TUN device that leads to a thread in the daemon. That thread exchanges ESP packets with other nodes, and
//! serves all of the node's encrypted networks.
//!
//! With this design, no failure can leak plaintext, and a plaintext packet sent to the node's own VXLAN port doesn't
//! reach an encrypted network. The namespace is pinned (bind-mounted), so it outlives the daemon. The thread doesn't,
//! so encrypted traffic between nodes is lost while no daemon runs.

use std::fs::File;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use nix::errno::Errno;
use nix::libc;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::socket::{setsockopt, sockopt};
use swarm_types::{Cidr, SecretBytes};

use super::worker::{DEVICE, Worker};
use crate::apply::{NetError, NetNamespace, io, program};
use crate::overlay_config::OverlayConfig;
use crate::plan::{LinkKind, LinkPlan, NetPlan, RoutePlan};

/// The name of the file at which the namespace is pinned (bind-mounted). It is in the same directory as the files of
/// the overlay namespaces.
pub const PIN: &str = "ipsec";
/// The TUN device's MTU. This is the largest possible value, so that only the containers' MTU limits packet sizes.
const DEVICE_MTU: u32 = 65535;
/// The size of the socket's receive buffer, which holds packets while the thread is busy.
const RECEIVE_BUFFER_SIZE: usize = 4 << 20;

/// The isolated namespace and its worker thread. Dropping this value stops the thread.
pub(crate) struct EspTunnel {
    namespace: Arc<NetNamespace>,
    pin: PathBuf,
    local: IpAddr,
    /// The channel that sends new secrets to the worker thread. It is `None` only during `drop`.
    secrets: Option<Sender<Vec<SecretBytes>>>,
    wake: Arc<EventFd>,
    thread: Option<JoinHandle<()>>,
}

/// Checks that this machine supports encrypted networks. If it doesn't, the error explains how to enable them.
pub fn can_encrypt() -> Result<(), NetError> {
    let found = File::options().read(true).write(true).open("/dev/net/tun").map(drop);
    found.map_err(io("open /dev/net/tun")).map_err(unsupported)
}

fn unsupported(error: NetError) -> NetError {
    let remedy = error.tap_remedy();
    NetError::Invalid(format!("this machine cannot encrypt networks, which requires a tun device ({error}): {remedy}"))
}

impl EspTunnel {
    /// Creates the namespace, or reuses the one that a previous daemon left, and starts the worker thread. The first
    /// secret is used for encryption, and any secret can be used for decryption.
    pub async fn start(
        config: &OverlayConfig,
        node: &NetNamespace,
        secrets: Vec<SecretBytes>,
    ) -> Result<Self, NetError> {
        let pin = config.netns_dir.join(PIN);
        let existed = NetNamespace::is_pinned(&pin);
        let started = Self::try_start(config, &pin, node, secrets).await;
        if started.is_err() && !existed {
            // Ignore cleanup errors, because the original error is more useful.
            let _ = NetNamespace::unpin(&pin);
        }
        started
    }

    async fn try_start(
        config: &OverlayConfig,
        pin: &Path,
        node: &NetNamespace,
        secrets: Vec<SecretBytes>,
    ) -> Result<Self, NetError> {
        // The node's root user may enter the overlay networks' namespaces, but must be kept out of the encryption
        // namespace. So pass `None`, which makes the daemon's own user namespace the owner.
        let namespace = Arc::new(NetNamespace::pinned(pin, None)?);
        let tun = namespace.within(|| program::open(DEVICE, netlink::tun))?.map_err(unsupported)?;

        // The keys depend on the address that other nodes see, which behind NAT isn't the socket's.
        let local = config.data_path;
        let source = config.source_in(node).await?;
        let socket = node.within(|| esp_socket(source))?.map_err(io(format!("open a socket for ESP at {source}")))?;

        let wake = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK);
        let wake = Arc::new(wake.map_err(|errno| io("create an eventfd")(errno.into()))?);
        let (sender, rotations) = channel();
        let worker = Worker::new(local, tun, socket, secrets, rotations, Arc::clone(&wake));
        let thread = std::thread::Builder::new()
            .name("esp".into())
            .spawn(|| run_worker(worker))
            .map_err(io("start a thread"))?;

        let tunnel = Self { namespace, pin: pin.to_owned(), local, secrets: Some(sender), wake, thread: Some(thread) };
        tunnel.settle().await?;
        Ok(tunnel)
    }

    /// Configures the namespace with this node's address and a default route through the TUN device.
    pub async fn settle(&self) -> Result<(), NetError> {
        let mut device = LinkPlan::new(DEVICE, LinkKind::Existing);
        device.addresses = vec![Cidr::host(self.local)];
        device.only_these_addresses = true;
        device.mtu = Some(DEVICE_MTU);
        let destination = if self.local.is_ipv4() { Cidr::ALL_IPV4 } else { Cidr::ALL_IPV6 };
        let routes = vec![RoutePlan { destination, via: None, dev: DEVICE.into() }];
        let links = vec![LinkPlan::new("lo", LinkKind::Existing), device];
        self.namespace.apply(&NetPlan { links, routes, ..NetPlan::default() }).await.map(drop)
    }

    /// Returns whether the worker thread is running. It exits if the TUN device is removed.
    pub fn is_running(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// Returns the namespace through which the VXLAN links of encrypted networks send their packets.
    pub fn namespace(&self) -> Arc<NetNamespace> {
        Arc::clone(&self.namespace)
    }

    /// Replaces the secrets. The first secret is used for encryption, and any secret can be used for decryption.
    pub fn rotate(&self, secrets: Vec<SecretBytes>) {
        // Ignore errors. If the thread has exited, its replacement starts with the new secrets.
        let _ = self.secrets.as_ref().map(|sender| sender.send(secrets));
        let _ = self.wake.write(1);
    }

    /// Stops the encryption thread and removes the bind mount that keeps the namespace alive.
    pub fn remove(self) -> Result<(), NetError> {
        let pin = self.pin.clone();
        drop(self);
        NetNamespace::unpin(&pin)
    }
}

impl Drop for EspTunnel {
    fn drop(&mut self) {
        self.secrets = None;
        let _ = self.wake.write(1);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn run_worker(worker: Worker) {
    if let Err(error) = worker.run() {
        tracing::warn!("traffic on encrypted networks has stopped: {error}");
    }
}

/// Opens a raw socket for ESP packets (IP protocol 50), bound to `local`.
fn esp_socket(local: IpAddr) -> std::io::Result<UdpSocket> {
    let family = if local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let kind = libc::SOCK_RAW | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
    // SAFETY: The call takes no pointers.
    let file = Errno::result(unsafe { libc::socket(family, kind, libc::IPPROTO_ESP) })?;
    // SAFETY: The descriptor was just created, and nothing else owns it.
    let file = unsafe { OwnedFd::from_raw_fd(file) };

    // As with plain VXLAN, fragment packets that exceed the MTU instead of rejecting them.
    let (level, option, never) = match local {
        IpAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_DONT),
        IpAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_DONT),
    };
    // SAFETY: The value is an int of the given length, and it outlives the call.
    let set = unsafe {
        libc::setsockopt(file.as_raw_fd(), level, option, (&raw const never).cast(), size_of_val(&never) as u32)
    };
    Errno::result(set)?;

    // Exceeding the system's limit on the receive buffer size requires privileges. If that fails, use the largest size
    // that the system allows.
    let _ = setsockopt(&file, sockopt::RcvBufForce, &RECEIVE_BUFFER_SIZE)
        .or_else(|_| setsockopt(&file, sockopt::RcvBuf, &RECEIVE_BUFFER_SIZE));

    nix::sys::socket::bind(file.as_raw_fd(), &nix::sys::socket::SockaddrStorage::from(SocketAddr::new(local, 0)))?;
    // This is a raw socket, but `UdpSocket` can wrap it because the send and receive calls are the same.
    Ok(UdpSocket::from(file))
}
