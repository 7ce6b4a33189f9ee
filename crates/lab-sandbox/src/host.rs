//! A node's *host environment*: the namespaces in which a learner's shells and containers run, and in which the learner
//! is root.
//!
//! The environment's user, mount and PID namespaces are nested inside the namespaces of the node's init process and
//! daemon. Root in the host environment therefore has no privileges over those two processes, can't see them and can't
//! change their mounts. The node's network and UTS namespaces belong to the host environment, and the daemon joins
//! them.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use container_runtime::close_all_but;
use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::node_root::{self, Part};
use crate::process::{READY, open_null};
use crate::{NodeSpec, SandboxError, SandboxSpec, id_map, io_error, process};

/// A handle to a node's host environment: the namespaces in which shells and containers run. The node's init process
/// holds it.
pub struct Host {
    /// The process that is PID 1 in these namespaces. It only reaps orphans.
    pub pid: Pid,
    handle: OwnedFd,
    ready: File,
}

impl Host {
    /// Creates the namespaces for the node's shells and containers, and moves this process into the new network and UTS
    /// namespaces. Returns before the new root file system is ready.
    pub fn start(spec: &SandboxSpec, node: &NodeSpec) -> Result<Self, SandboxError> {
        let (go_read, go) = process::pipe()?;
        let (ready, ready_write) = process::pipe()?;
        let flags = libc::CLONE_NEWUSER
            | libc::CLONE_NEWNS
            | libc::CLONE_NEWPID
            | libc::CLONE_NEWNET
            | libc::CLONE_NEWUTS
            | libc::CLONE_NEWIPC;
        let (pid, (go, ready)) = process::fork_into(flags, (go, ready), || main(spec, node, go_read, ready_write))
            .map_err(io_error("create the namespaces for the node's shells"))?;

        id_map::map_identity(pid)?;
        File::from(go)
            .write_all(b"g")
            .map_err(io_error("send the start signal to the process that sets up the node's shells"))?;

        // The child hasn't been reaped, so its PID can't have been reused.
        let handle = container_runtime::open_process(pid.as_raw())
            .map_err(io_error("open a pidfd for the process that sets up the node's shells"))?;
        let both = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWUTS;
        setns(&handle, both).map_err(io_error("enter the node's network namespace"))?;
        Ok(Self { pid, handle, ready })
    }

    /// Waits until the root file system for the node's shells and containers is ready.
    pub fn await_ready(&mut self) -> Result<(), SandboxError> {
        let mut message = Vec::new();
        self.ready
            .read_to_end(&mut message)
            .map_err(io_error("read the status of the process that sets up the node's shells"))?;
        match message.as_slice() {
            [READY] => Ok(()),
            [] => Err(SandboxError::Remote("the process that sets up the node's shells exited during startup".into())),
            why => Err(SandboxError::Remote(String::from_utf8_lossy(why).into_owned())),
        }
    }

    /// Returns the pidfd to pass to [`enter`] or [`judge`].
    pub fn handle(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

/// Moves a forked process into the namespaces of the node's shells and containers. The PID namespace is an exception:
/// the process stays outside it, and only children that are forked afterwards are inside.
pub fn enter(handle: BorrowedFd<'_>) -> Result<(), Errno> {
    // Keep learners' processes from inspecting this process, because it still has the open files that it inherited from
    // the node's init process.
    nix::sys::prctl::set_dumpable(false)?;
    let flags =
        CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWIPC;
    setns(handle, flags)
}

/// Prepares a forked process to run a lab check. The process gets the same privileges as root in the node's shells, but
/// stays outside the shells' mount and PID namespaces. Learners therefore can't see the process or modify the programs
/// that it runs. The daemon's data directory `data` is unmounted, so that a learner's symlink can't lead the check into
/// that directory.
pub fn judge(handle: BorrowedFd<'_>, data: &std::path::Path) -> Result<(), Errno> {
    nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
    nix::mount::umount2(data, nix::mount::MntFlags::MNT_DETACH)?;
    setns(handle, CloneFlags::CLONE_NEWUSER)
}

/// Runs PID 1 of the namespaces that hold the node's shells and containers.
fn main(spec: &SandboxSpec, node: &NodeSpec, go: File, ready: OwnedFd) -> ! {
    close_all_but(&[2, go.as_raw_fd(), ready.as_raw_fd()]);
    let (done, status) = match prepare(spec, node, &go) {
        Ok(()) => (true, vec![READY]),
        Err(error) => (false, error.to_string().into_bytes()),
    };
    let _ = File::from(ready).write_all(&status);

    if done {
        // Replace stderr, so that this process doesn't keep a log file from outside the sandbox open.
        let _ = nix::unistd::dup2_stderr(std::io::stdin());
        close_all_but(&[0, 1, 2]);
        container_runtime::memory::give_back();
        reap_orphans();
    }

    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(1) }
}

fn prepare(spec: &SandboxSpec, node: &NodeSpec, mut go: &File) -> Result<(), SandboxError> {
    open_null()?;
    if go.read(&mut [0]).unwrap_or(0) != 1 {
        return Err(SandboxError::Remote("the node's init process has exited".into()));
    }
    nix::unistd::sethostname(&node.name).map_err(io_error("set the hostname"))?;
    node_root::enter(spec, node, Part::Host)
}

/// Reaps orphaned processes until this process is killed.
fn reap_orphans() {
    let mut children = SigSet::empty();
    children.add(Signal::SIGCHLD);
    if children.thread_block().is_err() {
        return;
    }
    loop {
        let _ = children.wait();
        while !matches!(waitpid(None, Some(WaitPidFlag::WNOHANG)), Ok(WaitStatus::StillAlive) | Err(_)) {}
    }
}
