//! Computes each node's assignments and the changes since they were last sent.
//!
//! A node receives its tasks from the time they reach `ASSIGNED` until they are removed. It receives only the secrets
//! and configs of tasks that may still run, which limits what a compromised worker can leak. It also receives the
//! networks that the node itself is attached to, including ingress, and the networks of its tasks. A task's networks
//! stay assigned until the task terminates, because a stopping task still serves its last connections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::*;

use crate::store::Store;

/// The assignments sent to a node in the current session.
#[derive(Debug, Default)]
pub(super) struct Sent {
    sequence: u64,
    tasks: BTreeSet<TaskId>,
    /// The networks, secrets and configs that were sent, with their versions.
    dependencies: BTreeMap<ObjectId, Version>,
}

impl Sent {
    /// Returns the node's complete set of assignments.
    pub fn complete(&mut self, node: NodeId, store: &Store) -> Assignments {
        let mut changes = Vec::new();
        self.dependencies.clear();
        for (id, (version, assignment)) in dependencies(node, store) {
            self.dependencies.insert(id, version);
            changes.push(AssignmentChange::Update(assignment));
        }

        self.tasks.clear();
        for task in store.node_tasks(node).filter(|task| is_assigned(task, node)) {
            self.tasks.insert(task.id);
            changes.push(update(task, store));
        }

        self.sequence += 1;
        Assignments { kind: AssignmentsKind::Complete, results_in: self.sequence, changes }
    }

    /// Returns the changes to the `dirty` tasks and to the node's dependencies, if there are any.
    pub fn incremental(&mut self, node: NodeId, dirty: &BTreeSet<TaskId>, store: &Store) -> Option<Assignments> {
        let wanted = dependencies(node, store);
        let mut changes = Vec::new();

        // Send new dependencies before the tasks that need them, and remove unneeded ones afterward.
        for (id, (version, assignment)) in &wanted {
            let sent_version = self.dependencies.insert(*id, *version);
            if sent_version != Some(*version) {
                changes.push(AssignmentChange::Update(assignment.clone()));
            }
        }

        for id in dirty {
            match store.tasks().get(*id).filter(|task| is_assigned(task, node)) {
                Some(task) => {
                    self.tasks.insert(*id);
                    changes.push(update(task, store));
                }
                None => {
                    let was_sent = self.tasks.remove(id);
                    if was_sent {
                        changes.push(AssignmentChange::Remove(ObjectId::Task(*id)));
                    }
                }
            }
        }

        let unneeded: Vec<ObjectId> =
            self.dependencies.keys().filter(|id| !wanted.contains_key(*id)).copied().collect();
        for id in unneeded {
            self.dependencies.remove(&id);
            changes.push(AssignmentChange::Remove(id));
        }

        if changes.is_empty() {
            return None;
        }
        let kind = AssignmentsKind::Incremental { applies_to: self.sequence };
        self.sequence += 1;
        Some(Assignments { kind, results_in: self.sequence, changes })
    }
}

/// Returns whether the task should be sent to the node.
pub(super) fn is_assigned(task: &Task, node: NodeId) -> bool {
    task.node_id == Some(node) && task.status.state >= TaskState::Assigned
}

/// Returns whether a task changed in a way that its agent needs to know about. Status changes that the agent itself
/// reported don't count, because there is no need to send them back.
pub(super) fn concerns_agent(old: &Task, new: &Task) -> bool {
    old.node_id != new.node_id
        || old.desired_state != new.desired_state
        || (old.status.state < TaskState::Assigned) != (new.status.state < TaskState::Assigned)
        // When a task terminates, the node no longer needs its networks, secrets and configs.
        || old.status.state.is_terminal() != new.status.state.is_terminal()
        || old.spec != new.spec
        || old.networks != new.networks
        || old.endpoint != new.endpoint
}

/// Builds the assignment for a task, filling in the swarm's default log driver (`TaskDefaults`) if the task has none.
fn update(task: &Task, store: &Store) -> AssignmentChange {
    let mut task = task.clone();
    if task.spec.log_driver.is_none()
        && let Some(driver) = store.cluster().and_then(|cluster| cluster.spec.default_log_driver.as_ref())
    {
        Arc::make_mut(&mut task.spec).log_driver = Some(driver.clone());
    }
    AssignmentChange::Update(Assignment::Task(Box::new(task)))
}

/// Returns the networks, secrets and configs that a node needs, each with its version in the store.
fn dependencies(node: NodeId, store: &Store) -> BTreeMap<ObjectId, (Version, Assignment)> {
    let mut found = BTreeMap::new();
    let live_tasks =
        || store.node_tasks(node).filter(move |task| is_assigned(task, node) && !task.status.state.is_terminal());

    let task_networks = live_tasks().flat_map(|task| &task.networks).map(|attachment| attachment.network_id);
    let node_networks = store.nodes().get(node).into_iter().flat_map(|node| node.attachments.keys().copied());
    for network in task_networks.chain(node_networks).filter_map(|id| store.networks().get(id)) {
        let entry = found.entry(ObjectId::Network(network.id));
        entry.or_insert_with(|| (network.meta.version, Assignment::Network(Box::new(Network::clone(network)))));
    }

    // Only tasks that may still run need their secrets and configs.
    for task in live_tasks().filter(|task| task.desired_state <= DesiredState::Complete) {
        for reference in &task.spec.container.secrets {
            let Some(secret) = store.secrets().get(reference.secret_id) else { continue };
            let entry = found.entry(ObjectId::Secret(secret.id));
            entry.or_insert_with(|| (secret.meta.version, Assignment::Secret(Box::new(Secret::clone(secret)))));
        }
        for reference in &task.spec.container.configs {
            let Some(config) = store.configs().get(reference.config_id) else { continue };
            let entry = found.entry(ObjectId::Config(config.id));
            entry.or_insert_with(|| (config.meta.version, Assignment::Config(Box::new(Config::clone(config)))));
        }
    }
    found
}
