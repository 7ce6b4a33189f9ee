//! What a node's init process keeps in order to restart the node's daemon, like systemd's `Restart=always`.
//!
//! Unlike systemd, it never gives up, so a daemon that can't start on a full disk returns once there is space.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::unistd::Pid;

/// The shortest time between two starts, which keeps a crash loop from using a whole CPU.
const START_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time between an exit and the next start. Clients that are waiting for the daemon are turned away in it.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Returns how long to wait before restarting a daemon that ran for `uptime`.
pub fn delay(uptime: Duration) -> Duration {
    START_INTERVAL.saturating_sub(uptime).max(RESTART_DELAY)
}

/// A program's command line and surroundings.
pub struct Invocation {
    pub argv: Vec<String>,
    pub env: Vec<(String, String)>,
    pub cwd: PathBuf,
}

/// A node's daemon.
pub struct Daemon {
    pub invocation: Invocation,
    /// The standard streams, followed by the listening socket.
    pub files: Vec<OwnedFd>,
    state: State,
}

enum State {
    Running { pid: Pid, since: Instant },
    Waiting { until: Instant },
}

impl Daemon {
    pub fn new(invocation: Invocation, files: Vec<OwnedFd>, pid: Pid) -> Self {
        Self { invocation, files, state: State::Running { pid, since: Instant::now() } }
    }

    pub fn has_pid(&self, wanted: Pid) -> bool {
        matches!(self.state, State::Running { pid, .. } if pid == wanted)
    }

    pub fn started(&mut self, pid: Pid) {
        self.state = State::Running { pid, since: Instant::now() };
    }

    /// Schedules the next start, and writes the reason to the daemon's log.
    pub fn failed(&mut self, reason: &str) {
        let uptime = match self.state {
            State::Running { since, .. } => since.elapsed(),
            State::Waiting { .. } => Duration::ZERO,
        };
        self.state = State::Waiting { until: Instant::now() + delay(uptime) };

        if let Some(log) = self.files.get(2) {
            let line = format!("{:.6} ERROR init: {reason}; restarting it\n", jiff::Timestamp::now());
            let _ = nix::unistd::write(log, line.as_bytes());
        }
    }

    /// Returns the time until the next start, or `None` while the daemon runs.
    pub fn next_start(&self) -> Option<Duration> {
        match self.state {
            State::Running { .. } => None,
            State::Waiting { until } => Some(until.saturating_duration_since(Instant::now())),
        }
    }

    /// Returns the listening socket while the daemon is down. Its clients would hang unless they were turned away.
    pub fn unattended_socket(&self) -> Option<BorrowedFd<'_>> {
        self.next_start().and(self.files.get(3)).map(AsFd::as_fd)
    }
}
