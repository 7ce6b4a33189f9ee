//! Sends and receives ESP packets in batches, because one system call costs as much as encrypting a packet.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{SockaddrLike, SockaddrStorage};

/// The maximum number of packets per system call.
const MAX_BATCH: usize = 64;
/// The maximum size of a packet.
const MAX_PACKET: usize = 65536;

/// The distance in bytes between the packet slots of the receive buffer. A power of two is avoided, because the slots
/// would then all compete for the same few sets in the CPU cache.
const SLOT: usize = MAX_PACKET + 2048 + 64;

/// Builds the `mmsghdr` for one packet from its buffer and peer address.
fn message(part: &mut libc::iovec, name: *mut libc::c_void, length: libc::socklen_t) -> libc::mmsghdr {
    // SAFETY: `mmsghdr` holds only integers and pointers, for which all zeros is valid.
    let mut message: libc::mmsghdr = unsafe { std::mem::zeroed() };
    message.msg_hdr.msg_iov = part;
    message.msg_hdr.msg_iovlen = 1;
    message.msg_hdr.msg_name = name;
    message.msg_hdr.msg_namelen = length;
    message
}

/// A batch of outgoing packets.
pub(super) struct SendBatch {
    bytes: Vec<u8>,
    filled: usize,
    packets: Vec<(Range<usize>, SockaddrStorage)>,
}

impl SendBatch {
    pub fn new() -> Self {
        Self { bytes: vec![0; 4 * MAX_PACKET], filled: 0, packets: Vec::with_capacity(MAX_BATCH) }
    }

    /// Calls `make` to write a packet into a buffer of `room` bytes, and queues the packet unless `make` returns
    /// `None`. If the batch is full, its packets are sent first.
    pub fn add(
        &mut self,
        socket: &UdpSocket,
        to: IpAddr,
        room: usize,
        make: impl FnOnce(&mut [u8]) -> Option<Range<usize>>,
    ) {
        if self.packets.len() == MAX_BATCH || self.filled + room > self.bytes.len() {
            self.send(socket);
        }
        let start = self.filled;
        let Some(free) = self.bytes.get_mut(start..start + room) else { return };
        if let Some(packet) = make(free) {
            self.packets.push((start + packet.start..start + packet.end, SocketAddr::new(to, 0).into()));
            self.filled += room;
        }
    }

    /// Sends all queued packets. Packets that can't be sent are dropped.
    pub fn send(&mut self, socket: &UdpSocket) {
        let mut iovecs: Vec<libc::iovec> = Vec::with_capacity(self.packets.len());
        for (range, _) in &self.packets {
            let bytes = &mut self.bytes[range.clone()];
            iovecs.push(libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() });
        }
        let mut messages = Vec::with_capacity(iovecs.len());
        for (iovec, (_, to)) in iovecs.iter_mut().zip(&self.packets) {
            messages.push(message(iovec, to.as_ptr().cast_mut().cast(), to.len()));
        }

        // One call may send only some of the packets. An error concerns the first packet, which is then skipped.
        let mut rest = messages.as_mut_slice();
        while !rest.is_empty() {
            // SAFETY: The messages point to iovecs, addresses and bytes that outlive the call. The kernel only writes
            // each `msg_len`.
            let sent = unsafe { libc::sendmmsg(socket.as_raw_fd(), rest.as_mut_ptr(), rest.len() as u32, 0) };
            if let Err(error) = Errno::result(sent) {
                tracing::debug!(%error, "failed to send an ESP packet");
            }
            let sent_or_skipped = sent.max(1) as usize;
            rest = rest.get_mut(sent_or_skipped..).unwrap_or_default();
        }

        self.packets.clear();
        self.filled = 0;
    }
}

/// A batch of received packets.
pub(super) struct ReceiveBatch {
    /// The receive buffer, with one slot per packet. The kernel only allocates the memory pages that are written to.
    bytes: Vec<u8>,
    names: Vec<libc::sockaddr_in6>,
    parts: Vec<libc::iovec>,
    messages: Vec<libc::mmsghdr>,
}

impl ReceiveBatch {
    pub fn new() -> Self {
        let mut bytes = vec![0; MAX_BATCH * SLOT];
        // SAFETY: `sockaddr_in6` is plain data, for which all zeros is valid.
        let mut names: Vec<libc::sockaddr_in6> = vec![unsafe { std::mem::zeroed() }; MAX_BATCH];
        let slots = bytes.as_chunks_mut::<SLOT>().0.iter_mut();
        let mut parts: Vec<_> =
            slots.map(|slot| libc::iovec { iov_base: slot.as_mut_ptr().cast(), iov_len: slot.len() }).collect();
        let names_of = names.iter_mut().map(|name| (&raw mut *name).cast());
        let messages = parts.iter_mut().zip(names_of).map(|(part, name)| message(part, name, 0)).collect();
        Self { bytes, names, parts, messages }
    }

    /// Receives the waiting packets and returns their number. Fails with `WouldBlock` if there are none.
    pub fn receive(&mut self, socket: &UdpSocket) -> io::Result<usize> {
        for message in &mut self.messages {
            message.msg_hdr.msg_namelen = size_of::<libc::sockaddr_in6>() as u32;
        }

        let messages = self.messages.as_mut_ptr();
        let flags = libc::MSG_DONTWAIT as _; // the flags' type differs between C libraries
        debug_assert_eq!(self.parts.len(), MAX_BATCH);
        // SAFETY: The messages point to iovecs, addresses and slots that `self` owns, with the stated lengths. The
        // timeout is null.
        let count =
            unsafe { libc::recvmmsg(socket.as_raw_fd(), messages, MAX_BATCH as u32, flags, std::ptr::null_mut()) };
        Ok(Errno::result(count)?.unsigned_abs() as usize)
    }

    /// Returns the sender and bytes of the packet at index `number`.
    pub fn packet(&mut self, number: usize) -> Option<(IpAddr, &mut [u8])> {
        let name = self.names.get(number)?;
        let length = self.messages.get(number)?.msg_len as usize;
        let from = match libc::c_int::from(name.sin6_family) {
            libc::AF_INET6 => IpAddr::from(Ipv6Addr::from(name.sin6_addr.s6_addr)),
            // For an IPv4 sender, the kernel wrote a `sockaddr_in` into this `sockaddr_in6`. The IPv4 address then sits
            // at the offset of `sin6_flowinfo`.
            _ => IpAddr::from(name.sin6_flowinfo.to_ne_bytes()),
        };
        let slot = self.bytes.as_chunks_mut::<SLOT>().0.get_mut(number)?;
        Some((from, slot.get_mut(..length)?))
    }
}
