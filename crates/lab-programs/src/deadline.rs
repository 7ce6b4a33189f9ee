//! One time limit for several blocking operations.

use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, UnixAddr, connect, send, socket};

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

    /// Waits for one of `events`. After the deadline, it fails with `TimedOut` even if the descriptor is ready.
    fn wait(self, descriptor: impl AsFd, events: PollFlags) -> io::Result<()> {
        let mut watched = [PollFd::new(descriptor.as_fd(), events)];
        if self.has_passed() || ppoll(&mut watched, self.left().map(Into::into), None)? == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    /// Connects to a Unix socket, which blocks while the server's backlog is full.
    pub fn connect_unix(self, path: impl AsRef<Path>) -> io::Result<UnixStream> {
        let stream = UnixStream::from(socket(AddressFamily::Unix, SockType::Stream, SockFlag::SOCK_CLOEXEC, None)?);
        // Linux applies the send timeout to `connect`.
        stream.set_write_timeout(self.left())?;

        match connect(stream.as_raw_fd(), &UnixAddr::new(path.as_ref())?) {
            Ok(()) => stream.set_write_timeout(None).map(|()| stream),
            Err(Errno::EAGAIN) => Err(io::ErrorKind::TimedOut.into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes all of `bytes` to a socket, or fails with `TimedOut` if the peer hasn't made room by the deadline.
    pub fn send_all(self, socket: impl AsFd, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match send(socket.as_fd().as_raw_fd(), bytes, MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL) {
                Ok(sent) => bytes = &bytes[sent..],
                Err(Errno::EAGAIN) => self.wait(&socket, PollFlags::POLLOUT)?,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// A reader that fails with `TimedOut` at the deadline, even if data keeps arriving.
pub(crate) struct TimedReader<R>(pub R, pub Deadline);

impl<R: Read + AsFd> Read for TimedReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self(source, deadline) = self;
        if deadline.0.is_some() {
            deadline.wait(&source, PollFlags::POLLIN)?;
        }
        source.read(buffer)
    }
}
