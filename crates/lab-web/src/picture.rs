//! Builds the data for the page's cluster diagram: the nodes and what runs on each. Only [`query`] queries the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use lab_cluster::engine::{Cluster, FaultState, NodePlan, api};
use lab_runner::executor::convergence::{View, list, text};

/// The maximum number of tasks drawn per node. The rest are shown as a count.
const MAX_TASKS_DRAWN: usize = 60;
/// The timeout for listing one node's containers.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Queries the cluster and returns the current diagram.
pub fn query(cluster: &dyn Cluster) -> Value {
    let broken = cluster.broken().unwrap_or_default();
    match View::of_any(cluster) {
        Some(view) => draw(cluster.nodes(), &view, &BTreeMap::new(), &broken),
        // There is no swarm or no manager responds, so ask each engine for its containers.
        None => {
            let plain = |node: &NodePlan| Some((node.name.clone(), containers(cluster, &node.name, &broken)?));
            let plain = cluster.nodes().iter().filter_map(plain).collect();
            draw(cluster.nodes(), &View::default(), &plain, &broken)
        }
    }
}

/// Returns the names of a node's containers.
fn containers(cluster: &dyn Cluster, node: &str, broken: &FaultState) -> Option<Vec<String>> {
    if broken.nodes.iter().any(|down| down.name == node) {
        return None;
    }
    let list = api::call(&cluster.socket(node).ok()?, "GET", "/containers/json", None, TIMEOUT).ok()?;
    let name = |item: &Value| Some(item["Names"][0].as_str()?.trim_start_matches('/').to_owned());
    Some(list.as_array()?.iter().filter_map(name).collect())
}

/// Builds the diagram from the lab's `nodes` and a manager's `view` of the swarm. `containers` lists the containers of
/// a node that isn't in that view.
fn draw(nodes: &[NodePlan], view: &View, containers: &BTreeMap<String, Vec<String>>, broken: &FaultState) -> Value {
    let members: Vec<&Value> = list(&view.nodes).collect();
    let drawn: Vec<Value> = nodes
        .iter()
        .map(|node| {
            // A node that left and rejoined is listed twice. Prefer the ready entry, or else the last one.
            let entries = || members.iter().filter(|member| text(member, "/Description/Hostname") == node.name);
            let member =
                entries().find(|member| text(member, "/Status/State") == "ready").or_else(|| entries().next_back());
            let tasks = member.map_or_else(
                || containers.get(&node.name).into_iter().flatten().map(|name| json!({ "name": name })).collect(),
                |member| tasks(view, text(member, "/ID")),
            );
            let more = tasks.len().saturating_sub(MAX_TASKS_DRAWN);
            let tasks: Vec<Value> = tasks.into_iter().take(MAX_TASKS_DRAWN).collect();
            let state = state(node, member.copied(), broken);
            json!({ "name": node.name, "role": role(member.copied()), "state": state, "tasks": tasks, "more": more })
        })
        .collect();
    let services: Vec<&str> = list(&view.services).map(|item| text(item, "/Spec/Name")).collect();
    json!({ "nodes": drawn, "services": services, "faults": broken.faults.iter().map(ToString::to_string).collect::<Vec<_>>() })
}

/// Returns `leader`, `manager` or `worker`, or an empty string outside a swarm.
fn role(member: Option<&Value>) -> &str {
    match member {
        Some(member) if member.pointer("/ManagerStatus/Leader") == Some(&true.into()) => "leader",
        Some(member) => text(member, "/Spec/Role"),
        None => "",
    }
}

/// Returns a short label that says why a node accepts no new tasks, or an empty string if the node is healthy.
fn state<'v>(node: &NodePlan, member: Option<&'v Value>, broken: &FaultState) -> &'v str {
    match broken.nodes.iter().find(|down| down.name == node.name) {
        Some(down) if down.paused => return "frozen",
        Some(_) => return "switched off",
        None => {}
    }
    let Some(member) = member else { return "" };
    match (text(member, "/Status/State"), text(member, "/Spec/Availability")) {
        ("ready", "active") => "",
        ("ready", availability) => availability,
        (state, _) => state,
    }
}

/// Returns the tasks that should run on a node or are still running there.
fn tasks(view: &View, node: &str) -> Vec<Value> {
    let names: BTreeMap<&str, &str> =
        list(&view.services).map(|item| (text(item, "/ID"), text(item, "/Spec/Name"))).collect();
    let is_live = |task: &&&Value| {
        matches!(text(task, "/DesiredState"), "running" | "ready") || text(task, "/Status/State") == "running"
    };
    let node_tasks = list(&view.tasks).filter(|task| text(task, "/NodeID") == node);
    let mut found: Vec<(String, u64, Value)> = node_tasks
        .filter(|task| is_live(&task))
        .filter_map(|task| {
            let service = names.get(text(task, "/ServiceID"))?;
            // A global service has one task per node and no slots.
            let slot = task["Slot"].as_u64().unwrap_or(0);
            let name = if slot == 0 { (*service).to_owned() } else { format!("{service}.{slot}") };
            let state = text(task, "/Status/State");
            Some(((*service).to_owned(), slot, json!({ "name": name, "service": service, "state": state })))
        })
        .collect();
    found.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    found.into_iter().map(|(.., task)| task).collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use lab_cluster::engine::{DaemonSettings, DownNode, Role};

    fn node(name: &str) -> NodePlan {
        let role = if name.starts_with('m') { Role::Manager } else { Role::Worker };
        NodePlan {
            name: name.into(),
            role,
            address: Ipv4Addr::LOCALHOST,
            settings: DaemonSettings::default(),
            election_timeout: None,
        }
    }

    #[test]
    fn each_node_has_its_tasks_and_says_what_is_wrong_with_it() {
        let member = |id: &str, name: &str, state: &str, available: &str| {
            json!({ "ID": id, "Description": { "Hostname": name }, "Status": { "State": state },
                    "Spec": { "Role": "worker", "Availability": available } })
        };
        let task = |service: &str, slot: u64, node: &str, desired: &str, state: &str| json!({ "ServiceID": service, "Slot": slot, "NodeID": node, "DesiredState": desired, "Status": { "State": state } });
        let mut first = member("m", "manager1", "ready", "active");
        first["ManagerStatus"] = json!({ "Leader": true });
        let view = View {
            nodes: json!([
                first,
                member("old", "worker1", "down", "active"),
                member("new", "worker1", "ready", "drain")
            ]),
            services: json!([{ "ID": "s", "Spec": { "Name": "web" } }]),
            tasks: json!([
                task("s", 10, "m", "running", "running"),
                task("s", 2, "m", "running", "starting"),
                task("s", 2, "m", "shutdown", "failed"),
                task("s", 3, "new", "shutdown", "running"),
            ]),
        };
        let broken =
            FaultState { nodes: vec![DownNode { name: "worker2".into(), paused: true }], ..FaultState::default() };
        let nodes = [node("manager1"), node("worker1"), node("worker2")];
        let drawn = draw(&nodes, &view, &BTreeMap::new(), &broken);
        let names =
            |at: usize| -> Vec<&str> { list(&drawn["nodes"][at]["tasks"]).map(|task| text(task, "/name")).collect() };
        assert_eq!((&drawn["nodes"][0]["role"], names(0)), (&json!("leader"), vec!["web.2", "web.10"]));
        assert_eq!((&drawn["nodes"][1]["state"], names(1)), (&json!("drain"), vec!["web.3"]));
        assert_eq!(drawn["nodes"][2]["state"], "frozen");
    }

    #[test]
    fn without_a_swarm_each_engine_shows_its_own_containers() {
        let plain = BTreeMap::from([("manager1".to_owned(), vec!["web".to_owned()])]);
        let drawn = draw(&[node("manager1")], &View::default(), &plain, &FaultState::default());
        let tasks = json!([{ "name": "web" }]);
        assert_eq!(
            drawn["nodes"][0],
            json!({ "name": "manager1", "role": "", "state": "", "tasks": tasks, "more": 0 })
        );
    }
}
