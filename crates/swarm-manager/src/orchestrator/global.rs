//! Global services, which run one task on every eligible node.

use std::collections::BTreeSet;

use swarm_types::*;

use super::pass::Pass;
use super::restart::{has_given_up, restart_or_start, start_ready};
use super::slot::{Slot, SlotKey, must_leave, slots_of};
use super::update::{UpdateProgress, update};
use crate::outdated::matches_constraints;
use crate::store::Store;

/// Reconciles a global service's tasks with its spec.
pub(super) fn reconcile(pass: &mut Pass<'_>, service: &Service, progress: &mut Option<UpdateProgress>) {
    let slots = slots_of(pass.store, service);

    // Clear the slots on nodes that can no longer run the service.
    let mut retained: Vec<&Slot<'_>> = Vec::new();
    for slot in slots.values() {
        let SlotKey::Node(id) = slot.key else { continue };
        let node = pass.store.nodes().get(id);
        if node.is_none() {
            // The node was removed, so remove its tasks without keeping history.
            pass.desire_all(slot, DesiredState::Remove);
        } else if must_leave(node) || node.is_some_and(|node| !matches_constraints(&service.spec.task, node)) {
            pass.desire_all(slot, DesiredState::Shutdown);
        } else if slot.has_active() || has_given_up(service, slot) {
            retained.push(slot);
        }
    }

    // Advance the rolling update, except on paused nodes. If it restores the previous spec, `service` is outdated.
    let (paused, updatable): (Vec<_>, Vec<_>) = retained.iter().copied().partition(|slot| is_paused(pass.store, slot));
    let updated = update(pass, service, &updatable, progress);
    if updated.reverted {
        return;
    }

    for slot in paused {
        reconcile_paused(pass, slot);
    }

    // Restart terminated tasks in the slots that the update didn't handle.
    for slot in updatable.iter().filter(|slot| !updated.slots.contains(&slot.key)) {
        restart_or_start(pass, service, slot, |_, task| task.status.state.is_terminal());
    }

    fill_empty_nodes(pass, service, &retained);
}

fn reconcile_paused(pass: &mut Pass<'_>, slot: &Slot<'_>) {
    // A paused node gets no new tasks, so terminated tasks aren't replaced.
    for task in slot.active().filter(|task| task.status.state.is_terminal()) {
        if pass.has_room(1) {
            pass.desire(task, DesiredState::Shutdown);
        }
    }
    start_ready(pass, slot);
}

/// Creates a task on each eligible node that has no `retained` slot.
fn fill_empty_nodes(pass: &mut Pass<'_>, service: &Service, retained: &[&Slot<'_>]) {
    let served: BTreeSet<SlotKey> = retained.iter().map(|slot| slot.key).collect();
    for node in pass.store.nodes().iter() {
        let key = SlotKey::Node(node.id);
        if is_eligible(&service.spec.task, node) && !served.contains(&key) {
            let created = pass.try_create(service, key, DesiredState::Running);
            if !created {
                return;
            }
        }
    }
}

/// Returns whether a node is eligible for a new global task.
pub(super) fn is_eligible(spec: &TaskSpec, node: &Node) -> bool {
    node.spec.availability == NodeAvailability::Active
        && node.status.state == NodeState::Ready
        && matches_constraints(spec, node)
}

fn is_paused(store: &Store, slot: &Slot<'_>) -> bool {
    let SlotKey::Node(id) = slot.key else { return false };
    store.nodes().get(id).is_some_and(|node| node.spec.availability == NodeAvailability::Pause)
}
