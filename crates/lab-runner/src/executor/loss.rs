//! Tells the managers directly which nodes are powered off, to speed up grading and the restoring of saved clusters.
//!
//! Managers normally detect a lost node by missed heartbeats, and wait twice as long after a leader change. These waits
//! add up when the grader has 120 answers to run, and they are unnecessary because it knows which nodes are off.

use std::path::Path;
use std::time::{Duration, Instant};

use lab::{Command, LAB_NODE};

use super::Executor;
use super::convergence;
use lab_cluster::engine::FaultState;
use lab_cluster::engine::api::{self, ApiError};
use lab_cluster::inspect::Manager;
use lab_cluster::inspect::objects::Member;

/// How long to wait for the swarm to have a leader before giving up on reporting powered-off nodes.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for one Docker API request.
const API_TIMEOUT: Duration = Duration::from_secs(10);

impl Executor<'_> {
    /// When grading, marks every powered-off node as down if the command at `index` ran on the student's own machine
    /// (the `lab$` prompt), as `swarmlab fault` does. If several such commands follow each other, only the last
    /// triggers this.
    ///
    /// This does nothing if no leader can be elected or the engine can't mark nodes as down. The managers then rely on
    /// the heartbeat timeout.
    pub(super) fn report_lost_nodes_after(&self, commands: &[Command], index: usize) {
        let is_host_command = |index: usize| commands.get(index).is_some_and(|command| command.node == LAB_NODE);
        if self.is_grading() && is_host_command(index) && !is_host_command(index + 1) {
            self.report_lost_nodes();
        }
    }

    /// Marks every powered-off node as down, if the swarm has a leader or can elect one.
    pub(super) fn report_lost_nodes(&self) {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while Instant::now() < deadline {
            let Ok(broken) = self.cluster.broken() else { return };
            if broken.nodes.is_empty() && broken.stopped_daemons.is_empty() {
                return;
            }

            // Wait for a leader.
            let Some(manager) = Manager::of(self.cluster, convergence::TIMEOUT) else {
                if !convergence::can_elect(self.cluster) {
                    return;
                }
                std::thread::sleep(POLL_INTERVAL);
                continue;
            };

            let members = manager.members();
            let unnoticed = unnoticed_losses(&members, &broken);
            if unnoticed.is_empty() {
                return;
            }

            match unnoticed.iter().try_for_each(|id| report_lost(&manager.daemon.socket, id)) {
                // The next round confirms that no node is left unnoticed.
                Ok(()) => {}
                // The engine doesn't support the request.
                Err(ApiError::Refused { status: 404, .. }) => return,
                // Retry after any other error, such as one from a demoted manager.
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

/// Returns the IDs of the powered-off nodes that the managers don't list as down yet.
fn unnoticed_losses<'n>(members: &'n [Member], broken: &FaultState) -> Vec<&'n str> {
    let unnoticed = members.iter().filter(|node| broken.is_silent(node.name()) && node.status.state != "down");
    unnoticed.map(|node| node.id.as_str()).collect()
}

fn report_lost(socket: &Path, node_id: &str) -> Result<(), ApiError> {
    api::call(socket, "POST", &format!("/nodes/{node_id}/lost"), None, API_TIMEOUT).map(drop)
}
