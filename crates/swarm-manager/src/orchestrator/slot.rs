//! Slots. A slot is a sequence of tasks that replace one another, oldest first.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::*;

use crate::store::Store;

/// Identifies a slot within a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SlotKey {
    /// A replica number.
    Number(u64),
    /// A node, for global services.
    Node(NodeId),
}

impl SlotKey {
    /// Returns the slot of a task, or `None` for a global task without a node.
    pub fn of(task: &Task, mode: &ServiceMode) -> Option<Self> {
        match mode {
            ServiceMode::Replicated { .. } | ServiceMode::ReplicatedJob { .. } => Some(Self::Number(task.slot)),
            ServiceMode::Global | ServiceMode::GlobalJob => task.node_id.map(Self::Node),
        }
    }
}

/// A slot's tasks in creation order. Includes terminated tasks, but not tasks that are marked for removal.
#[derive(Debug, Clone)]
pub(super) struct Slot<'a> {
    pub key: SlotKey,
    pub tasks: Vec<&'a Arc<Task>>,
}

impl<'a> Slot<'a> {
    /// Returns the tasks that should run or become ready.
    pub fn active(&self) -> impl Iterator<Item = &'a Arc<Task>> + '_ {
        self.tasks.iter().copied().filter(|task| is_active(task))
    }

    pub fn has_active(&self) -> bool {
        self.active().next().is_some()
    }

    pub fn newest(&self) -> Option<&'a Arc<Task>> {
        self.tasks.last().copied()
    }
}

/// Returns whether a task is meant to run.
pub(super) fn is_active(task: &Task) -> bool {
    task.desired_state < DesiredState::Shutdown
}

/// Returns all slots of a service that have a task.
pub(super) fn slots_of<'a>(store: &'a Store, service: &Service) -> BTreeMap<SlotKey, Slot<'a>> {
    let mut slots: BTreeMap<SlotKey, Slot<'a>> = BTreeMap::new();
    for task in store.service_tasks(service.id) {
        if task.desired_state == DesiredState::Remove {
            continue;
        }
        if let Some(key) = SlotKey::of(task, &service.spec.mode) {
            slots.entry(key).or_insert_with(|| Slot { key, tasks: Vec::new() }).tasks.push(task);
        }
    }
    for slot in slots.values_mut() {
        sort_by_age(&mut slot.tasks);
    }
    slots
}

/// Sorts tasks oldest first. If two tasks have the same creation time, a stopped task comes before an active task.
pub(super) fn sort_by_age(tasks: &mut [&Arc<Task>]) {
    tasks.sort_by(|a, b| {
        (a.meta.created, a.meta.created_at, a.spec_version)
            .cmp(&(b.meta.created, b.meta.created_at, b.spec_version))
            .then_with(|| b.desired_state.cmp(&a.desired_state))
            .then_with(|| a.id.cmp(&b.id))
    });
}

/// Returns whether a node is down, has left the swarm or was removed from it.
pub(super) fn is_lost(node: Option<&Arc<Node>>) -> bool {
    node.is_none_or(|node| matches!(node.status.state, NodeState::Down | NodeState::Disconnected))
}

/// Returns whether tasks must be moved off a node because the node is lost (see [`is_lost`]) or drained.
pub(super) fn must_leave(node: Option<&Arc<Node>>) -> bool {
    is_lost(node) || node.is_some_and(|node| node.spec.availability == NodeAvailability::Drain)
}

/// Returns whether a task is on a node that it must leave.
pub(super) fn must_move(store: &Store, task: &Task) -> bool {
    task.node_id.is_some_and(|id| must_leave(store.nodes().get(id)))
}
