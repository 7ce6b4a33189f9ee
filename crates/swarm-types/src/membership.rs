//! A node's swarm membership: the options of `docker swarm init` and `join`, and the state shown by `docker info`.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::*;

/// The options of `docker swarm init`.
#[derive(Debug, Clone, PartialEq)]
pub struct InitOptions {
    /// The address to advertise: `ip`, `ip:port`, `interface` or `interface:port`. Autodetected if empty.
    pub advertise_addr: String,
    /// The address to listen on, in the same format as `advertise_addr`. Defaults to `0.0.0.0:2377` if empty.
    pub listen_addr: String,
    /// Whether to create a new cluster from this node's state, with this node as its only manager.
    pub force_new_cluster: bool,
    /// The swarm's settings.
    pub spec: ClusterSpec,
    /// Whether tasks may run on this node.
    pub availability: NodeAvailability,
    /// The pools that subnets are allocated from, in CIDR notation. Defaults to `10.0.0.0/8` if empty.
    pub default_addr_pool: Vec<String>,
    /// The prefix length of allocated subnets, or 0 for the default of 24.
    pub subnet_size: u32,
    /// The VXLAN port, or 0 for the default of 4789.
    pub data_path_port: u32,
    /// The IP address or interface for overlay traffic. Defaults to the advertised address if empty.
    pub data_path_addr: String,
}

/// The options of `docker swarm join`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinOptions {
    /// The managers to contact, as `ip` or `ip:port`.
    pub remote_addrs: Vec<String>,
    /// The join token.
    pub token: SecretString,
    /// The address to advertise, as in [`InitOptions`].
    pub advertise_addr: String,
    /// The address to listen on, as in [`InitOptions`].
    pub listen_addr: String,
    /// The IP address or interface for overlay traffic, as in [`InitOptions`].
    pub data_path_addr: String,
    /// Whether tasks may run on this node.
    pub availability: NodeAvailability,
}

/// The state of the local node's swarm membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LocalNodeState {
    /// The node isn't part of a swarm.
    #[default]
    Inactive,
    /// The node is joining a swarm.
    Pending,
    /// The node is a member of a swarm.
    Active,
    /// The node is a member but can't operate. [`SwarmInfo::error`] gives the reason.
    Error,
    /// The node is a manager that is waiting for the unlock key.
    Locked,
}

impl LocalNodeState {
    /// Returns the state's name in the Docker API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Inactive => "inactive",
            Self::Pending => "pending",
            Self::Active => "active",
            Self::Error => "error",
            Self::Locked => "locked",
        }
    }
}

/// The `Swarm` section of `docker info`.
#[derive(Debug, Clone, Default)]
pub struct SwarmInfo {
    /// The node's membership state.
    pub state: LocalNodeState,
    /// The node ID.
    pub node_id: Option<NodeId>,
    /// The address that other nodes use to reach this node.
    pub node_addr: String,
    /// Whether this node is a manager.
    pub control_available: bool,
    /// The reason that `state` is `Error`, or that the managers are unavailable.
    pub error: String,
    /// The managers that this node knows about.
    pub remote_managers: Vec<ManagerPeer>,
    /// The number of nodes. Set only on managers.
    pub nodes: u64,
    /// The number of managers. Set only on managers.
    pub managers: u64,
    /// The cluster object. Set only on managers. It contains keys and tokens, so redact it before display.
    pub cluster: Option<Arc<Cluster>>,
}

/// The number of objects of each kind in the swarm.
#[derive(Debug, Clone, Default)]
pub struct SwarmCounts {
    /// Whether this manager is the leader.
    pub leads: bool,
    /// The number of nodes in each state. Every state has an entry.
    pub nodes: BTreeMap<NodeState, u64>,
    /// The number of tasks in each state. Every state has an entry.
    pub tasks: BTreeMap<TaskState, u64>,
    /// The number of services.
    pub services: u64,
    /// The number of swarm networks.
    pub networks: u64,
    /// The number of secrets.
    pub secrets: u64,
    /// The number of configs.
    pub configs: u64,
}
