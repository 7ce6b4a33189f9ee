//! The engine `embedded`: our own node daemon, `swarmlab node-daemon`, in every node of a sandbox.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::cluster::{self, Layout};
use super::daemon::{self, Daemon, Start};
use super::{Cluster, ClusterSpec, DaemonSettings, Engine, EngineError, NodePlan, Progress};
use crate::machine;
use lab_sandbox::{Keeper, SandboxError};

/// Where the daemon keeps its state inside a node.
const STATE: &str = "/var/lib/swarmlab";

/// Our own implementation of swarm mode.
pub struct Embedded;

impl Engine for Embedded {
    fn name(&self) -> &'static str {
        "embedded"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        machine::kernel_lacks(feature)
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        let layout = layout(Keeper::GUARD);
        cluster::boot(Box::new(NodeDaemon::Here), layout, spec, progress)
    }
}

/// What the node daemon wants of its sandbox.
pub fn layout(keeper: Keeper) -> Layout {
    Layout { data_at: PathBuf::from(STATE), tools: cluster::tools(Path::new("swarmlab")), trusted: false, keeper }
}

/// Starts `swarmlab node-daemon`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeDaemon {
    /// In nodes of this machine's.
    Here,
    /// In nodes that are containers of the learner's Docker.
    InContainers,
}

/// What the daemon reads at start; `node-daemon` documents its own side of it.
#[derive(Debug, Serialize)]
struct Config {
    /// Hostname, and the node's name in a swarm.
    node_name: String,
    /// Address of eth0.
    advertise_addr: Ipv4Addr,
    /// Where to listen for other nodes.
    listen_addr: Ipv4Addr,
    /// Raft log, certificates, images, containers.
    state_dir: PathBuf,
    /// The Docker API's socket, as seen in the node.
    socket: PathBuf,
    /// The socket that clients outside connect to.
    listener: i32,
    /// Group below which containers get theirs, in every hierarchy at /sys/fs/cgroup; none where limits cannot be enforced.
    cgroup_parent: Option<String>,
    /// How long managers wait for their leader, in milliseconds, where that is not Docker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    election_timeout_ms: Option<u128>,
    /// Labels and generic resources.
    #[serde(flatten)]
    settings: DaemonSettings,
}

impl Daemon for NodeDaemon {
    fn engine(&self) -> &'static str {
        match self {
            Self::Here => "embedded",
            Self::InContainers => "docker",
        }
    }

    fn keeps_disks(&self) -> bool {
        *self == Self::Here
    }

    fn checkpoint(&self) -> Option<Vec<String>> {
        self.keeps_disks().then(|| ["swarmlab", "node-daemon", "--checkpoint", STATE].map(str::to_owned).into())
    }

    fn command(&self, node: &NodePlan) -> Result<Option<Start>, SandboxError> {
        let inside = Path::new(lab_sandbox::NODE_STATE);
        let config = Config {
            node_name: node.name.clone(),
            advertise_addr: node.address,
            listen_addr: Ipv4Addr::UNSPECIFIED,
            state_dir: PathBuf::from(STATE),
            socket: inside.join("docker.sock"),
            listener: daemon::LISTENER,
            // containers of Docker's see their groups, and may not make any
            cgroup_parent: (*self == Self::Here && lab_sandbox::state::privileged()).then(|| "/docker".to_owned()),
            election_timeout_ms: node.election_timeout.map(|time| time.as_millis()),
            settings: node.settings.clone(),
        };
        let config = serde_json::to_string_pretty(&config)
            .map_err(|error| SandboxError::Remote(format!("write the configuration of {}: {error}", node.name)))?;
        let argv = ["swarmlab", "node-daemon", "--config", "/dev/stdin"].map(str::to_owned).into();
        Ok(Some(Start { argv, config }))
    }
}
