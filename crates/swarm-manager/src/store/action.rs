//! The store actions recorded in the Raft log, and the events that applying them produces.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarm_types::*;

/// One change to the store. Random values and timestamps are chosen before the action is proposed, so applying the
/// action is deterministic.
///
/// An update of a whole object includes the version that the proposer read (in `meta.version`), and is rejected if the
/// object has changed since. The `Set*` actions need no version, because they can't conflict: each field has only one
/// writer, and the store never lets a state move backward.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum StoreAction {
    /// Adds an object. Rejected if its ID or name is taken.
    Create(Object),
    /// Replaces an object; `meta.version` is the version that was read.
    Update(Object),
    /// Removes an object.
    Remove(ObjectId),
    /// Records a task's network allocation. Rejected if the task has changed since version `read`.
    AllocateTask {
        /// The task ID.
        id: TaskId,
        /// The version that the allocator read.
        read: Version,
        /// The task's network attachments.
        networks: Vec<NetworkAttachment>,
        /// The service's endpoint, or `None` for a task without a service.
        endpoint: Option<Arc<ServiceEndpoint>>,
        /// The new status: `PENDING`, or `ASSIGNED` for a network attachment.
        status: TaskStatus,
    },
    /// Assigns a task to a node. Rejected if the task has changed since version `read`.
    AssignTask {
        /// The task ID.
        id: TaskId,
        /// The version that the scheduler read.
        read: Version,
        /// The chosen node.
        node: NodeId,
        /// The generic resources reserved for the task.
        resources: Vec<GenericResource>,
        /// The new status, which the scheduler always sets to `ASSIGNED`.
        status: TaskStatus,
    },
    /// Sets a task's observed status. Rejected if the state would move backward.
    SetTaskStatus {
        /// The task ID.
        id: TaskId,
        /// The new status.
        status: TaskStatus,
    },
    /// Sets a task's desired state. Rejected if the state would move backward.
    SetDesiredState {
        /// The task ID.
        id: TaskId,
        /// The new desired state.
        desired: DesiredState,
    },
    /// Sets a node's status.
    SetNodeStatus {
        /// The node ID.
        id: NodeId,
        /// The new status.
        status: NodeStatus,
    },
    /// Sets a node's description.
    SetNodeDescription {
        /// The node ID.
        id: NodeId,
        /// The description that the node reported.
        description: NodeDescription,
    },
    /// Sets a node's allocated network attachments.
    SetNodeAttachments {
        /// The node ID.
        id: NodeId,
        /// The complete set of attachments.
        attachments: BTreeMap<NetworkId, NetworkAttachment>,
    },
    /// Sets the network encryption keys. Rejected unless they are newer than the current ones.
    SetNetworkKeys {
        /// The cluster ID.
        id: ClusterId,
        /// The complete set of keys.
        keys: Vec<EncryptionKey>,
    },
    /// Sets a service's allocated endpoint.
    SetServiceEndpoint {
        /// The service ID.
        id: ServiceId,
        /// The endpoint.
        endpoint: ServiceEndpoint,
    },
    /// Sets the status of a service's update.
    SetUpdateStatus {
        /// The service ID.
        id: ServiceId,
        /// The spec version that the status refers to. The action is rejected if the spec has changed since.
        spec_version: Version,
        /// The new status.
        status: UpdateStatus,
    },
}

impl StoreAction {
    /// Returns the ID of the object that the action affects.
    pub fn object(&self) -> ObjectId {
        match self {
            Self::Create(object) | Self::Update(object) => object.id(),
            Self::Remove(id) => *id,
            Self::AllocateTask { id, .. }
            | Self::AssignTask { id, .. }
            | Self::SetTaskStatus { id, .. }
            | Self::SetDesiredState { id, .. } => ObjectId::Task(*id),
            Self::SetNodeStatus { id, .. }
            | Self::SetNodeDescription { id, .. }
            | Self::SetNodeAttachments { id, .. } => ObjectId::Node(*id),
            Self::SetNetworkKeys { id, .. } => ObjectId::Cluster(*id),
            Self::SetServiceEndpoint { id, .. } | Self::SetUpdateStatus { id, .. } => ObjectId::Service(*id),
        }
    }
}

/// The reason that the store rejected an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// No such object.
    #[error("{0} not found")]
    NotFound(ObjectId),
    /// The ID is taken.
    #[error("{0} already exists")]
    IdTaken(ObjectId),
    /// The name is taken.
    #[error("name conflicts with an existing object: {name}")]
    NameTaken {
        /// The name.
        name: String,
        /// The object that has the name.
        holder: ObjectId,
    },
    /// The object changed since it was read.
    #[error("update out of sequence")]
    Stale {
        /// The object's ID.
        id: ObjectId,
        /// The version that was read.
        read: Version,
        /// The object's current version.
        current: Version,
    },
    /// The action would move a state back to an earlier point in its lifecycle.
    #[error("{id} cannot move backward from {from} to {to}")]
    Backwards {
        /// The object's ID.
        id: ObjectId,
        /// The current state.
        from: String,
        /// The requested state.
        to: String,
    },
}

/// A change that was applied.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// An object was created.
    Created(Object),
    /// An object was updated.
    Updated {
        /// The object before the change.
        old: Object,
        /// The object after the change.
        new: Object,
    },
    /// An object was removed.
    Removed(Object),
}

/// A timestamped event, as delivered to a manager's watchers.
#[derive(Debug, Clone)]
pub struct SwarmEvent {
    /// When this manager applied the change.
    pub time: Timestamp,
    /// The change.
    pub event: Arc<Event>,
}

impl Event {
    /// Returns the object after the change, or its last state if it was removed.
    pub fn object(&self) -> &Object {
        match self {
            Self::Created(object) | Self::Removed(object) | Self::Updated { new: object, .. } => object,
        }
    }
}
