//! A fake container runtime. Containers take time to prepare, start and stop, and the image name determines how they
//! behave.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_agent::{RuntimeCommand, RuntimeEvent};
use swarm_types::*;

/// An image whose containers run until they are stopped. Each fake image is named after its behaviour.
pub(crate) const STEADY: &str = "steady";
pub(crate) const CRASHING: &str = "crashing";
pub(crate) const UNHEALTHY: &str = "unhealthy";
pub(crate) const SLOW: &str = "slow";
pub(crate) const MISSING: &str = "missing";
/// An image whose containers exit successfully after a while. It is used for jobs.
pub(crate) const FINISHING: &str = "finishing";
/// The images for services, weighted towards `STEADY`.
pub(crate) const IMAGES: [&str; 8] = [STEADY, STEADY, STEADY, STEADY, CRASHING, UNHEALTHY, SLOW, MISSING];

#[derive(Debug)]
struct Container {
    task: Arc<Task>,
    /// The networks that the task is attached to.
    networks: Vec<Arc<Network>>,
    state: State,
    /// Whether the container accepts connections: it is running, healthy and not being stopped.
    serving: bool,
    /// Identifies the container's current timer, so that timers that were set before its last state change can be
    /// ignored.
    nonce: u64,
}

impl Container {
    fn image(&self) -> &str {
        &self.task.spec.container.image
    }

    fn has_health_check(&self) -> bool {
        self.image() == UNHEALTHY || self.image() == SLOW
    }

    fn is_up(&self) -> bool {
        matches!(self.state, State::Running | State::Stopping)
    }
}

/// A running container, as seen by the node's networking.
pub(crate) struct RunningContainer<'a> {
    pub task: &'a Task,
    pub networks: &'a [Arc<Network>],
    pub serving: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Preparing,
    Prepared,
    Running,
    Stopping,
    Exited(i32),
}

/// A scheduled state change of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Timer {
    pub task: TaskId,
    nonce: u64,
    what: TimerKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TimerKind {
    PrepareDone,
    StartDone,
    Health,
    Crash,
    Finish,
    StopDone,
}

/// The result of a command or a timer.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Events for the agent. They are delivered only if the agent is running.
    pub events: Vec<(TaskId, RuntimeEvent)>,
    /// Timers to pass to [`Runtime::due`] after the given delay.
    pub due: Vec<(Duration, Timer)>,
}

/// One host's containers. They survive an agent crash but not a power failure.
#[derive(Debug)]
pub(crate) struct Runtime {
    containers: BTreeMap<TaskId, Container>,
    random: IdSource,
    nonces: u64,
    /// Incremented whenever the running containers may have changed.
    changes: u64,
}

impl Runtime {
    pub fn new(seed: u64) -> Self {
        Self { containers: BTreeMap::new(), random: IdSource::from_seed(seed), nonces: 0, changes: 0 }
    }

    /// Returns the tasks whose containers are running.
    pub fn running(&self) -> impl Iterator<Item = TaskId> {
        self.containers.iter().filter(|(_, container)| container.is_up()).map(|(task, _)| *task)
    }

    /// Returns the running containers with their networks.
    pub fn running_containers(&self) -> impl Iterator<Item = RunningContainer<'_>> {
        let up = self.containers.values().filter(|container| container.is_up());
        up.map(|one| RunningContainer { task: &one.task, networks: &one.networks, serving: one.serving })
    }

    /// Returns a counter that increases whenever the set of running containers may have changed.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Stops all containers, as a power failure does.
    pub fn power_failure(&mut self) {
        self.changes += 1;
        self.containers.retain(|_, container| container.state != State::Preparing);
        for container in self.containers.values_mut() {
            if container.is_up() {
                container.state = State::Exited(255);
            }
            container.serving = false;
            container.nonce = 0;
        }
    }

    /// Discards the containers that the agent was preparing when it was killed.
    pub fn agent_killed(&mut self) {
        self.changes += 1;
        self.containers.retain(|_, container| container.state != State::Preparing);
    }

    pub fn lose_all(&mut self) {
        self.changes += 1;
        self.containers.clear();
    }

    pub fn command(&mut self, command: &RuntimeCommand) -> Outcome {
        self.changes += 1;
        let mut outcome = Outcome::default();

        match command {
            RuntimeCommand::Prepare { task, networks, .. } => {
                let max_ms = if task.spec.container.image == SLOW { 8_000 } else { 200 };
                let container = Container {
                    task: Arc::clone(task),
                    networks: networks.clone(),
                    state: State::Preparing,
                    serving: false,
                    nonce: 0,
                };
                self.containers.insert(task.id, container);
                self.later(task.id, TimerKind::PrepareDone, 10, max_ms, &mut outcome);
            }
            RuntimeCommand::Start { task } => match self.containers.get_mut(task) {
                Some(container) if container.state == State::Prepared => {
                    container.state = State::Running;
                    self.later(*task, TimerKind::StartDone, 5, 50, &mut outcome);
                }
                _ => {
                    let reason = "no such container".to_owned();
                    outcome.events.push((*task, RuntimeEvent::StartFailed { reason, exit_code: 0 }));
                }
            },
            RuntimeCommand::Stop { task, grace } => self.stop(*task, *grace, &mut outcome),
            RuntimeCommand::Remove { task } => {
                self.containers.remove(task);
                outcome.events.push((*task, RuntimeEvent::Removed));
            }
            RuntimeCommand::Recover { task } => self.recover(task.id, &mut outcome),
        }
        outcome
    }

    fn stop(&mut self, task: TaskId, grace: Duration, outcome: &mut Outcome) {
        match self.containers.get_mut(&task).map(|container| container.state) {
            Some(State::Running | State::Stopping) => {
                if let Some(container) = self.containers.get_mut(&task) {
                    container.state = State::Stopping;
                    container.serving = false;
                }
                let max_ms = u64::try_from(grace.as_millis()).unwrap_or(10_000).max(11);
                self.later(task, TimerKind::StopDone, 10, max_ms, outcome);
            }
            Some(State::Exited(code)) => outcome.events.push((task, exited(code))),
            Some(State::Preparing) => {
                self.containers.remove(&task);
                outcome.events.push((task, RuntimeEvent::Stopped));
            }
            Some(State::Prepared) | None => outcome.events.push((task, RuntimeEvent::Stopped)),
        }
    }

    fn recover(&mut self, task: TaskId, outcome: &mut Outcome) {
        let event = match self.containers.get(&task).map(|container| container.state) {
            None | Some(State::Preparing) => RuntimeEvent::Removed,
            Some(State::Prepared) => RuntimeEvent::Prepared { container_id: container_id(task) },
            Some(State::Running | State::Stopping) => self.started(task, outcome),
            Some(State::Exited(code)) => exited(code),
        };
        outcome.events.push((task, event));
    }

    /// Schedules the next event of a running container and returns its `Started` event.
    fn started(&mut self, task: TaskId, outcome: &mut Outcome) -> RuntimeEvent {
        let mut health_check = false;
        if let Some(container) = self.containers.get_mut(&task) {
            health_check = container.has_health_check();
            container.serving |= !health_check && container.state == State::Running;
            match container.image() {
                CRASHING => self.later(task, TimerKind::Crash, 100, 4_000, outcome),
                FINISHING => self.later(task, TimerKind::Finish, 100, 6_000, outcome),
                _ if health_check => self.later(task, TimerKind::Health, 500, 3_000, outcome),
                _ => {}
            }
        }
        RuntimeEvent::Started { container_id: container_id(task), pid: 7, host_ports: Vec::new(), health_check }
    }

    /// Fires a timer, unless the container has changed state since the timer was set.
    pub fn due(&mut self, due: Timer) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(container) = self.containers.get_mut(&due.task).filter(|c| c.nonce == due.nonce) else {
            return outcome;
        };
        self.changes += 1;

        let event = match due.what {
            TimerKind::PrepareDone if container.image() == MISSING => {
                self.containers.remove(&due.task);
                RuntimeEvent::PrepareFailed { reason: "No such image: missing".to_owned() }
            }
            TimerKind::PrepareDone => {
                container.state = State::Prepared;
                RuntimeEvent::Prepared { container_id: container_id(due.task) }
            }
            TimerKind::StartDone => self.started(due.task, &mut outcome),
            TimerKind::Health if container.image() == UNHEALTHY => RuntimeEvent::Unhealthy,
            TimerKind::Health => {
                container.serving = container.state == State::Running;
                RuntimeEvent::Healthy
            }
            TimerKind::Crash => {
                container.state = State::Exited(1);
                container.serving = false;
                exited(1)
            }
            TimerKind::Finish => {
                container.state = State::Exited(0);
                exited(0)
            }
            TimerKind::StopDone => {
                // One container in four dies of SIGKILL (137), and the others of SIGTERM (143).
                let code = if self.random.below(4) == 0 { 137 } else { 143 };
                container.state = State::Exited(code);
                exited(code)
            }
        };

        outcome.events.push((due.task, event));
        outcome
    }

    fn later(&mut self, task: TaskId, what: TimerKind, min_ms: u64, max_ms: u64, outcome: &mut Outcome) {
        self.nonces += 1;
        let nonce = self.nonces;
        if let Some(container) = self.containers.get_mut(&task) {
            container.nonce = nonce;
        }
        let wait = Duration::from_millis(min_ms + self.random.below(max_ms.saturating_sub(min_ms)));
        outcome.due.push((wait, Timer { task, nonce, what }));
    }
}

fn exited(code: i32) -> RuntimeEvent {
    RuntimeEvent::Exited { code, oom: false, message: String::new() }
}

/// Returns the ID of a task's container. Interface names are derived from the first characters of the ID, so those
/// characters must differ between containers, as they do in real IDs.
pub(crate) fn container_id(task: TaskId) -> String {
    format!("{:0<64}", format!("{:032x}", task.bits()))
}
