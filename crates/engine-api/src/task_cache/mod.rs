//! Keeps the JSON of recently listed tasks. Tasks have no events, so clients poll them, and formatting the same tasks
//! again would be most of a manager's work.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::{Network, NetworkId, Task, TaskId};

use crate::convert;

/// The maximum size of the kept JSON, in bytes. A full cache is emptied, which also forgets the removed tasks.
const MAX_BYTES: usize = 1 << 20;

/// The swarm's networks. A task's JSON includes those that it's attached to.
pub(crate) type Networks = BTreeMap<NetworkId, Arc<Network>>;

/// Formatted tasks, with everything that they were formatted from.
#[derive(Default)]
pub(crate) struct TaskCache {
    networks: Networks,
    tasks: BTreeMap<TaskId, (Arc<Task>, Box<str>)>,
    /// The size of all JSON that was added since the cache was last emptied.
    bytes: usize,
}

impl TaskCache {
    /// Formats tasks as a JSON array.
    pub fn format(&mut self, tasks: &[Arc<Task>], networks: Networks) -> String {
        if self.networks != networks || self.bytes >= MAX_BYTES {
            *self = Self { networks, ..Self::default() };
        }

        let mut array = String::from("[");
        for (index, task) in tasks.iter().enumerate() {
            if index > 0 {
                array.push(',');
            }
            self.append(task, &mut array);
        }
        array + "]"
    }

    fn append(&mut self, task: &Arc<Task>, array: &mut String) {
        if let Some((_, json)) = self.tasks.get(&task.id).filter(|(kept, _)| kept == task) {
            array.push_str(json);
            return;
        }

        let json = convert::task::task(task, |id| self.networks.get(&id).map(Arc::as_ref)).to_string();
        array.push_str(&json);
        if self.bytes < MAX_BYTES {
            self.bytes += json.len();
            self.tasks.insert(task.id, (Arc::clone(task), json.into()));
        }
    }
}

#[cfg(test)]
mod tests;
