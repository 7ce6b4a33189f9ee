//! Finds what is broken in a lab although nobody injected a fault.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lab_sandbox::disks::DiskStore;
use nix::sys::statvfs::statvfs;
use serde::Serialize;

use crate::engine::{Cluster, FaultState, api};

/// How long a daemon may take to respond. A restarted manager first waits up to 5 s for a leader.
const TIMEOUT: Duration = Duration::from_secs(8);

/// A file system with less free space counts as full. A failed write often leaves a little.
const MIN_FREE_BYTES: u128 = 1 << 20;

/// Something that is broken by accident.
#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Problem {
    /// A file system that labs use has run out of space or inodes.
    DiskFull {
        /// A directory on it.
        path: PathBuf,
    },
    /// A node is on, but its daemon doesn't respond.
    DaemonDown {
        /// The node.
        node: String,
    },
    /// A node is on, but its daemon was stopped or failed to start.
    DaemonStopped {
        /// The node.
        node: String,
    },
    /// An error has stopped a node's part in the swarm.
    SwarmError {
        /// The node.
        node: String,
        /// The error, as in `docker info`.
        error: String,
    },
}

/// Returns a cluster's problems. The nodes that `injected` lists as down are left out.
pub fn find(cluster: &dyn Cluster, injected: &FaultState) -> Vec<Problem> {
    let up = cluster.nodes().iter().filter(|node| !injected.is_silent(&node.name));
    let mut problems = Vec::from_iter(full_disk());
    problems.extend(injected.stopped_daemons.iter().map(|node| Problem::DaemonStopped { node: node.clone() }));

    // Ask all nodes concurrently, so that the timeouts of unresponsive daemons don't add up.
    std::thread::scope(|scope| {
        let requests: Vec<_> = up.map(|node| scope.spawn(move || of_node(cluster, &node.name))).collect();
        for request in requests {
            problems.extend(request.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
    });
    problems
}

/// Checks the file systems that hold this user's labs.
pub fn full_disk() -> Option<Problem> {
    let disks = DiskStore::open().ok()?.path().to_owned();
    let runtime = lab_sandbox::state::base_dir().ok()?;
    [disks, runtime].into_iter().find(|path| is_full(path)).map(|path| Problem::DiskFull { path })
}

fn is_full(path: &Path) -> bool {
    // The directory may not exist yet.
    let Some(disk) = path.ancestors().find_map(|dir| statvfs(dir).ok()) else { return false };
    let free_bytes = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());

    // A total of zero means that there is no fixed limit.
    (disk.blocks() > 0 && free_bytes < MIN_FREE_BYTES) || (disk.files() > 0 && disk.files_available() == 0)
}

fn of_node(cluster: &dyn Cluster, node: &str) -> Option<Problem> {
    // Some engines start no daemon.
    cluster.daemon_log(node).ok()??;
    let socket = cluster.socket(node).ok()?;
    let node = node.to_owned();

    let Ok(info) = api::call(&socket, "GET", "/info", None, TIMEOUT) else { return Some(Problem::DaemonDown { node }) };
    let error = info["Swarm"]["Error"].as_str()?.to_owned();
    (info["Swarm"]["LocalNodeState"] == "error").then_some(Problem::SwarmError { node, error })
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DiskFull { path } => write!(f, "the disk that holds {} is full; free some space", path.display()),
            Self::DaemonDown { node } => write!(
                f,
                "{node}: the daemon isn't responding; see `swarmlab logs {node}` (in a playground, add --cluster NAME)"
            ),
            Self::DaemonStopped { node } => {
                write!(f, "{node}: Docker isn't running; see `systemctl status docker` there")
            }
            Self::SwarmError { node, error } => write!(f, "{node}: {error}"),
        }
    }
}
