//! Low-level helpers for the processes that make up a sandbox.

use std::ffi::{c_int, c_void};
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, sigprocmask};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{ForkResult, Pid};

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

/// Blocks exactly these signals, and returns a non-blocking descriptor that delivers them.
pub fn signal_fd(signals: &[Signal]) -> Result<SignalFd, SandboxError> {
    let mask: SigSet = signals.iter().copied().collect();
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&mask), None).map_err(io_error("block signals"))?;
    SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK).map_err(io_error("create signalfd"))
}

/// Forks, and returns `None` in the child. The caller must be single-threaded.
pub fn fork() -> nix::Result<Option<Pid>> {
    // SAFETY: The caller is single-threaded, so no lock is held in the child.
    Ok(match unsafe { nix::unistd::fork() }? {
        ForkResult::Parent { child } => Some(child),
        ForkResult::Child => None,
    })
}

/// Like [`fork`], but the new process is a child of the caller's parent. It must call `exec` before it starts a thread;
/// see [`fork_into`].
pub fn fork_sibling() -> nix::Result<Option<Pid>> {
    let flags = libc::c_ulong::try_from(libc::CLONE_PARENT | libc::SIGCHLD).unwrap_or_default();
    // SAFETY: No stack or pointers are passed, so the child continues on a copy of the memory, as after `fork`.
    let pid = Errno::result(unsafe { libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) })?;
    Ok((pid != 0).then(|| Pid::from_raw(i32::try_from(pid).unwrap_or(i32::MAX))))
}

/// Runs `child` in a forked process with new `namespaces` (`CLONE_NEW*` flags). The child closes its copy of `parent_only`,
/// which is returned along with its PID. If `child` returns, its process exits with code 1. The caller must be single-threaded.
///
/// This goes through the C library's `clone`, because musl caches the thread ID and uses it to lock its thread list. After
/// the raw system call, the child would keep its parent's ID. Inside a container that ID is small, so one of the child's
/// own threads could get the same one, and the process would exit silently. `clone` refreshes the ID from musl 1.2.5 on.
pub fn fork_into<T>(namespaces: i32, parent_only: T, child: impl FnOnce()) -> nix::Result<(Pid, T)> {
    extern "C" fn start(run: *mut c_void) -> c_int {
        // SAFETY: `clone_here` passes a pointer to this type, which is in a frame above the child's stack.
        unsafe { (*run.cast::<&mut dyn FnMut()>())() };
        1
    }

    // The child has its own copy of the memory, so it can use the rest of this stack, starting in `reserved`. This function
    // must have its own frame, so that the child overwrites nothing that it still needs.
    #[inline(never)]
    fn clone_here(flags: c_int, run: &mut &mut dyn FnMut()) -> nix::Result<Pid> {
        let mut reserved = [0u128; 256];
        let top = reserved.as_mut_ptr_range().end.cast();
        // SAFETY: `top` is aligned for a stack, and `run` is valid in the child's copy of the memory.
        Errno::result(unsafe { libc::clone(start, top, flags, std::ptr::from_mut(run).cast()) }).map(Pid::from_raw)
    }

    // `clone_here` takes an `FnMut`, which can only consume `child` and `parent_only` by taking them out of an `Option`.
    let mut handover = Some((parent_only, child));
    let mut run: &mut dyn FnMut() = &mut || {
        if let Some((parent_only, child)) = handover.take() {
            drop(parent_only);
            child();
        }
    };
    let pid = clone_here(namespaces | libc::SIGCHLD, &mut run)?;
    // `run` ran only in the child's copy of the memory, so `handover` is still `Some` here.
    handover.map(|(parent_only, _)| (pid, parent_only)).ok_or(Errno::EINVAL)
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
