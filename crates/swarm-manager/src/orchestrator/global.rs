//! Global services, which run one task on every eligible node.

use std::collections::BTreeSet;

use swarm_types::*;

use super::pass::Pass;
use super::restart::{restart_or_start, should_restart, start_ready};
use super::slot::{Slot, SlotKey, must_leave, slots_of};
use super::update::{UpdateProgress, update};
use crate::outdated::matches_constraints;

/// Reconciles a global service's tasks with its spec.
pub(super) fn reconcile(pass: &mut Pass<'_>, service: &Service, run: &mut Option<UpdateProgress>) {
    let slots = slots_of(pass.store, service);
    let mut retained: Vec<&Slot<'_>> = Vec::new();
    for slot in slots.values() {
        let SlotKey::Node(id) = slot.key else { continue };
        let node = pass.store.nodes().get(id);
        if node.is_none() {
            // The node was removed, so remove its tasks without keeping history.
            apply_to_all(pass, slot, DesiredState::Remove);
        } else if must_leave(node) || node.is_some_and(|node| !matches_constraints(&service.spec.task, node)) {
            apply_to_all(pass, slot, DesiredState::Shutdown);
        } else if slot.active().next().is_some()
            || slot.newest().is_some_and(|task| !should_restart(service, slot, task))
        {
            retained.push(slot);
        }
    }

    let paused = |slot: &Slot<'_>| match slot.key {
        SlotKey::Node(id) => {
            pass.store.nodes().get(id).is_some_and(|node| node.spec.availability == NodeAvailability::Pause)
        }
        SlotKey::Number(_) => false,
    };
    let (paused, updatable): (Vec<_>, Vec<_>) = retained.iter().copied().partition(|slot| paused(slot));
    let updated = update(pass, service, &updatable, run);
    if updated.reverted {
        return;
    }
    for slot in paused {
        // A paused node gets no new tasks, so terminated tasks aren't replaced.
        for task in slot.active().filter(|task| task.status.state > TaskState::Running) {
            if pass.has_room(1) {
                pass.desire(task, DesiredState::Shutdown);
            }
        }
        start_ready(pass, slot);
    }
    for slot in updatable.iter().filter(|slot| !updated.slots.contains(&slot.key)) {
        restart_or_start(pass, service, slot, |_, task| task.status.state > TaskState::Running);
    }
    let served: BTreeSet<SlotKey> = retained.iter().map(|slot| slot.key).collect();
    for node in pass.store.nodes().iter() {
        let key = SlotKey::Node(node.id);
        if is_eligible(&service.spec.task, node) && !served.contains(&key) {
            if !pass.has_room(1) {
                return;
            }
            let task = pass.new_task(service, key, DesiredState::Running);
            pass.create(task);
        }
    }
}

/// Returns whether a node is eligible for a new global task.
pub(super) fn is_eligible(spec: &TaskSpec, node: &Node) -> bool {
    node.spec.availability == NodeAvailability::Active
        && node.status.state == NodeState::Ready
        && matches_constraints(spec, node)
}

fn apply_to_all(pass: &mut Pass<'_>, slot: &Slot<'_>, desired: DesiredState) {
    for task in &slot.tasks {
        if !pass.has_room(1) {
            return;
        }
        pass.desire(task, desired);
    }
}
