//! Asks the managers which node runs which tasks, so that a run can show it.

use std::collections::BTreeMap;
use std::time::Duration;

use lab_cluster::engine::Cluster;
use lab_cluster::inspect::Swarm;

/// A manager without a quorum takes seconds to refuse a request, and a display isn't worth delaying the next step.
const TIMEOUT: Duration = Duration::from_millis(400);

/// The states of a task that has a node and hasn't exited. Counting only running tasks would show a detached command's
/// effect a step too late.
const ON_A_NODE: [&str; 6] = ["assigned", "accepted", "preparing", "ready", "starting", "running"];

/// Where a swarm's tasks are running, according to its managers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// The nodes' host names, in the order in which to show them.
    pub nodes: Vec<String>,
    /// The number of running or starting tasks by service name and then by host name. Zeros are left out.
    pub services: BTreeMap<String, BTreeMap<String, usize>>,
}

impl Placement {
    /// Returns the placement, or `None` if no manager answers promptly.
    pub(super) fn observe(cluster: &dyn Cluster) -> Option<Self> {
        Swarm::of(cluster, TIMEOUT).map(|swarm| Self::of(&swarm))
    }

    fn of(swarm: &Swarm) -> Self {
        let host_names: BTreeMap<&str, &str> = swarm.members.iter().map(|node| (&*node.id, node.name())).collect();

        let mut placement = Self::default();
        placement.nodes.extend(host_names.values().map(|name| (*name).to_owned()));
        placement.nodes.sort();
        // A node that left and joined again is listed twice.
        placement.nodes.dedup();

        for task in &swarm.tasks {
            // A task on a lost node keeps its last reported state, so the desired state matters too.
            let is_wanted = matches!(&*task.desired_state, "ready" | "running" | "complete");
            if is_wanted
                && ON_A_NODE.contains(&&*task.status.state)
                && let Some(service) = swarm.service_of(task)
                && let Some(&node) = host_names.get(&*task.node)
            {
                *placement
                    .services
                    .entry(service.spec.name.clone())
                    .or_default()
                    .entry(node.to_owned())
                    .or_default() += 1;
            }
        }
        placement
    }
}
