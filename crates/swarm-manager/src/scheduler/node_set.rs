//! The scheduler's view of each node: its resources, their usage, and its task count per service.
//!
//! The set is built once from the store and then updated incrementally.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::demand::{Demand, Usage};
use crate::component::service_share;

/// How long the scheduler remembers that a task failed on a node. SwarmKit avoids a node after five failures in five
/// minutes.
const FAILURE_WINDOW: Duration = Duration::from_secs(300);
/// After this many recent failures of a service's tasks on a node, that node becomes the last choice for the service.
pub(super) const MAX_FAILURES: u32 = 5;
/// The maximum number of failures that a node records per service. Further failures don't affect the node's ranking.
const MAX_RECORDED_FAILURES: usize = 32;

/// An unordered set of nodes, indexed by ID.
#[derive(Debug, Default)]
pub struct NodeSet {
    pub(super) nodes: Vec<NodeInfo>,
    index: BTreeMap<NodeId, usize>,
    epochs: u64,
    /// Incremented whenever any node changes, and once for each batch of placements.
    pub(super) changes: u64,
    /// The number of tasks that a node can run. Applies to nodes that are added afterwards.
    pub(super) max_tasks: Option<u32>,
}

/// The scheduler's state for one node.
#[derive(Debug)]
pub(super) struct NodeInfo {
    pub node: Arc<Node>,
    /// Distinguishes this entry from an earlier entry for the same node, if the node was removed and added again.
    pub epoch: u64,
    /// Incremented whenever existing placement decisions for the node may have become invalid.
    pub generation: u64,
    pub usage: Usage,
    /// The number of tasks that are running or will run.
    pub active: u32,
    /// The number of tasks, including those that are still stopping.
    tasks: u32,
    max_tasks: Option<u32>,
    by_service: BTreeMap<ServiceId, u32>,
    failures: BTreeMap<(ServiceId, Version), Vec<Timestamp>>,
}

impl NodeInfo {
    pub fn is_full_for(&self, service: ServiceId) -> bool {
        self.max_tasks.is_some_and(|max| self.tasks >= max || self.tasks_of(service) >= service_share(max))
    }

    pub fn tasks_of(&self, service: ServiceId) -> u32 {
        self.by_service.get(&service).copied().unwrap_or(0)
    }

    pub fn add(&mut self, service: ServiceId, active: bool, demand: &Demand, claimed: &[GenericResource]) {
        self.usage.add(demand, claimed);
        self.tasks += 1;
        if active {
            self.active += 1;
            *self.by_service.entry(service).or_default() += 1;
        }
    }

    pub fn subtract(&mut self, service: ServiceId, active: bool, demand: &Demand, claimed: &[GenericResource]) {
        self.usage.subtract(demand, claimed);
        self.tasks = self.tasks.saturating_sub(1);
        if active {
            self.active = self.active.saturating_sub(1);
            if let Some(count) = self.by_service.get_mut(&service) {
                *count = count.saturating_sub(1);
                if *count == 0 {
                    self.by_service.remove(&service);
                }
            }
        }
    }

    pub fn offered(&self) -> Option<&Resources> {
        self.node.description.as_ref().map(|description| &description.resources)
    }

    pub fn failed(&mut self, now: Timestamp, service: ServiceId, version: Version) {
        let times = self.failures.entry((service, version)).or_default();
        times.retain(|at| now.since(*at) < FAILURE_WINDOW);
        if times.len() < MAX_RECORDED_FAILURES {
            times.push(now);
        }
        self.failures.retain(|_, times| times.last().is_some_and(|at| now.since(*at) < FAILURE_WINDOW));
    }

    pub fn recent_failures(&self, now: Timestamp, service: ServiceId, version: Version) -> u32 {
        if self.failures.is_empty() {
            return 0;
        }
        let times = self.failures.get(&(service, version)).map_or(&[][..], Vec::as_slice);
        u32::try_from(times.iter().filter(|at| now.since(**at) < FAILURE_WINDOW).count()).unwrap_or(u32::MAX)
    }
}

impl NodeSet {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or updates a node. An update keeps the node's resource usage.
    pub fn put(&mut self, node: Arc<Node>) {
        self.changes += 1;
        if let Some(info) = self.index.get(&node.id).and_then(|index| self.nodes.get_mut(*index)) {
            info.node = node;
            info.generation += 1;
            return;
        }

        self.epochs += 1;
        self.index.insert(node.id, self.nodes.len());
        self.nodes.push(NodeInfo {
            node,
            epoch: self.epochs,
            generation: 0,
            usage: Usage::default(),
            active: 0,
            tasks: 0,
            max_tasks: self.max_tasks,
            by_service: BTreeMap::new(),
            failures: BTreeMap::new(),
        });
    }

    /// Removes a node and its resource usage.
    pub fn remove(&mut self, node: NodeId) {
        self.changes += 1;
        if let Some(index) = self.index.remove(&node) {
            self.nodes.swap_remove(index);
            if let Some(moved) = self.nodes.get(index) {
                self.index.insert(moved.node.id, index);
            }
        }
    }

    /// Returns the number of nodes.
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns the number of tasks that are running or will run on a node.
    pub fn active_tasks(&self, node: NodeId) -> Option<u32> {
        self.get(node).map(|info| info.active)
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(self.index_of(node)?)
    }

    /// Returns a node's index, which is valid until any node is removed.
    pub(super) fn index_of(&self, node: NodeId) -> Option<usize> {
        self.index.get(&node).copied()
    }

    /// Returns a node's entry, or `None` if the node was removed or re-added since `epoch` was read. Looks at position
    /// `index` first, and falls back to a lookup by ID.
    pub(super) fn find(&self, index: usize, node: NodeId, epoch: u64) -> Option<&NodeInfo> {
        let at_index = self.nodes.get(index).filter(|info| info.epoch == epoch);
        at_index.or_else(|| self.get(node).filter(|info| info.epoch == epoch))
    }

    pub(super) fn get_mut(&mut self, node: NodeId) -> Option<&mut NodeInfo> {
        self.changes += 1;
        self.nodes.get_mut(*self.index.get(&node)?)
    }
}
