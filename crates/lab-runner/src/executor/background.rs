//! Finds work that goes on after the commands that started it have ended, and that may still use Docker.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use super::{answer_shell, outlook};
use crate::json::list;
use lab_cluster::engine::{Cluster, Command, ExecOptions, view};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns whether a node is known to have no process left over from a command, and no container with Docker's socket.
pub(crate) fn is_at_rest(cluster: &dyn Cluster, node: &str) -> bool {
    let argv = ["swarmlab", answer_shell::MODE, answer_shell::AT_REST].map(str::to_owned).into();
    let options = ExecOptions { timeout: TIMEOUT, ..ExecOptions::default() };
    if !cluster.exec(node, &Command::Argv(argv), &options).is_ok_and(|done| done.exit_code == 0 && !done.timed_out) {
        return false;
    }

    // Containers come second, because a process may start one just before it ends.
    let Ok(socket) = cluster.socket(node) else { return false };
    let Ok(containers) = view::read(&socket, "/containers/json", TIMEOUT) else { return false };
    !list(&containers).flat_map(|container| list(&container["Mounts"])).any(outlook::has_docker_socket)
}

/// Returns whether the node that this runs on has processes besides its init and its containers. Its daemon isn't visible.
pub(super) fn has_other_processes() -> io::Result<bool> {
    let own_depth = namespace_depth(Path::new("/proc/self"));
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<u32>() else { continue };

        // A process that has just ended may have left a child that this listing misses.
        let is_in_container = namespace_depth(&entry.path()) > own_depth;
        if pid != 1 && pid != std::process::id() && !is_in_container {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the number of PID namespaces that a process is in, or `None` if it has ended.
fn namespace_depth(process: &Path) -> Option<usize> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix("NSpid:"))?.split_whitespace().count())
}
