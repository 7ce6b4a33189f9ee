//! Runs a node directly on this machine, with the machine's network, files and users. The caller configures the daemon.
//! The node has its own PID namespace, so all of the node's processes die as soon as the launching process exits,
//! whatever the reason.

use std::fs;
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::poll::PollTimeout;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::protocol::Readable;
use crate::{SandboxError, cgroup, io_error, process};

/// The variable that names the descriptor on which the daemon signals readiness.
const READY_FD: &str = "SWARMLAB_READY_FD";

/// The directory in which the daemon bind-mounts network namespaces. A private tmpfs is mounted there, so that the
/// daemon's mounts disappear when it exits and don't conflict with Docker Engine, which uses the same path.
const PINS: &str = "/var/run/docker/netns";

const GROUPS: &str = "/sys/fs/cgroup";

/// The signals that stop the node. The first signal lets the daemon shut down gracefully, and a second one kills the
/// node immediately.
const STOP_SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];

/// Runs the daemon until it exits or this process is signalled, and calls the callback once the daemon is ready.
/// Returns the daemon's exit code, or 128 + N for signal N. No daemon or container process remains afterwards.
///
/// The calling process must be single-threaded, and its signals stay blocked.
///
/// # Errors
/// Fails if the namespaces can't be created. Errors from starting the daemon are printed to stderr.
pub fn run(daemon: Command, on_ready: &mut dyn FnMut()) -> Result<i32, SandboxError> {
    fs::create_dir_all(PINS).map_err(io_error(format!("create {PINS}")))?;

    let mut signals: SigSet = STOP_SIGNALS.into_iter().collect();
    signals.add(Signal::SIGCHLD);
    signals.thread_block().map_err(io_error("block signals"))?;
    let signal_fd = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC).map_err(io_error("listen for signals"))?;

    let (ready_read, ready_write) = process::pipe()?;
    let init = || run_init(daemon, ready_write, &signals);
    let (first, ready_read) = process::fork_into(libc::CLONE_NEWNS | libc::CLONE_NEWPID, ready_read, init)
        .map_err(io_error("create the namespaces of the node's processes"))?;

    await_exit(first, &signal_fd, ready_read, on_ready)
}

/// Passes stop signals on to the node's `first` process until it exits, and returns its exit code.
fn await_exit(
    first: Pid,
    signal_fd: &SignalFd,
    ready_read: fs::File,
    on_ready: &mut dyn FnMut(),
) -> Result<i32, SandboxError> {
    let mut ready_read = Some(ready_read);
    let mut stopping = false;
    loop {
        let mut fds = vec![signal_fd.as_fd()];
        fds.extend(ready_read.as_ref().map(AsFd::as_fd));
        let readable = match Readable::poll(&fds, PollTimeout::NONE) {
            Ok(readable) => readable,
            Err(Errno::EINTR) => continue,
            Err(errno) => return Err(io_error("wait for the daemon")(errno)),
        };

        // The daemon writes one byte to this pipe when it is ready. End of file means that the daemon has exited; that
        // case is handled below, when SIGCHLD arrives.
        if let Some(mut ready_read) = ready_read.take_if(|pipe| readable.has(pipe))
            && ready_read.read(&mut [0]).is_ok_and(|count| count == 1)
        {
            on_ready();
        }

        if !readable.has(signal_fd) {
            continue;
        }
        let signal = signal_fd.read_signal().map_err(io_error("listen for signals"))?;
        if signal.is_some_and(|signal| signal.ssi_signo != Signal::SIGCHLD as u32) {
            // A second stop signal kills the node.
            let _ = kill(first, if stopping { Signal::SIGKILL } else { Signal::SIGTERM });
            stopping = true;
        } else if let Some(code) = waitpid(first, Some(WaitPidFlag::WNOHANG)).ok().and_then(exit_code) {
            return Ok(code);
        }
    }
}

fn exit_code(status: WaitStatus) -> Option<i32> {
    match status {
        WaitStatus::Exited(_, code) => Some(code),
        WaitStatus::Signaled(_, signal, _) => Some(128 + signal as i32),
        _ => None,
    }
}

/// Runs PID 1 of the namespace. Its exit kills all other processes there.
fn run_init(daemon: Command, ready_write: OwnedFd, signals: &SigSet) -> ! {
    let code = supervise(daemon, ready_write, signals).unwrap_or_else(|error| {
        eprintln!("swarmlab: {error}");
        1
    });
    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(code) }
}

/// Starts the daemon, forwards termination signals to it and reaps orphans.
fn supervise(mut daemon: Command, ready_write: OwnedFd, signals: &SigSet) -> Result<i32, SandboxError> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)
        .map_err(io_error("configure the node to exit when its parent process exits"))?;
    // Leave the terminal's session, so that Ctrl-C reaches only the process that launched the node. That process
    // forwards the signal.
    nix::unistd::setsid().map_err(io_error("create a session"))?;

    let none = None::<&str>;
    // Let mounts that are later made on the machine appear in this namespace, but not the other way around.
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none).map_err(io_error("isolate the node's mounts"))?;
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), plain | container_runtime::atime_flags(c"/proc"), none)
        .map_err(io_error("mount /proc"))?;
    mount(Some("tmpfs"), PINS, Some("tmpfs"), plain, Some("mode=755,size=1m"))
        .map_err(io_error(format!("mount {PINS}")))?;

    fcntl(&ready_write, FcntlArg::F_SETFD(FdFlag::empty())).map_err(io_error("pass a pipe to the daemon"))?;
    daemon.env(READY_FD, ready_write.as_raw_fd().to_string());
    // SAFETY: The closure only makes one async-signal-safe system call.
    unsafe { daemon.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?)) };
    let child = daemon.spawn().map_err(|source| SandboxError::Io { what: "start the daemon".into(), source })?;
    drop(ready_write);

    Ok(reap_until_exit(Pid::from_raw(child.id().cast_signed()), signals))
}

/// Forwards termination signals and reaps orphans until the daemon exits. Returns its exit code.
fn reap_until_exit(daemon: Pid, signals: &SigSet) -> i32 {
    loop {
        if signals.wait() != Ok(Signal::SIGCHLD) {
            let _ = kill(daemon, Signal::SIGTERM);
            continue;
        }
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) | Err(_) => break,
                Ok(status) if status.pid() == Some(daemon) => {
                    if let Some(code) = exit_code(status) {
                        return code;
                    }
                }
                Ok(_) => {}
            }
        }
    }
}

/// The parent cgroups of a node's containers. They are removed on drop.
pub struct Groups {
    name: String,
    created: Vec<PathBuf>,
}

impl Groups {
    /// Creates the cgroups for the node with this state directory. Returns `None` if that isn't permitted, as in most
    /// containers.
    pub fn create(state: &Path) -> Option<Self> {
        let top = Path::new(GROUPS);
        let hierarchies: Vec<PathBuf> = match top.join("cgroup.controllers").exists() {
            true => vec![top.to_owned()],
            false => {
                let folders = fs::read_dir(top).into_iter().flatten().flatten();
                let folders = folders.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
                folders.map(|entry| entry.path()).filter(|path| path.join("cgroup.procs").exists()).collect()
            }
        };

        let mut groups = Self { name: format!("swarmlab-node-{:08x}", cgroup::path_hash(state)), created: Vec::new() };
        for hierarchy in hierarchies {
            let group = hierarchy.join(&groups.name);
            cgroup::make_group(&group).ok()?;
            groups.created.push(group);
        }
        (!groups.created.is_empty()).then_some(groups)
    }

    /// Returns the cgroup's path, which is the same in every hierarchy.
    pub fn path(&self) -> String {
        format!("/{}", self.name)
    }
}

impl Drop for Groups {
    fn drop(&mut self) {
        for group in &self.created {
            if let Err(error) = cgroup::remove_group(group) {
                eprintln!("couldn't remove cgroup {}: {error}", group.display());
            }
        }
    }
}
