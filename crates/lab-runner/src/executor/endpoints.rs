//! Reads which endpoints of an overlay network a node can route traffic to. Nodes learn of them by gossip, so for a moment after a
//! boot, a service can be unreachable although all of its tasks are running.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::json::{list, text};
use lab_cluster::engine::{Cluster, api};

const TIMEOUT: Duration = Duration::from_secs(2);

/// A container that accepts connections, or a node's load balancer on the ingress network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    pub name: String,
    address: String,
}

/// Returns the endpoints that a node knows in a network, or `None` if the node isn't part of that overlay network.
pub(super) fn known_to(socket: &Path, network: &str) -> Option<BTreeSet<Endpoint>> {
    let network = api::call(socket, "GET", &format!("/networks/{network}?verbose=true"), None, TIMEOUT).ok()?;
    network["Peers"].as_array()?;

    let services = network["Services"].as_object().into_iter().flatten();
    let tasks = services.flat_map(|(_, service)| list(&service["Tasks"]));
    Some(
        tasks
            .map(|task| Endpoint { name: text(task, "/Name").into(), address: text(task, "/EndpointIP").into() })
            .collect(),
    )
}

/// Returns whether every node can route traffic to the tasks that are ready for it, in each of the node's networks.
pub(super) fn have_spread(cluster: &dyn Cluster) -> bool {
    let sockets: Vec<PathBuf> = cluster.nodes().iter().filter_map(|node| cluster.socket(&node.name).ok()).collect();
    let containers =
        sockets.iter().filter_map(|socket| api::call(socket, "GET", "/containers/json", None, TIMEOUT).ok());
    let containers: Vec<Value> = containers.collect();

    ready_tasks(containers.iter().flat_map(list)).into_iter().all(|(network, tasks)| {
        let views = Vec::from_iter(sockets.iter().filter_map(|socket| known_to(socket, network)));
        agree(&views, &tasks)
    })
}

/// Returns the names of the tasks' containers that should get traffic, by network ID.
fn ready_tasks<'c>(containers: impl Iterator<Item = &'c Value>) -> BTreeMap<&'c str, Vec<&'c str>> {
    let mut by_network = BTreeMap::<&str, Vec<&str>>::new();
    for container in containers {
        let status = text(container, "/Status");
        let is_task = !text(container, "/Labels/com.docker.swarm.task.id").is_empty();
        if !is_task || status.contains("unhealthy") || status.contains("health: starting") {
            continue;
        }

        let name = text(container, "/Names/0").trim_start_matches('/');
        for (_, network) in container["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
            by_network.entry(text(network, "/NetworkID")).or_default().push(name);
        }
    }
    by_network
}

/// Returns whether all nodes know the same endpoints, including these tasks. The tasks alone aren't enough, because a
/// reply goes to the load balancer of the node that forwarded the request.
fn agree(views: &[BTreeSet<Endpoint>], tasks: &[&str]) -> bool {
    let Some((first, others)) = views.split_first() else { return true };
    let is_known = |task: &&str| first.iter().any(|endpoint| endpoint.name == *task);
    tasks.iter().all(is_known) && others.iter().all(|other| other == first)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn view(endpoints: &[(&str, &str)]) -> BTreeSet<Endpoint> {
        endpoints.iter().map(|&(name, address)| Endpoint { name: name.into(), address: address.into() }).collect()
    }

    #[test]
    fn nodes_agree_only_if_each_knows_the_tasks_and_the_other_load_balancers() {
        let task = ("web.1", "10.0.0.5");
        let first = ("ingress-endpoint", "10.0.0.2");
        let second = ("ingress-endpoint", "10.0.0.3");
        let whole = view(&[task, first, second]);

        assert!(agree(&[whole.clone(), whole.clone()], &["web.1"]));
        assert!(!agree(&[whole.clone(), view(&[first, second])], &["web.1"]));
        assert!(!agree(&[view(&[task, first]), whole.clone()], &["web.1"]), "the task's reply would be lost");
        assert!(!agree(&[whole.clone(), whole], &["web.1", "web.2"]), "web.2 isn't announced yet");
        assert!(agree(&[], &["web.1"]), "a local network has no gossip");
    }

    #[test]
    fn only_tasks_without_a_failing_health_check_are_awaited() {
        let container = |name: &str, task: &str, status: &str| {
            json!({ "Names": [name], "Status": status, "Labels": { "com.docker.swarm.task.id": task },
                "NetworkSettings": { "Networks": { "shop": { "NetworkID": "n1" } } } })
        };
        let containers = [
            container("/plain", "t1", "Up 1 second"),
            container("/healthy", "t2", "Up 1 second (healthy)"),
            container("/starting", "t3", "Up 1 second (health: starting)"),
            container("/sick", "t4", "Up 1 second (unhealthy)"),
            container("/standalone", "", "Up 1 second"),
        ];

        assert_eq!(ready_tasks(containers.iter()), BTreeMap::from([("n1", vec!["plain", "healthy"])]));
    }
}
