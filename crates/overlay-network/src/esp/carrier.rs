//! The thread that carries packets between VXLAN, in a namespace without a cable, and the node's cable: sealed there, open here.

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

/// The longest packet of the device, with the note before it.
const LONGEST: usize = NOTE + 65535;
/// Packets taken from VXLAN before the cable's have their turn.
const TURN: usize = 16;

/// What is to be added to the offset of UDP's header in a note on joined segments. Linux 6.17 and some after it want room for an
/// Ethernet header that tun devices do not have, later ones the truth.
const OFFSETS: [usize; 2] = [0, 14];

/// What the thread owns.
pub(super) struct Carrier {
    own: IpAddr,
    tun: File,
    cable: UdpSocket,
    associations: Associations,
    news: Receiver<Vec<SecretBytes>>,
    woken: Arc<EventFd>,
    joined: Joined,
    /// Those of [`OFFSETS`] that the kernel has not refused.
    offsets: &'static [usize],
}

impl Carrier {
    /// Between VXLAN behind the tun device and the cable at this address. The first secret seals, all open; `news` brings others, of
    /// which `woken` tells.
    pub fn new(
        own: IpAddr,
        tun: File,
        cable: UdpSocket,
        secrets: Vec<SecretBytes>,
        news: Receiver<Vec<SecretBytes>>,
        woken: Arc<EventFd>,
    ) -> Self {
        // VXLAN has to have its own sum by IPv6
        let many = own.is_ipv4() && netlink::carry_unfinished(&tun).is_ok();
        let associations = Associations::new(own, secrets);
        Self { own, tun, cable, associations, news, woken, joined: Joined::new(NOTE + ROOM, many), offsets: &OFFSETS }
    }

    /// Carries packets until nobody holds the other end of `news`. An error: the device is gone.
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
                // what a router has said of an earlier packet
                Err(error) => tracing::debug!(%error, "receiving ESP"),
            }
        }
    }

    /// Waits until VXLAN has packets, or the cable: which.
    fn wait(&self) -> Result<[bool; 2], NetError> {
        let ends = [self.tun.as_fd(), self.cable.as_fd(), self.woken.as_fd()];
        let mut ends = ends.map(|end| PollFd::new(end, PollFlags::POLLIN));
        match poll(&mut ends, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(io("wait for packets")(errno.into())),
        }
        let gone = PollFlags::POLLERR | PollFlags::POLLHUP | PollFlags::POLLNVAL;
        if ends[0].revents().is_some_and(|events| events.intersects(gone)) {
            return Err(NetError::Invalid(format!("the device {DEVICE} is gone")));
        }
        if ends[2].any() == Some(true) {
            let _ = self.woken.read();
        }
        Ok([0, 1].map(|end| ends[end].any() == Some(true)))
    }

    /// Seals a packet of VXLAN's, or what it is cut into.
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

    /// Opens a packet from the cable. Its content goes to VXLAN with what comes behind it. Others are dropped.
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

    /// Gives VXLAN what has been put together.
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
        // lost, as on any cable; its sender tries again
        self.offsets = &OFFSETS[..1];
        self.joined.stop_growing();
        Ok(())
    }
}
