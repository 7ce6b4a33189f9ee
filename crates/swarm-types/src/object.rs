//! Types shared by all objects: metadata, names and labels, and references to an object of any kind.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::*;

/// Labels, sorted by key.
pub type Labels = BTreeMap<String, String>;

/// The Raft index at which an object last changed. Clients send back the version that they read, and an update with a
/// stale version is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Version(pub u64);

/// An object's creation and modification metadata. Only the store sets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Meta {
    /// The index of the last change.
    pub version: Version,
    /// The Raft index at which the object was created, or 0 if no index was recorded. Sorting by this index gives the
    /// order of creation even if the clock was set back, whereas sorting by `created_at` doesn't.
    #[serde(default)]
    pub created: Version,
    /// When the object was created.
    pub created_at: Timestamp,
    /// When the object last changed.
    pub updated_at: Timestamp,
}

impl Meta {
    /// Returns this metadata with the version and update time taken from `stamp`.
    #[must_use]
    pub const fn changed(self, stamp: Self) -> Self {
        Self { created: self.created, created_at: self.created_at, ..stamp }
    }
}

/// A name and labels, given by the user.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Annotations {
    /// The name, or empty if the object doesn't need one.
    pub name: String,
    /// The labels.
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
}

impl Annotations {
    /// Creates annotations with a name and no labels.
    pub fn named(name: impl Into<String>) -> Self {
        Self { name: name.into(), labels: Labels::new() }
    }
}

/// A driver (network, IPAM, log, volume) and its options.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Driver {
    /// The driver's name; empty means the default.
    pub name: String,
    /// The driver options.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
}

/// Any object in the store. Objects are reference-counted, so passing one to a watcher doesn't copy it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Object {
    /// The swarm itself.
    Cluster(Arc<Cluster>),
    /// A node.
    Node(Arc<Node>),
    /// A service.
    Service(Arc<Service>),
    /// A task.
    Task(Arc<Task>),
    /// A network.
    Network(Arc<Network>),
    /// A secret.
    Secret(Arc<Secret>),
    /// A config.
    Config(Arc<Config>),
}

/// The ID of an object of any kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ObjectId {
    /// The swarm itself.
    Cluster(ClusterId),
    /// A node.
    Node(NodeId),
    /// A service.
    Service(ServiceId),
    /// A task.
    Task(TaskId),
    /// A network.
    Network(NetworkId),
    /// A secret.
    Secret(SecretId),
    /// A config.
    Config(ConfigId),
}

impl Object {
    /// Returns the object's ID.
    pub fn id(&self) -> ObjectId {
        match self {
            Self::Cluster(o) => ObjectId::Cluster(o.id),
            Self::Node(o) => ObjectId::Node(o.id),
            Self::Service(o) => ObjectId::Service(o.id),
            Self::Task(o) => ObjectId::Task(o.id),
            Self::Network(o) => ObjectId::Network(o.id),
            Self::Secret(o) => ObjectId::Secret(o.id),
            Self::Config(o) => ObjectId::Config(o.id),
        }
    }

    /// Returns the object's metadata.
    pub fn meta(&self) -> &Meta {
        match self {
            Self::Cluster(o) => &o.meta,
            Self::Node(o) => &o.meta,
            Self::Service(o) => &o.meta,
            Self::Task(o) => &o.meta,
            Self::Network(o) => &o.meta,
            Self::Secret(o) => &o.meta,
            Self::Config(o) => &o.meta,
        }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(id) => write!(f, "cluster {id}"),
            Self::Node(id) => write!(f, "node {id}"),
            Self::Service(id) => write!(f, "service {id}"),
            Self::Task(id) => write!(f, "task {id}"),
            Self::Network(id) => write!(f, "network {id}"),
            Self::Secret(id) => write!(f, "secret {id}"),
            Self::Config(id) => write!(f, "config {id}"),
        }
    }
}
