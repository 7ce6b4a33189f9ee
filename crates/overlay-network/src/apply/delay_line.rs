//! Delays packets in userspace, for kernels without `netem`.
//!
//! The bridge port whose packets should be delayed is moved into a small intermediate bridge, together with a
//! [packet port](super::packet_port) (`near`). A second one (`far`) takes the port's place in the original bridge. This
//! process copies frames between the two. It delays frames that come from the port, and immediately forwards frames
//! that go to the port. It only sees complete frames that fit the MTU.
//!
//! The delay is accurate to a fraction of a millisecond, but this method is much slower than `netem` at rates of
//! 100,000 packets per second.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::convert::Infallible;
use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use swarm_types::IdSource;

use super::delay::MAX_QUEUED_PACKETS;
use super::packet_port::peer_name;
use super::program::{put, take};
use super::{Delay, NetError, NetNamespace, io};
use crate::plan::{LinkKind, LinkPlan, NetPlan};

/// The maximum frame size in bytes, including the Ethernet header and a VLAN tag.
const MAX_FRAME_SIZE: usize = 9200;
/// The maximum number of frames to read from one device before switching to the other.
const BATCH_SIZE: usize = 64;

/// The names of the interfaces that make up a delay line (the userspace substitute for `netem`). Existing interfaces
/// with the names in `between`, `near` and `far` are replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineNames {
    /// The existing port whose packets are delayed.
    pub port: String,
    /// The existing bridge that the port belongs to.
    pub bridge: String,
    /// The intermediate bridge.
    pub between: String,
    /// The packet port in the intermediate bridge.
    pub near: String,
    /// The packet port in the original bridge.
    pub far: String,
}

/// A userspace substitute for `netem` that delays frames between two packet ports. They stay until
/// [`NetNamespace::remove_delay_line`] is called.
pub struct DelayLine {
    near: File,
    far: File,
}

/// A delayed frame. Frames are ordered by their due time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueuedFrame {
    due: Instant,
    /// Keeps frames with the same due time in arrival order.
    serial: u64,
    bytes: Vec<u8>,
}

impl NetNamespace {
    /// Inserts a delay line (the userspace substitute for `netem`) between a bridge and one of its ports. The port is
    /// disconnected until [`DelayLine::run`] is called.
    ///
    /// # Errors
    /// Fails if the kernel has no packet sockets. The port then stays in its bridge.
    pub async fn insert_delay_line(&self, names: &LineNames) -> Result<DelayLine, NetError> {
        let inserted = self.try_insert(names).await;
        if inserted.is_err() {
            // Ignore cleanup errors, because the original error is more useful.
            let _ = self.remove_delay_line(names).await;
        }
        inserted
    }

    async fn try_insert(&self, names: &LineNames) -> Result<DelayLine, NetError> {
        // A node that crashed leaves its line's interfaces behind.
        self.delete_delay_links(names).await?;
        let near = self.create_packet_port(&names.near)?;
        let far = self.create_packet_port(&names.far)?;

        let links = vec![
            LinkPlan::new(&names.between, LinkKind::Bridge),
            bridge_port(&names.near, &names.between),
            bridge_port(&names.port, &names.between),
            bridge_port(&names.far, &names.bridge),
        ];
        self.apply(&NetPlan { links, ..NetPlan::default() }).await?;

        // The first packet may be the one that measures the delay.
        self.wait_operational(&[&names.near, &peer_name(&names.near), &names.far, &peer_name(&names.far)], &[]).await?;
        Ok(DelayLine { near, far })
    }

    /// Moves the port back to its bridge and removes the delay line's interfaces, if there are any.
    pub async fn remove_delay_line(&self, names: &LineNames) -> Result<(), NetError> {
        let port = bridge_port(&names.port, &names.bridge);
        self.apply(&NetPlan { links: vec![port], ..NetPlan::default() }).await?;
        self.delete_delay_links(names).await
    }

    /// Removes the delay line's interfaces, if there are any, without reconnecting the port.
    pub async fn delete_delay_links(&self, names: &LineNames) -> Result<(), NetError> {
        for link in [&names.between, &names.near, &names.far] {
            self.delete_link(link).await?;
        }
        Ok(())
    }
}

/// Returns the plan that attaches an existing link to a bridge.
fn bridge_port(name: &str, bridge: &str) -> LinkPlan {
    LinkPlan { master: Some(bridge.to_owned()), ..LinkPlan::new(name, LinkKind::Existing) }
}

impl DelayLine {
    /// Returns the file descriptors of the two packet ports. A caller that closes file descriptors in bulk must keep
    /// these two open.
    pub fn ends(&self) -> [BorrowedFd<'_>; 2] {
        [self.near.as_fd(), self.far.as_fd()]
    }

    /// Forwards frames until one of the devices fails or is removed, then returns the error. `seed` is the random seed
    /// for the jitter.
    pub fn run(mut self, delay: Delay, seed: u64) -> NetError {
        let Err(error) = self.forward_frames(delay, seed);
        error
    }

    fn forward_frames(&mut self, delay: Delay, seed: u64) -> Result<Infallible, NetError> {
        let mut random = IdSource::from_seed(seed);
        let mut waiting = BinaryHeap::<Reverse<QueuedFrame>>::new();
        let mut buffer = vec![0; MAX_FRAME_SIZE];
        let mut serial = 0;

        loop {
            // Send the frames that are due, then sleep until another is due or arrives.
            while let Some(Reverse(frame)) = waiting.peek()
                && frame.due <= Instant::now()
            {
                put(&mut self.far, &frame.bytes)?;
                waiting.pop();
            }
            let timeout = waiting.peek().map(|Reverse(next)| next.due.saturating_duration_since(Instant::now()));
            self.wait(timeout)?;

            // Queue the frames that come from the port. A full queue drops them.
            for _ in 0..BATCH_SIZE {
                let Some(size) = take(&mut self.near, &mut buffer)? else { break };
                if waiting.len() < MAX_QUEUED_PACKETS as usize {
                    serial += 1;
                    let due = Instant::now() + delay.draw(&mut random);
                    waiting.push(Reverse(QueuedFrame { due, serial, bytes: buffer[..size].to_vec() }));
                }
            }

            // Frames that go to the port aren't delayed.
            for _ in 0..BATCH_SIZE {
                let Some(size) = take(&mut self.far, &mut buffer)? else { break };
                put(&mut self.near, &buffer[..size])?;
            }
        }
    }

    /// Waits until either device has a frame or the timeout expires.
    fn wait(&self, timeout: Option<Duration>) -> Result<(), NetError> {
        let mut ends = self.ends().map(|end| PollFd::new(end, PollFlags::POLLIN));
        match ppoll(&mut ends, timeout.map(TimeSpec::from_duration), None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(io("wait for packets")(errno.into())),
        }

        let closed = PollFlags::POLLERR | PollFlags::POLLHUP | PollFlags::POLLNVAL;
        if ends.iter().any(|end| end.revents().is_some_and(|events| events.intersects(closed))) {
            return Err(NetError::Invalid("an interface of the delay line was removed".into()));
        }
        Ok(())
    }
}

impl Delay {
    /// Picks a random delay for one packet from a uniform distribution, as `netem` does.
    fn draw(self, random: &mut IdSource) -> Duration {
        let jitter = u64::try_from(self.jitter.as_micros()).unwrap_or(u64::MAX / 4).min(u64::MAX / 4);
        let shift = Duration::from_micros(random.below(2 * jitter + 1));
        (self.mean + shift).saturating_sub(self.jitter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_drawn_around_its_mean() {
        let mut random = IdSource::from_seed(7);
        let millis = Duration::from_millis;
        let delay = Delay { mean: millis(100), jitter: millis(20) };
        let drawn: Vec<Duration> = (0..1000).map(|_| delay.draw(&mut random)).collect();
        assert!(drawn.iter().all(|one| (millis(80)..=millis(120)).contains(one)));
        assert!(drawn.iter().any(|one| *one < millis(85)) && drawn.iter().any(|one| *one > millis(115)));
        assert_eq!(Delay { mean: millis(5), jitter: Duration::ZERO }.draw(&mut random), millis(5));
        assert!(
            Delay { mean: millis(5), jitter: millis(50) }.draw(&mut random) <= millis(55),
            "a negative delay is clamped to zero"
        );
    }
}
