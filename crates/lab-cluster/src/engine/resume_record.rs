//! State that is needed to resume a lab but isn't stored on its nodes' disks: the injected faults, the standalone
//! containers that were running, and the managers' unlock keys. The state is written not only by `swarmlab stop` but also at
//! boot and after every fault, because the machine can lose power at any time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Cluster, EngineError, FaultState, NodePlan, api};
use lab_sandbox::service::{Job, Request, Unit};
use lab_sandbox::{Sandbox, SandboxError, state};
use versioned_file::{self, FileFormat, FormatError};

/// The timeout for one API request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The format of the file. Its version also covers the layout of the directory that contains the file.
const FORMAT: FileFormat = FileFormat { name: "the lab's resume record", version: 1, max_bytes: 4 << 20 };

/// The contents of the file [`state::KEPT`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ResumeRecord {
    #[serde(default = "versioned_file::first_version")]
    format_version: u32,
    /// The engine that wrote the disks, or `None` for a lab saved by swarmlab 0.1.0, which didn't record the engine.
    #[serde(default)]
    pub engine: Option<String>,
    /// Whether the lab was running when this state was saved. If a lab is no longer running but this field is `true`,
    /// the lab ended without `swarmlab stop`.
    #[serde(default)]
    pub running: bool,
    /// The nodes of a playground, or `None` for a lab.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub playground: Option<Vec<NodePlan>>,
    /// The standalone containers that were running at `swarmlab stop`, by node. Task containers aren't listed, because
    /// the managers replace them.
    containers: BTreeMap<String, Vec<String>>,
    /// Network faults, nodes that were off or paused, stopped daemons and small disks.
    broken: FaultState,
    /// The unlock key of each manager that had autolock on and was unlocked. Only a stopped lab or a snapshot has these.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    unlock_keys: BTreeMap<String, String>,
}

impl ResumeRecord {
    /// Returns the state to save for a cluster that keeps running.
    pub fn while_running(cluster: &dyn Cluster, is_playground: bool) -> Self {
        Self {
            format_version: FORMAT.version,
            engine: Some(cluster.engine().to_owned()),
            running: true,
            playground: is_playground.then(|| cluster.nodes().to_vec()),
            containers: BTreeMap::new(),
            broken: cluster.broken().unwrap_or_default(),
            unlock_keys: BTreeMap::new(),
        }
    }

    /// Completes the state of a cluster that is about to be stopped.
    pub fn at_stop(self, cluster: &dyn Cluster) -> Self {
        Self { running: false, containers: self.standalone(cluster, "/containers/json"), ..self }.with_keys(cluster)
    }

    /// Asks each node to keep its events, in which some checks find a forbidden shortcut. Docker Engine can't, and a playground's
    /// may quote real secrets.
    pub fn keep_events(&self, cluster: &dyn Cluster) {
        for node in self.up(cluster).filter(|_| self.playground.is_none()) {
            let _ = call(cluster, node, "POST", "/events/keep");
        }
    }

    /// Adds the unlock keys, without which all managers would boot locked and none could show the key. A playground may have
    /// real secrets, so its keys are never stored.
    pub fn with_keys(self, cluster: &dyn Cluster) -> Self {
        if self.playground.is_some() {
            return self;
        }

        let keys = self.up(cluster).filter_map(|node| Some((node.to_owned(), unlock_key(cluster, node)?)));
        Self { unlock_keys: keys.collect(), ..self }
    }

    /// Reads the state in a lab's disk directory; `None` if there is none.
    pub fn read(dir: &Path) -> Result<Option<Self>, FormatError> {
        FORMAT.read(&dir.join(state::KEPT))
    }

    /// Writes the state to a lab's disk directory. Once this file exists, the disks are kept when the sandbox exits.
    pub fn write(&self, dir: &Path) -> Result<(), EngineError> {
        let path = dir.join(state::KEPT);
        let what = format!("save the lab's state to {}", path.display());
        Ok(versioned_file::write(&path, self).map_err(|source| SandboxError::Io { what, source })?)
    }

    /// Restores the small disks, network faults, stopped daemons and nodes that were off. This happens before any daemon
    /// has started, so that the swarm never sees the cluster without its faults. Returns the nodes that were powered off.
    pub fn break_early(&self, sandbox: &Sandbox) -> Result<Vec<String>, SandboxError> {
        for (node, bytes) in &self.broken.small_disks {
            sandbox.kill_node(node)?;
            sandbox.limit_disk(node, *bytes)?;
            sandbox.start_node(node)?;
        }
        for node in &self.broken.stopped_daemons {
            sandbox.ask_service(node, Request::Run(Job::Stop, Unit::Socket))?;
        }

        for error in self.broken.faults.iter().filter_map(|fault| sandbox.fault(fault).err()) {
            eprintln!("couldn't restore a simulated fault that was active when the lab stopped: {error}");
        }

        let off: Vec<String> =
            self.broken.nodes.iter().filter(|down| !down.paused).map(|down| down.name.clone()).collect();
        off.iter().try_for_each(|node| sandbox.kill_node(node)).map(|()| off)
    }

    /// Unlocks the managers, restarts the saved containers and pauses the nodes that were paused. If one of these
    /// steps fails, the error is printed and the remaining steps still run.
    pub fn restore(&self, cluster: &dyn Cluster) {
        // Each request waits for a leader, whose election needs the other managers.
        std::thread::scope(|scope| {
            for (node, key) in &self.unlock_keys {
                scope.spawn(move || unlock(cluster, node, key));
            }
        });

        let containers = if self.running { self.interrupted(cluster) } else { self.containers.clone() };
        for (node, ids) in &containers {
            for id in ids {
                if let Err(why) = call(cluster, node, "POST", &format!("/containers/{id}/start")) {
                    eprintln!("{node}: couldn't restart the container {}: {why}", id.get(..12).unwrap_or(id));
                }
            }
        }

        let paused = self.broken.nodes.iter().filter(|down| down.paused);
        for error in paused.filter_map(|down| cluster.pause_node(&down.name).err()) {
            eprintln!("couldn't restore a simulated fault that was active when the lab stopped: {error}");
        }
    }

    /// Returns the standalone containers that were running when the lab lost power. When a daemon starts, it marks such
    /// containers as exited and uses the current time as their exit time. This function therefore selects the
    /// containers whose exit time is at or after the start of the boot.
    fn interrupted(&self, cluster: &dyn Cluster) -> BTreeMap<String, Vec<String>> {
        let booted = cluster.boot_period().start;
        let mut containers = self.standalone(cluster, "/containers/json?all=1");
        for (node, ids) in &mut containers {
            ids.retain(|id| {
                let details = call(cluster, node, "GET", &format!("/containers/{id}/json")).unwrap_or_default();
                let exited = details["State"]["FinishedAt"].as_str().and_then(|time| time.parse::<Timestamp>().ok());
                details["State"]["Status"] == "exited" && exited.is_some_and(|time| time >= booted)
            });
        }
        containers
    }

    /// Sends a container list request for `path` to each node and returns the IDs of the containers that don't belong
    /// to swarm tasks. Nodes that are down or don't respond are skipped.
    fn standalone(&self, cluster: &dyn Cluster, path: &str) -> BTreeMap<String, Vec<String>> {
        let of_node = |node: &str| {
            let list = call(cluster, node, "GET", path).ok()?;
            let containers =
                list.as_array()?.iter().filter(|container| container["Labels"]["com.docker.swarm.task.id"].is_null());
            let ids: Vec<String> =
                containers.filter_map(|container| Some(container["Id"].as_str()?.to_owned())).collect();
            (!ids.is_empty()).then(|| (node.to_owned(), ids))
        };
        self.up(cluster).filter_map(of_node).collect()
    }

    /// Returns the nodes whose daemon can answer.
    fn up<'c>(&self, cluster: &'c dyn Cluster) -> impl Iterator<Item = &'c str> {
        let nodes = cluster.nodes().iter().map(|node| node.name.as_str());
        nodes.filter(|node| !self.broken.is_silent(node))
    }
}

/// Returns the unlock key if this node is an unlocked manager with autolock, and has a leader to ask.
fn unlock_key(cluster: &dyn Cluster, node: &str) -> Option<String> {
    // Without a leader, the request for the key would take seconds to fail.
    let swarm = &call(cluster, node, "GET", "/info").ok()?["Swarm"];
    if swarm["Cluster"]["Spec"]["EncryptionConfig"]["AutoLockManagers"] != true || swarm["Error"] != "" {
        return None;
    }

    let reply = call(cluster, node, "GET", "/swarm/unlockkey").ok()?;
    reply["UnlockKey"].as_str().map(str::to_owned)
}

fn unlock(cluster: &dyn Cluster, node: &str, key: &str) {
    if let Err(why) = send(cluster, node, "POST", "/swarm/unlock", Some(&json!({ "UnlockKey": key }))) {
        eprintln!("{node}: couldn't unlock the manager: {why}");
    }
}

/// An error from a request to a node's Docker API.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Api(#[from] api::ApiError),
}

fn call(cluster: &dyn Cluster, node: &str, method: &str, path: &str) -> Result<Value, CallError> {
    send(cluster, node, method, path, None)
}

fn send(cluster: &dyn Cluster, node: &str, method: &str, path: &str, body: Option<&Value>) -> Result<Value, CallError> {
    let socket = cluster.socket(node)?;
    Ok(api::call(&socket, method, path, body, TIMEOUT)?)
}
