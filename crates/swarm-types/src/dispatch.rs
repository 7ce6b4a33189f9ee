//! The protocol between agents and the leader's dispatcher. It runs over mutual TLS.
//!
//! An agent opens a session by describing its node. The agent then receives its full set of assignments
//! ([`AssignmentsKind::Complete`]) followed by incremental changes, and it sends heartbeats and task statuses. If a
//! message doesn't belong to the current session, the dispatcher responds with [`DispatcherMessage::SessionInvalid`],
//! and the agent opens a new session. Framing, encoding and retries are handled elsewhere.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::*;

/// A message from an agent to the dispatcher.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AgentMessage {
    /// Opens a session, or updates the node description in an existing session.
    Session {
        /// The session to resume, if any.
        session: Option<SessionId>,
        /// The node's current description.
        description: Box<NodeDescription>,
    },
    /// Signals that the node is alive.
    Heartbeat {
        /// The session.
        session: SessionId,
    },
    /// Reports observed task statuses.
    TaskStatuses {
        /// The session.
        session: SessionId,
        /// The latest status of each task.
        statuses: Vec<(TaskId, TaskStatus)>,
    },
    /// Announces that the node is leaving the swarm.
    Leave {
        /// The session.
        session: SessionId,
    },
}

/// A message from the dispatcher to an agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum DispatcherMessage {
    /// Sent when the session opens and whenever one of these fields changes.
    Session {
        /// The session.
        session: SessionId,
        /// The managers' record of the node, including its desired role, availability and labels.
        node: Box<Node>,
        /// The managers that the node can connect to.
        managers: Vec<ManagerPeer>,
        /// The encryption keys for overlay networking.
        network_keys: Vec<EncryptionKey>,
        /// The UDP port for VXLAN traffic, or 0 for the default of 4789.
        #[serde(default)]
        data_path_port: u32,
        /// The maximum time between heartbeats. The node is marked down after three periods without a heartbeat.
        heartbeat_period: Duration,
        /// The root certificate to trust, in PEM.
        trust_root: String,
        /// During a root CA rotation, the new CA's public key in DER. A node must renew its certificate unless the new
        /// CA issued that certificate.
        #[serde(default)]
        issuer: Option<Vec<u8>>,
    },
    /// Acknowledges a heartbeat.
    HeartbeatAck {
        /// The current heartbeat period, which may have changed.
        heartbeat_period: Duration,
    },
    /// Confirms that task statuses were written to the store.
    StatusesStored {
        /// The tasks and states that were stored.
        tasks: Vec<(TaskId, TaskState)>,
    },
    /// Updates the node's assignments.
    Assignments(Assignments),
    /// The session is stale or this manager isn't the leader, so the agent must open a new session.
    SessionInvalid {
        /// A human-readable reason.
        reason: String,
        /// The leader, if known.
        leader: Option<ManagerPeer>,
    },
}

/// A manager that nodes can connect to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ManagerPeer {
    /// The manager's node ID.
    pub node_id: NodeId,
    /// The manager's address, as `ip:2377`.
    pub addr: String,
}

/// Whether an assignments message is complete or incremental.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssignmentsKind {
    /// The full set of assignments. The node removes anything that isn't listed.
    Complete,
    /// Changes relative to an earlier set.
    Incremental {
        /// The sequence number of the set that the changes apply to.
        applies_to: u64,
    },
}

/// The tasks that a node should run, and the networks, secrets and configs that those tasks need. A node receives only
/// the objects that it needs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Assignments {
    /// Whether this message is complete or incremental.
    pub kind: AssignmentsKind,
    /// The sequence number that identifies the node's assignments once these changes are applied. Numbering restarts
    /// with each session.
    pub results_in: u64,
    /// The changes. Dependencies are added before the tasks that need them and removed after those tasks.
    pub changes: Vec<AssignmentChange>,
}

/// A change to a node's assignments.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AssignmentChange {
    /// Adds or updates an assignment.
    Update(Assignment),
    /// Removes an assignment that is no longer needed.
    Remove(ObjectId),
}

/// An object assigned to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Assignment {
    /// A task to drive to its desired state.
    Task(Box<Task>),
    /// A network that a task or the node itself is attached to.
    Network(Box<Network>),
    /// A secret that a task reads.
    Secret(Box<Secret>),
    /// A config that a task reads.
    Config(Box<Config>),
}
