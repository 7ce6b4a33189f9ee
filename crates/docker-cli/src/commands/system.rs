//! `docker system`, `info`, `version` and `events`.

mod df;
mod dial_stdio;
pub mod events;
pub mod info;
mod prune;
pub mod version;

use crate::command::Command;
use crate::error::{CliError, Result};
use crate::formatter::inspect;
use go_template::Template;

/// Returns the `docker system` group.
pub fn group() -> Command {
    let commands = vec![df::command(), dial_stdio::command(), events::command(), info::command(), prune::command()];
    Command::group("system", "Manage the engine", commands)
}

/// Parses a `--format` value, which is `json`, a template or empty.
fn parse_format(format: &str) -> Result<Option<Template>> {
    let text = match format {
        "" => return Ok(None),
        "json" => "{{json .}}",
        other => other,
    };
    let template = inspect::parse(text).map_err(|error| CliError::with_code(64, error))?;
    Ok(Some(template))
}
