//! The context for one reconciliation pass over a service.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::slot::{Slot, SlotKey};
use crate::component::MAX_ACTIONS;
use crate::store::{Store, StoreAction};

/// Collects the actions of one reconciliation pass, within a call to `poll_actions`.
pub(super) struct Pass<'a> {
    pub now: Timestamp,
    pub store: &'a Store,
    pub ids: &'a mut IdSource,
    /// When to reconcile the service again even if no event arrives.
    pub wake: Option<Timestamp>,
    /// Whether actions were left out because the proposal was full. If so, another pass is needed immediately.
    pub truncated: bool,
    /// The empty slots that still need a task because the proposal ran out of room.
    pub unfilled: Vec<SlotKey>,
    /// The number of tasks created.
    pub created: usize,
    /// The data shared by the most recently created tasks.
    shared: Option<Shared>,
    actions: &'a mut Vec<StoreAction>,
}

/// The data that all new tasks of a service share, apart from the task spec.
struct Shared {
    service: ServiceId,
    annotations: Arc<Annotations>,
    endpoint: Arc<ServiceEndpoint>,
}

impl Shared {
    fn of(service: &Service) -> Self {
        let spec = service.spec.endpoint.clone().unwrap_or_default();
        Self {
            service: service.id,
            annotations: Arc::new(service.spec.annotations.clone()),
            // Record the endpoint spec so that later port changes can be detected. The allocator fills in the rest of
            // the endpoint.
            endpoint: Arc::new(ServiceEndpoint { spec, ..ServiceEndpoint::default() }),
        }
    }
}

impl<'a> Pass<'a> {
    pub fn new(now: Timestamp, store: &'a Store, ids: &'a mut IdSource, actions: &'a mut Vec<StoreAction>) -> Self {
        Self { now, store, ids, wake: None, truncated: false, unfilled: Vec::new(), created: 0, shared: None, actions }
    }

    /// Returns whether `count` more actions fit in the proposal. Callers check related actions together, so that no
    /// proposal stops a task without creating its replacement.
    pub fn has_room(&mut self, count: usize) -> bool {
        let fits = self.actions.len() + count <= MAX_ACTIONS;
        self.truncated |= !fits;
        fits
    }

    pub fn push(&mut self, action: StoreAction) {
        debug_assert!(self.actions.len() < MAX_ACTIONS, "check that the proposal has room before pushing");
        self.actions.push(action);
    }

    /// Advances a task's desired state. Does nothing if it is already at or past `desired`.
    pub fn desire(&mut self, task: &Task, desired: DesiredState) {
        if task.desired_state < desired {
            self.push(StoreAction::SetDesiredState { id: task.id, desired });
        }
    }

    /// Advances the desired state of a slot's tasks, as far as the proposal has room.
    pub fn desire_all(&mut self, slot: &Slot<'_>, desired: DesiredState) {
        for task in &slot.tasks {
            if !self.has_room(1) {
                return;
            }
            self.desire(task, desired);
        }
    }

    /// Creates a task in a slot. Returns `false` if the proposal is full.
    pub fn try_create(&mut self, service: &Service, key: SlotKey, desired: DesiredState) -> bool {
        if !self.has_room(1) {
            return false;
        }
        let task = self.new_task(service, key, desired);
        self.create(task);
        true
    }

    /// Creates a task and returns its ID.
    pub fn create(&mut self, task: Task) -> TaskId {
        let id = task.id;
        self.created += 1;
        self.push(StoreAction::Create(Object::Task(Arc::new(task))));
        id
    }

    /// Schedules another pass no later than `at`.
    pub fn wake_at(&mut self, at: Timestamp) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// Returns whether `wait` has elapsed since the timestamp `since`. If not, schedules another reconciliation pass.
    ///
    /// If `since` is more than `wait` in the future, the clock must have been set back, so the wait counts as elapsed.
    pub fn has_elapsed(&mut self, since: Timestamp, wait: Duration) -> bool {
        let end = since.plus(wait);
        let elapsed = self.now >= end || since.since(self.now) > wait;
        if !elapsed {
            self.wake_at(end);
        }
        elapsed
    }

    /// Builds a task for a slot from the service's current spec.
    pub fn new_task(&mut self, service: &Service, key: SlotKey, desired: DesiredState) -> Task {
        let (slot, node_id) = match key {
            SlotKey::Number(slot) => (slot, None),
            SlotKey::Node(node) => (0, Some(node)),
        };

        // Reuse the previous task's shared data if it belongs to the same service.
        let cached = self.shared.take().filter(|shared| shared.service == service.id);
        let shared = self.shared.insert(cached.unwrap_or_else(|| Shared::of(service)));
        let job_status = if service.spec.mode.is_job() { service.job_status } else { None };

        Task {
            id: self.ids.id(),
            meta: Meta::default(),
            service_id: Some(service.id),
            slot,
            node_id,
            spec: service.spec.task.clone(),
            spec_version: service.spec_version,
            service_annotations: shared.annotations.clone(),
            status: TaskStatus {
                timestamp: self.now,
                state: TaskState::New,
                message: "created".to_owned(),
                ..TaskStatus::default()
            },
            desired_state: desired,
            networks: Vec::new(),
            endpoint: Some(shared.endpoint.clone()),
            assigned_resources: Vec::new(),
            job_iteration: job_status.map(|status| status.iteration),
        }
    }
}
