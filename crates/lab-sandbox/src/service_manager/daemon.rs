//! A node's daemon as its init process holds it: the process, its sockets and its log.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::path::{Path, PathBuf};
use std::time::Instant;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

use super::lifecycle::{Action, Lifecycle};
use crate::protocol::{self, Invocation, Readable};
use crate::root::HOST_FILES;
use crate::service::{self, Exit, Job, Reply, State, Status, Unit};
use crate::{SandboxError, io_error};

/// The socket on which the daemon says that it's ready, as in sd_notify(3).
const NOTIFY_SOCKET: &str = "/run/swarmlab-notify.sock";
/// The environment variable with the descriptor of `docker.socket`, which follows the runner's files.
const HOST_SOCKET_FD: (&str, &str) = ("SWARMLAB_HOST_SOCKET_FD", "4");
/// The most bytes of the log in one reply. As JSON, they may take six times as many.
const LOG_CHUNK: usize = 16 << 10;
/// The exit code that systemd reports for a program that couldn't be started.
const CANNOT_EXECUTE: i32 = 203;
/// A disk with fewer free bytes counts as full. A failed write often leaves a little.
const MIN_FREE_BYTES: u128 = 1 << 20;

/// Starts a process with these files as its first descriptors.
pub type Spawn<'a> = &'a dyn Fn(&Invocation, &[BorrowedFd<'_>]) -> Result<Pid, SandboxError>;

/// What the runner supplies to run a daemon. It outlasts a reboot.
pub struct Installation {
    pub invocation: Invocation,
    /// The configuration, the log twice, and the socket for clients outside the node.
    pub files: [OwnedFd; 4],
}

impl Installation {
    /// Fails if `files` aren't the four that a daemon needs.
    pub fn new(invocation: Invocation, files: Vec<OwnedFd>) -> Result<Self, SandboxError> {
        let wrong_count = |_| SandboxError::Remote("a daemon needs its standard streams and a socket".into());
        Ok(Self { invocation, files: files.try_into().map_err(wrong_count)? })
    }
}

/// A daemon that is installed, whether or not it runs.
pub struct Daemon {
    pub installation: Installation,
    pub lifecycle: Lifecycle,
    pid: Option<Pid>,
    /// The last state that was seen, and when it began, in seconds since the Unix epoch.
    since: (State, i64),
    log: File,
    notifications: UnixDatagram,
    /// `docker.socket`, while it's active.
    socket: Option<UnixListener>,
}

impl Daemon {
    /// Installs a daemon in a node that has just booted. Unless it `stays_stopped`, the enabled units start.
    pub fn install(installation: Installation, stays_stopped: bool) -> Result<Self, SandboxError> {
        let mut daemon = Self::open(installation).map_err(io_error("set up the daemon's sockets"))?;
        daemon.log(service::BOOTED);
        daemon.close_socket();

        for unit in enabled_units().into_iter().filter(|_| !stays_stopped) {
            daemon.run(Job::Start, unit);
        }
        Ok(daemon)
    }

    fn open(installation: Installation) -> io::Result<Self> {
        let [_, _, log, outside] = &installation.files;
        // Both the daemon and this process accept its clients, so neither may block.
        fcntl(outside, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let log = File::from(log.try_clone()?);

        let _ = fs::remove_file(NOTIFY_SOCKET);
        let notifications = UnixDatagram::bind(NOTIFY_SOCKET)?;
        notifications.set_nonblocking(true)?;

        let lifecycle = Lifecycle::new(Instant::now());
        let since = (lifecycle.state(), jiff::Timestamp::now().as_second());
        Ok(Self { installation, lifecycle, pid: None, since, log, notifications, socket: None })
    }

    /// Begins a job. The service requires the socket: it starts the socket, and stops with it.
    pub fn run(&mut self, job: Job, unit: Unit) {
        match (job, unit) {
            (Job::Start | Job::Restart, _) => self.open_socket(),
            (Job::Stop, Unit::Socket) => self.close_socket(),
            _ => {}
        }

        let restarts_with_socket = job == Job::Restart && !self.lifecycle.stays_down();
        if unit == Unit::Service || job == Job::Stop || restarts_with_socket {
            self.lifecycle.run(job, Instant::now());
        }
    }

    /// Returns the descriptors to wait for.
    pub fn interests(&self) -> Vec<BorrowedFd<'_>> {
        let mut fds = vec![self.notifications.as_fd()];
        fds.extend(self.unattended_sockets());
        fds
    }

    /// Returns the listening sockets that no daemon is going to serve soon. Their clients would hang.
    fn unattended_sockets(&self) -> Vec<BorrowedFd<'_>> {
        if !self.lifecycle.stays_down() && self.lifecycle.state() != State::AwaitingRestart {
            return Vec::new();
        }
        let [.., outside] = &self.installation.files;
        self.socket.iter().map(AsFd::as_fd).chain([outside.as_fd()]).collect()
    }

    /// Handles the descriptors that are readable.
    pub fn handle(&mut self, ready: &Readable) {
        if ready.has(&self.notifications) && self.has_said_ready() {
            self.lifecycle.ready();
        }

        // Only a client in the node starts a stopped daemon. Those outside include the lab's checks.
        let has_local_client = self.socket.as_ref().is_some_and(|socket| ready.has(socket));
        if has_local_client && self.lifecycle.state() == State::Stopped {
            return self.run(Job::Start, Unit::Service);
        }
        for socket in self.unattended_sockets().into_iter().filter(|socket| ready.has(socket)) {
            drop(protocol::accept(socket));
        }
    }

    fn has_said_ready(&self) -> bool {
        let mut message = [0; 256];
        let mut is_ready = false;
        while let Ok(length) = self.notifications.recv(&mut message) {
            is_ready |= message[..length].split(|byte| *byte == b'\n').any(|line| line == b"READY=1");
        }
        is_ready
    }

    /// Notes that a child of the init process has ended, which may be the daemon.
    pub fn reaped(&mut self, pid: Pid, exit: Exit) {
        if self.pid.take_if(|own| *own == pid).is_none() {
            return;
        }
        // End the daemon's helpers. Containers keep running, because their shims have their own sessions.
        let _ = killpg(pid, Signal::SIGKILL);

        if self.has_said_ready() {
            self.lifecycle.ready();
        }
        self.lifecycle.exited(exit, Instant::now());
    }

    /// Carries out what the lifecycle has decided.
    pub fn advance(&mut self, spawn: Spawn<'_>) {
        self.lifecycle.tick(Instant::now());
        loop {
            let actions = self.lifecycle.take_actions();
            if actions.is_empty() {
                break;
            }
            actions.into_iter().for_each(|action| self.perform(action, spawn));
        }

        let state = self.lifecycle.state();
        if state == self.since.0 {
            return;
        }
        self.since = (state, jiff::Timestamp::now().as_second());
        // As when systemd gives up. Otherwise, each client would start the daemon again.
        if state == State::Failed {
            self.close_socket();
        }
    }

    fn perform(&mut self, action: Action, spawn: Spawn<'_>) {
        match action {
            Action::Log(message) => self.log(&message),
            Action::Signal(signal) => {
                let _ = self.pid.map(|pid| kill(pid, signal));
            }
            Action::Spawn => match self.spawn(spawn) {
                Ok(pid) => self.pid = Some(pid),
                Err(error) => {
                    self.log(&format!("{}: Failed to execute the daemon: {error}", Unit::Service.name()));
                    self.lifecycle.exited(Exit::Code(CANNOT_EXECUTE), Instant::now());
                }
            },
        }
    }

    fn spawn(&self, spawn: Spawn<'_>) -> Result<Pid, SandboxError> {
        let mut invocation = self.installation.invocation.clone();
        let mut files = Vec::from_iter(self.installation.files.iter().map(AsFd::as_fd));
        invocation.env.push(("NOTIFY_SOCKET".into(), NOTIFY_SOCKET.into()));
        if let Some(socket) = &self.socket {
            invocation.env.push((HOST_SOCKET_FD.0.into(), HOST_SOCKET_FD.1.into()));
            files.push(socket.as_fd());
            // Checks take the socket's date for the time at which the daemon last started.
            let _ = touch(&socket_path());
        }
        spawn(&invocation, &files)
    }

    fn open_socket(&mut self) {
        if self.socket.is_some() {
            return;
        }
        match listen(&socket_path()) {
            Ok(socket) => self.socket = Some(socket),
            Err(error) => self.log(&format!("Failed to listen on {}: {error}", Unit::Socket.title())),
        }
    }

    fn close_socket(&mut self) {
        self.socket = None;
        let _ = fs::remove_file(socket_path());
    }

    /// Writes a line to the log. It's lost if the disk is full.
    pub fn log(&self, message: &str) {
        let line = format!("{:.9}{}{message}\n", jiff::Timestamp::now(), service::LOG_SOURCE);
        let _ = (&self.log).write_all(line.as_bytes());
    }

    /// Reads lines from the log. If it was truncated before `offset`, reads its start.
    pub fn read_log(&self, offset: u64) -> Reply {
        let size = self.log.metadata().map_or(0, |log| log.len());
        let offset = if offset > size { 0 } else { offset };
        let mut bytes = vec![0; LOG_CHUNK];
        let length = self.log.read_at(&mut bytes, offset).unwrap_or(0);

        // An unfinished line waits for its end, unless it fills the whole reply.
        let last_break = bytes[..length].iter().rposition(|byte| *byte == b'\n');
        let length = last_break.map_or(if length == LOG_CHUNK { length } else { 0 }, |at| at + 1);
        Reply::Log { text: String::from_utf8_lossy(&bytes[..length]).into_owned(), next: offset + length as u64 }
    }

    pub fn status(&self) -> Status {
        Status {
            state: self.lifecycle.state(),
            since: self.since.1,
            exit: self.lifecycle.last_exit(),
            is_listening: self.socket.is_some(),
            enabled: enabled_units(),
            has_local_cause: has_in_etc("docker/daemon.json") || is_disk_full(),
        }
    }
}

/// Returns the path of `docker.socket`.
pub fn socket_path() -> PathBuf {
    Path::new(service::DIR).join("docker.sock")
}

/// Returns whether the `/etc` of the node's users has an entry of this name.
pub fn has_in_etc(path: impl AsRef<Path>) -> bool {
    Path::new(HOST_FILES).join("etc").join(path).symlink_metadata().is_ok()
}

fn enabled_units() -> Vec<Unit> {
    [Unit::Socket, Unit::Service].into_iter().filter(|unit| has_in_etc(unit.link_in_etc())).collect()
}

fn is_disk_full() -> bool {
    let disk = nix::sys::statvfs::statvfs(HOST_FILES);
    disk.is_ok_and(|disk| u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()) < MIN_FREE_BYTES)
}

fn listen(path: &Path) -> io::Result<UnixListener> {
    let socket = UnixListener::bind(path)?;
    socket.set_nonblocking(true)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660))?;
    Ok(socket)
}

fn touch(path: &Path) -> nix::Result<()> {
    use nix::sys::stat::{UtimensatFlags, utimensat};
    let now = nix::sys::time::TimeSpec::UTIME_NOW;
    utimensat(nix::fcntl::AT_FDCWD, path, &now, &now, UtimensatFlags::NoFollowSymlink)
}
