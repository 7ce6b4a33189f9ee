//! The `embedded` engine, which runs `swarmlab node-daemon` in every node of a sandbox.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::cluster::{self, Layout};
use super::daemon::{self, Daemon, Start};
use super::{Cluster, ClusterSpec, DaemonSettings, Engine, EngineError, NodePlan, Progress};
use crate::machine;
use lab_sandbox::{SandboxError, Supervisor, container_disks};

/// The daemon's data directory in a node.
const STATE: &str = "/var/lib/swarmlab";

/// The engine that runs swarmlab's own implementation of swarm mode.
pub struct Embedded;

impl Engine for Embedded {
    fn name(&self) -> &'static str {
        "embedded"
    }

    fn lacks(&self, feature: &str) -> Option<String> {
        // The online book's kernel is built with every feature, and probing it would delay each command.
        if crate::IN_PAGE {
            let remedy = "install swarmlab to run it";
            let image = lab::required_image(feature)?;
            return Some(format!("this step needs the image {image}, which a browser can't download; {remedy}"));
        }

        if feature == "user-ids" {
            return machine::lacks_user_ids();
        }

        match lab::required_image(feature) {
            Some(image) => cache_lacks(image),
            None => machine::kernel_lacks(feature),
        }
    }

    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError> {
        spec.validate()?;
        // Without overlayfs the cluster would boot, and then every step would wait for its timeout.
        let obstacles = machine::obstacles();
        if !obstacles.is_empty() {
            return Err(cluster::refusal(obstacles));
        }

        let layout = layout(Supervisor::GUARD);
        cluster::boot(Box::new(NodeDaemon::Here), layout, spec, progress)
    }
}

/// Explains why a step can't get `image` from the cache, or returns `None` if it can.
fn cache_lacks(image: &str) -> Option<String> {
    match lab_images::uncached(&[image.to_owned()]) {
        Ok(missing) if missing.is_empty() => None,
        Ok(_) => Some(format!(
            "this step needs the image {image}; on a machine with internet access, run `swarmlab image pull {image}`"
        )),
        Err(error) => Some(format!("this step needs the image {image}, and the image cache can't be read: {error}")),
    }
}

/// Returns the sandbox layout that the node daemon needs.
pub fn layout(supervisor: Supervisor) -> Layout {
    let mut tools = cluster::tools(Path::new("swarmlab"));
    // Only this engine has a stand-in for dockerd, which would hide the real one.
    tools.push(("dockerd".into(), PathBuf::from("swarmlab")));
    Layout { data_at: PathBuf::from(STATE), tools, trusted: false, supervisor }
}

/// Starts `swarmlab node-daemon`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeDaemon {
    /// The nodes are namespaces on this machine.
    Here,
    /// The nodes are containers on the learner's Docker Engine.
    InContainers,
}

/// The daemon's configuration. The `node-daemon` crate documents how it is used.
#[derive(Debug, Serialize)]
struct Config {
    /// Hostname, and the node's name in a swarm.
    node_name: String,
    /// The address of the node's `eth0` interface.
    advertise_addr: Ipv4Addr,
    /// Where to listen for other nodes.
    listen_addr: Ipv4Addr,
    /// The directory for the Raft log, certificates, images and containers.
    state_dir: PathBuf,
    /// The Docker API's socket, as seen in the node.
    socket: PathBuf,
    /// The inherited file descriptor of the socket to which clients outside the sandbox connect.
    listener: i32,
    /// The parent cgroup for containers, which is the same in every cgroup hierarchy, or `None` if resource limits
    /// can't be enforced.
    cgroup_parent: Option<String>,
    /// The Raft election timeout in milliseconds, or `None` for Docker's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    election_timeout_ms: Option<u128>,
    /// How many containers may run at a time.
    max_containers: Option<u32>,
    /// Whether the daemon treats signals and `/etc/docker/daemon.json` as dockerd does.
    is_service: bool,
    /// How the daemon reaches registries outside the lab.
    registries: lab_images::Outside,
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

    fn shortens_elections(&self) -> bool {
        true
    }

    fn stores_disks_in(&self, disk_dir: &Path) -> bool {
        *self == Self::Here || container_disks::is_marked(disk_dir)
    }

    fn uses_image_cache(&self) -> bool {
        true
    }

    fn checkpoint(&self) -> Option<Vec<String>> {
        (*self == Self::Here).then(|| ["swarmlab", "node-daemon", "--checkpoint", STATE].map(str::to_owned).into())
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
            // Nodes that run inside Docker containers get no parent cgroup, because a container can't create cgroups.
            cgroup_parent: (*self == Self::Here).then(|| "/docker".to_owned()),
            election_timeout_ms: node.election_timeout.map(|time| time.as_millis()),
            registries: lab_images::gateway::node_setting(super::LAB_NETWORK),
            settings: node.settings.clone(),
            max_containers: node.max_containers,
            is_service: true,
        };

        let config = serde_json::to_string_pretty(&config).map_err(|error| {
            SandboxError::Remote(format!("couldn't write the daemon configuration for {}: {error}", node.name))
        })?;
        let argv = ["swarmlab", "node-daemon", "--config", "/dev/stdin"].map(str::to_owned).into();
        Ok(Some(Start { argv, config }))
    }
}
