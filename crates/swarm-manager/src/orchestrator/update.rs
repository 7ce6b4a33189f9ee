//! Rolling updates, which replace a service's outdated tasks a few at a time.
//!
//! A slot is *dirty* if its task doesn't match the service's spec or if it has more than one active task. At most
//! `parallelism` slots are in progress at a time. A slot is in progress from the creation of its new task until that
//! task runs or fails and the update delay has passed. A new task that fails before running, or within the monitoring
//! period, counts toward the failure ratio. If the ratio is exceeded, the update either pauses or restores the previous
//! spec and rolls back using the same logic. The update is complete when no slot is dirty and the monitoring period is
//! over.
//!
//! [`UpdateProgress`] tracks each update. A new leader reconstructs it from the tasks' versions and timestamps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::pass::Pass;
use super::slot::{Slot, SlotKey, is_active};
use crate::outdated::is_dirty;
use crate::store::{Store, StoreAction};

/// The monitoring period for services that don't specify one.
const DEFAULT_MONITOR: Duration = Duration::from_secs(5);

/// The progress of a running update.
#[derive(Debug)]
pub(super) struct UpdateProgress {
    spec_version: Version,
    /// The tasks that the update created, each with the time at which it was first seen to be running or terminated.
    created: BTreeMap<TaskId, Option<Timestamp>>,
    /// The tasks that the update created and that count as failures.
    failed: BTreeSet<TaskId>,
    /// The total number of slots to update, including those that are already done.
    slots: usize,
    /// When the update's most recent task started running.
    last_started: Timestamp,
}

/// The result of one update pass.
#[derive(Debug, Default)]
pub(super) struct Updated {
    /// Whether the update failed and the service's previous spec is being restored. If so, the caller must stop
    /// reconciling the service until the next pass.
    pub reverted: bool,
    /// The slots that the update handled.
    pub slots: BTreeSet<SlotKey>,
}

/// Advances a service's rolling update by one step. `saved` carries the update's progress from one pass to the next,
/// and is cleared when the update ends or pauses.
pub(super) fn update(
    pass: &mut Pass<'_>,
    service: &Service,
    slots: &[&Slot<'_>],
    saved: &mut Option<UpdateProgress>,
) -> Updated {
    let state = service.update_status.as_ref().map(|status| status.state);
    if matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused)) {
        *saved = None;
        return Updated::default();
    }

    let in_progress = matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted));
    let outdated_slots: Vec<&Slot<'_>> =
        slots.iter().copied().filter(|slot| is_slot_dirty(service, slot, pass.store)).collect();
    if outdated_slots.is_empty() && !in_progress {
        *saved = None;
        return Updated::default();
    }

    // Start the update, or resume it. Progress that was saved for another spec version is useless.
    if state.is_none() {
        if !pass.has_room(1) {
            return Updated::default();
        }
        set_status(pass, service, UpdateState::Updating, "update in progress");
    }
    let progress = match saved {
        Some(progress) if progress.spec_version == service.spec_version => progress,
        _ => saved.insert(UpdateProgress::reconstruct(pass, service, slots, outdated_slots.len())),
    };

    // Stop if too many of the new tasks have failed.
    let config = config_of(service, state);
    let monitor = config.monitor.unwrap_or(DEFAULT_MONITOR);
    progress.observe_tasks(pass, config.delay);
    let has_new_failures = progress.count_failures(pass.now, pass.store, monitor);
    if has_new_failures
        && progress.failure_ratio() > config.max_failure_ratio
        && config.failure_action != FailureAction::Continue
        && let Some(task) = progress.failed.last().copied()
    {
        let reverted = pause_or_roll_back(pass, service, config.failure_action, task);
        *saved = None;
        return Updated { reverted, ..Updated::default() };
    }

    // Finish if no slot is outdated or still being replaced. Otherwise, replace more tasks.
    let busy_slots =
        slots.iter().filter(|slot| slot.active().any(|task| progress.in_flight(task, pass.now, &config))).count();
    if outdated_slots.is_empty() && busy_slots == 0 {
        complete(pass, service, &config, monitor, saved);
        return Updated::default();
    }
    Updated { reverted: false, slots: update_slots(pass, service, &config, &outdated_slots, busy_slots, progress) }
}

/// Updates as many dirty slots as the parallelism allows while `busy_slots` are still in progress. Returns the slots
/// that it handled.
fn update_slots(
    pass: &mut Pass<'_>,
    service: &Service,
    config: &UpdateConfig,
    dirty: &[&Slot<'_>],
    mut busy_slots: usize,
    progress: &mut UpdateProgress,
) -> BTreeSet<SlotKey> {
    // A parallelism of 0 means no limit.
    let parallelism = match usize::try_from(config.parallelism) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(parallelism) => parallelism,
    };

    let mut handled = BTreeSet::new();
    for slot in dirty {
        // If the slot already has an up-to-date task, stop its other tasks. With the `start-first` order, wait until
        // the new task is running.
        let up_to_date = slot.active().filter(|task| !is_dirty(service, task, pass.store));
        if let Some(keep) = up_to_date.max_by_key(|task| (task.desired_state, task.status.state)) {
            let may_stop_others = config.order != UpdateOrder::StartFirst || keep.status.state == TaskState::Running;
            if may_stop_others {
                stop_others(pass, slot, Some(keep));
                handled.insert(slot.key);
            }
            continue;
        }

        // The proposal needs room to create the replacement and to stop each active task.
        if busy_slots >= parallelism || !pass.has_room(1 + slot.active().count()) {
            continue;
        }

        let replacement = pass.new_task(service, slot.key, DesiredState::Ready);
        let id = pass.create(replacement);
        let started_at = None;
        progress.created.insert(id, started_at);
        if config.order == UpdateOrder::StopFirst {
            stop_others(pass, slot, None);
        }
        handled.insert(slot.key);
        busy_slots += 1;
    }
    handled
}

fn config_of(service: &Service, state: Option<UpdateState>) -> UpdateConfig {
    let config = match state {
        Some(UpdateState::RollbackStarted) => &service.spec.rollback,
        _ => &service.spec.update,
    };
    config.clone().unwrap_or_default()
}

/// Returns whether a slot needs updating, judging by its active tasks or, if it has none, by its last task.
fn is_slot_dirty(service: &Service, slot: &Slot<'_>, store: &Store) -> bool {
    let mut active = slot.active();
    match (active.next(), active.next()) {
        (Some(_), Some(_)) => true,
        (Some(task), None) => is_dirty(service, task, store),
        (None, _) => slot.newest().is_some_and(|task| is_dirty(service, task, store)),
    }
}

fn stop_others(pass: &mut Pass<'_>, slot: &Slot<'_>, keep: Option<&Arc<Task>>) {
    for task in slot.active() {
        if keep.is_some_and(|keep| keep.id == task.id) {
            continue;
        }
        if !pass.has_room(1) {
            return;
        }
        pass.desire(task, DesiredState::Shutdown);
    }
}

/// Marks the update as complete once the monitoring period of its last task is over.
fn complete(
    pass: &mut Pass<'_>,
    service: &Service,
    config: &UpdateConfig,
    monitor: Duration,
    progress: &mut Option<UpdateProgress>,
) {
    // If the delay between updates is at least as long as the monitoring period, extend the monitoring period so that
    // it ends after the delay.
    let monitoring = if config.delay >= monitor { config.delay + Duration::from_secs(1) } else { monitor };
    let last_started = progress.as_ref().map_or(Timestamp::ZERO, |progress| progress.last_started);
    let done = last_started.plus(config.delay).plus(monitoring);
    if !last_started.is_zero() && pass.now < done {
        pass.wake_at(done);
        return;
    }

    if !pass.has_room(1) {
        return;
    }
    let (state, message) = if is_rolling_back(service) {
        (UpdateState::RollbackCompleted, "rollback completed")
    } else {
        (UpdateState::Completed, "update completed")
    };
    set_status(pass, service, state, message);
    *progress = None;
}

pub(super) fn is_rolling_back(service: &Service) -> bool {
    service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::RollbackStarted)
}

/// Pauses the update or restores the previous spec. Returns `true` if it restored the spec.
fn pause_or_roll_back(pass: &mut Pass<'_>, service: &Service, action: FailureAction, task: TaskId) -> bool {
    if !pass.has_room(1) {
        return false;
    }

    if is_rolling_back(service) {
        // If a rollback fails, pause it instead of rolling back again.
        let message = format!("rollback paused due to failure or early termination of task {task}");
        set_status(pass, service, UpdateState::RollbackPaused, &message);
        return false;
    }

    let (FailureAction::Rollback, Some(previous)) = (action, service.previous_spec.as_deref()) else {
        let message = format!("update paused due to failure or early termination of task {task}");
        set_status(pass, service, UpdateState::Paused, &message);
        return false;
    };

    let mut reverted = service.clone();
    reverted.spec = previous.clone();
    // Use a new spec version so that tasks created by the rollback can be distinguished from the original tasks.
    reverted.spec_version = Version(service.spec_version.0 + 1);
    reverted.previous_spec = None;
    reverted.previous_spec_version = None;

    let message = format!("update rolled back due to failure or early termination of task {task}");
    let status = status(pass, service, UpdateState::RollbackStarted, &message);
    reverted.update_status = Some(status);
    pass.push(StoreAction::Update(Object::Service(Arc::new(reverted))));
    true
}

fn status(pass: &Pass<'_>, service: &Service, state: UpdateState, message: &str) -> UpdateStatus {
    let ended = matches!(state, UpdateState::Completed | UpdateState::RollbackCompleted);
    UpdateStatus {
        state,
        started_at: service.update_status.as_ref().and_then(|status| status.started_at).or(Some(pass.now)),
        completed_at: ended.then_some(pass.now),
        message: message.to_owned(),
    }
}

fn set_status(pass: &mut Pass<'_>, service: &Service, state: UpdateState, message: &str) {
    let status = status(pass, service, state, message);
    pass.push(StoreAction::SetUpdateStatus { id: service.id, spec_version: service.spec_version, status });
}

impl UpdateProgress {
    /// Reconstructs an update's progress from the store. A task counts as part of the update if it has the current spec
    /// version and replaced an outdated task after the update started.
    fn reconstruct(pass: &Pass<'_>, service: &Service, slots: &[&Slot<'_>], outdated_slots: usize) -> Self {
        let started_at = service.update_status.as_ref().and_then(|status| status.started_at);
        let mut created = BTreeMap::new();
        let mut finished_slots = 0;

        for slot in slots {
            let Some(first_new) = slot.tasks.iter().position(|task| task.spec_version == service.spec_version) else {
                continue;
            };
            let task = slot.tasks[first_new];
            let replaced_outdated = slot.tasks[..first_new].iter().any(|old| is_dirty(service, old, pass.store));
            if replaced_outdated && started_at.is_some_and(|started_at| task.meta.created_at >= started_at) {
                created.insert(task.id, None);
                // A slot whose old task is still active is already counted in `outdated_slots`.
                if slot.active().count() == 1 {
                    finished_slots += 1;
                }
            }
        }

        Self {
            spec_version: service.spec_version,
            created,
            failed: BTreeSet::new(),
            slots: outdated_slots + finished_slots,
            last_started: Timestamp::ZERO,
        }
    }

    /// Records which of the update's tasks have started, and forgets tasks that no longer exist. Schedules a
    /// reconciliation pass for the end of the update delay.
    fn observe_tasks(&mut self, pass: &mut Pass<'_>, delay: Duration) {
        // Forget tasks that aren't in the store. None of them can still be on its way there, because all earlier
        // proposals have been applied or dropped.
        self.created.retain(|id, _| pass.store.tasks().get(*id).is_some());

        for (id, started) in &mut self.created {
            let Some(task) = pass.store.tasks().get(*id) else { continue };
            if started.is_none() && task.status.state >= TaskState::Running {
                // Use the agent's timestamp, because a new leader may first see the task long after it started. The
                // agent's clock may be wrong, so never use a time in the future.
                let at = if task.status.timestamp.is_zero() { pass.now } else { task.status.timestamp.min(pass.now) };
                *started = Some(at);
                self.last_started = self.last_started.max(at);
            }

            if let Some(started) = started
                && pass.now < started.plus(delay)
            {
                pass.wake_at(started.plus(delay));
            }
        }
    }

    /// Moves the times from which the monitoring periods are measured.
    pub fn move_starts(&mut self, moved: impl Fn(Timestamp) -> Timestamp) {
        let started = self.created.values_mut().flatten();
        started.chain([&mut self.last_started]).filter(|at| !at.is_zero()).for_each(|at| *at = moved(*at));
    }

    /// Records tasks that failed or exited early. Returns whether there are new failures.
    fn count_failures(&mut self, now: Timestamp, store: &Store, monitor: Duration) -> bool {
        let before = self.failed.len();
        for (id, started) in &self.created {
            let Some(task) = store.tasks().get(*id) else { continue };
            let ended = matches!(task.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected);
            if ended && started.is_none_or(|started| now.since(started) <= monitor) {
                self.failed.insert(*id);
            }
        }
        self.failed.len() > before
    }

    fn failure_ratio(&self) -> f32 {
        // The casts are exact, because the counts are far below 2^24.
        #[allow(clippy::cast_precision_loss)]
        let ratio = self.failed.len() as f32 / self.slots.max(1) as f32;
        ratio
    }

    /// Returns whether a task that this update created is still in progress, and so counts toward the `parallelism`
    /// limit.
    fn in_flight(&self, task: &Task, now: Timestamp, config: &UpdateConfig) -> bool {
        match self.created.get(&task.id) {
            None => false,
            Some(None) => is_active(task),
            Some(Some(started)) => now < started.plus(config.delay),
        }
    }
}
