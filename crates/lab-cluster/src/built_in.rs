//! Tells which commands a node runs with swarmlab's own programs, and so in the same way on every machine.

use std::path::Path;

pub use lab_programs::applet_supports;

/// Returns whether swarmlab provides the program `name` in a node. For an applet, ask [`applet_supports`] instead.
pub fn is_tool(name: &str) -> bool {
    name == "swarmlab" || crate::engine::tools(Path::new("swarmlab")).iter().any(|(tool, _)| tool == name)
}
