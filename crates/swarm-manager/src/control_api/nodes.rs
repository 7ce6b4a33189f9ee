//! Updating and removing nodes.

use std::sync::Arc;

use swarm_types::*;

use super::error::{out_of_sequence, precondition, rpc};
use super::{ClusterView, ControlError, ControlErrorKind, Decision, cluster, lookup, validate};
use crate::store::{Store, StoreAction};

/// Returns the node with its Raft status filled in from the leader's current view.
pub(super) fn with_status(node: &Arc<Node>, view: &ClusterView) -> Arc<Node> {
    match view.managers.get(&node.id) {
        Some(status) if node.manager_status.as_ref() != Some(status) => {
            Arc::new(Node { manager_status: Some(status.clone()), ..Node::clone(node) })
        }
        _ => node.clone(),
    }
}

pub(super) fn update(
    store: &Store,
    view: &ClusterView,
    text: &str,
    version: Version,
    spec: &NodeSpec,
) -> Result<Decision, ControlError> {
    let current = lookup::node(store, text)?;
    validate::size("node spec", spec)?;
    if current.spec.desired_role == NodeRole::Manager && spec.desired_role == NodeRole::Worker {
        check_demotion(store, view, current)?;
    }
    if current.meta.version != version {
        return Err(out_of_sequence());
    }

    let node = Node { spec: spec.clone(), ..Node::clone(current) };
    Ok(Decision::done(vec![StoreAction::Update(Object::Node(Arc::new(node)))]))
}

fn check_demotion(store: &Store, view: &ClusterView, node: &Node) -> Result<(), ControlError> {
    let mut other_nodes = store.nodes().iter().filter(|other| other.id != node.id);
    if !other_nodes.any(|other| other.role == NodeRole::Manager && other.spec.desired_role == NodeRole::Manager) {
        return Err(precondition("attempting to demote the last manager of the swarm"));
    }
    if !view.managers.contains_key(&node.id) {
        return Err(rpc(ControlErrorKind::NotFound, "can't find manager in raft memberlist"));
    }

    // A majority of the remaining members must be reachable.
    let remaining = view.managers.len() - 1;
    let reachable = view
        .managers
        .iter()
        .filter(|(id, _)| **id != node.id)
        .filter(|(_, status)| status.leader || status.reachability == Reachability::Reachable)
        .count();
    if reachable < remaining / 2 + 1 {
        return Err(precondition("can't remove member from the raft: this would result in a loss of quorum"));
    }
    Ok(())
}

/// Marks a node as down immediately. Docker has no equivalent. swarmlab's labs use this to avoid waiting for the
/// heartbeat timeout when a machine is known to be off.
pub(super) fn mark_down(store: &Store, text: &str) -> Result<Decision, ControlError> {
    let node = lookup::node(store, text)?;
    let message = "heartbeat failure".to_owned();
    let status = NodeStatus { state: NodeState::Down, message, addr: node.status.addr.clone() };
    Ok(Decision::done(vec![StoreAction::SetNodeStatus { id: node.id, status }]))
}

pub(super) fn remove(
    now: Timestamp,
    store: &Store,
    view: &ClusterView,
    text: &str,
    force: bool,
) -> Result<Decision, ControlError> {
    let node = lookup::node(store, text)?;
    let id = node.id;
    if node.spec.desired_role == NodeRole::Manager && view.managers.contains_key(&id) {
        return Err(precondition(format!(
            "node {id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before \
             removal"
        )));
    }
    if !force && node.status.state == NodeState::Ready {
        return Err(precondition(format!("node {id} is not down and can't be removed")));
    }

    // Revoke the node's certificate.
    let mut cluster = Cluster::clone(cluster::stored(store)?);
    cluster::forget_expired(&mut cluster, now);
    cluster.revoked_nodes.retain(|(revoked, _)| *revoked != id);
    cluster.revoked_nodes.push((id, node.certificate.not_after));

    let mut actions = vec![StoreAction::Update(Object::Cluster(Arc::new(cluster)))];

    // The removed node will never report on its tasks again, so mark them as `ORPHANED`. Doing this in the same Raft
    // proposal as the removal ensures that no task is missed.
    for task in store.node_tasks(id).filter(|task| !task.status.state.is_terminal()) {
        let status = TaskStatus {
            timestamp: now,
            state: TaskState::Orphaned,
            message: "Task belonged to a node that has been deleted".to_owned(),
            ..TaskStatus::default()
        };
        actions.push(StoreAction::SetTaskStatus { id: task.id, status });
    }

    actions.push(StoreAction::Remove(ObjectId::Node(id)));
    Ok(Decision::done(actions))
}
