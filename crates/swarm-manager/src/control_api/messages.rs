//! The requests that Docker API handlers send to the managers, and their responses.
//!
//! A follower forwards requests to the leader unchanged, so every type here is serializable. Requests refer to objects
//! as the user typed them (name, full ID or unambiguous ID prefix), and the control API resolves them.

use serde::{Deserialize, Serialize};
use swarm_types::*;

/// A request to the control API.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ControlRequest {
    /// Returns the cluster object.
    GetCluster,
    /// Updates the cluster settings and rotates tokens and keys.
    UpdateCluster {
        /// The version that the client read.
        version: Version,
        /// The new settings.
        spec: Box<ClusterSpec>,
        /// Which tokens, keys and certificates to rotate.
        rotate: Rotate,
        /// New random values for the tokens and keys that are being rotated. The node that received the client's
        /// request generates them.
        fresh: Option<FreshSecrets>,
    },
    /// Returns the unlock key.
    GetUnlockKey,
    /// Lists the nodes that match the filters.
    ListNodes(NodeFilters),
    /// Returns a node.
    GetNode(String),
    /// Updates a node's spec.
    UpdateNode {
        /// The node's ID or name.
        node: String,
        /// The version that the client read.
        version: Version,
        /// The new spec.
        spec: NodeSpec,
    },
    /// Removes a node from the swarm.
    RemoveNode {
        /// The node's ID or name.
        node: String,
        /// Whether to remove the node even if it isn't down.
        force: bool,
    },
    /// Lists the services that match the filters.
    ListServices(ServiceFilters),
    /// Returns a service.
    GetService(String),
    /// Creates a service.
    CreateService(Box<ServiceSpec>),
    /// Updates a service's spec.
    UpdateService {
        /// The service's ID or name.
        service: String,
        /// The version that the client read.
        version: Version,
        /// The new spec. Ignored if `rollback` is set.
        spec: Box<ServiceSpec>,
        /// Whether to roll back to the previous spec.
        rollback: bool,
    },
    /// Removes a service and its tasks.
    RemoveService(String),
    /// Lists the tasks that match the filters.
    ListTasks(TaskFilters),
    /// Returns a task.
    GetTask(String),
    /// Lists the networks that match the filters.
    ListNetworks(ObjectFilters),
    /// Returns a network.
    GetNetwork(String),
    /// Creates a network.
    CreateNetwork(Box<NetworkSpec>),
    /// Removes a network that no task uses.
    RemoveNetwork(String),
    /// Attaches a standalone container to a network.
    ///
    /// The managers create an attachment task and respond with `Created` and the task's ID. The container's addresses
    /// arrive later, when the task is sent to the node. Repeating the request for the same container and network
    /// returns the same ID. Any node, including a worker, may send this request for its own containers.
    AttachNetwork {
        /// The container's node.
        node: NodeId,
        /// The network's ID or name.
        network: String,
        /// The container ID, 64 hex digits.
        container_id: String,
        /// Specific addresses to request, without prefix lengths. If empty, addresses are allocated automatically.
        addresses: Vec<String>,
    },
    /// Removes an attachment and frees its addresses.
    DetachNetwork {
        /// The container's node.
        node: NodeId,
        /// The ID that `AttachNetwork` returned.
        attachment: TaskId,
    },
    /// Lists the secrets that match the filters, without their values.
    ListSecrets(ObjectFilters),
    /// Returns a secret without its value.
    GetSecret(String),
    /// Creates a secret.
    CreateSecret(Box<SecretSpec>),
    /// Updates a secret's labels.
    UpdateSecret {
        /// The secret's ID or name.
        secret: String,
        /// The version that the client read.
        version: Version,
        /// The new spec; only labels may differ.
        spec: Box<SecretSpec>,
    },
    /// Removes a secret that no service uses.
    RemoveSecret(String),
    /// Lists the configs that match the filters.
    ListConfigs(ObjectFilters),
    /// Returns a config.
    GetConfig(String),
    /// Creates a config.
    CreateConfig(Box<ConfigSpec>),
    /// Updates a config's labels.
    UpdateConfig {
        /// The config's ID or name.
        config: String,
        /// The version that the client read.
        version: Version,
        /// The new spec; only labels may differ.
        spec: Box<ConfigSpec>,
    },
    /// Removes a config that no service uses.
    RemoveConfig(String),
    /// Marks a node as down without waiting for its heartbeats to time out. If the node is alive, it is marked as ready
    /// again when it next contacts the leader.
    LoseNode(String),
}

impl ControlRequest {
    /// Returns the ID of the node that the request is about, if this is a kind of request that any node may send about
    /// itself. Otherwise, returns `None`.
    pub fn own_node(&self) -> Option<NodeId> {
        match self {
            Self::AttachNetwork { node, .. } | Self::DetachNetwork { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// Returns whether the request is read-only.
    pub fn is_read(&self) -> bool {
        matches!(
            self,
            Self::GetCluster
                | Self::GetUnlockKey
                | Self::ListNodes(_)
                | Self::GetNode(_)
                | Self::ListServices(_)
                | Self::GetService(_)
                | Self::ListTasks(_)
                | Self::GetTask(_)
                | Self::ListNetworks(_)
                | Self::GetNetwork(_)
                | Self::ListSecrets(_)
                | Self::GetSecret(_)
                | Self::ListConfigs(_)
                | Self::GetConfig(_)
        )
    }
}

/// The credentials to rotate in a cluster update.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rotate {
    /// Whether to rotate the worker join token.
    pub worker_token: bool,
    /// Whether to rotate the manager join token.
    pub manager_token: bool,
    /// Whether to rotate the unlock key.
    pub unlock_key: bool,
    /// The root certificate to rotate to. The node that received the request derives [`FreshSecrets::root`] from it.
    #[serde(default)]
    pub root: Option<GivenRoot>,
}

/// New token secrets and keys, which the I/O layer generated with a cryptographic random number generator.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FreshSecrets {
    /// The secret part of the worker token: 25 base-36 digits.
    pub worker_token: SecretString,
    /// The secret part of the manager token.
    pub manager_token: SecretString,
    /// The unlock key, 32 bytes long.
    pub unlock_key: SecretBytes,
    /// The new root CA certificate, if the update requests one. If it equals the current root certificate, only the
    /// CA's private key is replaced, and any rotation in progress is cancelled.
    #[serde(default)]
    pub root: Option<RootRotation>,
}

/// Filters for listing nodes. A node must match every filter that isn't empty. As in Docker, names and IDs match by
/// prefix.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeFilters {
    /// ID prefixes.
    pub ids: Vec<String>,
    /// Hostname prefixes.
    pub names: Vec<String>,
    /// Engine labels, as `key` or `key=value`.
    pub engine_labels: Vec<String>,
    /// Node labels, as `key` or `key=value`.
    pub node_labels: Vec<String>,
    /// Roles.
    pub roles: Vec<NodeRole>,
    /// Membership states: pending or accepted.
    pub memberships: Vec<NodeMembership>,
}

/// Filters for listing services.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ServiceFilters {
    /// ID prefixes.
    pub ids: Vec<String>,
    /// Name prefixes.
    pub names: Vec<String>,
    /// Labels, as `key` or `key=value`.
    pub labels: Vec<String>,
    /// Service modes: `replicated`, `global`, `replicated-job` or `global-job`.
    pub modes: Vec<String>,
    /// Container runtimes (`container`, `plugin`).
    pub runtimes: Vec<String>,
}

/// Filters for listing tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct TaskFilters {
    /// ID prefixes.
    pub ids: Vec<String>,
    /// Name prefixes.
    pub names: Vec<String>,
    /// Labels of the task's service, as `key` or `key=value`.
    pub labels: Vec<String>,
    /// Services, by name or ID.
    pub services: Vec<String>,
    /// Nodes, by name or ID.
    pub nodes: Vec<String>,
    /// Desired states: `running`, `shutdown`, `accepted`.
    pub desired_states: Vec<String>,
    /// Whether to list only tasks that match their service's current spec. Clients count them to track an update's
    /// progress.
    #[serde(default)]
    pub up_to_date: bool,
}

/// Filters for listing networks, secrets or configs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ObjectFilters {
    /// ID prefixes.
    pub ids: Vec<String>,
    /// Name prefixes.
    pub names: Vec<String>,
    /// Labels, as `key` or `key=value`.
    pub labels: Vec<String>,
}

/// A successful response from the control API.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ControlResponse {
    /// The request succeeded and returns no data.
    Done,
    /// The requested object.
    Object(Object),
    /// The matching objects, sorted by ID.
    Objects(Vec<Object>),
    /// An object was created.
    Created {
        /// The new object's ID.
        id: ObjectId,
        /// Warnings for the user.
        warnings: Vec<String>,
    },
    /// The unlock key, or empty if autolock is disabled.
    UnlockKey(SecretBytes),
}

/// An error from the control API, with Docker's message. [`ControlErrorKind`] determines the HTTP status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ControlError {
    /// The kind of error.
    pub kind: ControlErrorKind,
    /// The message as Docker prints it, including SwarmKit's `rpc error: code = ... desc = ` prefix where applicable.
    pub message: String,
}

/// The kinds of control API error, with their HTTP statuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlErrorKind {
    /// 400: the request is invalid.
    InvalidArgument,
    /// 404: no such object.
    NotFound,
    /// 409: the name is taken.
    AlreadyExists,
    /// 403: the operation isn't allowed for this caller or this object.
    PermissionDenied,
    /// 400 or 500, matching Docker's status for the same error: the current state doesn't allow the request.
    FailedPrecondition,
    /// 500: the object changed since it was read (`update out of sequence`).
    OutOfSequence,
    /// 503: there is no leader or no quorum.
    Unavailable,
    /// 501: the feature isn't supported.
    Unimplemented,
    /// 500: an internal error.
    Internal,
}

impl ControlError {
    /// Creates an error.
    pub fn new(kind: ControlErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }
}
