//! Finds work that goes on after the commands that started it have ended, and that may still use Docker.

use std::time::Duration;

use super::{answer_shell, outlook};
use lab_cluster::engine::{Cluster, Command, ExecOptions};
use lab_cluster::inspect::{Daemon, query};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether a node is known to have no process left over from a command, and no container with Docker's socket.
pub(crate) fn is_at_rest(cluster: &dyn Cluster, node: &str) -> bool {
    let argv = ["swarmlab", answer_shell::MODE, answer_shell::AT_REST].map(str::to_owned).into();
    let options = ExecOptions { timeout: TIMEOUT, ..ExecOptions::default() };
    if !cluster.exec(node, &Command::Argv(argv), &options).is_ok_and(|done| done.exit_code == 0 && !done.timed_out) {
        return false;
    }

    // Containers come second, because a process may start one just before it ends.
    let containers = Daemon::of(cluster, node, TIMEOUT).and_then(|daemon| daemon.read(query::RUNNING_CONTAINERS).ok());
    containers.is_some_and(|all| !all.iter().flat_map(|container| &container.mounts).any(outlook::has_docker_socket))
}
