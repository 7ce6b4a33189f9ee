//! The agent's top-level state machine. It maintains the session with the leader's dispatcher and routes inputs to the
//! `Worker`, which tracks the node's tasks.

use std::collections::VecDeque;
use std::time::Duration;

use swarm_types::*;

use crate::connection::{CONNECT_TIMEOUT, Managers, SESSION_TIMEOUT};
use crate::input::{Input, Output, SessionFacts};
use crate::reporter::Reporter;
use crate::worker::Worker;

/// An agent's initial configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// The node's description.
    pub description: NodeDescription,
    /// The managers that the node knows about, either from joining the swarm or from its last session.
    pub managers: Vec<ManagerPeer>,
    /// The seed for random choices: backoff delays and the order in which managers are tried.
    pub seed: u64,
}

/// A node's agent. See the crate documentation for the order of calls.
#[derive(Debug)]
pub struct Agent {
    description: NodeDescription,
    managers: Managers,
    random: IdSource,
    link: Link,
    /// The ID of the most recent session. The agent tries to resume that session when it reconnects.
    session: Option<SessionId>,
    heartbeat: Heartbeat,
    worker: Worker,
    reporter: Reporter,
    restored: bool,
    leaving: Leaving,
    outputs: VecDeque<Output>,
}

/// The state of the connection and session.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Link {
    /// Disconnected. The agent tries to connect again at `until`, which is `None` if no manager is known.
    Waiting { until: Option<Timestamp> },
    /// A connection was requested.
    Connecting { deadline: Timestamp },
    /// Connected, and a session was requested.
    Opening { deadline: Timestamp },
    /// The session is open.
    Open,
}

#[derive(Debug)]
struct Heartbeat {
    period: Duration,
    next: Timestamp,
    /// When the last message from the dispatcher arrived.
    last_received: Timestamp,
    /// When to resend unacknowledged statuses.
    resend: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leaving {
    No,
    Yes,
    Done,
}

/// The agent drops the session after this many heartbeat periods without a message from the dispatcher. The dispatcher
/// uses the same limit.
const SILENT_PERIODS: u32 = 3;

impl Agent {
    /// Creates an agent that waits for [`Input::Restored`].
    pub fn new(config: Config) -> Self {
        Self {
            description: config.description,
            managers: Managers::new(config.managers),
            random: IdSource::from_seed(config.seed),
            link: Link::Waiting { until: None },
            session: None,
            heartbeat: Heartbeat {
                period: Duration::from_secs(5),
                next: Timestamp::ZERO,
                last_received: Timestamp::ZERO,
                resend: Timestamp::ZERO,
            },
            worker: Worker::default(),
            reporter: Reporter::default(),
            restored: false,
            leaving: Leaving::No,
            outputs: VecDeque::new(),
        }
    }

    /// Sets the maximum backoff between rounds of connection attempts. The default is 8 s, as in Docker. Use a lower
    /// value if the swarm has a short election timeout, so that nodes find a new leader sooner.
    pub fn set_max_backoff(&mut self, max_backoff: Duration) {
        self.managers.set_max_backoff(max_backoff);
    }

    /// Handles an input.
    pub fn handle(&mut self, now: Timestamp, input: Input) {
        match input {
            Input::Restored(stored) => self.restored(now, stored),
            Input::Connected => self.connected(now),
            Input::Disconnected => self.disconnected(now),
            Input::Message(message) => self.message(now, message),
            Input::Runtime { task, event } => {
                self.with_worker(|worker, reporter, out| worker.runtime_event(now, task, event, reporter, out));
            }
            Input::Description(description) => {
                self.description = *description;
                if self.link == Link::Open {
                    self.send_session();
                }
            }
            Input::Managers(managers) => {
                self.managers.update(managers);
                if self.restored && self.link == (Link::Waiting { until: None }) {
                    self.connect(now);
                }
            }
            Input::Leave => self.leave(now),
        }

        self.flush(now);
    }

    /// Runs the timers. Call this when the deadline from `poll_timeout` has passed.
    pub fn tick(&mut self, now: Timestamp) {
        match self.link {
            Link::Waiting { until: Some(until) } if now >= until => self.connect(now),
            Link::Connecting { deadline } | Link::Opening { deadline } if now >= deadline => self.drop_connection(now),
            Link::Open => {
                if now >= self.session_deadline() {
                    self.drop_connection(now);
                } else {
                    self.send_heartbeat(now);
                }
            }
            _ => {}
        }
        self.flush(now);
    }

    /// Shifts pending deadlines after the clock was adjusted by `offset_nanos`, so that their remaining time is
    /// unchanged.
    pub fn clock_set(&mut self, offset_nanos: i64) {
        let link = match &mut self.link {
            Link::Waiting { until } => until.as_mut(),
            Link::Connecting { deadline } | Link::Opening { deadline } => Some(deadline),
            Link::Open => None,
        };
        let Heartbeat { next, last_received, resend, period: _ } = &mut self.heartbeat;
        link.into_iter().chain([next, last_received, resend]).for_each(|at| *at = at.moved(offset_nanos));
    }

    /// Reports that this process has stood still for `stall`. That time doesn't count as the manager's silence, and an overdue
    /// heartbeat is still sent immediately. Call it before any other input.
    pub fn stalled(&mut self, now: Timestamp, stall: Duration) {
        self.heartbeat.last_received = self.heartbeat.last_received.plus(stall).min(now);
    }

    /// Returns the next output, if any.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when to call [`tick`](Self::tick) next, if at all.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        match self.link {
            Link::Waiting { until } => until,
            Link::Connecting { deadline } | Link::Opening { deadline } => Some(deadline),
            Link::Open => {
                let resend = self.reporter.awaits_answer().then_some(self.heartbeat.resend);
                let times = [Some(self.heartbeat.next), Some(self.session_deadline()), resend];
                times.into_iter().flatten().min()
            }
        }
    }

    /// Returns the node's tasks, each with its latest observed status.
    pub fn tasks(&self) -> impl Iterator<Item = Task> {
        self.worker.observed()
    }

    /// Returns the known managers.
    pub fn managers(&self) -> &[ManagerPeer] {
        self.managers.known()
    }

    /// Returns whether a session is open.
    pub fn in_session(&self) -> bool {
        self.link == Link::Open
    }

    fn restored(&mut self, now: Timestamp, stored: Vec<crate::StoredTask>) {
        if self.restored {
            return;
        }
        self.restored = true;
        self.with_worker(|worker, _, out| worker.restore(stored, out));
        self.connect(now);
    }

    fn connect(&mut self, now: Timestamp) {
        if self.leaving != Leaving::No {
            self.link = Link::Waiting { until: None };
            return;
        }
        match self.managers.next(&mut self.random) {
            Some(manager) => {
                self.link = Link::Connecting { deadline: now.plus(CONNECT_TIMEOUT) };
                self.outputs.push_back(Output::Connect(manager));
            }
            None => self.link = Link::Waiting { until: None },
        }
    }

    fn connected(&mut self, now: Timestamp) {
        if let Link::Connecting { .. } = self.link {
            self.link = Link::Opening { deadline: now.plus(SESSION_TIMEOUT) };
            self.send_session();
        }
    }

    fn disconnected(&mut self, now: Timestamp) {
        if !matches!(self.link, Link::Waiting { .. }) {
            self.retry_later(now);
        }
    }

    /// Closes the connection and schedules a retry.
    fn drop_connection(&mut self, now: Timestamp) {
        self.outputs.push_back(Output::Disconnect);
        self.retry_later(now);
    }

    fn retry_later(&mut self, now: Timestamp) {
        self.worker.session_lost();
        let wait = self.managers.failed(&mut self.random);
        self.link = Link::Waiting { until: Some(now.plus(wait)) };
    }

    fn send_session(&mut self) {
        let session = self.session;
        let description = Box::new(self.description.clone());
        self.outputs.push_back(Output::Send(AgentMessage::Session { session, description }));
    }

    fn message(&mut self, now: Timestamp, message: DispatcherMessage) {
        if matches!(self.link, Link::Waiting { .. } | Link::Connecting { .. }) {
            // Ignore late messages from a closed connection.
            return;
        }

        self.heartbeat.last_received = now;
        match message {
            DispatcherMessage::Session {
                session,
                node,
                managers,
                network_keys,
                data_path_port,
                heartbeat_period,
                trust_root,
                issuer,
            } => {
                self.set_period(now, heartbeat_period);
                self.managers.update(managers.clone());
                if self.link != Link::Open || self.session != Some(session) {
                    self.on_session_opened(now, session);
                }

                let facts = SessionFacts { node, managers, network_keys, data_path_port, trust_root, issuer };
                self.outputs.push_back(Output::Session(Box::new(facts)));
            }
            DispatcherMessage::HeartbeatAck { heartbeat_period } => self.set_period(now, heartbeat_period),
            DispatcherMessage::StatusesStored { tasks } => self.reporter.stored(&tasks),
            DispatcherMessage::Assignments(set) => self.apply_assignments(now, set),
            DispatcherMessage::SessionInvalid { leader, .. } => {
                self.session = None;
                self.managers.hint(leader);
                self.drop_connection(now);
            }
        }
    }

    fn apply_assignments(&mut self, now: Timestamp, set: Assignments) {
        if self.leaving != Leaving::No || self.link != Link::Open {
            return;
        }

        let outcome = self.with_worker(|worker, reporter, out| worker.assign(now, set, reporter, out));
        if outcome.is_err() {
            // An earlier message was missed. A new session starts with the complete set.
            self.session = None;
            self.drop_connection(now);
        }
    }

    fn on_session_opened(&mut self, now: Timestamp, session: SessionId) {
        self.link = Link::Open;
        self.session = Some(session);
        self.managers.succeeded();
        self.worker.session_lost();
        self.reporter.resend();
        self.worker.report_all(&mut self.reporter);
        self.heartbeat.last_received = now;
        self.schedule_heartbeat(now);
    }

    /// Sets the heartbeat period, clamped in case a faulty manager sends an extreme value. A period of zero would cause
    /// a busy loop, and with a period of years the managers would think that the node was down.
    fn set_period(&mut self, now: Timestamp, period: Duration) {
        self.heartbeat.period = period.clamp(Duration::from_millis(10), Duration::from_hours(24));

        // A heartbeat that was scheduled under a longer period could come after the session's new deadline.
        if self.heartbeat.next > now.plus(self.heartbeat.period) {
            self.heartbeat.next = now;
        }
    }

    /// Schedules the next heartbeat at a random point in the second half of the period, so that agents don't all send
    /// their heartbeats at the same time.
    fn schedule_heartbeat(&mut self, now: Timestamp) {
        let half = self.heartbeat.period / 2;
        let jitter = Duration::from_millis(self.random.below(half.as_millis() as u64 + 1));
        self.heartbeat.next = now.plus(half + jitter);
    }

    fn send_heartbeat(&mut self, now: Timestamp) {
        if now >= self.heartbeat.next {
            if let Some(session) = self.session {
                self.outputs.push_back(Output::Send(AgentMessage::Heartbeat { session }));
            }
            self.schedule_heartbeat(now);
        }
        if self.reporter.awaits_answer() && now >= self.heartbeat.resend {
            self.reporter.resend();
        }
    }

    fn session_deadline(&self) -> Timestamp {
        self.heartbeat.last_received.plus(self.heartbeat.period * SILENT_PERIODS)
    }

    fn leave(&mut self, now: Timestamp) {
        if self.leaving != Leaving::No {
            return;
        }
        self.leaving = Leaving::Yes;
        if let (Link::Open, Some(session)) = (&self.link, self.session) {
            self.outputs.push_back(Output::Send(AgentMessage::Leave { session }));
        }
        self.with_worker(|worker, reporter, out| worker.unassign_all(now, reporter, out));
    }

    /// Sends pending task statuses. If the node is leaving the swarm and has no tasks left, also reports that the node
    /// has left. Runs after each input or tick.
    fn flush(&mut self, now: Timestamp) {
        if let (Link::Open, Some(session)) = (&self.link, self.session) {
            loop {
                let statuses = self.reporter.take_batch();
                if statuses.is_empty() {
                    break;
                }
                self.heartbeat.resend = now.plus(self.heartbeat.period * 2);
                self.outputs.push_back(Output::Send(AgentMessage::TaskStatuses { session, statuses }));
            }
        }

        if self.leaving == Leaving::Yes && self.worker.is_empty() {
            self.leaving = Leaving::Done;
            self.link = Link::Waiting { until: None };
            self.outputs.push_back(Output::Networks(Vec::new()));
            self.outputs.push_back(Output::Left);
        }
    }

    fn with_worker<T>(&mut self, work: impl FnOnce(&mut Worker, &mut Reporter, &mut Vec<Output>) -> T) -> T {
        let mut outputs = Vec::new();
        let result = work(&mut self.worker, &mut self.reporter, &mut outputs);
        self.outputs.extend(outputs);
        result
    }
}
