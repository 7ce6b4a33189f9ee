//! Services: the workloads that users ask the swarm to run.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::*;

/// The mode of a service, which determines how many tasks it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceMode {
    /// Keeps a fixed number of tasks running.
    Replicated {
        /// The number of tasks.
        replicas: u64,
    },
    /// Keeps one task running on every eligible node.
    Global,
    /// Runs tasks until a given number of them have completed.
    ReplicatedJob {
        /// The maximum number of tasks that run concurrently.
        max_concurrent: u64,
        /// The number of tasks that must complete.
        total_completions: u64,
    },
    /// Runs one task to completion on every eligible node.
    GlobalJob,
}

impl ServiceMode {
    /// Returns whether the service's tasks run to completion.
    pub const fn is_job(&self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }
}

/// What to do when updated tasks fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum FailureAction {
    /// Stop updating.
    #[default]
    Pause,
    /// Continue updating.
    Continue,
    /// Roll back to the previous spec.
    Rollback,
}

/// The order of operations when a task is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum UpdateOrder {
    /// The old task stops before the new one starts.
    #[default]
    StopFirst,
    /// The new task starts before the old one stops.
    StartFirst,
}

/// The settings for a rolling update or rollback.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UpdateConfig {
    /// The maximum number of tasks to update at a time, or 0 for all.
    pub parallelism: u64,
    /// The delay between batches of tasks.
    pub delay: Duration,
    /// What to do on failure.
    pub failure_action: FailureAction,
    /// How long to monitor each updated task after it starts. If the task fails within this period, the failure counts
    /// toward `max_failure_ratio`.
    pub monitor: Option<Duration>,
    /// The fraction of tasks that may fail, from 0 to 1.
    pub max_failure_ratio: f32,
    /// Whether the old task stops before or after the new one starts.
    pub order: UpdateOrder,
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: None,
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

/// The state of a service update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateState {
    /// The update is in progress.
    Updating,
    /// The update was paused because tasks failed.
    Paused,
    /// The update has completed.
    Completed,
    /// A rollback is in progress.
    RollbackStarted,
    /// The rollback was paused because tasks failed.
    RollbackPaused,
    /// The rollback has completed.
    RollbackCompleted,
}

/// The status of a service's most recent update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateStatus {
    /// The state of the update.
    pub state: UpdateState,
    /// When the update started.
    pub started_at: Option<Timestamp>,
    /// When the update completed.
    pub completed_at: Option<Timestamp>,
    /// A human-readable description of the state.
    pub message: String,
}

/// The user's specification of a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// Name and labels.
    pub annotations: Annotations,
    /// The template for the service's tasks.
    pub task: Arc<TaskSpec>,
    /// The service mode, which determines the number of tasks.
    pub mode: ServiceMode,
    /// How tasks are replaced on an update.
    pub update: Option<UpdateConfig>,
    /// How tasks are replaced on a rollback.
    pub rollback: Option<UpdateConfig>,
    /// The service discovery mode and published ports.
    pub endpoint: Option<EndpointSpec>,
}

/// A service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Service {
    /// The service ID.
    pub id: ServiceId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The user's specification.
    pub spec: ServiceSpec,
    /// Incremented whenever the spec changes. Each task records the version that it was created from.
    pub spec_version: Version,
    /// The spec before the last update, which a rollback returns to.
    pub previous_spec: Option<Box<ServiceSpec>>,
    /// The version of `previous_spec`.
    pub previous_spec_version: Option<Version>,
    /// The allocated ports and virtual IPs.
    pub endpoint: Option<ServiceEndpoint>,
    /// The status of the most recent update.
    pub update_status: Option<UpdateStatus>,
    /// The current run, if the service is a job.
    pub job_status: Option<JobStatus>,
}

/// The current run of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct JobStatus {
    /// The run number, incremented for each run.
    pub iteration: Version,
    /// When this run started.
    pub last_execution: Timestamp,
}
