//! Machines that a lab switches off: managers notice by heartbeats that stay out, and after a change of leaders only when twice as
//! many did. Whoever grades has 120 answers to replay, knows which machines are off, and tells them.

use std::time::{Duration, Instant};

use lab::{Command, LAB_NODE};

use super::Executor;
use super::convergence::{self, text};
use lab_cluster::engine::api::{self, ApiError};

/// The longest wait for a leader who can be told.
const LEADER: Duration = Duration::from_secs(15);
const A_MOMENT: Duration = Duration::from_millis(100);
/// Longest time for one answer of the Docker API.
const API_TIMEOUT: Duration = Duration::from_secs(10);

impl Executor<'_> {
    /// Where answers are graded, has the managers take every machine that is off for down, once the last of several commands that
    /// switch machines is through. Not where they have no leader and can choose none, nor on engines that cannot be told: there it
    /// takes its time.
    pub(super) fn tell_losses_after(&self, commands: &[Command], at: usize) {
        let of_lab = |at: usize| commands.get(at).is_some_and(|command| command.node == LAB_NODE);
        if self.grades && of_lab(at) && !of_lab(at + 1) {
            self.tell_losses();
        }
    }

    fn tell_losses(&self) {
        let end = Instant::now() + LEADER;
        while Instant::now() < end {
            let Ok(broken) = self.cluster.broken() else { return };
            if broken.nodes.is_empty() {
                return;
            }
            let Some((manager, nodes)) = convergence::nodes(self.cluster) else {
                if !convergence::can_elect(self.cluster) {
                    return;
                }
                std::thread::sleep(A_MOMENT);
                continue;
            };
            let Ok(socket) = self.cluster.socket(&manager) else { return };
            let off = |name: &str| broken.nodes.iter().any(|down| down.name == name);
            let unnoticed: Vec<&str> = convergence::list(&nodes)
                .filter(|node| off(text(node, "/Description/Hostname")) && text(node, "/Status/State") != "down")
                .map(|node| text(node, "/ID"))
                .collect();
            let told = unnoticed.iter().try_for_each(|id| {
                api::call(&socket, "POST", &format!("/nodes/{id}/lost"), None, API_TIMEOUT).map(drop)
            });
            // a manager that is demoted meanwhile is not the last word; one that does not know the request is
            if unnoticed.is_empty() || matches!(told, Err(ApiError::Refused { status: 404, .. })) {
                return;
            }
        }
    }
}
