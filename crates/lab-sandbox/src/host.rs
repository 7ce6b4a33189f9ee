//! A node's host: the part of it that people are root on, with their shells and containers. It lives in user, mount and pid
//! namespaces below those of the node's init and daemon: whoever is root there is nobody to those two, cannot see their
//! processes and finds their mounts locked. The node's network and host name are the host's; the daemon works there as well.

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

use crate::node_init::{READY, open_null};
use crate::node_root::{self, Part};
use crate::{NodeSpec, SandboxError, SandboxSpec, guard, io_error, users};

/// What the node's init knows of its host.
pub struct Host {
    /// Its first process, which does nothing but collect the dead.
    pub pid: Pid,
    handle: OwnedFd,
    ready: File,
}

impl Host {
    /// Makes the namespaces and takes over the network and the host name of them. The file system is still being made.
    pub fn start(spec: &SandboxSpec, node: &NodeSpec) -> Result<Self, SandboxError> {
        let (go_read, go) = guard::pipe()?;
        let (ready, ready_write) = guard::pipe()?;
        let flags = libc::CLONE_NEWUSER
            | libc::CLONE_NEWNS
            | libc::CLONE_NEWPID
            | libc::CLONE_NEWNET
            | libc::CLONE_NEWUTS
            | libc::CLONE_NEWIPC;
        let pid = guard::clone_process(flags).map_err(io_error("create the namespaces of the node's host"))?;
        let Some(pid) = pid else {
            drop((go, ready));
            main(spec, node, go_read, ready_write);
        };
        drop((go_read, ready_write));
        users::map_the_same(pid)?;
        File::from(go).write_all(b"g").map_err(io_error("wake the node's host"))?;
        // our child, which nobody has waited for: the number is still its own
        let handle = container_runtime::open_process(pid.as_raw()).map_err(io_error("open the node's host"))?;
        let both = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWUTS;
        setns(&handle, both).map_err(io_error("enter the network of the node's host"))?;
        Ok(Self { pid, handle, ready })
    }

    /// Waits until its file system is there.
    pub fn await_ready(&mut self) -> Result<(), SandboxError> {
        let mut said = Vec::new();
        self.ready.read_to_end(&mut said).map_err(io_error("hear from the node's host"))?;
        match said.as_slice() {
            [READY] => Ok(()),
            [] => Err(SandboxError::Remote("the node's host ended while starting".into())),
            why => Err(SandboxError::Remote(String::from_utf8_lossy(why).into_owned())),
        }
    }

    /// For [`enter`] and [`judge`].
    pub fn handle(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

/// Moves a forked process to the host. Its children are there wholly, it itself keeps its number outside.
pub fn enter(handle: BorrowedFd<'_>) -> Result<(), Errno> {
    // nobody there may look into a process that still holds our files
    nix::sys::prctl::set_dumpable(false)?;
    let flags =
        CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWIPC;
    setns(handle, flags)
}

/// Makes a forked process one that looks at the host and is not on it: it has the node's own programs, cannot be seen, and may do
/// what the host's root may. The daemon's files, at `data`, are taken away, so that no link can lead there.
pub fn judge(handle: BorrowedFd<'_>, data: &std::path::Path) -> Result<(), Errno> {
    nix::sched::unshare(CloneFlags::CLONE_NEWNS)?;
    nix::mount::umount2(data, nix::mount::MntFlags::MNT_DETACH)?;
    setns(handle, CloneFlags::CLONE_NEWUSER)
}

/// The host's first process.
fn main(spec: &SandboxSpec, node: &NodeSpec, go: File, ready: OwnedFd) -> ! {
    let prepare = || -> Result<(), SandboxError> {
        close_all_but(&[2, go.as_raw_fd(), ready.as_raw_fd()]);
        open_null()?;
        if (&go).read(&mut [0]).unwrap_or(0) != 1 {
            return Err(SandboxError::Remote("the node's init has ended".into()));
        }
        nix::unistd::sethostname(&node.name).map_err(io_error("set hostname"))?;
        node_root::enter(spec, node, Part::Host)
    };
    let (done, word) = match prepare() {
        Ok(()) => (true, vec![READY]),
        Err(error) => (false, error.to_string().into_bytes()),
    };
    let _ = File::from(ready).write_all(&word);
    if done {
        // the log that errors went to is a file of the machine
        let _ = nix::unistd::dup2_stderr(std::io::stdin());
        close_all_but(&[0, 1, 2]);
        container_runtime::memory::give_back();
        collect();
    }
    // SAFETY: ends this forked process without running destructors of what it was copied from.
    unsafe { libc::_exit(1) }
}

/// Waits for processes that nobody else waits for, as long as the host is there.
fn collect() {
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
