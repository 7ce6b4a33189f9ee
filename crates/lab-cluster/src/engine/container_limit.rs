//! How many containers a lab may run. Its nodes share one machine, so they share the limit equally.

use std::num::NonZeroU32;

use super::EngineError;

/// The environment variable that sets the limit for each node.
const VARIABLE: &str = "SWARMLAB_MAX_CONTAINERS";

/// The limit for a whole lab. This many containers of the built-in images fit in 2 GiB of memory.
const PER_LAB: u32 = 500;

/// The smallest share, which keeps the nodes of a large cluster useful.
const MIN_PER_NODE: u32 = 20;

/// Returns the limit for each node of a machine that runs `nodes` nodes.
pub fn per_node(nodes: usize) -> Result<u32, EngineError> {
    let Some(value) = std::env::var_os(VARIABLE) else {
        let nodes = u32::try_from(nodes.max(1)).unwrap_or(u32::MAX);
        return Ok((PER_LAB / nodes).max(MIN_PER_NODE));
    };

    value.to_string_lossy().parse().map(NonZeroU32::get).map_err(|_| {
        EngineError::Spec(format!("{VARIABLE} is {value:?}: set it to the number of containers per node, such as 200"))
    })
}
