//! Stubs for Docker commands that aren't implemented. They fail with a "not supported" error.

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};

const NAMES: &[(&str, &str, &str)] =
    &[("search", "Search for images", "Common Commands"), ("plugin", "Plugins", "Management Commands")];

/// Returns the stubs for unimplemented commands. They accept any arguments, so the user always sees "not supported"
/// rather than a usage error.
pub fn commands() -> Vec<Command> {
    NAMES
        .iter()
        .map(|(name, about, section)| {
            Command::new(name, "[ARG...]", about, Arity::AtLeast(0), run).flags_first().section(section)
        })
        .collect()
}

async fn run(context: &Context, _: (), _: Vec<String>) -> Result {
    Err(CliError::new(format!("{}: not supported by this version of swarmlab", context.path)))
}
