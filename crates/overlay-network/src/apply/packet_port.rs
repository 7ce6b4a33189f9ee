//! An interface whose frames this process reads and writes: a veth pair with a packet socket on its other end.
//!
//! It does the job of a TAP device without `/dev/net/tun`, which containers often lack and not every user may open.

use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};

use netlink::{Attributes, route};
use nix::errno::Errno;
use nix::libc;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, setsockopt, socket, sockopt};

use super::{NetError, NetNamespace, io, netlink};

/// The command that turns checksum offload for outgoing packets on or off (`linux/ethtool.h`).
const ETHTOOL_STXCSUM: u32 = 0x17;
/// Room for the frames that arrive while the process isn't scheduled. The kernel caps it at `net.core.rmem_max`.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

nix::ioctl_write_ptr_bad!(
    /// Sets an interface's flags.
    set_flags,
    libc::SIOCSIFFLAGS,
    libc::ifreq
);
nix::ioctl_write_ptr_bad!(
    /// Runs the ethtool command that the request points to.
    ethtool,
    libc::SIOCETHTOOL,
    libc::ifreq
);

impl NetNamespace {
    /// Creates the interface `name`, which is down. Each read or write on the non-blocking file transfers one Ethernet
    /// frame. The interface stays until it's deleted, even if the file is closed.
    pub(super) fn create_packet_port(&self, name: &str) -> Result<File, NetError> {
        let peer = peer_name(name);
        let pair = route::create_pair(name, Attributes::new(), &peer, Attributes::new());
        self.socket.execute(&pair).map_err(netlink(format!("create link {name}")))?;

        let opened = self.within(|| open(name, &peer))?;
        opened.map(File::from).map_err(|errno| io(format!("open a packet socket on {peer}"))(errno.into()))
    }
}

/// Returns the name of the end that has the packet socket.
pub(super) fn peer_name(name: &str) -> String {
    format!("{name}p")
}

fn open(name: &str, peer: &str) -> nix::Result<OwnedFd> {
    // Without a protocol, the socket receives nothing until it's bound.
    let socket = socket(AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)?;
    setsockopt(&socket, sockopt::RcvBuf, &RECEIVE_BUFFER_BYTES)?;

    disable_offloads(&socket, name)?;
    bring_up_without_arp(&socket, peer)?;
    bind(&socket, peer)?;
    Ok(socket)
}

/// Makes the kernel checksum and segment what the interface sends. Segmentation offload depends on checksum offload, so
/// one command turns off both.
fn disable_offloads(socket: &OwnedFd, name: &str) -> nix::Result<()> {
    // This is `struct ethtool_value`: a command and its argument.
    let mut command = [ETHTOOL_STXCSUM, 0];
    let mut request = request_for(name);
    request.ifr_ifru.ifru_data = command.as_mut_ptr().cast();
    // SAFETY: The socket is open, and both the request and the command are writable and outlive the call.
    unsafe { ethtool(socket.as_raw_fd(), &raw mut request) }.map(drop)
}

/// With ARP, the interface would answer for all of the namespace's addresses, and attract their traffic.
fn bring_up_without_arp(socket: &OwnedFd, name: &str) -> nix::Result<()> {
    let mut request = request_for(name);
    request.ifr_ifru.ifru_flags = (libc::IFF_UP | libc::IFF_NOARP) as libc::c_short;
    // SAFETY: The socket is open, and the kernel reads one `ifreq`.
    unsafe { set_flags(socket.as_raw_fd(), &raw const request) }.map(drop)
}

fn bind(socket: &OwnedFd, name: &str) -> nix::Result<()> {
    // SAFETY: `sockaddr_ll` is plain data, for which all zeros is a valid value.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = libc::AF_PACKET as u16;
    address.sll_protocol = (libc::ETH_P_ALL as u16).to_be();
    address.sll_ifindex = if_nametoindex(name)?.cast_signed();

    let size = size_of_val(&address) as libc::socklen_t;
    // SAFETY: The socket is open, and the address has `size` bytes.
    Errno::result(unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size) }).map(drop)
}

/// Returns an empty request about an existing interface, whose name therefore fits.
pub(super) fn request_for(name: &str) -> libc::ifreq {
    // SAFETY: `ifreq` is plain data, for which all zeros is a valid value.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *to = from as libc::c_char;
    }
    request
}
