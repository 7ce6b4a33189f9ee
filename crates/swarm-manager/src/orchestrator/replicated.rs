//! Replicated services. Each replica is a numbered slot that holds a task and that task's predecessors.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

use super::pass::Pass;
use super::restart::{restart_or_start, should_restart};
use super::slot::{Slot, SlotKey, must_leave, slots_of};
use super::update::{UpdateProgress, update};

/// Reconciles a replicated service's tasks with its spec. Adds no slots beyond `max_slots`.
pub(super) fn reconcile(
    pass: &mut Pass<'_>,
    service: &Service,
    replicas: u64,
    max_slots: u64,
    run: &mut Option<UpdateProgress>,
) {
    let slots = slots_of(pass.store, service);
    let (mut used, dead): (Vec<_>, Vec<_>) = slots.values().partition(|slot| is_used(service, slot));

    let (count, wanted) = (used.len(), usize::try_from(replicas).unwrap_or(usize::MAX));
    if count > wanted {
        sort_to_keep(&mut used);
        for slot in used.drain(wanted..) {
            remove(pass, slot);
        }
    }
    // Choose the slot numbers for new replicas before cleaning up unused slots. An unused slot that is chosen again
    // then keeps its task history.
    let allowed = usize::try_from(replicas.min(max_slots)).unwrap_or(usize::MAX);
    let added = free_numbers(&used, allowed.saturating_sub(count));
    for slot in dead {
        if !added.contains(&slot.key) {
            remove(pass, slot);
        }
    }
    let updated = update(pass, service, &used, run);
    if updated.reverted {
        return;
    }
    for slot in &used {
        if updated.slots.contains(&slot.key) {
            continue;
        }
        restart_or_start(pass, service, slot, |pass, task| {
            task.status.state > TaskState::Running
                || task.node_id.is_some_and(|id| must_leave(pass.store.nodes().get(id)))
        });
    }
    // Record whether all of the actions so far fit in the proposal. If they did, the only work left is to create tasks
    // for the new slots.
    let only_new = !pass.truncated;
    let mut added = added.into_iter();
    while let Some(key) = added.next() {
        if !pass.has_room(1) {
            pass.unfilled = if only_new { std::iter::once(key).chain(added).collect() } else { Vec::new() };
            return;
        }
        let task = pass.new_task(service, key, DesiredState::Running);
        pass.create(task);
    }
}

/// Returns whether a slot counts toward the service's replicas. A slot counts if it has an active task, or if its last
/// task terminated and the restart policy forbids a replacement. During a rollback, only slots with an active task
/// count, so that the rollback creates new tasks in the other slots.
pub(super) fn is_used(service: &Service, slot: &Slot<'_>) -> bool {
    if slot.active().next().is_some() {
        return true;
    }
    let rolling_back =
        service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::RollbackStarted);
    !rolling_back && slot.newest().is_some_and(|task| !should_restart(service, slot, task))
}

/// Returns the lowest free slot numbers, starting at 1.
fn free_numbers(used: &[&Slot<'_>], count: usize) -> BTreeSet<SlotKey> {
    let taken: BTreeSet<SlotKey> = used.iter().map(|slot| slot.key).collect();
    (1..).map(SlotKey::Number).filter(|key| !taken.contains(key)).take(count).collect()
}

/// Sorts slots for scaling down, with the slots to keep first. To keep the remaining tasks spread out, every node's
/// first slot comes before any node's second slot. Ties go to slots with a running task, and then to lower slot
/// numbers.
fn sort_to_keep(slots: &mut Vec<&Slot<'_>>) {
    let runs = |slot: &Slot<'_>| slot.active().any(|task| task.status.state == TaskState::Running);
    slots.sort_by_key(|slot| (!runs(slot), slot.key));
    let mut on_node: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut ranked: Vec<(usize, &Slot<'_>)> = slots
        .iter()
        .map(|slot| {
            let mut active = slot.active();
            let node = match (active.next(), active.next()) {
                (Some(task), None) => task.node_id,
                _ => None,
            };
            let rank = node.map_or(usize::MAX, |node| {
                let nth = on_node.entry(node).or_default();
                *nth += 1;
                *nth
            });
            (rank, *slot)
        })
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    *slots = ranked.into_iter().map(|(_, slot)| slot).collect();
}

fn remove(pass: &mut Pass<'_>, slot: &Slot<'_>) {
    for task in &slot.tasks {
        if !pass.has_room(1) {
            return;
        }
        pass.desire(task, DesiredState::Remove);
    }
}
