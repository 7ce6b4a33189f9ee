//! The namespaces in which a node's users and containers run. This module calls these namespaces the "host".
//!
//! The host's user, mount and PID namespaces are nested inside the daemon's, so that processes on the host can't reach
//! the daemon. The daemon and the host share a network namespace. The daemon finds the host through the [`HOST`]
//! environment variable, which is set by the process that creates the host.
//!
//! User-supplied paths, such as bind mount sources and volumes, are resolved on the host, so that symlinks can't lead
//! out of the host's filesystem.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use serde::{Deserialize, Serialize};

use crate::descriptor;
use crate::error::{Context, Error, Result};

/// The environment variable that identifies the [`Host`] namespaces. It holds the PID of their init process, as the
/// daemon sees it. If the variable is unset, the daemon runs in the same namespaces as the node's users.
pub const HOST: &str = "SWARMLAB_HOST";

/// The environment variable that a daemon gets if its users are outside its PID namespace, as on a node that is a whole
/// machine. It holds the path at which the daemon can read the users' `/proc`.
pub const OUTER_PROC: &str = "SWARMLAB_OUTER_PROC";

/// Opens a pidfd. It becomes readable when the process exits, and can be passed to `setns` to join its namespaces.
///
/// # Errors
/// Returns `ESRCH` if the process doesn't exist.
pub fn open_process(pid: i32) -> nix::Result<OwnedFd> {
    // SAFETY: this system call takes no pointers.
    descriptor::from_syscall(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })
}

/// The namespaces in which a node's users and containers run. They are nested inside the daemon's namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    first: i32,
}

impl Host {
    /// Returns the namespaces that the [`HOST`] environment variable identifies, if it is set.
    pub fn from_environment() -> Option<Self> {
        std::env::var(HOST).ok()?.parse().ok().map(|first| Self { first })
    }

    /// Returns the path of the user namespace in which the node's users run.
    pub fn users(self) -> std::path::PathBuf {
        format!("/proc/{}/ns/user", self.first).into()
    }

    /// Opens a pidfd for the init process of this `Host`, to pass to `setns`. The stored PID can't belong to another
    /// process by now, because the whole node stops when the init process exits.
    pub(crate) fn open(self) -> nix::Result<OwnedFd> {
        open_process(self.first)
    }

    /// Runs `work` in the mount namespace that the node's users see, with the daemon's privileges.
    ///
    /// # Errors
    /// Fails if these namespaces no longer exist.
    pub fn on<T: Send>(self, work: impl FnOnce() -> T + Send) -> Result<T> {
        std::thread::scope(|scope| scope.spawn(|| self.enter_mount_namespace().map(|()| work())).join())
            .map_err(|_| Error::internal("the thread running in the host's mount namespace panicked"))?
            .context(|| "failed to enter the host's mount namespace".into())
    }

    fn enter_mount_namespace(self) -> nix::Result<()> {
        let host = self.open()?;
        // Threads share their root and working directory by default, so unshare them first.
        unshare(CloneFlags::CLONE_FS)?;
        setns(host, CloneFlags::CLONE_NEWNS)
    }

    /// Translates `pid` from the daemon's PID namespace to the PID that users on the node see. Returns 0 if the process
    /// has exited or they can't see it.
    pub fn number_of(self, pid: i32) -> i32 {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        // `NSpid` lists the process's PID in each namespace, from the reading process's namespace to the innermost one.
        let numbers = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
        numbers.split_whitespace().nth(1).and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    fn process(self, number: i32) -> Option<i32> {
        let processes = std::fs::read_dir("/proc").ok()?.flatten();
        processes
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .find(|pid| number > 0 && self.number_of(*pid) == number)
    }

    /// Joins the user, PID and IPC namespaces of this `Host`. Call this in a forked process, whose children will then
    /// run in those namespaces.
    ///
    /// The caller keeps its access to the daemon's files. It is therefore made non-dumpable, so that other processes in
    /// the joined namespaces can't inspect it to reach those files.
    pub(crate) fn enter(self) -> nix::Result<()> {
        nix::sys::prctl::set_dumpable(false)?;
        setns(self.open()?, CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWIPC)
    }

    /// Creates a mount namespace with a `/proc` that shows the processes of the `Host`. Call this in a child process
    /// created after `enter`. Processes that inherit these mounts can't unmount them, because the kernel locks the
    /// mounts.
    pub(crate) fn set_up_mounts() -> nix::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC | crate::atime::atime_flags(c"/proc");
        mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>)
    }
}

/// Translates `pid` from the daemon's PID namespace to that of the [`OUTER_PROC`], if there is one. Returns 0 if the
/// process has exited.
pub(crate) fn outer_number_of(pid: i32) -> i32 {
    match std::env::var_os(OUTER_PROC) {
        Some(proc) => number_in(Path::new(&proc), pid).unwrap_or(0),
        None => pid,
    }
}

fn number_in(proc: &Path, pid: i32) -> Option<i32> {
    // A pidfd's `fdinfo` gives the PID in the namespace of the `/proc` through which it's read, or -1 after the exit.
    let process = open_process(pid).ok()?;
    let info = std::fs::read_to_string(proc.join(format!("self/fdinfo/{}", process.as_raw_fd()))).ok()?;
    let number = info.lines().find_map(|line| line.strip_prefix("Pid:"))?;
    number.trim().parse().ok().filter(|number| *number > 0)
}

/// Translates a PID that the Docker API reports on this node into the caller's PID namespace. Returns `None` if the
/// process has exited.
pub fn process(known_as: i32) -> Option<i32> {
    match Host::from_environment() {
        Some(host) => host.process(known_as),
        None => Some(known_as),
    }
}

/// Runs `work` in the mount namespace that the node's users see, using [`Host::on`]. If `host` is `None`, runs `work`
/// directly.
pub fn on_host<T: Send>(host: Option<Host>, work: impl FnOnce() -> T + Send) -> Result<T> {
    match host {
        Some(host) => host.on(work),
        None => Ok(work()),
    }
}
