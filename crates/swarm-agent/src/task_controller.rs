//! The state machine for one task: its desired state, its observed status and the runtime command in progress.
//!
//! [`TaskController::drive`] is called after every change and advances the task as far as it can without blocking.
//! Status messages match Docker's, because users and scripts know them from `docker service ps`.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use crate::input::{RuntimeCommand, RuntimeEvent};
use crate::limits;

/// The stop grace period for containers that don't specify one.
const DEFAULT_STOP_GRACE: Duration = Duration::from_secs(10);

/// The state of a task's container, as last reported by the runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Container {
    /// The agent has restarted and is waiting for the response to `Recover`.
    Unknown,
    /// The container doesn't exist.
    None,
    /// The container is being created.
    Preparing,
    /// The container is ready to start.
    Prepared,
    /// The container is starting or waiting to become healthy.
    Starting,
    /// The container is running.
    Up,
    /// The container was asked to stop.
    Stopping,
    /// The container has exited but hasn't been removed.
    Ended,
    /// The container is being removed.
    Removing,
}

/// The networks, secrets and configs needed to prepare a task.
#[derive(Debug, Default)]
pub(crate) struct Dependencies {
    pub networks: Vec<Arc<Network>>,
    pub secrets: Vec<Arc<Secret>>,
    pub configs: Vec<Arc<Config>>,
}

/// The reason that a task's dependencies are unavailable.
#[derive(Debug)]
pub(crate) enum Missing {
    /// The first complete set of assignments hasn't arrived yet.
    NotYet,
    /// The assignments have arrived, but they lack a network, secret or config that the task needs.
    Never(UnknownDependency),
}

/// An object that a task needs but the node doesn't have.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnknownDependency {
    #[error("network {0} not found")]
    Network(NetworkId),
    #[error("secret {name} not found")]
    Secret { name: String },
    #[error("config {name} not found")]
    Config { name: String },
}

/// The result of a call to `drive`.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The commands to send to the runtime.
    pub commands: Vec<RuntimeCommand>,
    /// Whether the task's status or assignment changed, so that it must be reported and persisted.
    pub changed: bool,
    /// Whether the task is fully cleaned up and can be forgotten.
    pub gone: bool,
}

#[derive(Debug)]
pub(crate) struct TaskController {
    task: Arc<Task>,
    status: TaskStatus,
    assigned: bool,
    container: Container,
    /// Whether the health check failed. If so, the task is reported as failed once its container has stopped.
    unhealthy: bool,
}

impl TaskController {
    /// Creates a controller for a task that is new to this node.
    pub fn assigned(task: Arc<Task>) -> Self {
        let status = task.status.clone();
        // If the task's state is already past `ASSIGNED`, this node worked on the task before and has lost its record
        // of it, because the disk was wiped or restored from a backup. A container may therefore exist.
        let container = if status.state > TaskState::Assigned { Container::Unknown } else { Container::None };
        Self { task, status, assigned: true, container, unhealthy: false }
    }

    /// Creates a controller for a task restored from disk.
    pub fn restored(task: Arc<Task>, assigned: bool) -> Self {
        let status = task.status.clone();
        Self { task, status, assigned, container: Container::Unknown, unhealthy: false }
    }

    /// Returns the `Recover` command to send if the container's state is unknown.
    pub fn recovery(&self) -> Option<RuntimeCommand> {
        (self.container == Container::Unknown).then(|| RuntimeCommand::Recover { task: self.task.clone() })
    }

    /// Returns the task with its locally observed status.
    pub fn observed(&self) -> Task {
        Task { status: self.status.clone(), ..Task::clone(&self.task) }
    }

    pub fn status(&self) -> &TaskStatus {
        &self.status
    }

    pub fn is_assigned(&self) -> bool {
        self.assigned
    }

    /// Applies an update from the managers. The desired state never moves backward, even if messages arrive out of
    /// order.
    pub fn update(&mut self, task: Arc<Task>) {
        let desired = self.task.desired_state.max(task.desired_state);
        self.assigned = true;
        self.task = if desired == task.desired_state {
            task
        } else {
            Arc::new(Task { desired_state: desired, ..Task::clone(&task) })
        };
    }

    /// Marks the task as no longer assigned to this node.
    pub fn unassign(&mut self) {
        self.assigned = false;
    }

    /// Marks the task as `REJECTED` without trying to run it. Does nothing and returns `false` if the task has already
    /// started.
    pub fn reject(&mut self, now: Timestamp, reason: &str) -> bool {
        if self.status.state >= TaskState::Starting {
            return false;
        }
        self.fail(now, TaskState::Rejected, reason.to_owned());
        true
    }

    fn wants_stop(&self) -> bool {
        !self.assigned || self.task.desired_state >= DesiredState::Shutdown
    }

    /// Handles a runtime event and returns whether the status changed. The caller must call `drive` afterward.
    pub fn handle(&mut self, now: Timestamp, event: RuntimeEvent) -> bool {
        match event {
            RuntimeEvent::Prepared { container_id } => {
                self.prepared(now, container_id);
                true
            }
            RuntimeEvent::PrepareFailed { reason } => {
                let stopping = self.container == Container::Stopping;
                self.container = Container::None;
                if stopping {
                    return false;
                }
                self.fail(now, TaskState::Rejected, reason);
                true
            }

            RuntimeEvent::Started { container_id, pid, host_ports, health_check } => {
                self.started(now, container_id, pid, host_ports, health_check);
                true
            }

            RuntimeEvent::Healthy => {
                let due = self.status.state == TaskState::Starting && self.container == Container::Starting;
                if due {
                    self.container = Container::Up;
                    self.advance(now, TaskState::Running, "started");
                }
                due
            }
            RuntimeEvent::Unhealthy => {
                if matches!(self.container, Container::Starting | Container::Up) {
                    self.unhealthy = true;
                }
                false
            }

            RuntimeEvent::StartFailed { reason, exit_code } => {
                self.container = Container::Ended;
                self.container_status().exit_code = exit_code;
                self.container_status().pid = 0;
                if !self.wants_stop() {
                    self.fail(now, TaskState::Failed, format!("starting container failed: {reason}"));
                }
                true
            }

            RuntimeEvent::Exited { code, oom: _, message } => self.exited(now, code, &message),
            RuntimeEvent::Stopped => {
                if self.container == Container::Stopping {
                    self.container = Container::Ended;
                }
                false
            }
            RuntimeEvent::Removed => self.removed(now),
        }
    }

    fn prepared(&mut self, now: Timestamp, container_id: String) {
        // In any other state, preparation finished before `Stop` could interrupt it, and the response to `Stop` is
        // still coming.
        if matches!(self.container, Container::Preparing | Container::None | Container::Unknown) {
            self.container = Container::Prepared;
        }
        self.container_status().container_id = container_id;

        if self.status.state > TaskState::Ready && !self.status.state.is_terminal() {
            // The status on disk says that the task started, but the container runtime says that the container never
            // did. The node must have crashed between saving the status and starting the container, so fail the task.
            self.fail(now, TaskState::Failed, "task: container was not started".to_owned());
        }
    }

    /// Records that the container has started. With a `health_check`, the task stays `STARTING` until it's healthy.
    fn started(&mut self, now: Timestamp, container_id: String, pid: i32, ports: Vec<PortConfig>, health_check: bool) {
        let container = self.container_status();
        container.container_id = container_id;
        container.pid = pid;
        self.status.host_ports = ports;

        match self.container {
            // The container is already being stopped or removed, so ignore the report that it has started.
            Container::Stopping | Container::Removing => {}
            // The task has already ended, so keep its state. `drive` stops the container.
            _ if self.status.state.is_terminal() => self.container = Container::Up,
            _ if health_check && self.status.state < TaskState::Running => {
                self.container = Container::Starting;
                self.advance(now, TaskState::Starting, "starting");
            }
            _ => {
                self.container = Container::Up;
                self.advance(now, TaskState::Running, "started");
            }
        }
    }

    /// Handles the container's exit and returns whether the task's state changed.
    fn exited(&mut self, now: Timestamp, code: i32, message: &str) -> bool {
        let stop_requested = self.wants_stop();
        let unhealthy = self.unhealthy;
        if self.container == Container::Removing {
            return false;
        }
        self.container = Container::Ended;
        if self.status.state.is_terminal() {
            return false;
        }

        let container = self.container_status();
        container.exit_code = code;
        container.pid = 0;
        if stop_requested && !unhealthy {
            // Don't change the task's state here, because `drive` sets it to `SHUTDOWN`.
            return false;
        }

        if code == 0 {
            self.advance(now, TaskState::Complete, "finished");
        } else {
            let cause = match (unhealthy, message) {
                (true, _) => ": dockerexec: unhealthy container".to_owned(),
                (false, "") => String::new(),
                (false, message) => format!(": {message}"),
            };
            self.fail(now, TaskState::Failed, format!("task: non-zero exit ({code}){cause}"));
        }
        true
    }

    fn removed(&mut self, now: Timestamp) -> bool {
        self.container = Container::None;
        if self.status.state > TaskState::Preparing && !self.status.state.is_terminal() && !self.wants_stop() {
            // The container was removed externally, or the node lost its disk.
            let state = if self.status.state < TaskState::Starting { TaskState::Rejected } else { TaskState::Failed };
            let id = self.status.container.as_ref().map_or("", |c| c.container_id.as_str());
            self.fail(now, state, format!("No such container: {id}"));
            return true;
        }
        false
    }

    /// Advances the task as far as possible. Calls `dependencies` when the task is ready to be prepared.
    pub fn drive(
        &mut self,
        now: Timestamp,
        dependencies: impl FnOnce(&Task) -> Result<Dependencies, Missing>,
    ) -> Effects {
        let mut effects = Effects::default();
        if self.container == Container::Unknown {
            return effects;
        }
        if self.wants_stop() || self.status.state.is_terminal() || self.unhealthy {
            self.wind_down(now, &mut effects);
            return effects;
        }

        // Take each step of the lifecycle in turn, because one step may enable the next.
        if self.status.state < TaskState::Accepted {
            self.advance(now, TaskState::Accepted, "accepted");
            effects.changed = true;
        }
        if self.status.state <= TaskState::Preparing && self.container == Container::None {
            self.prepare(now, dependencies, &mut effects);
        }
        if self.container == Container::Prepared && self.status.state < TaskState::Ready {
            self.advance(now, TaskState::Ready, "prepared");
            effects.changed = true;
        }
        if self.container == Container::Prepared
            && self.status.state == TaskState::Ready
            && self.task.desired_state >= DesiredState::Running
        {
            self.container = Container::Starting;
            self.advance(now, TaskState::Starting, "starting");
            effects.commands.push(RuntimeCommand::Start { task: self.task.id });
            effects.changed = true;
        }
        effects
    }

    fn prepare(
        &mut self,
        now: Timestamp,
        dependencies: impl FnOnce(&Task) -> Result<Dependencies, Missing>,
        effects: &mut Effects,
    ) {
        match dependencies(&self.task) {
            Err(Missing::NotYet) => {}
            Err(Missing::Never(reason)) => {
                self.advance(now, TaskState::Preparing, "preparing");
                self.fail(now, TaskState::Rejected, reason.to_string());
                effects.changed = true;
            }
            Ok(Dependencies { networks, secrets, configs }) => {
                self.container = Container::Preparing;
                self.advance(now, TaskState::Preparing, "preparing");
                let task = self.task.clone();
                effects.commands.push(RuntimeCommand::Prepare { task, networks, secrets, configs });
                effects.changed = true;
            }
        }
    }

    /// Stops the container, reports the shutdown, and removes the container if the task is no longer assigned.
    fn wind_down(&mut self, now: Timestamp, effects: &mut Effects) {
        if matches!(self.container, Container::Preparing | Container::Starting | Container::Up) {
            self.container = Container::Stopping;
            let grace = self.task.spec.container.stop_grace_period.unwrap_or(DEFAULT_STOP_GRACE);
            effects.commands.push(RuntimeCommand::Stop { task: self.task.id, grace });
        }

        let stopped = matches!(self.container, Container::None | Container::Prepared | Container::Ended);
        if stopped && !self.status.state.is_terminal() {
            self.advance(now, TaskState::Shutdown, "shutdown");
            effects.changed = true;
        }

        if !self.assigned && stopped {
            if self.container == Container::None {
                effects.gone = true;
            } else {
                self.container = Container::Removing;
                effects.commands.push(RuntimeCommand::Remove { task: self.task.id });
            }
        }
    }

    fn container_status(&mut self) -> &mut ContainerStatus {
        self.status.container.get_or_insert_default()
    }

    fn advance(&mut self, now: Timestamp, state: TaskState, message: &str) {
        if state < self.status.state {
            return;
        }
        self.status.state = state;
        self.status.timestamp = now;
        self.status.message = message.to_owned();
        self.status.err.clear();
    }

    /// Marks the task as failed. As in Docker, the status message is left unchanged to show how far the task got.
    fn fail(&mut self, now: Timestamp, state: TaskState, err: String) {
        if state < self.status.state {
            return;
        }
        self.status.state = state;
        self.status.timestamp = now;
        self.status.err = err;
        limits::clamp(&mut self.status);
    }
}
