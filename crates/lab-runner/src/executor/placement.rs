//! Asks the managers which node runs which tasks, so that a run can show it.

use std::collections::BTreeMap;
use std::time::Duration;

use lab_cluster::engine::{Cluster, view};

use super::convergence::{View, list, text};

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
        cluster.nodes().iter().find_map(|node| {
            let socket = cluster.socket(&node.name).ok()?;
            let get = |path: &str| view::read(&socket, path, TIMEOUT).ok();
            let view =
                View { nodes: get("/nodes")?, services: get("/services")?, tasks: get("/tasks")?, ..View::default() };
            Some(Self::of(&view))
        })
    }

    fn of(view: &View) -> Self {
        let host_names: BTreeMap<&str, &str> =
            list(&view.nodes).map(|node| (text(node, "/ID"), text(node, "/Description/Hostname"))).collect();
        let service_names: BTreeMap<&str, &str> =
            list(&view.services).map(|service| (text(service, "/ID"), text(service, "/Spec/Name"))).collect();

        let mut placement = Self::default();
        placement.nodes.extend(host_names.values().map(|name| (*name).to_owned()));
        placement.nodes.sort();
        // A node that left and joined again is listed twice.
        placement.nodes.dedup();

        for task in list(&view.tasks) {
            // A task on a lost node keeps its last reported state, so the desired state matters too.
            let is_wanted = matches!(text(task, "/DesiredState"), "ready" | "running" | "complete");
            if is_wanted
                && ON_A_NODE.contains(&text(task, "/Status/State"))
                && let Some(&service) = service_names.get(text(task, "/ServiceID"))
                && let Some(&node) = host_names.get(text(task, "/NodeID"))
            {
                *placement.services.entry(service.to_owned()).or_default().entry(node.to_owned()).or_default() += 1;
            }
        }
        placement
    }
}
