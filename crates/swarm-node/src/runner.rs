//! The interface between a node's agent and its containers.
//!
//! The agent (`swarm-agent`) makes the decisions, `agent_io` passes them to a [`TaskRunner`], and `node-daemon`
//! implements that trait on the container engine. This module knows nothing about images, namespaces or managers.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use serde::{Deserialize, Serialize};
use swarm_types::{Config, Network, NodeDescription, NodeId, PortConfig, Secret, ServiceId, Task, TaskId};
pub use swarm_types::{LogMessage, LogOptions, LogSource};
use tokio::sync::mpsc;

use crate::networking::NetworkFacts;

/// The future returned by [`TaskRunner`] methods.
pub type RunnerFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A stream of log messages. It ends at the end of the log, unless the log is being followed.
pub type LogStream = Pin<Box<dyn Stream<Item = LogMessage> + Send>>;

/// The secrets and configs of a task, already checked against the references in the task's spec.
#[derive(Debug, Clone, Default)]
pub struct TaskInputs {
    /// The task's secrets, including their values.
    pub secrets: Vec<Arc<Secret>>,
    /// The task's configs.
    pub configs: Vec<Arc<Config>>,
    /// The networks that the task is attached to.
    pub networks: Vec<Arc<Network>>,
}

/// An error creating or controlling a task's container.
#[derive(Debug, Clone, PartialEq, Eq, Default, thiserror::Error)]
#[error("{message}")]
pub struct RunnerError {
    /// The message as `docker service ps` prints it, such as `No such image: web:9`.
    pub message: String,
    /// For a failed `start`, the exit code that Docker assigns (126, 127 or 128). Otherwise 0.
    pub exit_code: i32,
}

/// A running container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RunningTask {
    /// The container ID.
    pub container_id: String,
    /// The PID of the container's init process, in the node's PID namespace.
    pub pid: i32,
    /// The ports published in host mode, including dynamically assigned ones.
    pub host_ports: Vec<PortConfig>,
    /// Whether the container has a health check. If so, the task doesn't count as running until a `Healthy` event
    /// arrives, and an `Unhealthy` event makes it fail.
    pub health_check: bool,
}

/// An asynchronous change in the state of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunnerEvent {
    /// A health check passed. This is sent for the first pass after the container starts, after the daemon restarts,
    /// and after a failed check.
    Healthy,
    /// The container reached its limit of consecutive failed health checks.
    Unhealthy,
    /// The container exited, on its own or because of `stop`.
    Exited(Exit),
}

/// How a container exited.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exit {
    /// The exit code, or 128 + n if signal n killed the container.
    pub code: i32,
    /// Whether the container ran out of memory.
    pub oom: bool,
    /// The engine's description of the failure, or an empty string.
    pub message: String,
}

/// The outcome of stopping a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stopped {
    /// The container was running. [`RunnerEvent::Exited`] has been or will be sent.
    Ended,
    /// No container was running.
    NothingRan,
}

/// The state in which a restarted daemon finds a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Recovered {
    /// The task has no container.
    Absent,
    /// The container was created but never started.
    Prepared {
        /// The container ID.
        container_id: String,
    },
    /// The container is running and is being monitored again.
    Running(RunningTask),
    /// The container exited while the daemon was down.
    Exited(Exit),
}

/// Runs tasks as containers.
///
/// Calls for different tasks may overlap. Calls for one task are sequential, but the future of `prepare` or `start` may
/// be dropped at any point to stop the task. Every call is idempotent, and `stop` and `remove` also clean up after a
/// cancelled `prepare`.
pub trait TaskRunner: Send + Sync + 'static {
    /// Prepares the task's image, mounts and network without starting it. Returns the container ID.
    fn prepare(&self, task: Arc<Task>, inputs: TaskInputs) -> RunnerFuture<'_, Result<String, RunnerError>>;

    /// Starts the prepared container.
    fn start(&self, task: TaskId) -> RunnerFuture<'_, Result<RunningTask, RunnerError>>;

    /// Sends the stop signal, kills the container after `grace`, and waits for it to exit.
    fn stop(&self, task: TaskId, grace: Duration) -> RunnerFuture<'_, Stopped>;

    /// Removes the container with its anonymous volumes and its log, killing it if necessary. A missing container isn't
    /// an error.
    fn remove(&self, task: TaskId) -> RunnerFuture<'_, Result<(), RunnerError>>;

    /// Returns the state of the task's container after a daemon restart, and resumes monitoring it.
    fn recover(&self, task: Arc<Task>) -> RunnerFuture<'_, Recovered>;

    /// Subscribes to the events of all tasks. This is called once, before any other method.
    fn events(&self) -> mpsc::UnboundedReceiver<(TaskId, RunnerEvent)>;

    /// Streams a task's log. `node` is copied into each message.
    fn logs(&self, request: &TaskLogRequest, node: NodeId) -> LogStream;

    /// Receives the node's network configuration. This is called whenever the configuration changes, and before any
    /// task that needs it is prepared. `None` means that the node has left the swarm.
    fn networks(&self, facts: Option<NetworkFacts>);

    /// Returns the node's description, as shown by `docker node inspect`.
    fn description(&self) -> NodeDescription;

    /// Returns how many tasks the node can run at a time, if there is a limit. The leader assumes its own limit for
    /// every node.
    fn max_tasks(&self) -> Option<u32> {
        None
    }
}

/// A request for one task's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskLogRequest {
    /// The task ID.
    pub task: TaskId,
    /// The task's service, which is copied into each message.
    pub service: ServiceId,
    /// Which part of the log to return.
    pub options: LogOptions,
}
