//! Jobs, which run tasks to completion: either a fixed number of tasks or one task per node.
//!
//! Each run of a job (`job_status.iteration`) has its own tasks, and tasks from earlier runs are stopped. As in
//! SwarmKit, replicated jobs keep already terminated tasks as history, but global jobs don't. A completed task keeps
//! its slot, so a finished job has one completed task in each slot.

use std::collections::BTreeSet;

use swarm_types::*;

use super::global::is_eligible;
use super::pass::Pass;
use super::restart::{restart_or_start, should_restart};
use super::slot::{Slot, SlotKey, must_leave, slots_of};

/// Reconciles a job's tasks with its spec. At most `max_slots` tasks of a replicated job are unfinished at a time.
pub(super) fn reconcile(pass: &mut Pass<'_>, service: &Service, max_slots: u64) {
    let iteration = service.job_status.unwrap_or_default().iteration;
    let slots = slots_of(pass.store, service);
    let mut taken: BTreeSet<SlotKey> = BTreeSet::new();
    let (mut running, mut completed, mut failed) = (0u64, 0u64, 0u64);
    for slot in slots.values() {
        let (current, old): (Vec<_>, Vec<_>) =
            slot.tasks.iter().copied().partition(|task| task.job_iteration.unwrap_or_default() == iteration);
        let keeps_history = matches!(service.spec.mode, ServiceMode::ReplicatedJob { .. });
        for task in old {
            if !(keeps_history && task.status.state.is_terminal()) && pass.has_room(1) {
                pass.desire(task, DesiredState::Remove);
            }
        }
        let slot = Slot { key: slot.key, tasks: current };
        if slot.tasks.iter().any(|task| task.status.state == TaskState::Complete) {
            completed += 1;
            taken.insert(slot.key);
            continue;
        }
        if slot.active().next().is_none() && slot.newest().is_some_and(|task| !should_restart(service, &slot, task)) {
            // This slot has used up its restart attempts. The job can no longer complete, but the tasks in its other
            // slots keep running.
            failed += 1;
            taken.insert(slot.key);
            continue;
        }
        let is_lost =
            |pass: &Pass<'_>, task: &Task| task.node_id.is_some_and(|id| must_leave(pass.store.nodes().get(id)));
        running += slot.active().count() as u64;
        taken.extend(slot.active().map(|_| slot.key));
        if matches!(service.spec.mode, ServiceMode::GlobalJob) && slot.active().any(|task| is_lost(pass, task)) {
            for task in slot.active() {
                if pass.has_room(1) {
                    pass.desire(task, DesiredState::Shutdown);
                }
            }
            continue;
        }
        restart_or_start(pass, service, &slot, |pass, task| {
            task.status.state > TaskState::Complete || is_lost(pass, task)
        });
    }

    match service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            let missing = total_completions.saturating_sub(completed + failed + running);
            let count = missing.min(max_concurrent.min(max_slots).saturating_sub(running));
            // Job slots are numbered from 0, as in SwarmKit.
            let free = (0..total_completions).map(SlotKey::Number).filter(|key| !taken.contains(key));
            for key in free.take(usize::try_from(count).unwrap_or(usize::MAX)) {
                if !create(pass, service, key) {
                    return;
                }
            }
        }
        ServiceMode::GlobalJob => {
            for node in pass.store.nodes().iter() {
                let key = SlotKey::Node(node.id);
                if is_eligible(&service.spec.task, node) && !taken.contains(&key) && !create(pass, service, key) {
                    return;
                }
            }
        }
        ServiceMode::Replicated { .. } | ServiceMode::Global => {}
    }
}

fn create(pass: &mut Pass<'_>, service: &Service, key: SlotKey) -> bool {
    let has_room = pass.has_room(1);
    if has_room {
        let task = pass.new_task(service, key, DesiredState::Complete);
        pass.create(task);
    }
    has_room
}
