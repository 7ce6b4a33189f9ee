//! The node's tasks and their dependencies, kept in sync with the dispatcher's assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::*;

use crate::input::{Output, RuntimeEvent, StoredTask};
use crate::limits::MAX_TASKS;
use crate::reporter::Reporter;
use crate::task_controller::{Dependencies, Missing, TaskController, UnknownDependency};

#[derive(Debug, Default)]
pub(crate) struct Worker {
    tasks: BTreeMap<TaskId, TaskController>,
    networks: BTreeMap<NetworkId, Arc<Network>>,
    secrets: BTreeMap<SecretId, Arc<Secret>>,
    configs: BTreeMap<ConfigId, Arc<Config>>,
    /// Whether a complete set of assignments has arrived since startup. After that, it is an error if a task needs a
    /// network, secret or config that the node doesn't have.
    complete_seen: bool,
    /// The sequence number of the last set of assignments applied in this session.
    sequence: Option<u64>,
}

impl Worker {
    pub fn restore(&mut self, stored: Vec<StoredTask>, outputs: &mut Vec<Output>) {
        for StoredTask { task, assigned } in stored {
            let id = task.id;
            let controller = TaskController::restored(Arc::new(task), assigned);
            outputs.extend(controller.recovery().map(Output::Runtime));
            self.tasks.insert(id, controller);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns the tasks with their observed statuses.
    pub fn observed(&self) -> impl Iterator<Item = Task> {
        self.tasks.values().map(TaskController::observed)
    }

    /// Resets the sequence number, because each session starts its own numbering.
    pub fn session_lost(&mut self) {
        self.sequence = None;
    }

    /// Applies an assignments message from the dispatcher. Fails if the agent missed an earlier message, in which case
    /// the agent must reopen the session.
    pub fn assign(
        &mut self,
        now: Timestamp,
        set: Assignments,
        reporter: &mut Reporter,
        outputs: &mut Vec<Output>,
    ) -> Result<(), OutOfSequence> {
        let is_complete_set = match set.kind {
            AssignmentsKind::Complete => true,
            AssignmentsKind::Incremental { applies_to } if Some(applies_to) == self.sequence => false,
            AssignmentsKind::Incremental { applies_to } => {
                return Err(OutOfSequence { have: self.sequence, applies_to });
            }
        };
        self.sequence = Some(set.results_in);
        let is_first_complete_set = is_complete_set && !self.complete_seen;
        self.complete_seen |= is_complete_set;

        let networks_before = self.networks.clone();
        let touched_tasks = self.apply_changes(now, set, reporter, outputs);

        // Announce the networks before any runtime command that needs them.
        if is_first_complete_set || self.networks != networks_before {
            outputs.push(Output::Networks(self.networks.values().cloned().collect()));
        }

        for task in touched_tasks {
            self.drive(now, task, Change::Assignment, reporter, outputs);
        }
        if is_complete_set {
            // Advance every task, because tasks restored from disk may have been waiting for their networks, secrets or
            // configs.
            let all_tasks: Vec<TaskId> = self.tasks.keys().copied().collect();
            for task in all_tasks {
                self.drive(now, task, Change::None, reporter, outputs);
            }
        }
        Ok(())
    }

    /// Applies a set's changes and returns the affected tasks. A complete set also removes everything that it omits.
    fn apply_changes(
        &mut self,
        now: Timestamp,
        set: Assignments,
        reporter: &mut Reporter,
        outputs: &mut Vec<Output>,
    ) -> BTreeSet<TaskId> {
        let is_complete_set = matches!(set.kind, AssignmentsKind::Complete);
        let named: BTreeSet<ObjectId> =
            if is_complete_set { set.changes.iter().filter_map(updated_object).collect() } else { BTreeSet::new() };
        let mut touched_tasks = BTreeSet::new();

        for change in set.changes {
            match change {
                AssignmentChange::Update(assignment) => {
                    self.update(now, assignment, reporter, outputs, &mut touched_tasks)
                }
                AssignmentChange::Remove(id) => self.remove(id, &mut touched_tasks),
            }
        }
        if is_complete_set {
            self.keep_only(&named, reporter, &mut touched_tasks);
        }
        touched_tasks
    }

    fn update(
        &mut self,
        now: Timestamp,
        assignment: Assignment,
        reporter: &mut Reporter,
        outputs: &mut Vec<Output>,
        touched: &mut BTreeSet<TaskId>,
    ) {
        match assignment {
            Assignment::Task(task) => {
                touched.insert(task.id);
                self.update_task(now, Arc::from(task), reporter, outputs);
            }
            Assignment::Network(network) => drop(self.networks.insert(network.id, Arc::from(network))),
            Assignment::Secret(secret) => drop(self.secrets.insert(secret.id, Arc::from(secret))),
            Assignment::Config(config) => drop(self.configs.insert(config.id, Arc::from(config))),
        }
    }

    fn update_task(&mut self, now: Timestamp, task: Arc<Task>, reporter: &mut Reporter, outputs: &mut Vec<Output>) {
        let id = task.id;
        if let Some(known) = self.tasks.get_mut(&id) {
            // Report the status again if the managers' copy is out of date, which can happen after a leader change.
            if task.status.state < known.status().state {
                reporter.observe(id, known.status().clone());
            }
            known.update(task);
            return;
        }

        let mut controller = TaskController::assigned(task);
        outputs.extend(controller.recovery().map(Output::Runtime));
        let is_full = self.tasks.len() >= MAX_TASKS;
        if is_full && controller.reject(now, &format!("node has reached the limit of {MAX_TASKS} tasks")) {
            reporter.observe(id, controller.status().clone());
        }
        self.tasks.insert(id, controller);
    }

    fn remove(&mut self, id: ObjectId, touched: &mut BTreeSet<TaskId>) {
        match id {
            ObjectId::Task(id) => {
                if let Some(task) = self.tasks.get_mut(&id) {
                    task.unassign();
                    touched.insert(id);
                }
            }
            ObjectId::Network(id) => drop(self.networks.remove(&id)),
            ObjectId::Secret(id) => drop(self.secrets.remove(&id)),
            ObjectId::Config(id) => drop(self.configs.remove(&id)),
            ObjectId::Cluster(_) | ObjectId::Node(_) | ObjectId::Service(_) => {}
        }
    }

    fn keep_only(&mut self, named: &BTreeSet<ObjectId>, reporter: &mut Reporter, touched: &mut BTreeSet<TaskId>) {
        for (id, task) in &mut self.tasks {
            if !named.contains(&ObjectId::Task(*id)) {
                task.unassign();
                reporter.forget(*id);
                touched.insert(*id);
            }
        }
        self.networks.retain(|id, _| named.contains(&ObjectId::Network(*id)));
        self.secrets.retain(|id, _| named.contains(&ObjectId::Secret(*id)));
        self.configs.retain(|id, _| named.contains(&ObjectId::Config(*id)));
    }

    /// Unassigns all tasks because the node is leaving the swarm.
    pub fn unassign_all(&mut self, now: Timestamp, reporter: &mut Reporter, outputs: &mut Vec<Output>) {
        let mut touched = BTreeSet::new();
        self.keep_only(&BTreeSet::new(), reporter, &mut touched);
        for task in touched {
            self.drive(now, task, Change::Assignment, reporter, outputs);
        }
    }

    /// Handles a runtime event for a task.
    pub fn runtime_event(
        &mut self,
        now: Timestamp,
        id: TaskId,
        event: RuntimeEvent,
        reporter: &mut Reporter,
        outputs: &mut Vec<Output>,
    ) {
        if let Some(task) = self.tasks.get_mut(&id) {
            let change = if task.handle(now, event) { Change::Status } else { Change::None };
            self.drive(now, id, change, reporter, outputs);
        }
    }

    /// Advances a task, then reports and saves whatever changed. `change` is what the caller has already changed.
    fn drive(
        &mut self,
        now: Timestamp,
        id: TaskId,
        change: Change,
        reporter: &mut Reporter,
        outputs: &mut Vec<Output>,
    ) {
        let Some(controller) = self.tasks.get_mut(&id) else { return };

        // A missing dependency may still arrive, until the first complete set of assignments has been seen.
        let effects = controller.drive(now, |task| {
            gather(task, &self.networks, &self.secrets, &self.configs)
                .map_err(|reason| if self.complete_seen { Missing::Never(reason) } else { Missing::NotYet })
        });

        if effects.gone {
            self.tasks.remove(&id);
            reporter.forget(id);
            outputs.push(Output::Forget(id));
            return;
        }

        let assigned = controller.is_assigned();
        if assigned && (effects.changed || change == Change::Status) {
            reporter.observe(id, controller.status().clone());
        }
        if effects.changed || change != Change::None {
            // Save the task to disk before issuing runtime commands. Otherwise, a crash could leave a container that
            // the restarted daemon knows nothing about.
            outputs.push(Output::Persist(Box::new(StoredTask { task: controller.observed(), assigned })));
        }
        outputs.extend(effects.commands.into_iter().map(Output::Runtime));
    }

    /// Reports every task's status again, because a new leader may not have the latest statuses.
    pub fn report_all(&self, reporter: &mut Reporter) {
        for (id, task) in &self.tasks {
            if task.is_assigned() && task.status().state > TaskState::Assigned {
                reporter.observe(*id, task.status().clone());
            }
        }
    }
}

/// The change that prompted a call to `drive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The task didn't change, but a dependency may have arrived.
    None,
    /// The task's assignment changed.
    Assignment,
    /// The task's observed status changed and must be reported.
    Status,
}

/// The error returned when an incremental update to the assignments doesn't follow the last update that the node
/// applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("assignments are out of sequence: they apply to set {applies_to}, but this node has {have:?}")]
pub(crate) struct OutOfSequence {
    have: Option<u64>,
    applies_to: u64,
}

fn updated_object(change: &AssignmentChange) -> Option<ObjectId> {
    match change {
        AssignmentChange::Update(Assignment::Task(task)) => Some(ObjectId::Task(task.id)),
        AssignmentChange::Update(Assignment::Network(network)) => Some(ObjectId::Network(network.id)),
        AssignmentChange::Update(Assignment::Secret(secret)) => Some(ObjectId::Secret(secret.id)),
        AssignmentChange::Update(Assignment::Config(config)) => Some(ObjectId::Config(config.id)),
        AssignmentChange::Remove(_) => None,
    }
}

/// Collects a task's dependencies, or returns an error that names the first missing one.
fn gather(
    task: &Task,
    networks: &BTreeMap<NetworkId, Arc<Network>>,
    secrets: &BTreeMap<SecretId, Arc<Secret>>,
    configs: &BTreeMap<ConfigId, Arc<Config>>,
) -> Result<Dependencies, UnknownDependency> {
    let mut found = Dependencies::default();
    for attachment in &task.networks {
        let Some(network) = networks.get(&attachment.network_id) else {
            return Err(UnknownDependency::Network(attachment.network_id));
        };
        found.networks.push(network.clone());
    }

    for reference in &task.spec.container.secrets {
        let Some(secret) = secrets.get(&reference.secret_id) else {
            return Err(UnknownDependency::Secret { name: reference.secret_name.clone() });
        };
        found.secrets.push(secret.clone());
    }

    for reference in &task.spec.container.configs {
        let Some(config) = configs.get(&reference.config_id) else {
            return Err(UnknownDependency::Config { name: reference.config_name.clone() });
        };
        found.configs.push(config.clone());
    }
    Ok(found)
}
