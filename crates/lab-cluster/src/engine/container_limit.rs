//! How many containers a lab may run. Its nodes share one machine, so they share the limit equally.

use std::num::NonZeroU32;

use super::EngineError;

/// The environment variable that sets the limit for each node.
const VARIABLE: &str = "SWARMLAB_MAX_CONTAINERS";

/// The limit for all nodes together. At about 1 MiB each, idle containers stay well below a strict lab's memory limit.
const PER_MACHINE: u32 = 500;

/// The smallest share, which keeps the nodes of a large cluster useful.
const MIN_PER_NODE: u32 = 20;

/// The largest share. A node disconnects its containers one at a time, so more would take long to remove.
const MAX_PER_NODE: u32 = 125;

/// Returns the limit for each node of a lab with `nodes` nodes.
pub fn per_node(nodes: usize) -> Result<u32, EngineError> {
    let nodes = u32::try_from(nodes.max(1)).unwrap_or(u32::MAX);
    configured_or((PER_MACHINE / nodes).clamp(MIN_PER_NODE, MAX_PER_NODE))
}

/// Returns the limit for `swarmlab node`, which has the machine to itself.
pub fn of_machine() -> Result<u32, EngineError> {
    configured_or(PER_MACHINE)
}

fn configured_or(default: u32) -> Result<u32, EngineError> {
    let Some(value) = std::env::var_os(VARIABLE) else { return Ok(default) };
    value.to_string_lossy().parse().map(NonZeroU32::get).map_err(|_| {
        EngineError::Spec(format!("{VARIABLE} is {value:?}: set it to the number of containers per node, such as 200"))
    })
}
