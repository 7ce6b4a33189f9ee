//! Tracks the dispatcher's next timeout for each node, ordered by time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::{NodeId, Timestamp};

/// The kind of timeout that a node's deadline represents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeadlineKind {
    /// The node has a session. It is marked down unless it sends a heartbeat by the deadline.
    Session,
    /// The node hasn't connected since the leader changed. It is marked down unless it connects by the deadline.
    Unknown,
    /// The node is down, and its tasks are orphaned at the deadline.
    Down,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_node: BTreeMap<NodeId, (Timestamp, DeadlineKind)>,
    by_time: BTreeSet<(Timestamp, NodeId)>,
}

impl Deadlines {
    pub fn set(&mut self, node: NodeId, at: Timestamp, kind: DeadlineKind) {
        self.clear(node);
        self.by_node.insert(node, (at, kind));
        self.by_time.insert((at, node));
    }

    pub fn clear(&mut self, node: NodeId) {
        if let Some((at, _)) = self.by_node.remove(&node) {
            self.by_time.remove(&(at, node));
        }
    }

    /// Moves every earlier deadline to `earliest`.
    pub fn postpone_to(&mut self, earliest: Timestamp) {
        self.move_all(|at| at.max(earliest));
    }

    pub fn postpone_by(&mut self, time: Duration) {
        self.move_all(|at| at.plus(time));
    }

    pub fn clock_set(&mut self, offset_nanos: i64) {
        self.move_all(|at| at.moved(offset_nanos));
    }

    fn move_all(&mut self, moved: impl Fn(Timestamp) -> Timestamp) {
        self.by_node.values_mut().for_each(|(at, _)| *at = moved(*at));
        self.by_time = self.by_node.iter().map(|(node, (at, _))| (*at, *node)).collect();
    }

    pub fn first(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Returns the nodes that have a deadline of this kind.
    pub fn nodes_with(&self, kind: DeadlineKind) -> impl Iterator<Item = NodeId> {
        self.by_node.iter().filter(move |(_, (_, entry_kind))| *entry_kind == kind).map(|(node, _)| *node)
    }

    /// Removes and returns the earliest deadline if it has passed.
    pub fn pop_due(&mut self, now: Timestamp) -> Option<(NodeId, DeadlineKind)> {
        let (at, node) = *self.by_time.first()?;
        if at > now {
            return None;
        }
        self.by_time.pop_first();
        self.by_node.remove(&node).map(|(_, kind)| (node, kind))
    }
}
