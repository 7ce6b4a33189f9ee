//! Reads which endpoints of an overlay network a node can route traffic to. Nodes learn of them by gossip, so for a moment after a
//! boot, a service can be unreachable although all of its tasks are running.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use lab_cluster::engine::Cluster;
use lab_cluster::inspect::objects::Container;
use lab_cluster::inspect::{Daemon, query};

const TIMEOUT: Duration = Duration::from_secs(2);

/// A container that accepts connections, or a node's load balancer on the ingress network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    pub name: String,
    address: String,
}

/// Returns the endpoints that a node knows in a network, or `None` if the node isn't part of that overlay network.
pub(super) fn known_to(daemon: &Daemon, network: &str) -> Option<BTreeSet<Endpoint>> {
    let network = daemon.network(network).ok().filter(|network| network.peers.is_some())?;
    let tasks = network.services.into_values().flat_map(|service| service.tasks);
    Some(tasks.map(|task| Endpoint { name: task.name, address: task.address }).collect())
}

/// Returns whether every node can route traffic to the tasks that are ready for it, in each of the node's networks.
pub(super) fn have_spread(cluster: &dyn Cluster) -> bool {
    let daemons = Daemon::all(cluster, TIMEOUT);
    let containers = daemons.iter().flat_map(|daemon| daemon.read(query::RUNNING_CONTAINERS).unwrap_or_default());
    let containers: Vec<Container> = containers.collect();

    ready_tasks(&containers).into_iter().all(|(network, tasks)| {
        let views = Vec::from_iter(daemons.iter().filter_map(|daemon| known_to(daemon, network)));
        agree(&views, &tasks)
    })
}

/// Returns the names of the tasks' containers that should get traffic, by network ID.
fn ready_tasks(containers: &[Container]) -> BTreeMap<&str, Vec<&str>> {
    let mut by_network = BTreeMap::<&str, Vec<&str>>::new();
    for container in containers {
        let status = &container.status;
        if container.task().is_none() || status.contains("unhealthy") || status.contains("health: starting") {
            continue;
        }

        for endpoint in container.network_settings.networks.values() {
            by_network.entry(&endpoint.network).or_default().push(container.name());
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
    #![allow(clippy::unwrap_used)]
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
            let task = Some(task).filter(|task| !task.is_empty());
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
        let containers = query::CONTAINERS.parse(&containers.into()).unwrap();

        assert_eq!(ready_tasks(&containers), BTreeMap::from([("n1", vec!["plain", "healthy"])]));
    }
}
