//! Node types: the spec that the operator sets, the description that the node reports, and the status that the managers
//! observe.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::*;

/// A node's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub enum NodeRole {
    /// Runs tasks.
    #[default]
    Worker,
    /// Runs tasks and is a voting member of the Raft group.
    Manager,
}

/// Whether the operator lets tasks run on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum NodeAvailability {
    /// The node accepts new tasks.
    #[default]
    Active,
    /// The node keeps its tasks but accepts no new ones.
    Pause,
    /// The node accepts no new tasks, and its existing tasks are rescheduled elsewhere.
    Drain,
}

/// Whether a node has been admitted to the swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum NodeMembership {
    /// The node is waiting for the operator's approval.
    Pending,
    /// The node is a member.
    #[default]
    Accepted,
}

/// The operator's specification of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeSpec {
    /// The name and labels. The name is usually empty, and the hostname is used instead.
    pub annotations: Annotations,
    /// The role that the node should have.
    pub desired_role: NodeRole,
    /// Whether the node has been admitted to the swarm.
    pub membership: NodeMembership,
    /// Whether tasks may run on the node.
    pub availability: NodeAvailability,
}

/// A node's liveness, as seen by the managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum NodeState {
    /// The current leader hasn't heard from the node yet.
    #[default]
    Unknown,
    /// The node has stopped sending heartbeats.
    Down,
    /// The node has a session and is sending heartbeats.
    Ready,
    /// The node has left the swarm.
    Disconnected,
}

impl NodeState {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Unknown, Self::Down, Self::Ready, Self::Disconnected];

    /// Returns the state's name in the Docker API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Down => "down",
            Self::Ready => "ready",
            Self::Disconnected => "disconnected",
        }
    }
}

/// A node's status, as observed by the managers.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node's liveness.
    pub state: NodeState,
    /// A human-readable reason for the state.
    pub message: String,
    /// The node's IP address.
    pub addr: String,
}

/// The properties that a node reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeDescription {
    /// The hostname.
    pub hostname: String,
    /// The operating system, such as `linux`.
    pub os: String,
    /// The CPU architecture, such as `x86_64` or `aarch64`.
    pub architecture: String,
    /// The node's total resources.
    pub resources: Resources,
    /// The engine's version.
    pub engine_version: String,
    /// The engine's labels.
    pub engine_labels: Labels,
    /// The installed plugins as (kind, name) pairs, such as `("Network", "overlay")`.
    pub plugins: Vec<(String, String)>,
    /// The root certificate that the node trusts, and the issuer of its own certificate.
    pub tls: NodeTlsInfo,
}

/// A node's TLS information: the root CA that it trusts, and the issuer of its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeTlsInfo {
    /// The trusted root certificate in PEM.
    pub trust_root: String,
    /// The issuer's subject in DER.
    pub cert_issuer_subject: Vec<u8>,
    /// The issuer's public key in DER.
    pub cert_issuer_public_key: Vec<u8>,
}

/// Whether a manager is reachable from the other managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Reachability {
    /// Reachability is unknown.
    #[default]
    Unknown,
    /// The manager is unreachable.
    Unreachable,
    /// The manager is reachable.
    Reachable,
}

/// A manager's status in the Raft group.
///
/// Only `raft_id` and `addr` are kept in the store. The current leader fills in the `leader` and `reachability` fields
/// when a client reads the node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ManagerStatus {
    /// The manager's Raft ID.
    pub raft_id: u64,
    /// The address that other nodes connect to, as `ip:2377`.
    pub addr: String,
    /// Whether the manager is the leader.
    pub leader: bool,
    /// Whether the manager is reachable.
    pub reachability: Reachability,
}

/// The managers' record of a node's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct NodeCertificate {
    /// The role that the certificate was issued for.
    pub role: NodeRole,
    /// The expiry time.
    pub not_after: Timestamp,
    /// SHA-256 of the node's public key, in hex.
    pub public_key_digest: String,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The node ID, which is also the common name of the node's certificate.
    pub id: NodeId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The operator's specification.
    pub spec: NodeSpec,
    /// The node's actual role. The leader changes it to `spec.desired_role`, but first removes a demoted manager from
    /// the Raft group.
    pub role: NodeRole,
    /// The description that the node reports about itself. `None` until the node's first session.
    pub description: Option<NodeDescription>,
    /// The status observed by the managers.
    pub status: NodeStatus,
    /// The node's Raft membership, if it is a manager.
    pub manager_status: Option<ManagerStatus>,
    /// The node's certificate.
    pub certificate: NodeCertificate,
    /// The node's load balancer addresses: one on the ingress network and one on each overlay network that its tasks
    /// use. The node uses them as source addresses when it forwards connections from virtual IPs to tasks.
    #[serde(default)]
    pub attachments: BTreeMap<NetworkId, NetworkAttachment>,
}

impl Node {
    /// Creates a newly admitted node.
    pub fn new(id: NodeId, role: NodeRole) -> Self {
        Self {
            id,
            meta: Meta::default(),
            spec: NodeSpec { desired_role: role, ..NodeSpec::default() },
            role,
            description: None,
            status: NodeStatus::default(),
            manager_status: None,
            certificate: NodeCertificate::default(),
            attachments: BTreeMap::new(),
        }
    }

    /// Returns the name to display: the spec's name, falling back to the hostname and then the ID.
    pub fn display_name(&self) -> String {
        if !self.spec.annotations.name.is_empty() {
            return self.spec.annotations.name.clone();
        }
        match &self.description {
            Some(d) if !d.hostname.is_empty() => d.hostname.clone(),
            _ => self.id.to_string(),
        }
    }
}
