//! The picture as pages receive it. `page/picture/types.js` has the same types.

use serde::Serialize;
use serde_json::Value;

use super::spec::Layer;

/// The board's `picture` entry.
#[derive(Default, PartialEq, Serialize)]
pub struct Picture {
    pub layers: Vec<Layer>,
    /// The node on which to run commands that need a manager.
    pub manager: String,
    /// `None` if there is no swarm.
    pub quorum: Option<Quorum>,
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub networks: Vec<Network>,
    pub stores: Vec<Store>,
    /// The injected network faults, in words.
    pub faults: Vec<String>,
    /// The number of services, networks and stores that exceed the limits.
    pub more: usize,
    /// The titles of the exercises for which something is withheld.
    pub riddles: Vec<String>,
    /// Why the lab's `picture.toml` isn't used.
    pub error: Option<String>,
}

#[derive(PartialEq, Serialize)]
pub struct Quorum {
    /// Whether a manager answers, which it does only if there is a leader.
    pub answers: bool,
    /// The number of managers, or 0 if none has answered yet.
    pub managers: usize,
    /// The size of the largest group of managers that can reach each other.
    pub reachable: usize,
}

#[derive(Default, PartialEq, Serialize)]
pub struct Node {
    pub name: String,
    /// The ID in the swarm.
    pub id: Option<String>,
    pub role: Option<Role>,
    /// `None` if the node is healthy.
    pub state: Option<NodeState>,
    /// `drain` or `pause`.
    pub availability: Option<String>,
    /// Nodes on the same side of every partition have the same number.
    pub side: usize,
    pub labels: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Manager,
    Worker,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Off,
    Frozen,
    Locked,
    /// The managers miss the node's heartbeats.
    Down,
    /// The leader can't reach this manager.
    Unreachable,
    /// A new leader hasn't heard from the node yet, or its daemon doesn't answer.
    Unknown,
    /// Withheld for a riddle.
    Hidden,
}

/// A service, or the standalone containers that have the same name.
#[derive(Default, PartialEq, Serialize)]
pub struct Service {
    pub name: String,
    pub kind: Kind,
    #[serde(skip)]
    pub created_at: String,
    /// `None` if no manager answers.
    pub desired: Option<usize>,
    /// The number of running tasks, or of a job's completed tasks.
    pub actual: Option<usize>,
    pub version: Option<String>,
    /// The state of an update or a rollback, such as `rollback_started`.
    pub update: Option<String>,
    pub ports: Vec<Port>,
    pub networks: Vec<String>,
    pub tasks: Vec<Task>,
    /// The number of tasks that exceed the limit.
    pub more: usize,
    /// The title of the exercise for which details are withheld.
    pub riddle: Option<String>,
}

#[derive(Default, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    #[default]
    Replicated,
    Global,
    Job,
    Container,
}

#[derive(Default, PartialEq, Serialize)]
pub struct Task {
    pub id: String,
    pub slot: Option<u64>,
    pub node: Option<String>,
    /// Docker's task state, `stopping`, `exited` for `complete` outside a job, or `lost` if the managers still count on a node that is off.
    pub state: String,
    pub reason: Option<String>,
    /// The image's tag, if it isn't the service's.
    pub version: Option<String>,
    /// Whether the service has changed since the task was created.
    pub outdated: bool,
    /// The container's ID, if the node reported it and the managers didn't.
    pub container: Option<String>,
}

#[derive(PartialEq, Serialize)]
pub struct Port {
    pub published: u16,
    pub target: Option<u16>,
    pub protocol: String,
    /// The nodes that listen. Empty for the routing mesh, where all do.
    pub nodes: Vec<String>,
}

#[derive(PartialEq, Serialize)]
pub struct Network {
    pub name: String,
    pub internal: bool,
    pub encrypted: bool,
}

/// A secret, a config, or the volumes that have the same name.
#[derive(PartialEq, Serialize)]
pub struct Store {
    pub kind: StoreKind,
    pub name: String,
    pub holders: Vec<Holder>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StoreKind {
    Volume,
    Secret,
    Config,
}

#[derive(PartialEq, Serialize)]
pub struct Holder {
    pub node: String,
    /// The services and containers that mount it on this node.
    pub users: Vec<String>,
}

/// Serializes a board entry without its null and false fields, because the online book sends it over a serial line.
pub fn to_json(entry: &impl Serialize) -> Value {
    let mut value = serde_json::to_value(entry).unwrap_or_default();
    prune(&mut value);
    value
}

fn prune(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !matches!(field, Value::Null | Value::Bool(false)));
            fields.values_mut().for_each(prune);
        }
        Value::Array(items) => items.iter_mut().for_each(prune),
        _ => {}
    }
}
