//! Runs a node directly on this machine, with the machine's network, files and users. The caller configures the daemon.
//! The node has its own PID namespace, so all of the node's processes die as soon as the launching process exits,
//! whatever the reason.

use std::fs;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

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
use crate::{SandboxError, cgroup, io_error, process, restart};

/// The variable that names the descriptor on which the daemon signals readiness.
const READY_FD: &str = "SWARMLAB_READY_FD";

/// The directory in which the daemon bind-mounts network namespaces. A private tmpfs is mounted there, so that the
/// daemon's mounts disappear when it exits and don't conflict with Docker Engine, which uses the same path.
const PINS: &str = "/var/run/docker/netns";

/// Where the machine's `/proc` stays mounted, so that the daemon can report PIDs as the machine's users see them.
const MACHINE_PROC: &str = "/var/run/docker/netns/.proc";

const GROUPS: &str = "/sys/fs/cgroup";

/// The signals that stop the node. The first signal lets the daemon shut down gracefully, and a second one kills the
/// node immediately.
const STOP_SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];

/// Runs the daemon until this process is signalled, and calls the callback whenever the daemon becomes ready. A daemon that
/// crashes is restarted, with a message that names its `log`, unless it has never been ready. Returns the daemon's last exit
/// code, or 128 + N for signal N. No daemon or container process remains afterwards.
///
/// The calling process must be single-threaded, and its signals stay blocked.
///
/// # Errors
/// Fails if the namespaces can't be created. Errors from starting the daemon are printed to stderr.
pub fn run(daemon: Command, log: &Path, on_ready: &mut dyn FnMut()) -> Result<i32, SandboxError> {
    fs::create_dir_all(PINS).map_err(io_error(format!("create {PINS}")))?;
    watched_signals().thread_block().map_err(io_error("block signals"))?;

    let (ready_read, ready_write) = process::pipe()?;
    let init = || run_init(daemon, log, &ready_write);
    let (first, ready_read) = process::fork_into(libc::CLONE_NEWNS | libc::CLONE_NEWPID, ready_read, init)
        .map_err(io_error("create the namespaces of the node's processes"))?;

    // A second stop signal kills the node.
    Ok(await_exit(first, Signal::SIGKILL, ready_read, on_ready)?.code)
}

fn watched_signals() -> SigSet {
    STOP_SIGNALS.into_iter().chain([Signal::SIGCHLD]).collect()
}

fn listen_for(signals: &SigSet) -> Result<SignalFd, SandboxError> {
    SignalFd::with_flags(signals, SfdFlags::SFD_CLOEXEC).map_err(io_error("listen for signals"))
}

/// How a process ended.
struct Exit {
    code: i32,
    /// Whether it had been asked to stop.
    was_requested: bool,
}

/// Passes stop signals on to `child` until it exits: the first as SIGTERM, and later ones as `repeated`. Calls `on_ready` for
/// each byte that it writes to the pipe.
fn await_exit(
    child: Pid,
    repeated: Signal,
    ready_read: fs::File,
    on_ready: &mut dyn FnMut(),
) -> Result<Exit, SandboxError> {
    let signal_fd = listen_for(&watched_signals())?;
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

        if let Some(pipe) = &mut ready_read
            && readable.has(&*pipe)
        {
            match pipe.read(&mut [0]) {
                Ok(1) => on_ready(),
                // The pipe has been closed, so stop polling it.
                _ => ready_read = None,
            }
        }

        if !readable.has(&signal_fd) {
            continue;
        }
        let signal = signal_fd.read_signal().map_err(io_error("listen for signals"))?;
        let is_stop_request = signal.is_some_and(|signal| signal.ssi_signo != Signal::SIGCHLD as u32);
        if is_stop_request {
            let _ = kill(child, if stopping { repeated } else { Signal::SIGTERM });
            stopping = true;
        } else if let Some(code) = reap(child) {
            return Ok(Exit { code, was_requested: stopping });
        }
    }
}

/// Reaps the children that have exited, including orphans. Returns the exit code of `wanted` if it's one of them.
fn reap(wanted: Pid) -> Option<i32> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(_) => return None,
            Ok(WaitStatus::Exited(pid, code)) if pid == wanted => return Some(code),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == wanted => return Some(128 + signal as i32),
            Ok(_) => {}
        }
    }
}

/// Runs PID 1 of the namespace. Its exit kills all other processes there.
fn run_init(daemon: Command, log: &Path, ready_write: &OwnedFd) -> ! {
    let code = isolate().and_then(|()| supervise(daemon, log, ready_write)).unwrap_or_else(|error| {
        eprintln!("swarmlab: {error}");
        1
    });
    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(code) }
}

/// Gives the node its own session and mounts, and ties its life to the launching process.
fn isolate() -> Result<(), SandboxError> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)
        .map_err(io_error("configure the node to exit when its parent process exits"))?;
    // Leave the terminal's session, so that Ctrl-C reaches only the process that launched the node. That process
    // forwards the signal.
    nix::unistd::setsid().map_err(io_error("create a session"))?;

    let none = None::<&str>;
    // Let mounts that are later made on the machine appear in this namespace, but not the other way around.
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none).map_err(io_error("isolate the node's mounts"))?;
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("tmpfs"), PINS, Some("tmpfs"), plain, Some("mode=755,size=1m"))
        .map_err(io_error(format!("mount {PINS}")))?;

    fs::create_dir(MACHINE_PROC).map_err(io_error(format!("create {MACHINE_PROC}")))?;
    mount(Some("/proc"), MACHINE_PROC, none, MsFlags::MS_BIND | MsFlags::MS_REC, none)
        .map_err(io_error(format!("mount {MACHINE_PROC}")))?;
    mount(Some("proc"), "/proc", Some("proc"), plain | container_runtime::atime_flags(c"/proc"), none)
        .map_err(io_error("mount /proc"))
}

/// Keeps the daemon running until it's asked to stop, and writes a byte to `ready_write` whenever it becomes ready.
fn supervise(mut daemon: Command, log: &Path, ready_write: &OwnedFd) -> Result<i32, SandboxError> {
    // SAFETY: The closure only makes one async-signal-safe system call.
    unsafe { daemon.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?)) };
    daemon.env(container_runtime::OUTER_PROC, MACHINE_PROC);

    let mut was_ever_ready = false;
    loop {
        let started = Instant::now();
        let (pid, ready_read) = spawn(&mut daemon)?;
        // One request can arrive twice: from a sender that signals all of the node's processes, and from the launcher.
        let exit = await_exit(pid, Signal::SIGTERM, ready_read, &mut || {
            was_ever_ready = true;
            let _ = nix::unistd::write(ready_write, b"\n");
        })?;
        if exit.code == 0 || exit.was_requested || !was_ever_ready {
            return Ok(exit.code);
        }

        let _ = writeln!(
            std::io::stderr(),
            "swarmlab: the node's daemon crashed (exit code {}), and is being restarted. Its log is {}",
            exit.code,
            log.display()
        );
        if is_stopped_within(restart::delay(started.elapsed()))? {
            return Ok(0);
        }
    }
}

/// Starts the daemon. Returns its PID, and the pipe on which it signals readiness.
fn spawn(daemon: &mut Command) -> Result<(Pid, fs::File), SandboxError> {
    let (ready_read, ready_write) = process::pipe()?;
    fcntl(&ready_write, FcntlArg::F_SETFD(FdFlag::empty())).map_err(io_error("pass a pipe to the daemon"))?;
    daemon.env(READY_FD, ready_write.as_raw_fd().to_string());

    let child = daemon.spawn().map_err(|source| SandboxError::Io { what: "start the daemon".into(), source })?;
    Ok((Pid::from_raw(child.id().cast_signed()), ready_read))
}

/// Waits for `delay`, unless a stop signal arrives first.
fn is_stopped_within(delay: Duration) -> Result<bool, SandboxError> {
    let signal_fd = listen_for(&STOP_SIGNALS.into_iter().collect())?;
    let timeout = PollTimeout::try_from(delay).unwrap_or(PollTimeout::MAX);
    Ok(Readable::poll(&[signal_fd.as_fd()], timeout).is_ok_and(|readable| readable.has(&signal_fd)))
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
