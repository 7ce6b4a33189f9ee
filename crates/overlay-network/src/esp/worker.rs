//! The worker thread that moves packets between the isolated VXLAN namespace and the node's network. It encrypts
//! outgoing packets and decrypts incoming ones.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::EventFd;
use swarm_types::SecretBytes;

use super::associations::Associations;
use super::batch::{ReceiveBatch, SendBatch};
use super::datagram::{self, HEADROOM, UDP};
use super::packet::{HEADER_SIZE, MAX_TRAILER_SIZE};
use super::segments::{Coalescer, Offload, PARTIAL_CHECKSUM, VNET_HEADER_SIZE, split};
use crate::apply::{NetError, io, program};

/// The name of the TUN device.
pub(super) const DEVICE: &str = "esp0";
/// The maximum size of a packet from the TUN device, including its virtio-net header.
const MAX_PACKET: usize = VNET_HEADER_SIZE + 65535;
/// The maximum number of packets to read from the TUN device before servicing the ESP socket.
const BATCH_SIZE: usize = 16;

/// The corrections to try when a coalesced packet is written to the TUN device. Each is added to the UDP header offset
/// in the packet's virtio-net header.
///
/// Linux 6.17 and some later versions expect that offset to include a 14-byte Ethernet header, although TUN devices
/// have no Ethernet header. Newer versions expect the true offset.
const OFFSET_CORRECTIONS: [usize; 2] = [0, 14];

/// The state of the worker thread.
pub(super) struct Worker {
    local: IpAddr,
    tun: File,
    socket: UdpSocket,
    associations: Associations,
    rotations: Receiver<Vec<SecretBytes>>,
    woken: Arc<EventFd>,
    coalescer: Coalescer,
    /// The entries of [`OFFSET_CORRECTIONS`] that the kernel hasn't rejected.
    corrections: &'static [usize],
}

impl Worker {
    /// Creates the state of the thread that moves packets between the TUN device and the ESP socket bound to `local`.
    /// The first secret is used for encryption, and any secret can be used for decryption. New secrets arrive on the
    /// `rotations` channel, and `woken` signals their arrival.
    pub fn new(
        local: IpAddr,
        tun: File,
        socket: UdpSocket,
        secrets: Vec<SecretBytes>,
        rotations: Receiver<Vec<SecretBytes>>,
        woken: Arc<EventFd>,
    ) -> Self {
        // Merge TCP segments only over IPv4, because VXLAN over IPv6 requires a UDP checksum.
        let coalesce = local.is_ipv4() && netlink::carry_unfinished(&tun).is_ok();
        let associations = Associations::new(local, secrets);

        Self {
            local,
            tun,
            socket,
            associations,
            rotations,
            woken,
            coalescer: Coalescer::new(VNET_HEADER_SIZE + HEADROOM, coalesce),
            corrections: &OFFSET_CORRECTIONS,
        }
    }

    /// Forwards packets until the sending end of the `rotations` channel is dropped. Fails if the TUN device is
    /// removed.
    pub fn run(mut self) -> Result<(), NetError> {
        let mut taken = vec![0; MAX_PACKET];
        let mut outgoing = SendBatch::new();
        let mut incoming = ReceiveBatch::new();

        loop {
            let [tun_readable, socket_readable] = self.wait()?;

            // Switch to any new secrets before handling packets.
            loop {
                match self.rotations.try_recv() {
                    Ok(secrets) => self.associations.rotate(secrets),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }

            if tun_readable {
                self.send_batch(&mut taken, &mut outgoing)?;
            }
            if socket_readable {
                self.receive_batch(&mut incoming)?;
            }
        }
    }

    /// Encrypts and sends the packets that wait at the TUN device.
    fn send_batch(&mut self, buffer: &mut [u8], outgoing: &mut SendBatch) -> Result<(), NetError> {
        for _ in 0..BATCH_SIZE {
            let Some(size) = program::take(&mut self.tun, buffer)? else { break };
            self.seal(&mut buffer[..size], outgoing);
        }
        outgoing.send(&self.socket);
        Ok(())
    }

    /// Decrypts and delivers the packets that wait at the ESP socket.
    fn receive_batch(&mut self, incoming: &mut ReceiveBatch) -> Result<(), NetError> {
        let count = match incoming.receive(&self.socket) {
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => {
                // The socket is reporting an ICMP error about a packet that we sent earlier, so just log the error.
                tracing::debug!(%error, "failed to receive ESP packets");
                return Ok(());
            }
        };

        for number in 0..count {
            if let Some((from, packet)) = incoming.packet(number) {
                self.open(from, packet)?;
            }
        }
        self.flush()
    }

    /// Waits for packets. Returns whether the TUN device and the ESP socket are readable, in that order.
    fn wait(&self) -> Result<[bool; 2], NetError> {
        let ends = [self.tun.as_fd(), self.socket.as_fd(), self.woken.as_fd()];
        let mut ends = ends.map(|end| PollFd::new(end, PollFlags::POLLIN));
        match poll(&mut ends, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(io("wait for packets")(errno.into())),
        }

        let closed = PollFlags::POLLERR | PollFlags::POLLHUP | PollFlags::POLLNVAL;
        if ends[0].revents().is_some_and(|events| events.intersects(closed)) {
            return Err(NetError::Invalid(format!("the tun device {DEVICE} was removed")));
        }

        if ends[2].any() == Some(true) {
            let _ = self.woken.read();
        }
        Ok([0, 1].map(|end| ends[end].any() == Some(true)))
    }

    /// Splits a VXLAN packet into segments if necessary, then encrypts and queues the segments.
    fn seal(&mut self, taken: &mut [u8], outgoing: &mut SendBatch) {
        let Some((vnet_header, packet)) = taken.split_at_mut_checked(VNET_HEADER_SIZE) else { return };
        let Some((to, range)) = datagram::read(packet) else { return };
        let Some(offload) = Offload::read(vnet_header, range.start) else { return };

        let Self { associations, socket, .. } = self;
        split(&mut packet[range], offload, |protocol, head, payload| {
            let middle = HEADER_SIZE + head.len();
            let end = HEADER_SIZE + head.len() + payload.len();
            outgoing.add(socket, to, end + MAX_TRAILER_SIZE, |room| {
                room[HEADER_SIZE..middle].copy_from_slice(head);
                room[middle..end].copy_from_slice(payload);
                associations.seal(to, protocol, room, HEADER_SIZE..end)
            });
        });
    }

    /// Decrypts an ESP packet and coalesces it with adjacent segments for delivery to VXLAN. Invalid packets are
    /// dropped.
    fn open(&mut self, from: IpAddr, packet: &mut [u8]) -> Result<(), NetError> {
        let Some(packet) = datagram::received(from, packet).and_then(|start| packet.get_mut(start..)) else {
            return Ok(());
        };
        let Some((protocol @ (UDP | PARTIAL_CHECKSUM), range)) = self.associations.open(from, packet) else {
            return Ok(());
        };
        if !self.coalescer.take(from, protocol, &packet[range.clone()]) {
            self.flush()?;
            self.coalescer.take(from, protocol, &packet[range]);
        }
        Ok(())
    }

    /// Writes the pending, possibly coalesced, packet to the TUN device.
    fn flush(&mut self) -> Result<(), NetError> {
        let Some((from, length, offload)) = self.coalescer.finish() else { return Ok(()) };

        // The buffer has room before the datagram for the virtio-net header and the IP header.
        let datagram_start = VNET_HEADER_SIZE + HEADROOM;
        let buffer = &mut self.coalescer.buffer;
        let Some(packet) = datagram::write(from, self.local, buffer, datagram_start..datagram_start + length) else {
            return Ok(());
        };
        let ip_header_size = datagram_start - packet.start;
        let with_header = packet.start - VNET_HEADER_SIZE..packet.end;

        // Kernels differ in the UDP offset that they expect in the virtio-net header of a coalesced packet. Try each
        // correction to that offset, and discard those that the kernel rejects.
        while let Some(correction) = self.corrections.first() {
            let vnet_header = offload.vnet_header(ip_header_size, *correction, &buffer[datagram_start..packet.end]);
            buffer[with_header.start..packet.start].copy_from_slice(&vnet_header);

            let accepted = program::put(&mut self.tun, &buffer[with_header.clone()])?;
            let coalesced = offload.segment > 0;
            if accepted || !coalesced {
                return Ok(());
            }
            self.corrections = &self.corrections[1..];
        }

        // The kernel rejected every correction, so stop coalescing. Keep one so that the loop above still writes plain
        // packets. This packet is dropped, and TCP will retransmit its data.
        self.corrections = &OFFSET_CORRECTIONS[..1];
        self.coalescer.stop_coalescing();
        Ok(())
    }
}
