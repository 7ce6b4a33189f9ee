//! Low-level helpers for the processes that make up a sandbox.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::{SandboxError, io_error};

/// The byte that is sent on the status pipe once the network namespace exists. [`READY`] is sent next. Any other data
/// is an error message.
pub const NETWORK_READY: u8 = b'~';
/// The byte that is sent on the status pipe once the setup is complete.
pub const READY: u8 = b'+';

/// Returns `true` if this process is root with `CAP_SYS_ADMIN`, and so can create namespaces without a user namespace.
pub fn privileged() -> bool {
    /// The capability that mounts and namespaces require.
    const CAP_SYS_ADMIN: u32 = 21;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);
    nix::unistd::geteuid().is_root() && effective & (1 << CAP_SYS_ADMIN) != 0
}

/// Creates a pipe whose ends are closed on exec.
pub fn pipe() -> Result<(fs::File, OwnedFd), SandboxError> {
    let (read, write) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC).map_err(io_error("create a pipe"))?;
    Ok((fs::File::from(read), write))
}

/// Forks with the given `clone` flags and returns `None` in the child. The caller must be single-threaded.
pub fn clone_process(flags: i32) -> nix::Result<Option<Pid>> {
    let flags = libc::c_ulong::try_from(flags | libc::SIGCHLD).unwrap_or_default();
    // SAFETY: No stack or pointers are passed, so the child continues on a copy of the memory, as after `fork`.
    let pid = unsafe { libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) };
    let pid = nix::errno::Errno::result(pid)?;
    Ok((pid != 0).then(|| Pid::from_raw(i32::try_from(pid).unwrap_or(i32::MAX))))
}

/// Reopens stdin and stdout as `/dev/null`.
pub fn open_null() -> Result<(), SandboxError> {
    let null = std::fs::File::options().read(true).write(true).open("/dev/null").map_err(io_error("open /dev/null"))?;
    for fd in [0, 1] {
        // SAFETY: The caller has just closed descriptors 0 and 1, so nothing owns them.
        if unsafe { libc::dup2(null.as_raw_fd(), fd) } < 0 {
            return Err(io_error("open /dev/null")(Errno::last()));
        }
    }
    // If `/dev/null` was opened as descriptor 0 or 1, don't close it, because it is now stdin or stdout.
    if null.as_raw_fd() <= 1 {
        std::mem::forget(null);
    }
    Ok(())
}
