//! `docker system`, `info`, `version` and `events`.

mod df;
mod dial_stdio;
pub mod events;
pub mod info;
mod prune;
pub mod version;

use crate::command::Command;

/// Returns the `docker system` group.
pub fn group() -> Command {
    let commands = vec![df::command(), dial_stdio::command(), events::command(), info::command(), prune::command()];
    Command::group("system", "Manage the engine", commands)
}
