//! Places a group of identical tasks. One pass filters and ranks the nodes, and then a heap picks a node for each task.
//!
//! A task goes to the node that has the fewest tasks of the same service. Ties are broken by the total number of tasks,
//! and then by host name, so that a student's lab and the grader's place tasks alike although their IDs differ.
//! Nodes on which the service has recently failed several times come last. Placement
//! preferences take precedence over all of this: they split the nodes into branches by label value, and each task goes
//! to the branch with the fewest tasks of the same service.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

use swarm_types::*;

use super::demand::Demand;
use super::eligible::{Rejections, Requirements};
use super::node_set::{MAX_FAILURES, NodeInfo, NodeSet};

/// Tasks with the same service and spec version, and therefore the same requirements.
#[derive(Debug, Clone)]
pub struct Group {
    /// The tasks' service.
    pub service: ServiceId,
    /// The version of the service's spec.
    pub spec_version: Version,
    /// The tasks' spec.
    pub spec: Arc<TaskSpec>,
    /// The service's endpoint.
    pub endpoint: Option<Arc<ServiceEndpoint>>,
    /// The drivers of the networks that the tasks are attached to.
    pub network_drivers: Vec<String>,
    /// The tasks.
    pub tasks: Vec<TaskId>,
}

/// The node chosen for a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Placement {
    /// The task.
    pub task: TaskId,
    /// The chosen node.
    pub node: NodeId,
    /// The generic resources reserved for the task on that node.
    pub resources: Vec<GenericResource>,
    /// The node's index in the node set.
    pub(super) index: usize,
}

/// The result of placing a group. The placements are already reflected in the nodes' resource usage.
#[derive(Debug, Clone, Default)]
pub struct Placed {
    /// The placements, in the order of the group's tasks.
    pub placements: Vec<Placement>,
    /// The tasks that fit no node.
    pub unplaced: Vec<TaskId>,
    /// The reason that tasks are unplaced, such as `no suitable node (insufficient resources on 2 nodes)`. Empty if all
    /// were placed.
    pub explanation: String,
    /// The resources that each task needs. They are recorded so that a placement can be undone.
    pub(super) demand: Arc<Demand>,
}

/// Places the groups in order. Each group sees the resources reserved by earlier ones.
pub fn place(nodes: &mut NodeSet, groups: &[Group], now: Timestamp) -> Vec<Placed> {
    groups.iter().map(|group| place_group(nodes, group, now, &mut None)).collect()
}

/// The filtered and ranked nodes for a group of tasks. The scheduler caches this ranking, because a large service's
/// tasks arrive in many batches and the nodes rarely change between batches.
#[derive(Debug)]
pub(super) struct Prepared {
    service: ServiceId,
    spec_version: Version,
    endpoint: Option<Arc<ServiceEndpoint>>,
    network_drivers: Vec<String>,
    requirements: Requirements,
    candidates: Branch,
    /// Whether any node is ranked lower because tasks recently failed on it. If so, the ranking can't be cached,
    /// because it changes as those failures expire.
    has_penalties: bool,
    /// The value of [`NodeSet::changes`] when the last task was placed.
    changes: u64,
}

impl Prepared {
    fn new(nodes: &NodeSet, group: &Group, now: Timestamp) -> Self {
        let Group { service, spec_version, spec, endpoint, network_drivers, tasks: _ } = group;
        let requirements = Requirements::new(*service, spec, endpoint.as_deref(), network_drivers);
        let preferences: Vec<Preference> =
            spec.placement.iter().flat_map(|p| &p.preferences).filter_map(Preference::parse).collect();

        let mut candidates = Vec::with_capacity(nodes.nodes.len());
        for (index, info) in nodes.nodes.iter().enumerate() {
            if requirements.check(info).is_ok() {
                candidates.push(Candidate::new(info, index, group, now));
            }
        }

        Self {
            service: *service,
            spec_version: *spec_version,
            endpoint: endpoint.clone(),
            network_drivers: network_drivers.clone(),
            requirements,
            has_penalties: candidates.iter().any(|candidate| candidate.failures > 0),
            candidates: Branch::build(candidates, nodes, &preferences),
            changes: nodes.changes,
        }
    }

    fn is_valid_for(&self, nodes: &NodeSet, group: &Group) -> bool {
        !self.has_penalties
            && self.changes == nodes.changes
            && (self.service, self.spec_version) == (group.service, group.spec_version)
            && self.endpoint == group.endpoint
            && self.network_drivers == group.network_drivers
    }
}

pub(super) fn place_group(nodes: &mut NodeSet, group: &Group, now: Timestamp, cache: &mut Option<Prepared>) -> Placed {
    let mut prepared = match cache.take() {
        Some(cached) if cached.is_valid_for(nodes, group) => cached,
        _ => Prepared::new(nodes, group, now),
    };
    let Prepared { requirements, candidates, .. } = &mut prepared;

    let mut placed = Placed { demand: Arc::new(requirements.demand.clone()), ..Placed::default() };
    placed.placements.reserve(group.tasks.len());
    for task in &group.tasks {
        let Some((candidate, resources)) = candidates.take(nodes, requirements) else { break };
        placed.placements.push(Placement { task: *task, node: candidate.id, resources, index: candidate.index });
    }

    // The tasks are identical, so once one doesn't fit, none of the rest do.
    placed.unplaced = group.tasks[placed.placements.len()..].to_vec();
    if !placed.unplaced.is_empty() {
        placed.explanation = explain(nodes, requirements);
    }

    // The nodes have changed, but `prepared` already reflects these placements, so it stays valid.
    nodes.changes += 1;
    prepared.changes = nodes.changes;
    *cache = Some(prepared);
    placed
}

/// Explains why no node can take another task.
fn explain(nodes: &NodeSet, requirements: &Requirements) -> String {
    let mut rejections = Rejections::default();
    for filter in nodes.nodes.iter().filter_map(|info| requirements.check(info).err()) {
        rejections.count(filter);
    }
    match rejections.explain() {
        reasons if reasons.is_empty() => "no suitable node".to_owned(),
        reasons => format!("no suitable node ({reasons})"),
    }
}

/// An eligible node. Better candidates sort first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The number of recent failures of the service's tasks on this node, or zero if that number is below
    /// `MAX_FAILURES`.
    failures: u32,
    service_tasks: u32,
    active: u32,
    /// The first bytes of the host name.
    name: u128,
    id: NodeId,
    /// The node's index in the node set.
    index: usize,
}

impl Candidate {
    fn new(info: &NodeInfo, index: usize, group: &Group, now: Timestamp) -> Self {
        let failures = info.recent_failures(now, group.service, group.spec_version);
        let hostname = info.node.description.as_ref().map_or("", |description| &description.hostname);
        let mut name = [0; 16];
        name.iter_mut().zip(hostname.bytes()).for_each(|(to, from)| *to = from);

        Self {
            name: u128::from_be_bytes(name),
            failures: if failures >= MAX_FAILURES { failures } else { 0 },
            service_tasks: info.tasks_of(group.service),
            active: info.active,
            id: info.node.id,
            index,
        }
    }
}

/// A tree of candidate nodes. Each level represents one placement preference and groups the nodes by their value for
/// that preference's label.
#[derive(Debug)]
enum Branch {
    Leaf(BinaryHeap<Reverse<Candidate>>),
    Split {
        children: Vec<Branch>,
        /// The child branches that may have room, ordered by how many of the service's tasks they have.
        open: BTreeSet<(u64, usize)>,
    },
}

impl Branch {
    fn build(candidates: Vec<Candidate>, nodes: &NodeSet, preferences: &[Preference]) -> Self {
        let Some((first, rest)) = preferences.split_first() else {
            return Self::Leaf(candidates.into_iter().map(Reverse).collect());
        };

        let mut by_value: BTreeMap<&str, Vec<Candidate>> = BTreeMap::new();
        for candidate in candidates {
            let value = nodes.nodes.get(candidate.index).map_or("", |info| first.value(&info.node));
            by_value.entry(value).or_default().push(candidate);
        }

        let mut open = BTreeSet::new();
        let mut children = Vec::with_capacity(by_value.len());
        for candidates in by_value.into_values() {
            open.insert((candidates.iter().map(|c| u64::from(c.service_tasks)).sum(), children.len()));
            children.push(Self::build(candidates, nodes, rest));
        }
        Self::Split { children, open }
    }

    /// Reserves resources for one task on the best node.
    fn take(&mut self, nodes: &mut NodeSet, requirements: &Requirements) -> Option<(Candidate, Vec<GenericResource>)> {
        match self {
            Self::Leaf(heap) => Self::take_best(heap, nodes, requirements),
            Self::Split { children, open } => {
                // Try the branch with the fewest tasks. A branch that turns out to be full isn't put back.
                while let Some((task_count, child)) = open.pop_first() {
                    if let Some(taken) = children.get_mut(child).and_then(|c| c.take(nodes, requirements)) {
                        open.insert((task_count + 1, child));
                        return Some(taken);
                    }
                }
                None
            }
        }
    }

    /// Reserves resources for one task on the best candidate that still has room.
    fn take_best(
        heap: &mut BinaryHeap<Reverse<Candidate>>,
        nodes: &mut NodeSet,
        requirements: &Requirements,
    ) -> Option<(Candidate, Vec<GenericResource>)> {
        loop {
            let mut best = heap.peek_mut()?;
            let Reverse(Candidate { index, .. }) = *best;
            let info = nodes.nodes.get_mut(index)?;
            if !requirements.still_fits(info) {
                // The node is full and can't regain room while this group is being placed, so remove it from the
                // candidates.
                std::collections::binary_heap::PeekMut::pop(best);
                continue;
            }

            let resources = info.usage.claim(info.offered(), &requirements.demand);
            let is_active = true;
            info.add(requirements.service, is_active, &requirements.demand, &resources);

            // The heap moves the candidate to its new rank when `best` is dropped.
            let Reverse(candidate) = &mut *best;
            candidate.service_tasks += 1;
            candidate.active += 1;
            return Some((*candidate, resources));
        }
    }
}

/// A placement preference, which spreads tasks evenly over the values of a label.
enum Preference {
    NodeLabel(String),
    EngineLabel(String),
}

impl Preference {
    /// Parses a preference. Like SwarmKit, we ignore unknown descriptors.
    fn parse(preference: &PlacementPreference) -> Option<Self> {
        let PlacementPreference::Spread { descriptor } = preference;
        if let Some(label) = label_after("node.labels.", descriptor) {
            return Some(Self::NodeLabel(label));
        }
        label_after("engine.labels.", descriptor).map(Self::EngineLabel)
    }

    /// Returns the node's value for the label. Nodes without the label form their own branch.
    fn value<'a>(&self, node: &'a Node) -> &'a str {
        let value = match self {
            Self::NodeLabel(label) => node.spec.annotations.labels.get(label),
            Self::EngineLabel(label) => node.description.as_ref().and_then(|d| d.engine_labels.get(label)),
        };
        value.map_or("", String::as_str)
    }
}

/// Returns the label name that follows a case-insensitive prefix.
fn label_after(prefix: &str, descriptor: &str) -> Option<String> {
    let (head, label) = descriptor.split_at_checked(prefix.len())?;
    (head.eq_ignore_ascii_case(prefix) && !label.is_empty()).then(|| label.to_owned())
}
