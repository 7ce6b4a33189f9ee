//! The resources that nodes provide and that tasks can request: CPU, memory and generic resources.

use serde::{Deserialize, Serialize};

/// An amount of CPU, memory and generic resources.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Resources {
    /// CPU in billionths of a core.
    pub nano_cpus: i64,
    /// Memory in bytes.
    pub memory_bytes: i64,
    /// The maximum number of processes, or 0 for no limit. Only used in resource limits, not in reservations.
    #[serde(default)]
    pub pids: i64,
    /// Generic resources such as GPUs, either named or counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub generic: Vec<GenericResource>,
}

/// A user-defined resource, such as a GPU. The swarm counts the units but doesn't know what they are.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GenericResource {
    /// A single named unit, such as `gpu=UUID1`.
    Named {
        /// The kind of resource.
        kind: String,
        /// The name of the unit.
        value: String,
    },
    /// A number of interchangeable units, such as `ssd=3`.
    Discrete {
        /// The kind of resource.
        kind: String,
        /// The number of units.
        value: i64,
    },
}

impl GenericResource {
    /// Returns the kind of resource.
    pub fn kind(&self) -> &str {
        match self {
            Self::Named { kind, .. } | Self::Discrete { kind, .. } => kind,
        }
    }
}

/// A task's resource limits and reservations.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResourceRequirements {
    /// The maximum that the task may use.
    pub limits: Option<Resources>,
    /// The resources reserved for the task on its node.
    pub reservations: Option<Resources>,
    /// The swap allowed in addition to memory, in bytes, or -1 for no limit.
    #[serde(default)]
    pub swap_bytes: Option<i64>,
    /// Swappiness, 0 to 100.
    #[serde(default)]
    pub memory_swappiness: Option<i64>,
}
