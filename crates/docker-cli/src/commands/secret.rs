//! `docker secret` and `docker config`, which share almost all of their code.

mod create;
mod inspect;
mod ls;
mod rm;

use crate::command::Command;
use crate::context::Context;

/// Returns the `docker secret` group.
pub fn secrets() -> Command {
    let commands = vec![
        create::secret(),
        inspect::command("[OPTIONS] SECRET [SECRET...]"),
        ls::command(),
        rm::command("SECRET [SECRET...]"),
    ];
    Command::group("secret", "Manage swarm secrets", commands)
}

/// Returns the `docker config` group.
pub fn configs() -> Command {
    let commands = vec![
        create::config(),
        inspect::command("[OPTIONS] CONFIG [CONFIG...]"),
        ls::command(),
        rm::command("CONFIG [CONFIG...]"),
    ];
    Command::group("config", "Manage swarm configs", commands)
}

/// Whether a command operates on secrets or configs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Noun {
    Secret,
    Config,
}

impl Noun {
    fn from_context(context: &Context) -> Self {
        match context.path.split(' ').nth(1) {
            Some("config") => Self::Config,
            _ => Self::Secret,
        }
    }

    /// Returns the API path of the collection.
    fn path(self) -> &'static str {
        match self {
            Self::Secret => "/secrets",
            Self::Config => "/configs",
        }
    }
}
