//! Keeps the JSON of recently listed objects. Clients poll the lists, and formatting the same objects again would be most
//! of a manager's work.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use swarm_types::{Network, NetworkId, Node, NodeId, Service, ServiceId, Task, TaskId};

use crate::convert;
use crate::convert::service::ServiceStatus;

/// The maximum size of the JSON of one kind of object, in bytes. A full table is emptied, which also forgets the removed objects.
const MAX_BYTES: usize = 1 << 20;

/// The swarm's networks. A task's JSON includes those that it's attached to.
pub(crate) type Networks = BTreeMap<NetworkId, Arc<Network>>;

/// A service, with its task counts if they were asked for.
type Counted = (Arc<Service>, Option<ServiceStatus>);

/// Formats lists of objects as JSON arrays.
#[derive(Default)]
pub(crate) struct JsonCache {
    networks: Networks,
    tasks: Table<TaskId, Arc<Task>>,
    nodes: Table<NodeId, Arc<Node>>,
    services: Table<(ServiceId, bool), Counted>,
}

impl JsonCache {
    pub fn tasks(&mut self, tasks: &[Arc<Task>], networks: Networks) -> String {
        if self.networks != networks {
            self.networks = networks;
            self.tasks = Table::default();
        }

        let network = |id| self.networks.get(&id).map(Arc::as_ref);
        self.tasks.format(tasks, |task| task.id, |task| convert::task::task(task, network))
    }

    pub fn nodes(&mut self, nodes: &[Arc<Node>]) -> String {
        self.nodes.format(nodes, |node| node.id, |node| convert::node::node(node))
    }

    pub fn services(&mut self, services: &[Counted]) -> String {
        let key = |(service, status): &Counted| (service.id, status.is_some());
        self.services.format(services, key, |(service, status)| convert::service::service(service, *status, false))
    }
}

/// Formatted objects, each with what it was formatted from.
struct Table<K, T> {
    entries: BTreeMap<K, (T, Box<str>)>,
    /// The size of all JSON that was added since the table was last emptied.
    bytes: usize,
}

impl<K, T> Default for Table<K, T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), bytes: 0 }
    }
}

impl<K: Ord, T: Clone + PartialEq> Table<K, T> {
    fn format(&mut self, objects: &[T], key: impl Fn(&T) -> K, convert: impl Fn(&T) -> Value) -> String {
        if self.bytes >= MAX_BYTES {
            *self = Self::default();
        }

        let mut array = String::from("[");
        for (index, object) in objects.iter().enumerate() {
            if index > 0 {
                array.push(',');
            }
            if let Some((_, json)) = self.entries.get(&key(object)).filter(|(kept, _)| kept == object) {
                array.push_str(json);
                continue;
            }

            let json = serde_json::to_string(&convert(object)).unwrap_or_default();
            array.push_str(&json);
            if self.bytes < MAX_BYTES {
                self.bytes += json.len();
                self.entries.insert(key(object), (object.clone(), json.into()));
            }
        }
        array + "]"
    }
}

#[cfg(test)]
mod tests;
