//! One time limit for several blocking operations.

use std::io::{self, Read};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};

/// The time at which to give up. By default, there is none.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Deadline(Option<Instant>);

impl Deadline {
    pub fn after(limit: Option<Duration>) -> Self {
        Self(limit.and_then(|limit| Instant::now().checked_add(limit)))
    }

    pub fn has_passed(self) -> bool {
        self.0.is_some_and(|end| Instant::now() >= end)
    }

    /// Returns the time that is left, but never zero, which sockets reject as a timeout.
    pub fn left(self) -> Option<Duration> {
        Some(self.0?.saturating_duration_since(Instant::now()).max(Duration::from_millis(1)))
    }

    /// Shortens one operation's timeout to the time that is left.
    pub fn cap(self, timeout: Duration) -> Duration {
        self.left().map_or(timeout, |left| left.min(timeout))
    }
}

/// A reader that fails with `TimedOut` at the deadline, even if data keeps arriving.
pub(crate) struct TimedReader<R>(pub R, pub Deadline);

impl<R: Read + AsFd> Read for TimedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(source, deadline) = self;
        if let Some(left) = deadline.left() {
            let mut readable = [PollFd::new(source.as_fd(), PollFlags::POLLIN)];
            if deadline.has_passed() || ppoll(&mut readable, Some(left.into()), None)? == 0 {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        source.read(buffer)
    }
}
