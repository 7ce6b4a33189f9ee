//! Deletes tasks that exceed the history limit, or that are marked for removal and have stopped.
//!
//! The limit counts all of a slot's tasks, so Docker's default of 5 shows one running task and four old ones. A service
//! with `max_attempts` keeps `max_attempts + 1` tasks, because restarts are counted from the history. A negative limit
//! keeps everything. Network attachments have no service and are deleted as soon as they terminate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::*;

use super::slot::{SlotKey, sort_by_age};
use crate::component::{Component, MAX_ACTIONS};
use crate::store::{Event, Store, StoreAction};

/// The component that deletes old tasks from the store.
#[derive(Debug, Default)]
pub struct TaskReaper {
    /// Services whose history needs to be checked.
    dirty: BTreeSet<ServiceId>,
    /// Tasks that may be ready for deletion.
    removable: BTreeSet<TaskId>,
    /// The number of tasks in each slot. A new task triggers a check of the service's history only if the task's slot
    /// exceeds the history limit.
    counts: BTreeMap<History, usize>,
}

/// Identifies a slot across all services: by service and slot number, or by service and node if the slot number is 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    service: ServiceId,
    slot: u64,
    node: Option<NodeId>,
}

fn history_of(task: &Task) -> Option<History> {
    let node = if task.slot == 0 { task.node_id } else { None };
    Some(History { service: task.service_id?, slot: task.slot, node })
}

impl TaskReaper {
    /// Creates an idle reaper.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts a new task, and queues its service for a check if the slot now exceeds the history limit.
    fn task_created(&mut self, task: &Task, store: &Store) {
        let Some(history) = history_of(task) else { return };
        let count = self.counts.entry(history).or_default();
        *count += 1;

        let limit = store.services().get(history.service).and_then(|service| limit_of(store, service));
        if limit.is_some_and(|limit| *count > limit) {
            self.dirty.insert(history.service);
        }
    }

    fn task_removed(&mut self, task: &Task) {
        let Some(history) = history_of(task) else { return };
        let Some(count) = self.counts.get_mut(&history) else { return };
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&history);
        }
    }
}

/// Returns whether a task can be deleted regardless of the history limit. This applies to network attachment tasks and
/// to tasks marked for removal, once they are known not to be running.
fn is_removable(task: &Task) -> bool {
    (task.desired_state == DesiredState::Remove || task.service_id.is_none()) && is_finished(task)
}

/// Returns whether a task isn't running and never will be.
fn is_finished(task: &Task) -> bool {
    task.status.state.is_terminal()
        || (task.status.state < TaskState::Assigned && task.desired_state >= DesiredState::Shutdown)
}

/// Returns the number of tasks to keep per slot, or `None` if the cluster is configured to keep all tasks.
fn limit_of(store: &Store, service: &Service) -> Option<usize> {
    let limit = store.cluster().map_or(5, |cluster| cluster.spec.task_history_retention_limit);
    let limit = usize::try_from(limit).ok()?;
    let attempts = service.spec.task.restart.as_ref().map_or(0, |policy| policy.max_attempts);
    Some(if attempts > 0 { usize::try_from(attempts.saturating_add(1)).unwrap_or(usize::MAX) } else { limit })
}

/// Returns a service's tasks that exceed the history limit, oldest first.
fn beyond_limit(store: &Store, service: &Service) -> Vec<TaskId> {
    let Some(limit) = limit_of(store, service) else { return Vec::new() };
    let mut slots: BTreeMap<SlotKey, Vec<&Arc<Task>>> = BTreeMap::new();
    for task in store.service_tasks(service.id) {
        if let Some(key) = SlotKey::of(task, &service.spec.mode) {
            slots.entry(key).or_default().push(task);
        }
    }

    let mut expired = Vec::new();
    for tasks in slots.values_mut() {
        let Some(excess) = tasks.len().checked_sub(limit).filter(|excess| *excess > 0) else { continue };
        sort_by_age(tasks);
        let old = tasks.iter().filter(|task| is_finished(task) && !is_still_needed(service, task, tasks));
        expired.extend(old.take(excess).map(|task| task.id));
    }
    expired
}

/// Returns whether the orchestrator still needs a terminated task.
///
/// It needs the last task of each slot and the completed tasks of a job's current run, because it would otherwise
/// create new tasks for those slots. It also needs the predecessor of a task that is waiting to start, because it would
/// otherwise skip that task's restart delay.
fn is_still_needed(service: &Service, task: &Task, slot: &[&Arc<Task>]) -> bool {
    let run = service.job_status.map(|job| job.iteration);
    let completed = service.spec.mode.is_job() && task.status.state == TaskState::Complete && task.job_iteration == run;
    let mut successors = slot.iter().rev().take_while(|newer| newer.id != task.id);
    completed || successors.all(|newer| newer.desired_state == DesiredState::Ready)
}

impl Component for TaskReaper {
    fn name(&self) -> &'static str {
        "task reaper"
    }

    fn start(&mut self, _now: Timestamp, store: &Store) {
        self.dirty = store.services().iter().map(|service| service.id).collect();
        self.removable = store.tasks().iter().filter(|task| is_removable(task)).map(|task| task.id).collect();
        self.counts.clear();
        for slot in store.tasks().iter().filter_map(|task| history_of(task)) {
            *self.counts.entry(slot).or_default() += 1;
        }
    }

    fn handle(&mut self, _now: Timestamp, event: &Event, store: &Store) {
        match event {
            Event::Created(Object::Task(task)) => self.task_created(task, store),
            Event::Removed(Object::Task(task)) => self.task_removed(task),
            Event::Updated { old: Object::Task(old), new: Object::Task(task) } => {
                if is_removable(task) {
                    self.removable.insert(task.id);
                } else if (is_finished(task) && !is_finished(old)) || task.desired_state != old.desired_state {
                    self.dirty.extend(task.service_id);
                }
            }
            // A lower history limit takes effect immediately. SwarmKit only applies it when a slot gets its next task.
            Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) }
                if old.spec.task_history_retention_limit != new.spec.task_history_retention_limit =>
            {
                self.dirty.extend(store.services().iter().map(|service| service.id));
            }
            _ => {}
        }
    }

    fn tick(&mut self, _now: Timestamp, _store: &Store) {}

    fn poll_actions(&mut self, _now: Timestamp, store: &Store) -> Vec<StoreAction> {
        let mut actions = Vec::new();

        while let Some(id) = self.removable.first().copied() {
            if actions.len() == MAX_ACTIONS {
                return actions;
            }
            self.removable.remove(&id);
            if store.tasks().get(id).is_some_and(|task| is_removable(task)) {
                actions.push(StoreAction::Remove(ObjectId::Task(id)));
            }
        }

        // Trim each service's history. A service stays dirty until all of its removals fit in a proposal.
        while let Some(id) = self.dirty.first().copied() {
            let Some(service) = store.services().get(id) else {
                self.dirty.remove(&id);
                continue;
            };
            let already_removed: BTreeSet<ObjectId> = actions.iter().map(StoreAction::object).collect();
            for task in beyond_limit(store, service) {
                if already_removed.contains(&ObjectId::Task(task)) {
                    continue;
                }
                if actions.len() == MAX_ACTIONS {
                    return actions;
                }
                actions.push(StoreAction::Remove(ObjectId::Task(task)));
            }
            self.dirty.remove(&id);
        }
        actions
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        None
    }
}
