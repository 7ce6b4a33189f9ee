//! The replicated state: tables of objects that change only by applying [`Proposal`]s from the Raft log.
//!
//! Applying a proposal is deterministic, so the same proposals in the same order produce equal stores on all managers.
//! Readers borrow the store. Objects are shared through `Arc`, so a reader can keep an object without copying it.
//! Watchers receive the [`Event`]s that each proposal produces. The log, disk and network are handled elsewhere.

mod action;
mod apply;
mod proposal;
mod table;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarm_types::*;

pub use action::{Event, Refused, StoreAction, SwarmEvent};
pub use apply::Applied;
pub use proposal::{Proposal, ProposalId};
pub use table::{Stored, Table};

/// All objects of the swarm at one index of the Raft log.
#[derive(Debug, Clone, Default)]
pub struct Store {
    version: Version,
    clusters: Table<Cluster>,
    nodes: Table<Node>,
    services: Table<Service>,
    tasks: Table<Task>,
    networks: Table<Network>,
    secrets: Table<Secret>,
    configs: Table<Config>,
    tasks_of_service: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    tasks_on_node: BTreeMap<NodeId, BTreeSet<TaskId>>,
}

/// The contents of a store as plain data, as held in a Raft snapshot and sent to new managers.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct StoreSnapshot {
    /// The index of the last applied proposal.
    pub version: Version,
    /// All objects, sorted by kind and ID.
    pub objects: Vec<Object>,
}

impl Store {
    /// Returns the index of the last applied proposal.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Returns the cluster object, once the swarm is initialized.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.clusters.iter().next()
    }

    /// Returns the table of nodes.
    pub fn nodes(&self) -> &Table<Node> {
        &self.nodes
    }

    /// Returns the table of services.
    pub fn services(&self) -> &Table<Service> {
        &self.services
    }

    /// Returns the table of tasks.
    pub fn tasks(&self) -> &Table<Task> {
        &self.tasks
    }

    /// Returns the table of networks.
    pub fn networks(&self) -> &Table<Network> {
        &self.networks
    }

    /// Returns the table of secrets.
    pub fn secrets(&self) -> &Table<Secret> {
        &self.secrets
    }

    /// Returns the table of configs.
    pub fn configs(&self) -> &Table<Config> {
        &self.configs
    }

    /// Returns a service's tasks, including history, sorted by ID.
    pub fn service_tasks(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_of_service.get(&service).into_iter().flatten().filter_map(|id| self.tasks.get(*id))
    }

    /// Returns the number of tasks that a service has, including history.
    pub fn count_service_tasks(&self, service: ServiceId) -> usize {
        self.tasks_of_service.get(&service).map_or(0, BTreeSet::len)
    }

    /// Returns the tasks assigned to a node, including history.
    pub fn node_tasks(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks_on_node.get(&node).into_iter().flatten().filter_map(|id| self.tasks.get(*id))
    }

    /// Returns a snapshot of the store.
    pub fn snapshot(&self) -> StoreSnapshot {
        let mut objects = Vec::with_capacity(self.tasks.len() + self.nodes.len() + self.services.len() + 8);
        objects.extend(self.clusters.iter().cloned().map(Object::Cluster));
        objects.extend(self.nodes.iter().cloned().map(Object::Node));
        objects.extend(self.services.iter().cloned().map(Object::Service));
        objects.extend(self.tasks.iter().cloned().map(Object::Task));
        objects.extend(self.networks.iter().cloned().map(Object::Network));
        objects.extend(self.secrets.iter().cloned().map(Object::Secret));
        objects.extend(self.configs.iter().cloned().map(Object::Config));
        StoreSnapshot { version: self.version, objects }
    }

    /// Creates a store from a snapshot.
    pub fn restore(snapshot: StoreSnapshot) -> Self {
        let mut store = Self { version: snapshot.version, ..Self::default() };
        for object in snapshot.objects {
            store.put(object);
        }
        store
    }

    fn index_task(&mut self, old: Option<&Task>, new: Option<&Task>) {
        let Some(id) = old.or(new).map(|task| task.id) else { return };
        let service = |task: Option<&Task>| task.and_then(|task| task.service_id);
        let node = |task: Option<&Task>| task.and_then(|task| task.node_id);
        reindex(&mut self.tasks_of_service, service(old), service(new), id);
        reindex(&mut self.tasks_on_node, node(old), node(new), id);
    }

    /// Inserts an object without changing its metadata, and returns the previous object with the same ID, if any.
    fn put(&mut self, object: Object) -> Option<Object> {
        match object {
            Object::Cluster(o) => self.clusters.put(o).map(Object::Cluster),
            Object::Node(o) => self.nodes.put(o).map(Object::Node),
            Object::Service(o) => self.services.put(o).map(Object::Service),
            Object::Task(o) => {
                let old = self.tasks.put(o.clone());
                self.index_task(old.as_deref(), Some(&o));
                old.map(Object::Task)
            }
            Object::Network(o) => self.networks.put(o).map(Object::Network),
            Object::Secret(o) => self.secrets.put(o).map(Object::Secret),
            Object::Config(o) => self.configs.put(o).map(Object::Config),
        }
    }
}

/// Moves a task from key `from` to key `to` in a secondary index.
fn reindex<K: Ord>(index: &mut BTreeMap<K, BTreeSet<TaskId>>, from: Option<K>, to: Option<K>, task: TaskId) {
    if from == to {
        return;
    }
    if let Some(from) = from
        && let Some(tasks) = index.get_mut(&from)
    {
        tasks.remove(&task);
        if tasks.is_empty() {
            index.remove(&from);
        }
    }
    if let Some(to) = to {
        index.entry(to).or_default().insert(task);
    }
}
