//! Replicated services. Each replica is a numbered slot that holds a task and that task's predecessors.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

use super::pass::Pass;
use super::restart::{has_given_up, restart_or_start};
use super::slot::{Slot, SlotKey, must_move, slots_of};
use super::update::{UpdateProgress, is_rolling_back, update};

/// Reconciles a replicated service's tasks with its spec. Adds no slots beyond `max_slots`.
pub(super) fn reconcile(
    pass: &mut Pass<'_>,
    service: &Service,
    replicas: u64,
    max_slots: u64,
    progress: &mut Option<UpdateProgress>,
) {
    let slots = slots_of(pass.store, service);
    let (mut used, unused): (Vec<_>, Vec<_>) = slots.values().partition(|slot| is_used(service, slot));

    // Scale down.
    let current_replicas = used.len();
    let wanted = usize::try_from(replicas).unwrap_or(usize::MAX);
    if current_replicas > wanted {
        sort_to_keep(&mut used);
        for slot in used.drain(wanted..) {
            pass.desire_all(slot, DesiredState::Remove);
        }
    }

    // Choose the slot numbers for new replicas before cleaning up unused slots. An unused slot that is chosen again
    // then keeps its task history.
    let allowed = usize::try_from(replicas.min(max_slots)).unwrap_or(usize::MAX);
    let new_slots = free_numbers(&used, allowed.saturating_sub(current_replicas));
    for slot in unused {
        if !new_slots.contains(&slot.key) {
            pass.desire_all(slot, DesiredState::Remove);
        }
    }

    // Replace outdated tasks, and then tasks that ended or lost their node.
    let updated = update(pass, service, &used, progress);
    if updated.reverted {
        return;
    }
    for slot in &used {
        if updated.slots.contains(&slot.key) {
            continue;
        }
        restart_or_start(pass, service, slot, |pass, task| {
            task.status.state.is_terminal() || must_move(pass.store, task)
        });
    }

    fill_slots(pass, service, new_slots);
}

/// Creates a task in each new slot. If the proposal fills up and no other work is left, records the remaining slots in
/// `pass.unfilled`.
fn fill_slots(pass: &mut Pass<'_>, service: &Service, slots: BTreeSet<SlotKey>) {
    let other_work_left = pass.truncated;
    let mut slots = slots.into_iter();
    while let Some(key) = slots.next() {
        if !pass.try_create(service, key, DesiredState::Running) {
            pass.unfilled = if other_work_left { Vec::new() } else { std::iter::once(key).chain(slots).collect() };
            return;
        }
    }
}

/// Returns whether a slot counts toward the service's replicas. A slot counts if it has an active task, or if its last
/// task terminated and the restart policy forbids a replacement. During a rollback, only slots with an active task
/// count, so that the rollback creates new tasks in the other slots.
pub(super) fn is_used(service: &Service, slot: &Slot<'_>) -> bool {
    if slot.has_active() {
        return true;
    }
    !is_rolling_back(service) && has_given_up(service, slot)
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

    // A slot's rank is its position among the slots on its node. Slots without a definite node come last.
    let mut on_node: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut ranked = Vec::with_capacity(slots.len());
    for slot in slots.iter().copied() {
        let rank = match node_of(slot) {
            Some(node) => *on_node.entry(node).and_modify(|count| *count += 1).or_insert(1),
            None => usize::MAX,
        };
        ranked.push((rank, slot));
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    *slots = ranked.into_iter().map(|(_, slot)| slot).collect();
}

/// Returns the node of the slot's active task, if there is exactly one such task.
fn node_of(slot: &Slot<'_>) -> Option<NodeId> {
    let mut active = slot.active();
    match (active.next(), active.next()) {
        (Some(task), None) => task.node_id,
        _ => None,
    }
}
