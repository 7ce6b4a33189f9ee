//! Draws the nodes with their roles and partitions, and the managers' quorum.

use crate::picture::model::{Node, NodeState, Quorum, Role};
use crate::picture::observe::{ClusterView, Refusal};
use crate::picture::spec::Layer;
use crate::picture::text::{short_id, truncated};
use lab_cluster::engine::Fault;
use lab_cluster::inspect::objects::Member;

/// The maximum number of labels shown for a node.
const MAX_LABELS: usize = 4;

/// Returns the lab's nodes, grouped by their side of the partitions.
pub fn draw(seen: &ClusterView, layers: &[Layer]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for name in &seen.nodes {
        let member = seen.member(name);
        nodes.push(Node {
            name: name.clone(),
            id: member.map(|member| short_id(&member.id)),
            role: role(seen, name),
            state: state(seen, name),
            availability: member.map(|member| member.spec.availability.clone()).filter(|value| value != "active"),
            side: side(seen, name),
            labels: member.filter(|_| layers.contains(&Layer::Labels)).map(labels).unwrap_or_default(),
        });
    }
    nodes.sort_by_key(|node| node.side);
    nodes
}

/// Counts the managers that can reach each other. Returns `None` if there is no swarm.
pub fn quorum(seen: &ClusterView, nodes: &[Node]) -> Option<Quorum> {
    let has_swarm = seen.swarm.is_some()
        || nodes.iter().any(|node| node.role.is_some())
        || seen.refusals.values().any(|refusal| *refusal != Refusal::NotInSwarm);

    let is_up = |node: &&Node| {
        matches!(node.role, Some(Role::Leader | Role::Manager)) && matches!(node.state, None | Some(NodeState::Unknown))
    };
    let up: Vec<&String> = nodes.iter().filter(is_up).map(|node| &node.name).collect();
    let peers = |node: &&String| up.iter().filter(|other| !is_cut(seen, node, other)).count();
    let reachable = up.iter().map(peers).max().unwrap_or(0);

    has_swarm.then_some(Quorum { answers: seen.swarm.is_some(), managers: seen.managers.len(), reachable })
}

fn role(seen: &ClusterView, name: &String) -> Option<Role> {
    if seen.swarm.is_some() {
        return Some(match &seen.member(name)?.manager_status {
            Some(status) if status.leader && !seen.is_off(name) => Role::Leader,
            Some(_) => Role::Manager,
            None => Role::Worker,
        });
    }

    match seen.refusals.get(name) {
        Some(Refusal::NotInSwarm) => None,
        Some(Refusal::Worker) => Some(Role::Worker),
        Some(Refusal::Locked) => Some(Role::Manager),
        Some(Refusal::NoAnswer) | None => seen.managers.contains(name).then_some(Role::Manager),
    }
}

fn state(seen: &ClusterView, name: &str) -> Option<NodeState> {
    if let Some(down) = seen.broken.nodes.iter().find(|down| down.name == name) {
        return Some(if down.paused { NodeState::Frozen } else { NodeState::Off });
    }
    if seen.refusals.get(name) == Some(&Refusal::Locked) {
        return Some(NodeState::Locked);
    }
    let Some(member) = seen.member(name) else {
        return (!seen.local.contains_key(name)).then_some(NodeState::Unknown);
    };

    let is_unreachable = member.manager_status.as_ref().is_some_and(|status| status.reachability == "unreachable");
    match member.status.state.as_str() {
        "down" => Some(NodeState::Down),
        _ if is_unreachable => Some(NodeState::Unreachable),
        "ready" => None,
        _ => Some(NodeState::Unknown),
    }
}

/// Returns the position of the first node that every partition treats like this one.
fn side(seen: &ClusterView, name: &String) -> usize {
    let is_alike = |other: &String| partitions(seen).flatten().all(|side| side.contains(name) == side.contains(other));
    seen.nodes.iter().position(is_alike).unwrap_or(0)
}

fn is_cut(seen: &ClusterView, a: &String, b: &String) -> bool {
    partitions(seen)
        .any(|[left, right]| (left.contains(a) && right.contains(b)) || (left.contains(b) && right.contains(a)))
}

fn partitions(seen: &ClusterView) -> impl Iterator<Item = [&Vec<String>; 2]> {
    seen.broken.faults.iter().filter_map(|fault| match fault {
        Fault::Partition { nodes, from } => Some([nodes, from]),
        _ => None,
    })
}

fn labels(member: &Member) -> Vec<String> {
    let all = member.spec.labels.iter().chain(&member.description.engine.labels);
    all.take(MAX_LABELS).map(|(key, value)| truncated(&format!("{key}={value}"))).collect()
}
