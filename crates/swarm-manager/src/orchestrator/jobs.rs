//! Jobs, which run tasks to completion: either a fixed number of tasks or one task per node.
//!
//! Each run of a job (`job_status.iteration`) has its own tasks, and tasks from earlier runs are stopped. As in
//! SwarmKit, replicated jobs keep already terminated tasks as history, but global jobs don't. A completed task keeps
//! its slot, so a finished job has one completed task in each slot.

use std::collections::BTreeSet;

use swarm_types::*;

use super::global::is_eligible;
use super::pass::Pass;
use super::restart::{has_given_up, restart_or_start};
use super::slot::{Slot, SlotKey, must_move, slots_of};

/// The progress of a job's current run.
#[derive(Default)]
struct Progress {
    /// The slots that need no new task.
    taken: BTreeSet<SlotKey>,
    /// The number of active tasks.
    running: u64,
    /// The number of slots that completed or used up their restart attempts.
    finished: u64,
}

/// Reconciles a job's tasks with its spec. At most `max_slots` tasks of a replicated job are unfinished at a time.
pub(super) fn reconcile(pass: &mut Pass<'_>, service: &Service, max_slots: u64) {
    let mut progress = Progress::default();
    for slot in slots_of(pass.store, service).values() {
        let slot = retire_earlier_runs(pass, service, slot);
        let completed = slot.tasks.iter().any(|task| task.status.state == TaskState::Complete);
        // Once a slot has failed, the job can no longer complete, but the tasks in its other slots keep running.
        if completed || (!slot.has_active() && has_given_up(service, &slot)) {
            progress.finished += 1;
            progress.taken.insert(slot.key);
        } else if slot.has_active() {
            progress.running += slot.active().count() as u64;
            progress.taken.insert(slot.key);
            restart_failed(pass, service, &slot);
        }
    }

    fill_free_slots(pass, service, &progress, max_slots);
}

/// Removes a slot's tasks from earlier runs of the job, and returns the slot with only the current run's tasks.
fn retire_earlier_runs<'a>(pass: &mut Pass<'_>, service: &Service, slot: &Slot<'a>) -> Slot<'a> {
    let iteration = service.job_status.unwrap_or_default().iteration;
    let (current, old): (Vec<_>, Vec<_>) =
        slot.tasks.iter().copied().partition(|task| task.job_iteration.unwrap_or_default() == iteration);

    let keeps_history = matches!(service.spec.mode, ServiceMode::ReplicatedJob { .. });
    for task in old {
        let is_history = keeps_history && task.status.state.is_terminal();
        if !is_history && pass.has_room(1) {
            pass.desire(task, DesiredState::Remove);
        }
    }
    Slot { key: slot.key, tasks: current }
}

/// Replaces tasks that failed or lost their node. A global job's tasks can't move, so they are shut down instead.
fn restart_failed(pass: &mut Pass<'_>, service: &Service, slot: &Slot<'_>) {
    let is_global = matches!(service.spec.mode, ServiceMode::GlobalJob);
    if is_global && slot.active().any(|task| must_move(pass.store, task)) {
        for task in slot.active() {
            if pass.has_room(1) {
                pass.desire(task, DesiredState::Shutdown);
            }
        }
        return;
    }

    restart_or_start(pass, service, slot, |pass, task| {
        task.status.state > TaskState::Complete || must_move(pass.store, task)
    });
}

fn fill_free_slots(pass: &mut Pass<'_>, service: &Service, progress: &Progress, max_slots: u64) {
    match service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            let missing = total_completions.saturating_sub(progress.finished + progress.running);
            let allowed = max_concurrent.min(max_slots).saturating_sub(progress.running);
            let count = usize::try_from(missing.min(allowed)).unwrap_or(usize::MAX);

            // Job slots are numbered from 0, as in SwarmKit.
            let free = (0..total_completions).map(SlotKey::Number).filter(|key| !progress.taken.contains(key));
            create_tasks(pass, service, free.take(count));
        }
        ServiceMode::GlobalJob => {
            let nodes = pass.store.nodes().iter().filter(|node| is_eligible(&service.spec.task, node));
            let free = nodes.map(|node| SlotKey::Node(node.id)).filter(|key| !progress.taken.contains(key));
            create_tasks(pass, service, free);
        }
        ServiceMode::Replicated { .. } | ServiceMode::Global => {}
    }
}

fn create_tasks(pass: &mut Pass<'_>, service: &Service, slots: impl Iterator<Item = SlotKey>) {
    for key in slots {
        if !pass.try_create(service, key, DesiredState::Complete) {
            return;
        }
    }
}
