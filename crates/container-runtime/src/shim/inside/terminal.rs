//! Allocates a pseudo-terminal in the container. Its I/O is handled in [`process`](crate::shim::process).

use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::libc;
use nix::pty::Winsize;

use crate::descriptor;
use crate::error::{Context, Result};
use crate::rootfs::Root;
use crate::shim::process::set_size;

/// Both ends of a pseudo-terminal.
pub(super) struct Terminal {
    /// The master end of the terminal, which is sent to the shim.
    pub master: OwnedFd,
    /// The slave end of the terminal, which the container's process uses.
    pub slave: OwnedFd,
}

impl Terminal {
    /// Opens a terminal in the container's `/dev/pts`. The size is set before the program can query it.
    pub(super) fn open(root: &Root, size: Option<(u16, u16)>) -> Result<Self> {
        let what = || "failed to open a terminal in the container".to_owned();
        let flags = OFlag::O_RDWR | OFlag::O_NOCTTY;
        let master = root.open_at("/dev/pts/ptmx", flags).context(what)?;
        let unlocked: libc::c_int = 0;
        // SAFETY: `unlocked` outlives the call.
        let done = unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCSPTLCK as _, &raw const unlocked) };
        Errno::result(done).context(what)?;

        let flags = (flags | OFlag::O_CLOEXEC).bits();
        // SAFETY: this call takes no pointers.
        let slave = unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER as _, flags) };
        let slave = descriptor::from_syscall(slave.into()).context(what)?;

        if let Some((ws_row, ws_col)) = size {
            let size = Winsize { ws_row, ws_col, ws_xpixel: 0, ws_ypixel: 0 };
            // SAFETY: `size` outlives the call.
            unsafe { set_size(master.as_raw_fd(), &size) }.context(what)?;
        }
        Ok(Self { master, slave })
    }

    /// Makes this the controlling terminal of the current process, which must be a session leader.
    pub(super) fn control(&self) -> Result<()> {
        // SAFETY: this call takes no pointers.
        let taken = unsafe { libc::ioctl(self.slave.as_raw_fd(), libc::TIOCSCTTY as _, 0) };
        Errno::result(taken).map(drop).context(|| "failed to set the controlling terminal".into())
    }
}
