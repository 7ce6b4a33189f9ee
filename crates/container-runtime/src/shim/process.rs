//! The shim's view of a container process: its PID, its streams and its pending input.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use nix::pty::Winsize;

use super::link::Ready;
use crate::error::Result;
use crate::log::Stream;

/// The amount of input that may be buffered for a process before the shim stops reading from clients.
pub(super) const INPUT_BACKLOG: usize = 256 << 10;

nix::ioctl_write_ptr_bad!(set_size, nix::libc::TIOCSWINSZ, Winsize);

#[derive(Default)]
pub(super) struct Process {
    pub pid: i32,
    pub out: Option<OwnedFd>,
    pub err: Option<OwnedFd>,
    pub stdin: Option<OwnedFd>,
    pub tty: bool,
    pub pending: Vec<u8>,
    input_ends: bool,
}

impl Process {
    /// Records the PID and terminal from a process's ready message. A terminal is used for both input and output.
    pub(super) fn set_ready(&mut self, ready: Ready) -> Result<()> {
        self.pid = ready.pid;
        let Some(master) = ready.terminal else { return Ok(()) };
        let master = super::nonblocking(master)?;
        let copy =
            master.try_clone().map_err(|e| crate::Error::internal(format!("failed to duplicate the terminal: {e}")))?;
        self.stdin = Some(copy);
        self.out = Some(master);
        self.tty = true;
        Ok(())
    }

    pub(super) fn fd(&self, stream: Stream) -> Option<BorrowedFd<'_>> {
        match stream {
            Stream::Stdout => self.out.as_ref(),
            Stream::Stderr => self.err.as_ref(),
        }
        .map(|f| f.as_fd())
    }

    /// Returns standard input if there is input waiting to be written to it.
    pub(super) fn stdin_to_write(&self) -> Option<BorrowedFd<'_>> {
        let stdin = self.stdin.as_ref()?;
        (!self.pending.is_empty()).then(|| stdin.as_fd())
    }

    /// Reads the available output and returns the number of bytes read, or 0 if no output is available. Closes the
    /// stream at EOF.
    pub(super) fn read(&mut self, stream: Stream, buf: &mut [u8]) -> usize {
        let slot = match stream {
            Stream::Stdout => &mut self.out,
            Stream::Stderr => &mut self.err,
        };
        let Some(fd) = slot else { return 0 };
        match nix::unistd::read(&*fd, buf) {
            Ok(n) if n > 0 => n,
            Err(nix::errno::Errno::EAGAIN | nix::errno::Errno::EINTR) => 0,
            // The stream has ended. A pipe signals this with EOF, and a terminal with `EIO` once its other end is
            // closed.
            _ => {
                *slot = None;
                0
            }
        }
    }

    /// Queues input for the process.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        if self.stdin.is_some() && !self.input_ends {
            self.pending.extend_from_slice(bytes);
            self.write_pending();
        }
    }

    /// Closes standard input once the pending input is written. A terminal stays open because it also carries the
    /// output.
    pub(super) fn end_input(&mut self) {
        if !self.tty {
            self.input_ends = true;
            self.write_pending();
        }
    }

    pub(super) fn write_pending(&mut self) {
        while let Some(fd) = &self.stdin
            && !self.pending.is_empty()
        {
            match nix::unistd::write(fd, &self.pending) {
                Ok(n) => drop(self.pending.drain(..n)),
                Err(nix::errno::Errno::EINTR) => {}
                Err(nix::errno::Errno::EAGAIN) => return,
                Err(_) => {
                    self.pending = Vec::new();
                    self.stdin = None;
                }
            }
        }
        self.pending.shrink_to(4096);
        if self.input_ends && self.pending.is_empty() {
            self.stdin = None;
        }
    }

    pub(super) fn resize(&self, height: u16, width: u16) {
        if self.tty
            && let Some(fd) = &self.out
        {
            let size = Winsize { ws_row: height, ws_col: width, ws_xpixel: 0, ws_ypixel: 0 };
            // SAFETY: the descriptor is an open terminal and `size` outlives the call.
            let _ = unsafe { set_size(std::os::fd::AsRawFd::as_raw_fd(fd), &size) };
        }
    }
}
