//! Tasks. A task represents one container on one node, from creation to removal.
//!
//! A task has two states. `desired_state` is set by the managers. `status.state` is the observed state, reported by the
//! managers up to `ASSIGNED` and by the node's agent after that. Neither state ever moves backward.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::*;

/// The observed state of a task. Variants are in lifecycle order, and the numeric values match SwarmKit's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum TaskState {
    /// The task was created, and nothing is allocated yet.
    #[default]
    New = 0,
    /// The task's network resources are allocated, and it is waiting to be scheduled.
    Pending = 64,
    /// The task was assigned to a node.
    Assigned = 192,
    /// The agent has accepted the task.
    Accepted = 256,
    /// The agent is preparing the image, mounts and networks.
    Preparing = 320,
    /// The task is ready to start.
    Ready = 384,
    /// The container is starting. With a health check, this state lasts until the container is first healthy.
    Starting = 448,
    /// The container is running.
    Running = 512,
    /// The container exited with code 0.
    Complete = 576,
    /// The task was stopped on request.
    Shutdown = 640,
    /// The task terminated with an error.
    Failed = 704,
    /// The agent couldn't set up the task.
    Rejected = 768,
    /// The task's service was removed, so the task will be removed too.
    Remove = 800,
    /// The task's node has been unreachable for a day.
    Orphaned = 832,
}

impl TaskState {
    /// All states in order.
    pub const ALL: [Self; 14] = [
        Self::New,
        Self::Pending,
        Self::Assigned,
        Self::Accepted,
        Self::Preparing,
        Self::Ready,
        Self::Starting,
        Self::Running,
        Self::Complete,
        Self::Shutdown,
        Self::Failed,
        Self::Rejected,
        Self::Remove,
        Self::Orphaned,
    ];

    /// Returns the state's name in the Docker API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Remove => "remove",
            Self::Orphaned => "orphaned",
        }
    }

    /// Returns whether the task will never run again.
    pub fn is_terminal(self) -> bool {
        self > Self::Running
    }
}

/// The state that the managers want a task to reach. It never moves backward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DesiredState {
    /// Prepare the task but don't start it yet. The task is waiting for a restart delay to pass or for its turn in an
    /// update.
    Ready,
    /// Run the task.
    Running,
    /// Run the task to completion (jobs).
    Complete,
    /// Stop the task and keep it in the task history.
    Shutdown,
    /// Stop the task and delete it.
    Remove,
}

impl DesiredState {
    /// Returns the state's name in the Docker API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Remove => "remove",
        }
    }
}

/// The status of a task's container, as reported by the agent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// The container ID, 64 hex digits.
    pub container_id: String,
    /// The PID of the container's main process on the node, or 0 if it isn't running.
    pub pid: i32,
    /// The exit code, once the container has exited.
    pub exit_code: i32,
}

/// The observed status of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskStatus {
    /// When the status was observed.
    pub timestamp: Timestamp,
    /// The state.
    pub state: TaskState,
    /// A human-readable message, such as `started` or `pending task scheduling`.
    pub message: String,
    /// The reason that the task failed or is blocked, or empty if there is no error.
    pub err: String,
    /// The container's status, once the container exists.
    pub container: Option<ContainerStatus>,
    /// Ports published on the node itself.
    #[serde(default)]
    pub host_ports: Vec<PortConfig>,
}

/// A filesystem mount in a task's container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Mount {
    /// The mount type.
    pub kind: MountKind,
    /// Volume name, or a path on the node; empty for anonymous volumes and tmpfs.
    pub source: String,
    /// Path in the container.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// The consistency mode: `default`, `consistent`, `cached` or `delegated`.
    pub consistency: String,
    /// The propagation mode of a bind mount. Empty means `rprivate`.
    pub bind_propagation: String,
    /// Whether a bind mount excludes submounts.
    pub bind_non_recursive: bool,
    /// Whether to create the source path on the node if it doesn't exist.
    pub bind_create_mountpoint: bool,
    /// Whether to skip copying the image's files into a new volume.
    pub volume_no_copy: bool,
    /// Labels for a new volume.
    pub volume_labels: Labels,
    /// Driver for a new volume.
    pub volume_driver: Option<Driver>,
    /// The path inside the volume to mount.
    pub volume_subpath: String,
    /// The size of a tmpfs in bytes, or 0 for no limit.
    pub tmpfs_size_bytes: i64,
    /// The file mode of a tmpfs, or 0 for the default of 1777.
    pub tmpfs_mode: u32,
}

/// The kind of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum MountKind {
    /// A bind mount of a path on the node.
    Bind,
    /// A volume.
    #[default]
    Volume,
    /// An in-memory filesystem.
    Tmpfs,
    /// A named pipe (Windows).
    NamedPipe,
    /// A cluster volume (CSI).
    Cluster,
    /// An image's content.
    Image,
}

/// A container's health check configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HealthConfig {
    /// The check to run: `["CMD", ...]`, `["CMD-SHELL", ...]`, `["NONE"]` to disable it, or `[]` to inherit the
    /// image's.
    pub test: Vec<String>,
    /// The time between checks, or zero to inherit the image's setting.
    pub interval: Duration,
    /// The timeout for one check, or zero to inherit the image's setting.
    pub timeout: Duration,
    /// The number of consecutive failures that make the container unhealthy, or 0 to inherit the image's setting.
    pub retries: u64,
    /// The grace period after startup during which failures don't count.
    pub start_period: Duration,
    /// The time between checks during the start period.
    pub start_interval: Duration,
}

/// A per-process resource limit (ulimit).
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Ulimit {
    /// The name of the limit, such as `nofile` or `nproc`.
    pub name: String,
    /// Soft limit.
    pub soft: i64,
    /// Hard limit.
    pub hard: i64,
}

/// A container's DNS configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DnsConfig {
    /// The addresses of the DNS servers.
    pub nameservers: Vec<String>,
    /// Search domains.
    pub search: Vec<String>,
    /// Resolver options.
    pub options: Vec<String>,
}

/// The specification of a task's container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerSpec {
    /// The image.
    pub image: String,
    /// The registry credentials that nodes use to pull the image, in the format of the `X-Registry-Auth` header. Never
    /// displayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry_login: Option<SecretString>,
    /// Labels of the container.
    pub labels: Labels,
    /// Replaces the image's entrypoint.
    pub command: Vec<String>,
    /// Replaces the image's command.
    pub args: Vec<String>,
    /// The hostname, which may contain templates.
    pub hostname: String,
    /// Environment as `KEY=value`.
    pub env: Vec<String>,
    /// Working directory.
    pub dir: String,
    /// The user, as `name`, `uid` or `uid:gid`.
    pub user: String,
    /// Supplementary groups.
    pub groups: Vec<String>,
    /// Whether to allocate a TTY.
    pub tty: bool,
    /// Keep standard input open.
    pub open_stdin: bool,
    /// Whether the root filesystem is read-only.
    pub read_only: bool,
    /// Filesystem mounts.
    pub mounts: Vec<Mount>,
    /// The signal that stops the container. If empty, the image's setting is used, falling back to `SIGTERM`.
    pub stop_signal: String,
    /// How long to wait for the container to stop before killing it; default 10 s.
    pub stop_grace_period: Option<Duration>,
    /// Health check.
    pub healthcheck: Option<HealthConfig>,
    /// Extra lines for `/etc/hosts`, as `IP name...`.
    pub hosts: Vec<String>,
    /// The DNS configuration.
    pub dns: Option<DnsConfig>,
    /// Secrets.
    pub secrets: Vec<SecretReference>,
    /// Configs.
    pub configs: Vec<ConfigReference>,
    /// The isolation mode: `default`, `process` or `hyperv` (Windows).
    pub isolation: String,
    /// Whether to run an init process, or `None` for the engine's default.
    pub init: Option<bool>,
    /// Kernel parameters (sysctls).
    pub sysctls: BTreeMap<String, String>,
    /// Capabilities to add.
    pub capability_add: Vec<String>,
    /// Capabilities to drop.
    pub capability_drop: Vec<String>,
    /// Per-process resource limits.
    pub ulimits: Vec<Ulimit>,
    /// The adjustment to the container's OOM killer score.
    pub oom_score_adj: i64,
    /// Security options such as `no-new-privileges`, as Docker API JSON. Validated on input.
    pub privileges_json: Option<String>,
}

/// The condition under which a terminated task is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum RestartCondition {
    /// Never replace the task.
    None,
    /// Replace the task only if it failed.
    OnFailure,
    /// Always replace the task.
    #[default]
    Any,
}

/// The policy for replacing terminated tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// The condition for a restart.
    pub condition: RestartCondition,
    /// The delay before a restart; default 5 s.
    pub delay: Option<Duration>,
    /// The maximum number of restarts, or 0 for no limit.
    pub max_attempts: u64,
    /// The window in which `max_attempts` is counted. Zero or `None` means unbounded.
    pub window: Option<Duration>,
}

/// SwarmKit's default restart delay.
pub const DEFAULT_RESTART_DELAY: Duration = Duration::from_secs(5);

/// Where tasks may run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Placement {
    /// Constraints such as `node.role==manager`. A node must satisfy all of them.
    pub constraints: Vec<String>,
    /// Preferences that spread tasks evenly over the values of a label, such as `node.labels.zone`. Earlier preferences
    /// take precedence.
    pub preferences: Vec<PlacementPreference>,
    /// The platforms that the image supports. Empty means any platform.
    pub platforms: Vec<Platform>,
    /// The maximum number of the service's tasks per node, or 0 for no limit.
    pub max_replicas: u64,
}

/// A soft preference for where tasks run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementPreference {
    /// Spread evenly over the values of a label.
    Spread {
        /// The label, such as `node.labels.zone` or `engine.labels.zone`.
        descriptor: String,
    },
}

/// A platform.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Platform {
    /// The CPU architecture, such as `x86_64`. Empty matches any.
    pub architecture: String,
    /// The operating system, such as `linux`. Empty matches any.
    pub os: String,
}

/// What a task runs and where.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskSpec {
    /// The container.
    pub container: ContainerSpec,
    /// Resource limits and reservations.
    pub resources: Option<ResourceRequirements>,
    /// The restart policy.
    pub restart: Option<RestartPolicy>,
    /// Placement constraints and preferences.
    pub placement: Option<Placement>,
    /// Networks.
    pub networks: Vec<NetworkAttachmentConfig>,
    /// The log driver, or `None` for the cluster's default.
    pub log_driver: Option<Driver>,
    /// A counter that is incremented to force tasks to be replaced when nothing else has changed (`docker service
    /// update --force`).
    pub force_update: u64,
    /// The runtime: `container` or empty. Other runtimes are rejected.
    #[serde(default)]
    pub runtime: String,
    /// If set, this is a network attachment task. Instead of running a container, it only reserves addresses on
    /// `networks` for an existing standalone container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attachment: Option<AttachmentSpec>,
}

/// The spec of a network attachment task, as SwarmKit calls it. Such a task represents a standalone container that was
/// attached to a swarm network with `docker run --network` or `docker network connect`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AttachmentSpec {
    /// The container's ID on its node, 64 hex digits.
    pub container_id: String,
}

/// A task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The task ID.
    pub id: TaskId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The service that owns the task, or `None` for a network attachment ([`TaskSpec::attachment`]).
    pub service_id: Option<ServiceId>,
    /// The task's replica number (slot). Slots start at 1 for replicated services and at 0 for replicated jobs. Always
    /// 0 for global services.
    pub slot: u64,
    /// The node that the task is assigned to. For global services, it is set when the task is created.
    pub node_id: Option<NodeId>,
    /// The task's specification.
    pub spec: Arc<TaskSpec>,
    /// The service's `spec_version` when the task was created.
    pub spec_version: Version,
    /// The service's name and labels when the task was created.
    pub service_annotations: Arc<Annotations>,
    /// The observed status.
    pub status: TaskStatus,
    /// The state that the managers want the task to reach.
    pub desired_state: DesiredState,
    /// The task's network attachments.
    pub networks: Vec<NetworkAttachment>,
    /// The service's endpoint at the time the task was allocated.
    pub endpoint: Option<Arc<ServiceEndpoint>>,
    /// The generic resources reserved for the task.
    #[serde(default)]
    pub assigned_resources: Vec<GenericResource>,
    /// The job run that the task belongs to, if its service is a job.
    pub job_iteration: Option<Version>,
}

impl Task {
    /// Returns the task's name: `web.1.<id>`, `web.<node>.<id>` for a global service, or the container ID for a network
    /// attachment.
    pub fn name(&self) -> String {
        if let Some(attachment) = &self.spec.attachment {
            return attachment.container_id.clone();
        }
        let service = &self.service_annotations.name;
        match (self.slot, self.node_id) {
            (0, Some(node)) => format!("{service}.{node}.{}", self.id),
            (0, None) => format!("{service}.{}", self.id),
            (slot, _) => format!("{service}.{slot}.{}", self.id),
        }
    }
}
