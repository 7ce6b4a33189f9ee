//! Buffers task statuses from agents until they are in the store.

use std::collections::BTreeMap;

use swarm_types::*;

use crate::store::{Store, StoreAction};

/// Strings and lists in task statuses from agents are truncated to these limits, because every manager keeps each
/// status in memory and in its Raft log.
const MAX_TEXT_BYTES: usize = 4 * 1024;
const MAX_CONTAINER_ID_BYTES: usize = 128;
const MAX_HOST_PORTS: usize = 1024;

/// For each task, the latest reported status, if that status isn't in the store yet.
#[derive(Debug, Default)]
pub(super) struct Statuses {
    waiting: BTreeMap<TaskId, (NodeId, TaskStatus)>,
}

/// A status report that its agent no longer needs to resend.
#[derive(Debug)]
pub(super) struct Settled {
    pub node: NodeId,
    pub task: TaskId,
    pub state: TaskState,
}

impl Statuses {
    /// Buffers a node's status reports.
    ///
    /// Returns the reports that won't be stored, because the task is gone, the task belongs to another node, or the
    /// reported state is invalid. The caller acknowledges these reports so that the agent stops resending them.
    pub fn receive(&mut self, node: NodeId, reported: Vec<(TaskId, TaskStatus)>, store: &Store) -> Vec<Settled> {
        let mut settled = Vec::new();
        for (id, mut status) in reported {
            // An agent may only report states from `ACCEPTED` onward, and never `ORPHANED`. The managers set the other
            // states.
            let valid = status.state > TaskState::Assigned && status.state < TaskState::Orphaned;
            let owns_task = store
                .tasks()
                .get(id)
                .is_some_and(|task| task.node_id == Some(node) && task.status.state >= TaskState::Assigned);
            if !valid || !owns_task {
                settled.push(Settled { node, task: id, state: status.state });
                continue;
            }

            clamp(&mut status);
            let superseded = self.waiting.get(&id).is_some_and(|(_, waiting)| waiting.state > status.state);
            if !superseded {
                self.waiting.insert(id, (node, status));
            }
        }
        settled
    }

    /// Removes and returns the statuses that have been stored or that the store would reject.
    pub fn settle(&mut self, store: &Store) -> Vec<Settled> {
        let mut settled = Vec::new();
        self.waiting.retain(|id, (node, status)| {
            let stored = store.tasks().get(*id).map(|task| &task.status);
            let waits = stored.is_some_and(|stored| stored.state <= status.state && stored != status);
            if !waits {
                settled.push(Settled { node: *node, task: *id, state: status.state });
            }
            waits
        });
        settled
    }

    /// Returns actions for up to `limit` buffered statuses.
    pub fn actions(&self, limit: usize) -> impl Iterator<Item = StoreAction> {
        let waiting = self.waiting.iter().take(limit);
        waiting.map(|(id, (_, status))| StoreAction::SetTaskStatus { id: *id, status: status.clone() })
    }
}

fn clamp(status: &mut TaskStatus) {
    shorten(&mut status.message, MAX_TEXT_BYTES);
    shorten(&mut status.err, MAX_TEXT_BYTES);
    status.host_ports.truncate(MAX_HOST_PORTS);
    if let Some(container) = &mut status.container {
        shorten(&mut container.container_id, MAX_CONTAINER_ID_BYTES);
    }
}

fn shorten(text: &mut String, limit: usize) {
    if text.len() > limit {
        let end = text.floor_char_boundary(limit);
        text.truncate(end);
    }
}
