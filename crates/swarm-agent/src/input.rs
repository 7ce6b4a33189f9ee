//! The agent's inputs and outputs.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_types::*;

/// An event for the agent to handle.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// The connection requested by [`Output::Connect`] is established.
    Connected,
    /// The connection attempt failed, or the connection was lost.
    Disconnected,
    /// A message arrived from the dispatcher.
    Message(DispatcherMessage),
    /// The runtime reported an event for a task's container.
    Runtime {
        /// The task ID.
        task: TaskId,
        /// The event.
        event: RuntimeEvent,
    },
    /// The tasks restored from disk. Send this once at startup, because the agent does nothing until it arrives.
    Restored(Vec<StoredTask>),
    /// The node's resources, plugins or labels changed. Contains the node's new description.
    Description(Box<NodeDescription>),
    /// A list of managers that the node learned about from a source other than the agent's session with the leader.
    Managers(Vec<ManagerPeer>),
    /// The node is leaving the swarm. The agent notifies the managers, then stops and removes all tasks.
    Leave,
}

/// An event from the container runtime: either the response to a [`RuntimeCommand`] or an unsolicited change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuntimeEvent {
    /// The container exists and can be started. A response to `Prepare` or `Recover`.
    Prepared {
        /// The container ID.
        container_id: String,
    },
    /// The container couldn't be created, for example because its image is missing. A response to `Prepare`. The agent
    /// then marks the task as `REJECTED`.
    PrepareFailed {
        /// The engine's error message, such as `No such image: web:9`.
        reason: String,
    },
    /// The container is running. A response to `Start` or `Recover`.
    Started {
        /// The container ID.
        container_id: String,
        /// The PID of the container's main process on the node.
        pid: i32,
        /// The ports published in host mode, including the port numbers that were assigned on the node.
        host_ports: Vec<PortConfig>,
        /// Whether the task must pass a health check to count as running. If so, a `Healthy` or `Unhealthy` event
        /// follows.
        health_check: bool,
    },
    /// The health check succeeded.
    Healthy,
    /// The health check failed too many times in a row. The agent reacts by stopping the container.
    Unhealthy,
    /// The container couldn't be started. A response to `Start`.
    StartFailed {
        /// The engine's error message. The agent prefixes it with `starting container failed: `.
        reason: String,
        /// The exit code that Docker reports for a container that failed to start (126, 127 or 128), or 0 if there is
        /// no exit code.
        exit_code: i32,
    },
    /// The container exited, for whatever reason. This event can be unsolicited or a response to `Stop` or `Recover`.
    Exited {
        /// The exit code, or 128 + n if the container was killed by signal n.
        code: i32,
        /// Whether the container was killed for running out of memory.
        oom: bool,
        /// The engine's error message, or empty if there is none.
        message: String,
    },
    /// A response to `Stop` when nothing was running, because preparation was cancelled or the container hadn't
    /// started.
    Stopped,
    /// The container doesn't exist. A response to `Remove`, or to `Recover` if the runtime doesn't know the task.
    Removed,
}

/// An action or notification for the daemon.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Connect to a manager, replacing any existing connection. Respond with `Connected` or `Disconnected`.
    Connect(ManagerPeer),
    /// Close the connection. No response is needed.
    Disconnect,
    /// Send a message to the dispatcher.
    Send(AgentMessage),
    /// Pass a command to the container runtime.
    Runtime(RuntimeCommand),
    /// Write the task to disk, replacing any earlier version.
    Persist(Box<StoredTask>),
    /// Remove the task from disk.
    Forget(TaskId),
    /// The managers' latest information about this node and the swarm.
    Session(Box<SessionFacts>),
    /// The complete list of networks that the node needs: the networks of its tasks, and the networks that the node
    /// itself is attached to.
    ///
    /// The node's own addresses are in the `attachments` of [`SessionFacts::node`]. The agent emits the list when the
    /// first complete set of assignments arrives and whenever the list changes, always before any runtime commands that
    /// need those networks. A network may disappear from the list while a container on that network is still stopping.
    /// When the node leaves the swarm, the agent emits an empty list once all containers are gone.
    Networks(Vec<Arc<Network>>),
    /// The response to [`Input::Leave`]: all containers are gone, and the managers were notified if they were
    /// reachable.
    Left,
}

/// A command for the container runtime. Commands for one task must run in order, except that `Stop` interrupts a
/// `Prepare` or `Start` in progress.
#[derive(Debug, Clone, PartialEq)]
pub enum RuntimeCommand {
    /// Find the image and create the container. Respond with `Prepared`, `PrepareFailed`, or `Stopped` if interrupted.
    Prepare {
        /// The task to prepare.
        task: Arc<Task>,
        /// The networks that the task is attached to.
        networks: Vec<Arc<Network>>,
        /// The secrets that the task references.
        secrets: Vec<Arc<Secret>>,
        /// The configs that the task references.
        configs: Vec<Arc<Config>>,
    },
    /// Start the container. Respond with `Started` or `StartFailed`.
    Start {
        /// The task ID.
        task: TaskId,
    },
    /// Send the stop signal, then `SIGKILL` after the grace period. Respond with `Exited`, or `Stopped` if nothing was
    /// running.
    Stop {
        /// The task ID.
        task: TaskId,
        /// The grace period.
        grace: Duration,
    },
    /// Remove the container and its anonymous volumes, forcibly if it is running. Respond with `Removed`.
    Remove {
        /// The task ID.
        task: TaskId,
    },
    /// Inspect the container after a daemon restart and resume monitoring it. Respond with `Prepared`, `Started`
    /// (followed by `Healthy` if the container is healthy), `Exited` or `Removed`.
    Recover {
        /// The task.
        task: Arc<Task>,
    },
}

/// A task as stored on the node's disk.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredTask {
    /// The task as assigned, with `status` set to the latest local observation.
    pub task: Task,
    /// Whether the task is still assigned to this node. If not, the task's container is being removed.
    pub assigned: bool,
}

/// Information about the node and the swarm, which the leader sends to the agent during a session.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SessionFacts {
    /// The managers' record of the node.
    pub node: Box<Node>,
    /// The managers that the node can connect to. The daemon should save this list to disk so that it can find the
    /// managers after a restart.
    pub managers: Vec<ManagerPeer>,
    /// The encryption keys for overlay networking.
    pub network_keys: Vec<EncryptionKey>,
    /// The UDP port for VXLAN traffic, or 0 for the default of 4789.
    pub data_path_port: u32,
    /// The root CA certificate to trust, in PEM.
    pub trust_root: String,
    /// During a root CA rotation, the new CA's public key in DER. If a different CA issued the node's certificate, the
    /// node must renew the certificate.
    pub issuer: Option<Vec<u8>>,
}
