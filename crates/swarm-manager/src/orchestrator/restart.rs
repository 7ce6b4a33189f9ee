//! Replaces tasks that terminated or lost their node, according to the restart policy.
//!
//! The replacement is created immediately with desired state `READY`, so its node can pull the image while the restart
//! delay passes and the old task stops. The replacement is then told to run. Restarts are counted from the slot's
//! history: among the tasks with the newest spec version, every task after the first counts as a restart. The
//! [`TaskReaper`](super::TaskReaper) keeps enough history for this, so the count survives a leader change.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::pass::Pass;
use super::slot::{Slot, is_active, is_lost};

/// The maximum time that a replacement task waits for the old task to stop. Without this limit, a node that hangs but
/// still sends heartbeats would block the service forever.
const OLD_TASK_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether the restart policy forbids replacing the slot's newest task.
pub(super) fn has_given_up(service: &Service, slot: &Slot<'_>) -> bool {
    slot.newest().is_some_and(|task| !should_restart(service, slot, task))
}

/// Returns whether to replace a task that terminated or must leave its node. `slot` supplies the restart history.
pub(super) fn should_restart(service: &Service, slot: &Slot<'_>, task: &Task) -> bool {
    let policy = task.spec.restart.clone().unwrap_or_default();
    let completed = task.status.state == TaskState::Complete;
    match policy.condition {
        RestartCondition::None => return false,
        RestartCondition::OnFailure if completed => return false,
        RestartCondition::Any if completed && service.spec.mode.is_job() => return false,
        RestartCondition::OnFailure | RestartCondition::Any => {}
    }

    if policy.max_attempts == 0 {
        return true;
    }
    let restarts = restarts_until(slot, task);
    let counted = match policy.window {
        None | Some(Duration::ZERO) => restarts.count(),
        Some(window) => {
            let ended_at = task.status.timestamp;
            restarts.filter(|at| *at < ended_at && ended_at.since(*at) < window).count()
        }
    };
    (counted as u64) < policy.max_attempts
}

/// Returns the times of the restarts that led to `task`, newest first. A restart is the creation of a task that has the
/// same spec version and job iteration as its predecessor. Restarts under earlier versions or iterations aren't
/// included.
fn restarts_until<'a>(slot: &'a Slot<'_>, task: &'a Task) -> impl Iterator<Item = Timestamp> + 'a {
    let end = slot.tasks.iter().position(|t| t.id == task.id).map_or(slot.tasks.len(), |position| position + 1);
    let same = move |t: &Task| t.spec_version == task.spec_version && t.job_iteration == task.job_iteration;
    let run = slot.tasks[..end].iter().rev().take_while(move |t| same(t)).count();
    let first = end - run + 1;
    slot.tasks[first.min(end)..end].iter().rev().map(|t| t.meta.created_at)
}

/// Restarts the slot's tasks for which `has_ended` returns true. If no task was restarted, starts any `READY` tasks
/// that have waited long enough.
pub(super) fn restart_or_start(
    pass: &mut Pass<'_>,
    service: &Service,
    slot: &Slot<'_>,
    has_ended: impl Fn(&Pass<'_>, &Task) -> bool,
) {
    let mut restarted = false;
    for task in slot.active() {
        if has_ended(pass, task) {
            restarted |= restart(pass, service, slot, task);
        }
    }
    if !restarted {
        start_ready(pass, slot);
    }
}

/// Shuts a task down and, if the restart policy allows, creates its replacement in the same slot. Does nothing and
/// returns `false` if the task's own restart delay hasn't passed yet.
fn restart(pass: &mut Pass<'_>, service: &Service, slot: &Slot<'_>, task: &Task) -> bool {
    if task.desired_state == DesiredState::Ready {
        // This task is itself a replacement, and it failed while waiting for its restart delay. Wait out the rest of
        // the delay, because otherwise a task with a missing image would be retried in a tight loop.
        let delay = restart_delay(pass, slot, task);
        if !pass.has_elapsed(task.meta.created_at, delay) {
            return false;
        }
    }

    // Don't create a replacement if an update has already put a newer task in the slot.
    let newest = slot.active().last().is_none_or(|last| last.id == task.id);
    let replace = newest && should_restart(service, slot, task);
    let actions_needed = 1 + usize::from(replace);
    if pass.has_room(actions_needed) {
        pass.desire(task, DesiredState::Shutdown);
        if replace {
            let new = pass.new_task(service, slot.key, DesiredState::Ready);
            pass.create(new);
        }
    }
    true
}

/// Starts the slot's `READY` tasks once they no longer have to wait for a restart delay or for an old task to stop.
pub(super) fn start_ready(pass: &mut Pass<'_>, slot: &Slot<'_>) {
    for task in slot.active() {
        if task.desired_state != DesiredState::Ready || task.status.state.is_terminal() {
            continue;
        }

        let mut delay = restart_delay(pass, slot, task);
        if slot.tasks.iter().any(|old| old.id != task.id && is_stopping(pass, old)) {
            delay = delay.max(OLD_TASK_TIMEOUT);
        }
        if !pass.has_elapsed(task.meta.created_at, delay) {
            continue;
        }

        if !pass.has_room(1) {
            return;
        }
        let desired = if task.job_iteration.is_some() { DesiredState::Complete } else { DesiredState::Running };
        pass.desire(task, desired);
    }
}

/// Returns how long a task waits after its creation before it starts.
///
/// There is no delay if the task was created by an update (its predecessor has a different spec version) or replaces a
/// task on a drained node, because nothing failed in either case.
fn restart_delay(pass: &Pass<'_>, slot: &Slot<'_>, task: &Task) -> Duration {
    let position = slot.tasks.iter().position(|t| t.id == task.id).unwrap_or(0);
    let Some(predecessor) = slot.tasks[..position].iter().rev().find(|t| !is_active(t)) else { return Duration::ZERO };
    let drained = predecessor
        .node_id
        .and_then(|id| pass.store.nodes().get(id))
        .is_some_and(|node| node.spec.availability == NodeAvailability::Drain);
    if drained || predecessor.spec_version != task.spec_version {
        return Duration::ZERO;
    }
    predecessor.spec.restart.as_ref().and_then(|policy| policy.delay).unwrap_or(DEFAULT_RESTART_DELAY)
}

/// Returns whether a task is being shut down but may still be running.
fn is_stopping(pass: &Pass<'_>, task: &Arc<Task>) -> bool {
    !is_active(task)
        && (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
        && !is_lost(task.node_id.and_then(|id| pass.store.nodes().get(id)))
}
