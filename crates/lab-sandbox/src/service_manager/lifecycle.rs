//! Decides when a node's daemon starts and stops, as systemd does for `docker.service`. It does no IO.
//!
//! A start that someone asked for is tried once, so a repaired `daemon.json` needs another `systemctl start`, as on a real
//! host. After a crash, the daemon is started until it runs, so one that met a full disk returns once there is space.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use crate::restart;
use crate::service::{Exit, Job, State, Unit};

/// How long the daemon may take to stop before it's killed. This is systemd's default.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// Something that the caller must do.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Start the daemon's process.
    Spawn,
    /// Send it a signal.
    Signal(Signal),
    /// Write a line to its log.
    Log(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Stopped,
    Failed,
    Starting { after_crash: bool },
    Running,
    Crashed { restart_at: Instant },
    Stopping { kill_at: Instant, then_start: bool },
}

/// The state of a daemon. After each input, the caller takes the [actions](Self::take_actions).
pub struct Lifecycle {
    phase: Phase,
    spawned_at: Instant,
    exit: Option<Exit>,
    restarts: u32,
    actions: Vec<Action>,
}

impl Lifecycle {
    /// Returns the state of a daemon that is stopped.
    pub fn new(now: Instant) -> Self {
        Self { phase: Phase::Stopped, spawned_at: now, exit: None, restarts: 0, actions: Vec::new() }
    }

    pub fn state(&self) -> State {
        match self.phase {
            Phase::Stopped => State::Stopped,
            Phase::Failed => State::Failed,
            Phase::Starting { .. } => State::Starting,
            Phase::Running => State::Running,
            Phase::Crashed { .. } => State::AwaitingRestart,
            Phase::Stopping { .. } => State::Stopping,
        }
    }

    pub fn last_exit(&self) -> Option<Exit> {
        self.exit
    }

    /// Returns whether no job is in progress.
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Stopped | Phase::Failed | Phase::Running)
    }

    /// Returns whether the daemon won't serve anyone until it's started again.
    pub fn stays_down(&self) -> bool {
        matches!(self.phase, Phase::Stopped | Phase::Failed | Phase::Stopping { then_start: false, .. })
    }

    /// Returns when [`tick`](Self::tick) has something to do.
    pub fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Crashed { restart_at: at } | Phase::Stopping { kill_at: at, .. } => Some(at),
            _ => None,
        }
    }

    pub fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    pub fn run(&mut self, job: Job, now: Instant) {
        let then_start = job != Job::Stop;
        match (job, self.phase) {
            (Job::Reload, Phase::Running) => {
                self.announce("Reloading", "...");
                self.actions.push(Action::Signal(Signal::SIGHUP));
                self.announce("Reloaded", ".");
            }
            (Job::ResetFailed, Phase::Failed) => self.phase = Phase::Stopped,
            (Job::Reload | Job::ResetFailed, _) | (Job::Start, Phase::Running) => {}
            (Job::Stop, Phase::Stopped | Phase::Failed) => {}
            (Job::Stop, Phase::Crashed { .. }) => {
                self.announce("Stopped", ".");
                self.phase = Phase::Stopped;
            }
            (_, Phase::Stopped | Phase::Failed | Phase::Crashed { .. }) => {
                self.restarts = 0;
                self.spawn(false, now);
            }
            (Job::Start, Phase::Starting { .. }) => self.phase = Phase::Starting { after_crash: false },
            (_, Phase::Starting { .. } | Phase::Running) => {
                self.announce("Stopping", "...");
                self.actions.push(Action::Signal(Signal::SIGTERM));
                self.phase = Phase::Stopping { kill_at: now + STOP_TIMEOUT, then_start };
            }
            (_, Phase::Stopping { kill_at, .. }) => self.phase = Phase::Stopping { kill_at, then_start },
        }
    }

    /// Notes that the daemon serves its API.
    pub fn ready(&mut self) {
        if matches!(self.phase, Phase::Starting { .. }) {
            self.announce("Started", ".");
            self.phase = Phase::Running;
        }
    }

    /// Notes that the daemon's process has ended, or couldn't be started.
    pub fn exited(&mut self, exit: Exit, now: Instant) {
        self.exit = Some(exit);
        if let Phase::Stopping { then_start, .. } = self.phase {
            self.announce("Stopped", ".");
            self.phase = Phase::Stopped;
            if then_start {
                self.run(Job::Start, now);
            }
            return;
        }

        self.report(&format!("Main process exited, {exit}"));
        self.report(&format!("Failed with result '{}'.", exit.result()));
        if self.phase != Phase::Running {
            self.announce("Failed to start", ".");
        }
        self.phase = match self.phase {
            Phase::Starting { after_crash: false } => Phase::Failed,
            _ => Phase::Crashed { restart_at: now + restart::delay(now - self.spawned_at) },
        };
    }

    /// Does what is due.
    pub fn tick(&mut self, now: Instant) {
        match self.phase {
            Phase::Crashed { restart_at } if now >= restart_at => {
                self.restarts = self.restarts.saturating_add(1);
                self.report(&format!("Scheduled restart job, restart counter is at {}.", self.restarts));
                self.spawn(true, now);
            }
            Phase::Stopping { kill_at, then_start } if now >= kill_at => {
                self.report("State 'stop-sigterm' timed out. Killing.");
                self.actions.push(Action::Signal(Signal::SIGKILL));
                self.phase = Phase::Stopping { kill_at: now + STOP_TIMEOUT, then_start };
            }
            _ => {}
        }
    }

    fn spawn(&mut self, after_crash: bool, now: Instant) {
        self.announce("Starting", "...");
        self.actions.push(Action::Spawn);
        self.phase = Phase::Starting { after_crash };
        self.spawned_at = now;
        self.exit = None;
    }

    fn announce(&mut self, verb: &str, end: &str) {
        self.actions.push(Action::Log(format!("{verb} {}{end}", Unit::Service.title())));
    }

    fn report(&mut self, event: &str) {
        self.actions.push(Action::Log(format!("{}: {event}", Unit::Service.name())));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns the pending actions other than log lines.
    fn effects(daemon: &mut Lifecycle) -> Vec<Action> {
        daemon.take_actions().into_iter().filter(|action| !matches!(action, Action::Log(_))).collect()
    }

    fn running(now: Instant) -> Lifecycle {
        let mut daemon = Lifecycle::new(now);
        daemon.run(Job::Start, now);
        daemon.ready();
        assert_eq!(effects(&mut daemon), [Action::Spawn]);
        daemon
    }

    #[test]
    fn a_requested_start_is_tried_once() {
        let now = Instant::now();
        let mut daemon = running(now);
        daemon.run(Job::Restart, now);
        assert!(!daemon.stays_down());
        daemon.exited(Exit::Code(0), now);
        assert_eq!(effects(&mut daemon), [Action::Signal(Signal::SIGTERM), Action::Spawn]);

        daemon.exited(Exit::Code(1), now);
        assert_eq!((daemon.state(), daemon.deadline()), (State::Failed, None));
    }

    #[test]
    fn a_crash_is_followed_by_starts_until_one_succeeds_or_is_cancelled() {
        let mut now = Instant::now();
        let mut daemon = running(now);
        for _ in 0..10 {
            daemon.exited(Exit::Signal(9), now);
            daemon.tick(now);
            assert_eq!(effects(&mut daemon), []);

            now = daemon.deadline().unwrap();
            daemon.tick(now);
            assert_eq!(effects(&mut daemon), [Action::Spawn]);
        }

        daemon.exited(Exit::Code(1), now);
        daemon.run(Job::Stop, now);
        assert_eq!((daemon.state(), daemon.deadline()), (State::Stopped, None));
    }

    #[test]
    fn the_last_job_wins_and_a_daemon_that_hangs_is_killed() {
        let now = Instant::now();
        let mut daemon = running(now);
        daemon.run(Job::Restart, now);
        daemon.run(Job::Stop, now);
        daemon.tick(now + STOP_TIMEOUT);
        daemon.exited(Exit::Signal(9), now + STOP_TIMEOUT);

        assert_eq!(effects(&mut daemon), [Signal::SIGTERM, Signal::SIGKILL].map(Action::Signal));
        assert_eq!(daemon.state(), State::Stopped);
    }
}
