//! Helpers for raw file descriptors: taking ownership of new descriptors, and closing descriptors inherited across a
//! fork.

use std::ffi::c_long;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::libc;

/// Converts the return value of a system call that creates a file descriptor into an `OwnedFd`.
pub(crate) fn from_syscall(ret: c_long) -> nix::Result<OwnedFd> {
    let number = RawFd::try_from(Errno::result(ret)?).map_err(|_| Errno::EBADF)?;
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Closes all file descriptors except those in `keep`. Call this in a forked child, so that inherited descriptors don't
/// leak. An inherited pipe, for example, would keep its reader from seeing EOF.
pub fn close_all_but(keep: &[RawFd]) {
    let mut keep: Vec<u32> = keep.iter().filter_map(|fd| u32::try_from(*fd).ok()).collect();
    keep.sort_unstable();
    let mut from = 0u32;
    for fd in keep {
        if fd > from {
            close_range(from, fd - 1);
        }
        from = fd + 1;
    }
    close_range(from, u32::MAX);
}

fn close_range(from: u32, to: u32) {
    // SAFETY: the objects that own these descriptors were copied by `fork` and are never used again in this process.
    unsafe {
        libc::syscall(libc::SYS_close_range, from, to, 0);
    }
}
