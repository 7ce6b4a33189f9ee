//! Assigns tasks to nodes, moving them from `PENDING` to `ASSIGNED`.
//!
//! Pending tasks are grouped by service and spec version, and each group is placed as a whole ([`place()`]). When the
//! scheduler chooses a node for a task, it immediately reserves resources on that node (a *booking*). It then proposes
//! the assignments in batches. A booking ends when the assignment appears in the store or Raft drops the proposal. A
//! task that fits no node gets an explanation in its status, and is retried when nodes change or tasks terminate.
//!
//! A task of a global service already has its node when it is created, so the scheduler only checks that the node is
//! suitable. The scheduler ignores network attachment tasks, because their containers already exist. Like Docker, it
//! never rebalances running tasks.

mod demand;
mod eligible;
mod node_set;
mod place;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use swarm_types::*;

use crate::component::{Component, MAX_ACTIONS};
use crate::store::{Event, Store, StoreAction};
use demand::Demand;
use eligible::Requirements;
use place::{Prepared, place_group};

pub use node_set::NodeSet;
pub use place::{Group, Placed, Placement, place};

/// The component that assigns tasks to nodes. See the module documentation.
#[derive(Debug, Default)]
pub struct Scheduler {
    nodes: NodeSet,
    /// The cached candidate nodes for the most recently placed group of tasks.
    prepared: Option<Prepared>,
    /// The tasks to place, grouped by service and spec version.
    pending: BTreeMap<(ServiceId, Version), BTreeSet<TaskId>>,
    /// Tasks whose node was already chosen when they were created, such as tasks of global services. The scheduler
    /// still has to check that the node can run them.
    preassigned: BTreeSet<TaskId>,
    /// Tasks that currently fit no node.
    unplaced: BTreeSet<TaskId>,
    /// Whether to try scheduling the unplaced tasks again because a node or task has changed.
    retry: bool,
    /// Placements that aren't in the store yet.
    booked: BTreeMap<TaskId, Booking>,
    /// Tasks that have resources reserved on a node but whose assignment hasn't been proposed yet.
    outbox: VecDeque<TaskId>,
    /// The tasks in the last proposal.
    in_flight: Vec<TaskId>,
    /// Error messages to write to the statuses of unplaced tasks.
    explanations: BTreeMap<TaskId, String>,
}

/// A placement that has reserved resources but isn't in the store yet.
#[derive(Debug)]
struct Booking {
    node: NodeId,
    /// The node's index in the node set when the resources were reserved.
    index: usize,
    epoch: u64,
    generation: u64,
    demand: Arc<Demand>,
    resources: Vec<GenericResource>,
    message: &'static str,
    /// Whether this assignment was already proposed. If so, a duplicate entry in `outbox` is ignored.
    proposed: bool,
}

/// Whether a task's resources are added to its node's usage or subtracted from it.
#[derive(Debug, Clone, Copy)]
enum UsageChange {
    Add,
    Subtract,
}

impl Scheduler {
    /// Creates an idle scheduler.
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues a task if the scheduler needs to choose a node for it or to check the node that it already has.
    fn enqueue(&mut self, task: &Task) {
        if !awaits_node(task) {
            return;
        }
        match (task.node_id, group_key(task)) {
            (Some(_), _) => drop(self.preassigned.insert(task.id)),
            (None, Some(key)) => drop(self.pending.entry(key).or_default().insert(task.id)),
            (None, None) => {}
        }
    }

    fn dequeue(&mut self, task: &Task) {
        if let Some(key) = group_key(task)
            && let Some(tasks) = self.pending.get_mut(&key)
        {
            tasks.remove(&task.id);
            if tasks.is_empty() {
                self.pending.remove(&key);
            }
        }
        self.preassigned.remove(&task.id);
        self.unplaced.remove(&task.id);
        self.explanations.remove(&task.id);
    }

    /// Cancels a task's [`Booking`] and releases the resources that it reserved.
    fn unbook(&mut self, task: TaskId, service: Option<ServiceId>) {
        if let Some(booking) = self.booked.remove(&task)
            && let Some(service) = service
            && let Some(info) = self.nodes.get_mut(booking.node).filter(|info| info.epoch == booking.epoch)
        {
            info.subtract(service, true, &booking.demand, &booking.resources);
        }
    }

    /// Adds a stored task's resources to its node's usage, or subtracts them.
    fn account(&mut self, task: &Task, change: UsageChange) {
        if !uses_node(task) {
            return;
        }
        let (Some(node), Some(service)) = (task.node_id, task.service_id) else { return };
        let Some(info) = self.nodes.get_mut(node) else { return };

        let demand = Demand::of(&task.spec, task.endpoint.as_deref());
        let active = task.desired_state <= DesiredState::Complete;
        match change {
            UsageChange::Add => info.add(service, active, &demand, &task.assigned_resources),
            UsageChange::Subtract => info.subtract(service, active, &demand, &task.assigned_resources),
        }
    }

    /// Removes a task's [`Booking`] and returns `true` if the assignment in the store matches the booking. The caller
    /// then doesn't need to add the task's resources to the node's usage, because the booking already did.
    fn confirm(&mut self, old: &Task, new: &Task) -> bool {
        let just_assigned = !uses_node(old) && uses_node(new);
        if !just_assigned {
            return false;
        }
        let Some(booking) = self.booked.get(&new.id) else { return false };

        let as_booked = new.node_id == Some(booking.node)
            && new.desired_state <= DesiredState::Complete
            && new.assigned_resources == booking.resources
            && Demand::of(&new.spec, new.endpoint.as_deref()) == *booking.demand
            && self.nodes.find(booking.index, booking.node, booking.epoch).is_some();
        if as_booked {
            self.booked.remove(&new.id);
            self.dequeue(new);
        }
        as_booked
    }

    fn task_updated(&mut self, now: Timestamp, old: &Task, new: &Task) {
        // If the update is the scheduler's own assignment, the task's booking has already accounted for it.
        if self.confirm(old, new) {
            return;
        }

        // Any other update cancels the booking, and may change what the task uses on its node.
        self.unbook(new.id, new.service_id);
        let same_usage = old.node_id == new.node_id
            && old.desired_state == new.desired_state
            && uses_node(old) == uses_node(new)
            && old.endpoint == new.endpoint
            && old.assigned_resources == new.assigned_resources;
        if !same_usage {
            self.account(old, UsageChange::Subtract);
            self.account(new, UsageChange::Add);
            // The freed resources may make room for an unplaced task.
            self.retry |= uses_node(old);
        }

        self.record_failure(now, old, new);
        self.update_queues(old, new);
    }

    /// If a task has just failed, remembers that, so that its service's next tasks can avoid the node.
    fn record_failure(&mut self, now: Timestamp, old: &Task, new: &Task) {
        let failed = matches!(new.status.state, TaskState::Failed | TaskState::Rejected);
        if failed
            && !old.status.state.is_terminal()
            && let Some(service) = new.service_id
            && let Some(info) = new.node_id.and_then(|node| self.nodes.get_mut(node))
        {
            info.failed(now, service, new.spec_version);
        }
    }

    /// Queues or dequeues an updated task. An unplaced task is queued again only if its requirements may have changed.
    fn update_queues(&mut self, old: &Task, new: &Task) {
        if !awaits_node(new) {
            self.dequeue(new);
        } else if !awaits_node(old) || old.spec != new.spec || old.desired_state != new.desired_state {
            self.dequeue(old);
            self.enqueue(new);
        } else if !self.unplaced.contains(&new.id) {
            self.enqueue(new);
        }
    }

    /// Cancels the resource reservations ([`Booking`]s) of tasks whose assignments were proposed but never reached the
    /// store.
    fn recover_lost(&mut self, store: &Store) {
        for id in std::mem::take(&mut self.in_flight) {
            if self.booked.contains_key(&id) {
                self.abandon(id, store);
            }
        }
    }

    /// Cancels a task's [`Booking`] and queues the task for scheduling again.
    fn abandon(&mut self, id: TaskId, store: &Store) {
        match store.tasks().get(id) {
            Some(task) => {
                self.unbook(id, task.service_id);
                self.enqueue(task);
            }
            None => drop(self.booked.remove(&id)),
        }
    }

    fn retry_unplaced(&mut self, store: &Store) {
        if !std::mem::take(&mut self.retry) {
            return;
        }
        for id in std::mem::take(&mut self.unplaced) {
            if let Some(task) = store.tasks().get(id) {
                self.enqueue(task);
            }
        }
    }

    /// Books each task that already has a node, or explains why the node can't run it.
    fn check_preassigned(&mut self, store: &Store) {
        for id in std::mem::take(&mut self.preassigned) {
            let Some(task) = store.tasks().get(id).filter(|task| awaits_node(task)) else { continue };
            let (Some(node), Some(service)) = (task.node_id, task.service_id) else { continue };
            if self.booked.contains_key(&id) {
                continue;
            }

            let drivers = network_drivers(task, store);
            let requirements = Requirements::new(service, &task.spec, task.endpoint.as_deref(), &drivers);
            let (Some(index), Some(info)) = (self.nodes.index_of(node), self.nodes.get_mut(node)) else {
                self.unplaced.insert(id);
                continue;
            };

            if let Err(filter) = requirements.check(info) {
                let mut rejections = eligible::Rejections::default();
                rejections.count(filter);
                self.unplaced.insert(id);
                self.explanations.insert(id, rejections.explain());
                continue;
            }

            let resources = info.usage.claim(info.offered(), &requirements.demand);
            let is_active = true;
            info.add(service, is_active, &requirements.demand, &resources);
            let booking = Booking {
                node,
                index,
                epoch: info.epoch,
                generation: info.generation,
                demand: Arc::new(requirements.demand),
                resources,
                message: "scheduler confirmed task can run on preassigned node",
                proposed: false,
            };
            self.booked.insert(id, booking);
            self.outbox.push_back(id);
        }
    }

    /// Chooses nodes for the pending tasks, one group with the same service and spec version at a time.
    fn place_pending(&mut self, now: Timestamp, store: &Store) {
        // Sort groups by service name and tasks by slot, so that random IDs don't decide where a task runs.
        let service_name = |id: ServiceId| store.services().get(id).map(|service| &service.spec.annotations.name);
        let mut groups = Vec::from_iter(std::mem::take(&mut self.pending));
        groups.sort_by_cached_key(|((service, _version), _tasks)| service_name(*service));

        for ((service, spec_version), tasks) in groups {
            let mut tasks: Vec<TaskId> = tasks.into_iter().filter(|id| !self.booked.contains_key(id)).collect();
            tasks.sort_by_cached_key(|id| store.tasks().get(*id).map(|task| task.slot));

            // The tasks of a group have the same requirements, so the first stands for all.
            let Some(first) = tasks.iter().find_map(|id| store.tasks().get(*id)) else { continue };
            let group = Group {
                service,
                spec_version,
                spec: first.spec.clone(),
                endpoint: first.endpoint.clone(),
                network_drivers: network_drivers(first, store),
                tasks,
            };

            let placed = place_group(&mut self.nodes, &group, now, &mut self.prepared);
            self.book(placed);
        }
    }

    /// Records a booking for each placed task, and an explanation for each of the others.
    fn book(&mut self, placed: Placed) {
        for placement in placed.placements {
            let Some(info) = self.nodes.nodes.get(placement.index) else { continue };
            let booking = Booking {
                node: placement.node,
                index: placement.index,
                epoch: info.epoch,
                generation: info.generation,
                demand: placed.demand.clone(),
                resources: placement.resources,
                message: "scheduler assigned task to node",
                proposed: false,
            };
            self.booked.insert(placement.task, booking);
            self.outbox.push_back(placement.task);
        }

        for task in placed.unplaced {
            self.unplaced.insert(task);
            self.explanations.insert(task, placed.explanation.clone());
        }
    }

    fn propose_bookings(&mut self, now: Timestamp, store: &Store, actions: &mut Vec<StoreAction>) {
        while actions.len() < MAX_ACTIONS {
            let Some(id) = self.outbox.pop_front() else { break };
            let Some(booking) = self.booked.get_mut(&id).filter(|booking| !booking.proposed) else { continue };

            // Start over if the node or the task has changed since the booking.
            let info = self.nodes.find(booking.index, booking.node, booking.epoch);
            let booking_valid = info.is_some_and(|info| info.generation == booking.generation);
            let Some(task) = store.tasks().get(id).filter(|task| booking_valid && awaits_node(task)) else {
                self.abandon(id, store);
                continue;
            };

            booking.proposed = true;
            actions.push(StoreAction::AssignTask {
                id,
                read: task.meta.version,
                node: booking.node,
                resources: booking.resources.clone(),
                status: TaskStatus {
                    state: TaskState::Assigned,
                    message: booking.message.to_owned(),
                    timestamp: now,
                    err: String::new(),
                    container: task.status.container.clone(),
                    host_ports: task.status.host_ports.clone(),
                },
            });
            self.in_flight.push(id);
        }
    }

    fn explain(&mut self, now: Timestamp, store: &Store, actions: &mut Vec<StoreAction>) {
        while actions.len() < MAX_ACTIONS {
            let Some((id, err)) = self.explanations.pop_first() else { break };
            let Some(task) = store.tasks().get(id).filter(|t| awaits_node(t) && t.status.err != err) else { continue };
            let status = TaskStatus { timestamp: now, err, ..task.status.clone() };
            actions.push(StoreAction::SetTaskStatus { id, status });
        }
    }
}

impl Component for Scheduler {
    fn name(&self) -> &'static str {
        "scheduler"
    }

    fn start(&mut self, _now: Timestamp, store: &Store) {
        let max_tasks = self.nodes.max_tasks;
        *self = Self::default();
        self.nodes.max_tasks = max_tasks;

        for node in store.nodes().iter() {
            self.nodes.put(node.clone());
        }
        for task in store.tasks().iter() {
            self.account(task, UsageChange::Add);
            self.enqueue(task);
        }
    }

    fn handle(&mut self, now: Timestamp, event: &Event, store: &Store) {
        match event {
            Event::Created(Object::Task(task)) => {
                self.account(task, UsageChange::Add);
                self.enqueue(task);
            }
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } => self.task_updated(now, old, new),
            Event::Removed(Object::Task(task)) => {
                self.unbook(task.id, task.service_id);
                self.account(task, UsageChange::Subtract);
                self.dequeue(task);
                self.retry |= uses_node(task);
            }

            Event::Created(Object::Node(node)) => {
                self.nodes.put(node.clone());
                // Add any existing tasks to the node's resource usage. A new node can already have tasks if it was
                // removed and has rejoined with the same ID.
                for task in store.node_tasks(node.id) {
                    self.account(task, UsageChange::Add);
                }
                self.retry = true;
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } if affects_placement(old, new) => {
                self.nodes.put(new.clone());
                self.retry = true;
            }
            Event::Removed(Object::Node(node)) => {
                self.nodes.remove(node.id);
                // Retry the unplaced tasks to refresh their "no suitable node" messages, which include the number of
                // nodes.
                self.retry = true;
            }
            _ => {}
        }
    }

    fn tick(&mut self, _now: Timestamp, _store: &Store) {}

    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction> {
        self.recover_lost(store);
        self.retry_unplaced(store);
        self.check_preassigned(store);
        self.place_pending(now, store);
        let mut actions = Vec::new();
        self.propose_bookings(now, store, &mut actions);
        self.explain(now, store, &mut actions);
        actions
    }

    fn limit_tasks(&mut self, per_node: u32) {
        self.nodes.max_tasks = Some(per_node);
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        None
    }
}

/// Returns whether the scheduler needs to find or confirm a node for the task.
fn awaits_node(task: &Task) -> bool {
    task.status.state == TaskState::Pending && task.desired_state <= DesiredState::Complete && task.service_id.is_some()
}

/// Returns whether the task consumes resources on its node.
fn uses_node(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && task.status.state <= TaskState::Running
}

/// Returns the key that groups tasks for placement, or `None` for a network attachment.
fn group_key(task: &Task) -> Option<(ServiceId, Version)> {
    Some((task.service_id?, task.spec_version))
}

/// Returns whether a node changed in a way that affects filters or constraints.
fn affects_placement(old: &Node, new: &Node) -> bool {
    old.status != new.status || old.spec != new.spec || old.role != new.role || old.description != new.description
}

fn network_drivers(task: &Task, store: &Store) -> Vec<String> {
    let networks = task.networks.iter().filter_map(|attachment| store.networks().get(attachment.network_id));
    networks.filter_map(|network| network.driver_state.as_ref().map(|state| state.name.clone())).collect()
}
