//! ESP packets by the dozen in one system call, since each call costs as much as sealing a packet does.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{SockaddrLike, SockaddrStorage};

/// The most packets in one call.
const MOST: usize = 64;
/// The longest packet.
const LONGEST: usize = 65536;

/// From one packet that has come to the next. Were it a round number, all of them would share the same few lines of the processor's cache.
const SLOT: usize = LONGEST + 2048 + 64;

/// One call's packet: where its bytes are, and whose address that is.
fn message(part: &mut libc::iovec, name: *mut libc::c_void, length: libc::socklen_t) -> libc::mmsghdr {
    // SAFETY: a structure of numbers and pointers, for which zeros are valid.
    let mut message: libc::mmsghdr = unsafe { std::mem::zeroed() };
    message.msg_hdr.msg_iov = part;
    message.msg_hdr.msg_iovlen = 1;
    message.msg_hdr.msg_name = name;
    message.msg_hdr.msg_namelen = length;
    message
}

/// Packets that are to leave.
pub(super) struct Leaving {
    bytes: Vec<u8>,
    filled: usize,
    packets: Vec<(Range<usize>, SockaddrStorage)>,
}

impl Leaving {
    pub fn new() -> Self {
        Self { bytes: vec![0; 4 * LONGEST], filled: 0, packets: Vec::with_capacity(MOST) }
    }

    /// Adds a packet that `make` writes into so much room, unless it says that there is none. Sends the others before where they are many.
    pub fn add(
        &mut self,
        cable: &UdpSocket,
        to: IpAddr,
        room: usize,
        make: impl FnOnce(&mut [u8]) -> Option<Range<usize>>,
    ) {
        if self.packets.len() == MOST || self.filled + room > self.bytes.len() {
            self.send(cable);
        }
        let start = self.filled;
        let Some(free) = self.bytes.get_mut(start..start + room) else { return };
        if let Some(packet) = make(free) {
            self.packets.push((start + packet.start..start + packet.end, SocketAddr::new(to, 0).into()));
            self.filled += room;
        }
    }

    /// Sends all. What cannot be sent is lost, as on any cable.
    pub fn send(&mut self, cable: &UdpSocket) {
        let mut parts: Vec<libc::iovec> = Vec::with_capacity(self.packets.len());
        for (range, _) in &self.packets {
            let bytes = &mut self.bytes[range.clone()];
            parts.push(libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() });
        }
        let names = self.packets.iter().map(|(_, to)| (to.as_ptr().cast_mut().cast(), to.len()));
        let mut messages: Vec<_> =
            parts.iter_mut().zip(names).map(|(part, (name, len))| message(part, name, len)).collect();
        let mut rest = messages.as_mut_slice();
        while !rest.is_empty() {
            // SAFETY: the messages point at parts, addresses and bytes that live through the call, and nothing is written but their lengths.
            let sent = unsafe { libc::sendmmsg(cable.as_raw_fd(), rest.as_mut_ptr(), rest.len() as u32, 0) };
            let done = Errno::result(sent).unwrap_or_else(|error| {
                tracing::debug!(%error, "sending ESP");
                1
            });
            rest = rest.get_mut(done.max(1) as usize..).unwrap_or_default();
        }
        self.packets.clear();
        self.filled = 0;
    }
}

/// Packets that have come.
pub(super) struct Arrived {
    /// A slot for each, of which the kernel gives memory as far as it is written to.
    bytes: Vec<u8>,
    names: Vec<libc::sockaddr_in6>,
    parts: Vec<libc::iovec>,
    messages: Vec<libc::mmsghdr>,
}

impl Arrived {
    pub fn new() -> Self {
        let mut bytes = vec![0; MOST * SLOT];
        // SAFETY: a structure of numbers, for which zeros are valid.
        let mut names: Vec<libc::sockaddr_in6> = vec![unsafe { std::mem::zeroed() }; MOST];
        let slots = bytes.chunks_exact_mut(SLOT);
        let mut parts: Vec<_> =
            slots.map(|slot| libc::iovec { iov_base: slot.as_mut_ptr().cast(), iov_len: slot.len() }).collect();
        let names_of = names.iter_mut().map(|name| (&raw mut *name).cast());
        let messages = parts.iter_mut().zip(names_of).map(|(part, name)| message(part, name, 0)).collect();
        Self { bytes, names, parts, messages }
    }

    /// Takes what has come, and says how many that are; an error where there is none.
    pub fn receive(&mut self, cable: &UdpSocket) -> io::Result<usize> {
        for message in &mut self.messages {
            message.msg_hdr.msg_namelen = size_of::<libc::sockaddr_in6>() as u32;
        }
        let (messages, flags) = (self.messages.as_mut_ptr(), libc::MSG_DONTWAIT as _); // C libraries differ in its type
        debug_assert_eq!(self.parts.len(), MOST);
        // SAFETY: the messages point at parts, addresses and slots of this value, all of the lengths that they say; no timeout is given.
        let count = unsafe { libc::recvmmsg(cable.as_raw_fd(), messages, MOST as u32, flags, std::ptr::null_mut()) };
        Ok(Errno::result(count)?.unsigned_abs() as usize)
    }

    /// One of them, and whom it is from.
    pub fn packet(&mut self, number: usize) -> Option<(IpAddr, &mut [u8])> {
        let (name, length) = (self.names.get(number)?, self.messages.get(number)?.msg_len as usize);
        let from = match libc::c_int::from(name.sin6_family) {
            libc::AF_INET6 => IpAddr::from(Ipv6Addr::from(name.sin6_addr.s6_addr)),
            // an IPv4 address stands where the other kind has its flow's number
            _ => IpAddr::from(name.sin6_flowinfo.to_ne_bytes()),
        };
        let slot = self.bytes.chunks_exact_mut(SLOT).nth(number)?;
        Some((from, slot.get_mut(..length)?))
    }
}
