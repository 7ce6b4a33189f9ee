//! The orchestrator component that manages the tasks of replicated services, global services and jobs.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

use super::pass::Pass;
use super::slot::{SlotKey, is_active, must_move};
use super::update::UpdateProgress;
use super::{global, jobs, replicated};
use crate::component::{Component, service_share};
use crate::store::{Event, Store, StoreAction};

/// The maximum number of services that get new tasks in one proposal. The proposal contains the spec of each of these
/// services, and specs may be large.
pub(super) const MAX_SERVICES: usize = 200;

/// The component that reconciles every service's tasks with its spec.
pub struct ServiceOrchestrator {
    ids: IdSource,
    /// Services that need to be reconciled.
    dirty: BTreeSet<ServiceId>,
    /// Services to reconcile later, when a restart delay or monitoring period ends.
    wakes: BTreeMap<ServiceId, Timestamp>,
    updates: BTreeMap<ServiceId, UpdateProgress>,
    /// Services whose only remaining work is to create tasks for empty slots.
    ///
    /// These services take a fast path that doesn't scan their existing tasks. Creating a million replicas takes
    /// hundreds of proposals, and a full scan before each proposal would add up to minutes. A service is removed from
    /// this map if it changes in any other way.
    filling: BTreeMap<ServiceId, Filling>,
    max_tasks_per_node: Option<u32>,
}

struct Filling {
    /// The empty slots that still need a task, in reverse order.
    slots: Vec<SlotKey>,
    /// The number of tasks that the service should have once all slots are filled. If it ends up with a different
    /// number, Raft must have dropped a proposal.
    expected_tasks: usize,
}

/// The result of reconciling one service.
struct PassOutcome {
    /// The number of new tasks.
    created: usize,
    /// Whether the proposal filled up before the pass was done.
    truncated: bool,
}

impl ServiceOrchestrator {
    /// Creates an orchestrator that takes task IDs from `ids`.
    pub fn new(ids: IdSource) -> Self {
        Self {
            ids,
            dirty: BTreeSet::new(),
            wakes: BTreeMap::new(),
            updates: BTreeMap::new(),
            filling: BTreeMap::new(),
            max_tasks_per_node: None,
        }
    }

    /// Marks a task's service for reconciliation if the change to the task calls for it. `old` is `None` for a new
    /// task.
    fn on_task(&mut self, task: &Task, old: Option<&Task>, store: &Store) {
        let Some(service_id) = task.service_id else { return };

        let had_ended = old.is_some_and(|old| old.status.state.is_terminal());
        let just_ended = task.status.state.is_terminal() && !had_ended;
        let desired_changed = old.is_none_or(|old| old.desired_state != task.desired_state);
        let newly_placed = is_active(task) && task.node_id != old.and_then(|old| old.node_id);
        let needs_pass = just_ended
            || desired_changed
            || (newly_placed && must_move(store, task))
            || store.services().get(service_id).is_some_and(|service| is_updating(service));

        if needs_pass {
            // If an existing task changed, the service needs a full reconciliation, so take it off the fast path
            // (`filling`). A newly created task doesn't need one, because the fast path creates tasks itself.
            if old.is_some() {
                self.filling.remove(&service_id);
            }
            self.dirty.insert(service_id);
        }
    }

    /// Marks services for a full reconciliation.
    fn mark_dirty(&mut self, services: impl IntoIterator<Item = ServiceId>) {
        for id in services {
            self.filling.remove(&id);
            self.dirty.insert(id);
        }
    }

    /// Creates the next batch of tasks for a service's empty slots. Returns `false` if no empty slots were left.
    fn fill(&mut self, now: Timestamp, store: &Store, id: ServiceId, actions: &mut Vec<StoreAction>) -> bool {
        let (Some(filling), Some(service)) = (self.filling.get_mut(&id), store.services().get(id)) else {
            return false;
        };
        if filling.slots.is_empty() {
            // The service stays dirty, and so gets a full reconciliation, if a proposal was lost or an update is
            // running.
            let all_created = store.count_service_tasks(id) == filling.expected_tasks;
            if all_created && !is_updating(service) {
                self.dirty.remove(&id);
            }
            self.filling.remove(&id);
            return false;
        }

        let mut pass = Pass::new(now, store, &mut self.ids, actions);
        while let Some(key) = filling.slots.last()
            && pass.try_create(service, *key, DesiredState::Running)
        {
            filling.slots.pop();
        }
        true
    }

    fn on_node(&mut self, id: NodeId, store: &Store) {
        self.mark_dirty(store.node_tasks(id).filter_map(|task| task.service_id));
        for service in store.services().iter() {
            if matches!(service.spec.mode, ServiceMode::Global | ServiceMode::GlobalJob) {
                self.mark_dirty([service.id]);
            }
        }
    }

    /// Returns how many slots of a service to fill: all that the nodes can run, and one whose task explains the rest.
    /// More pending tasks would only slow down every pass, task list and snapshot.
    fn max_slots(&self, store: &Store) -> u64 {
        self.max_tasks_per_node.map_or(u64::MAX, |max| u64::from(service_share(max)) * store.nodes().len() as u64 + 1)
    }

    /// Reconciles one service, adding to `actions`.
    fn run_pass(
        &mut self,
        now: Timestamp,
        store: &Store,
        id: ServiceId,
        actions: &mut Vec<StoreAction>,
    ) -> PassOutcome {
        // Move the ID source out temporarily so that the rest of `self` can be borrowed.
        let mut ids = std::mem::replace(&mut self.ids, IdSource::from_seed(0));
        let mut pass = Pass::new(now, store, &mut ids, actions);
        self.reconcile(&mut pass, id);
        let Pass { wake, truncated, created, mut unfilled, .. } = pass;
        self.ids = ids;

        // Record the work that the pass left for later.
        if !unfilled.is_empty() {
            // `fill` takes slots from the end.
            unfilled.reverse();
            let expected_tasks = store.count_service_tasks(id) + created + unfilled.len();
            self.filling.insert(id, Filling { slots: unfilled, expected_tasks });
        }
        match wake {
            Some(at) => self.wakes.insert(id, at),
            None => self.wakes.remove(&id),
        };
        PassOutcome { created, truncated }
    }

    fn reconcile(&mut self, pass: &mut Pass<'_>, id: ServiceId) {
        let max_slots = self.max_slots(pass.store);
        let mut progress = self.updates.remove(&id);
        let Some(service) = pass.store.services().get(id) else {
            return remove_all(pass, id);
        };

        match service.spec.mode {
            ServiceMode::Replicated { replicas } => {
                replicated::reconcile(pass, service, replicas, max_slots, &mut progress)
            }
            ServiceMode::Global => global::reconcile(pass, service, &mut progress),
            ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => jobs::reconcile(pass, service, max_slots),
        }

        if let Some(progress) = progress {
            self.updates.insert(id, progress);
        }
    }
}

fn is_updating(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Marks all tasks of a removed service for removal. They are deleted once they have stopped.
fn remove_all(pass: &mut Pass<'_>, service: ServiceId) {
    for task in pass.store.service_tasks(service) {
        if task.desired_state == DesiredState::Remove {
            continue;
        }
        if !pass.has_room(1) {
            return;
        }
        pass.desire(task, DesiredState::Remove);
    }
}

impl Component for ServiceOrchestrator {
    fn name(&self) -> &'static str {
        "orchestrator"
    }

    fn start(&mut self, _now: Timestamp, store: &Store) {
        self.wakes.clear();
        self.updates.clear();
        self.filling.clear();
        self.dirty = store.services().iter().map(|service| service.id).collect();
        self.dirty.extend(store.tasks().iter().filter_map(|task| task.service_id));
    }

    fn handle(&mut self, _now: Timestamp, event: &Event, store: &Store) {
        match (event, event.object()) {
            (_, Object::Service(service)) => {
                self.mark_dirty([service.id]);
            }

            (Event::Updated { old: Object::Task(old), .. }, Object::Task(task)) => {
                self.on_task(task, Some(old), store);
            }
            (Event::Removed(_), Object::Task(task)) if is_active(task) => self.mark_dirty(task.service_id),
            (Event::Removed(_), Object::Task(_)) => {}
            (_, Object::Task(task)) => self.on_task(task, None, store),

            (Event::Updated { old: Object::Node(old), .. }, Object::Node(node))
                if !affects_orchestration(old, node) => {}
            // A new node raises `max_slots`.
            (Event::Created(_), Object::Node(node)) if self.max_tasks_per_node.is_some() => {
                self.mark_dirty(store.services().iter().map(|service| service.id));
                self.on_node(node.id, store);
            }
            (_, Object::Node(node)) => self.on_node(node.id, store),
            _ => {}
        }
    }

    fn tick(&mut self, now: Timestamp, _store: &Store) {
        let due: Vec<ServiceId> = self.wakes.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.wakes.remove(&id);
            self.mark_dirty([id]);
        }
    }

    /// Reconciles dirty services until the proposal is full or `MAX_SERVICES` of them have new tasks.
    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction> {
        let mut actions = Vec::new();
        let mut services_with_new_tasks = 0;
        while services_with_new_tasks < MAX_SERVICES
            && let Some(id) = self.dirty.first().copied()
        {
            // Fast path: an earlier pass left this service with nothing to do but fill its empty slots.
            if self.filling.contains_key(&id) {
                let had_empty_slots = self.fill(now, store, id, &mut actions);
                if had_empty_slots {
                    // Leave the service in `dirty` so that it is reconciled again, because its new tasks aren't in the
                    // store yet.
                    break;
                }
                continue;
            }

            let PassOutcome { created, truncated } = self.run_pass(now, store, id, &mut actions);
            if created > 0 {
                services_with_new_tasks += 1;
            }

            // If the proposal is full, the service stays dirty for the next one.
            if truncated {
                break;
            }
            self.dirty.remove(&id);
        }
        actions
    }

    fn limit_tasks(&mut self, per_node: u32) {
        self.max_tasks_per_node = Some(per_node);
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        self.wakes.values().min().copied()
    }

    fn stalled(&mut self, now: Timestamp, stall: std::time::Duration) {
        self.updates.values_mut().for_each(|run| run.move_starts(|at| at.plus(stall).min(now)));
    }

    fn clock_set(&mut self, offset_nanos: i64) {
        self.updates.values_mut().for_each(|run| run.move_starts(|at| at.moved(offset_nanos)));
        // Recompute the wake-up times instead of shifting them. They are based on timestamps in the store, and those
        // timestamps don't change when the clock is adjusted.
        let waiting = std::mem::take(&mut self.wakes);
        self.mark_dirty(waiting.into_keys());
    }
}

fn affects_orchestration(old: &Node, new: &Node) -> bool {
    old.spec != new.spec || old.status != new.status || old.role != new.role || old.description != new.description
}
