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
use super::batch::{Arrived, Leaving};
use super::datagram::{self, ROOM, UDP};
use super::packet::{HEAD, TAIL};
use super::sealed::DEVICE;
use super::segments::{Joined, Left, NOTE, UNFINISHED, cut};
use crate::apply::{NetError, io, program};

/// The maximum size of a packet from the TUN device, including its virtio-net header.
const LONGEST: usize = NOTE + 65535;
/// The maximum number of packets to read from the TUN device before servicing the ESP socket.
const TURN: usize = 16;

/// Candidate corrections to the UDP header offset in the virtio-net header of a coalesced packet. Linux 6.17 and some
/// later versions count an Ethernet header that TUN devices don't have. Newer versions expect the true offset.
const OFFSETS: [usize; 2] = [0, 14];

/// The state of the worker thread.
pub(super) struct Carrier {
    own: IpAddr,
    tun: File,
    cable: UdpSocket,
    associations: Associations,
    news: Receiver<Vec<SecretBytes>>,
    woken: Arc<EventFd>,
    joined: Joined,
    /// The entries of [`OFFSETS`] that the kernel hasn't rejected.
    offsets: &'static [usize],
}

impl Carrier {
    /// Creates a worker between the TUN device and the ESP socket bound to `own`. The first secret encrypts and all
    /// secrets decrypt. New secrets arrive on `rotations`, and `woken` signals their arrival.
    pub fn new(
        own: IpAddr,
        tun: File,
        cable: UdpSocket,
        secrets: Vec<SecretBytes>,
        news: Receiver<Vec<SecretBytes>>,
        woken: Arc<EventFd>,
    ) -> Self {
        // Offload is IPv4-only, because VXLAN over IPv6 must have a UDP checksum.
        let many = own.is_ipv4() && netlink::carry_unfinished(&tun).is_ok();
        let associations = Associations::new(own, secrets);
        Self { own, tun, cable, associations, news, woken, joined: Joined::new(NOTE + ROOM, many), offsets: &OFFSETS }
    }

    /// Forwards packets until the sender of `rotations` is dropped. Fails if the TUN device is removed.
    pub fn run(mut self) -> Result<(), NetError> {
        let (mut taken, mut leaving, mut arrived) = (vec![0; LONGEST], Leaving::new(), Arrived::new());
        loop {
            let [leaves, comes] = self.wait()?;
            loop {
                match self.news.try_recv() {
                    Ok(secrets) => self.associations.rotate(secrets),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => return Ok(()),
                }
            }
            let turns = if leaves { TURN } else { 0 };
            for _ in 0..turns {
                let Some(size) = program::take(&mut self.tun, &mut taken)? else { break };
                self.seal(&mut taken[..size], &mut leaving);
            }
            leaving.send(&self.cable);
            if !comes {
                continue;
            }
            match arrived.receive(&self.cable) {
                Ok(count) => {
                    for number in 0..count {
                        if let Some((from, packet)) = arrived.packet(number) {
                            self.open(from, packet)?;
                        }
                    }
                    self.hand_over()?;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // This is an ICMP error about an earlier packet.
                Err(error) => tracing::debug!(%error, "failed to receive ESP packets"),
            }
        }
    }

    /// Waits for packets. Returns whether the TUN device and the ESP socket are readable, in that order.
    fn wait(&self) -> Result<[bool; 2], NetError> {
        let ends = [self.tun.as_fd(), self.cable.as_fd(), self.woken.as_fd()];
        let mut ends = ends.map(|end| PollFd::new(end, PollFlags::POLLIN));
        match poll(&mut ends, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(io("wait for packets")(errno.into())),
        }
        let gone = PollFlags::POLLERR | PollFlags::POLLHUP | PollFlags::POLLNVAL;
        if ends[0].revents().is_some_and(|events| events.intersects(gone)) {
            return Err(NetError::Invalid(format!("the tun device {DEVICE} was removed")));
        }
        if ends[2].any() == Some(true) {
            let _ = self.woken.read();
        }
        Ok([0, 1].map(|end| ends[end].any() == Some(true)))
    }

    /// Segments a VXLAN packet if necessary, then encrypts and queues the segments.
    fn seal(&mut self, taken: &mut [u8], leaving: &mut Leaving) {
        let Some((note, packet)) = taken.split_at_mut_checked(NOTE) else { return };
        let Some((to, range)) = datagram::read(packet) else { return };
        let Some(left) = Left::read(note, range.start) else { return };
        let Self { associations, cable, .. } = self;
        cut(&mut packet[range], left, |protocol, head, payload| {
            let (middle, end) = (HEAD + head.len(), HEAD + head.len() + payload.len());
            leaving.add(cable, to, end + TAIL, |room| {
                room[HEAD..middle].copy_from_slice(head);
                room[middle..end].copy_from_slice(payload);
                associations.seal(to, protocol, room, HEAD..end)
            });
        });
    }

    /// Decrypts an ESP packet and coalesces it with adjacent segments for delivery to VXLAN. Invalid packets are
    /// dropped.
    fn open(&mut self, from: IpAddr, packet: &mut [u8]) -> Result<(), NetError> {
        let Some(packet) = datagram::received(from, packet).and_then(|start| packet.get_mut(start..)) else {
            return Ok(());
        };
        let Some((protocol @ (UDP | UNFINISHED), range)) = self.associations.open(from, packet) else { return Ok(()) };
        if !self.joined.take(from, protocol, &packet[range.clone()]) {
            self.hand_over()?;
            self.joined.take(from, protocol, &packet[range]);
        }
        Ok(())
    }

    /// Writes the pending, possibly coalesced, packet to the TUN device.
    fn hand_over(&mut self) -> Result<(), NetError> {
        let Some((from, length, left)) = self.joined.finish() else { return Ok(()) };
        let start = NOTE + ROOM;
        let buffer = &mut self.joined.buffer;
        let Some(packet) = datagram::write(from, self.own, buffer, start..start + length) else { return Ok(()) };
        let noted = packet.start - NOTE..packet.end;
        while let Some(more) = self.offsets.first() {
            let note = left.note(start - packet.start, *more, &buffer[start..packet.end]);
            buffer[noted.start..packet.start].copy_from_slice(&note);
            if program::put(&mut self.tun, &buffer[noted.clone()])? || left.segment == 0 {
                return Ok(());
            }
            self.offsets = &self.offsets[1..];
        }
        // The kernel rejected every offset. Drop the packet, which TCP will retransmit, and stop coalescing.
        self.offsets = &OFFSETS[..1];
        self.joined.stop_growing();
        Ok(())
    }
}
