//! Rejects tasks whose node no longer meets their requirements because the node's labels, role or resources changed.
//!
//! The enforcer sets the observed state to `REJECTED` and leaves the desired state alone. The orchestrator then
//! replaces the task like any other terminated task. The enforcer ignores drained nodes, which the orchestrator
//! handles, and paused nodes, which keep their tasks.

use std::collections::BTreeSet;

use swarm_types::*;

use super::slot::is_active;
use crate::component::{Component, MAX_ACTIONS};
use crate::outdated::matches_constraints;
use crate::store::{Event, Store, StoreAction};

/// The component that evicts tasks from nodes that no longer meet the tasks' requirements.
#[derive(Debug, Default)]
pub struct ConstraintEnforcer {
    dirty: BTreeSet<NodeId>,
}

impl ConstraintEnforcer {
    /// Creates an idle enforcer.
    pub fn new() -> Self {
        Self::default()
    }
}

/// Returns the tasks that must be evicted from a node, sorted by ID.
fn misplaced<'a>(store: &'a Store, node: &'a Node) -> Vec<&'a Task> {
    let mut unreserved = node.description.as_ref().map(|description| description.resources.clone()).unwrap_or_default();
    let mut misplaced = Vec::new();

    for task in store.node_tasks(node.id) {
        if task.service_id.is_none()
            || !is_active(task)
            || task.status.state.is_terminal()
            || task.status.state < TaskState::Assigned
        {
            continue;
        }

        // Use the service's constraints, because the task's copy may be outdated. When an update changes only the
        // constraints, tasks on nodes that still match keep running with their old spec.
        let service = task.service_id.and_then(|service| store.services().get(service));
        let spec = service.map_or(&task.spec, |service| &service.spec.task);

        let reserved = task.spec.resources.as_ref().and_then(|resources| resources.reservations.clone());
        let reserved = reserved.unwrap_or_default();
        let fits = reserved.memory_bytes <= unreserved.memory_bytes.max(0)
            && reserved.nano_cpus <= unreserved.nano_cpus.max(0)
            && has_generic(&unreserved, &task.assigned_resources);
        if !fits || !matches_constraints(spec, node) {
            misplaced.push(task.as_ref());
            continue;
        }

        unreserved.memory_bytes -= reserved.memory_bytes;
        unreserved.nano_cpus -= reserved.nano_cpus;
    }
    misplaced
}

/// Returns whether a node still offers all of the generic resources assigned to a task.
fn has_generic(offered: &Resources, assigned: &[GenericResource]) -> bool {
    assigned.iter().all(|wanted| match wanted {
        GenericResource::Named { .. } => offered.generic.contains(wanted),
        GenericResource::Discrete { kind, value } => offered
            .generic
            .iter()
            .any(|offer| matches!(offer, GenericResource::Discrete { kind: k, value: v } if k == kind && v >= value)),
    })
}

impl Component for ConstraintEnforcer {
    fn name(&self) -> &'static str {
        "constraint enforcer"
    }

    fn start(&mut self, _now: Timestamp, store: &Store) {
        self.dirty = store.nodes().iter().map(|node| node.id).collect();
    }

    fn handle(&mut self, _now: Timestamp, event: &Event, _store: &Store) {
        if let Event::Updated { old: Object::Node(old), new: Object::Node(node) } = event
            && (old.spec != node.spec
                || old.role != node.role
                || old.description != node.description
                || old.status.addr != node.status.addr)
        {
            self.dirty.insert(node.id);
        }
    }

    fn tick(&mut self, _now: Timestamp, _store: &Store) {}

    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction> {
        let mut actions = Vec::new();
        while let Some(id) = self.dirty.first().copied() {
            // Skip nodes that haven't sent a description yet, because there is nothing to check against.
            if let Some(node) = store.nodes().get(id)
                && node.spec.availability == NodeAvailability::Active
                && node.description.is_some()
            {
                for task in misplaced(store, node) {
                    if actions.len() == MAX_ACTIONS {
                        return actions;
                    }

                    actions.push(reject(task, now));
                }
            }
            self.dirty.remove(&id);
        }
        actions
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        None
    }
}

fn reject(task: &Task, now: Timestamp) -> StoreAction {
    let status = TaskStatus {
        timestamp: now,
        state: TaskState::Rejected,
        message: "task rejected by constraint enforcer".to_owned(),
        err: "assigned node no longer meets constraints".to_owned(),
        ..task.status.clone()
    };
    StoreAction::SetTaskStatus { id: task.id, status }
}
