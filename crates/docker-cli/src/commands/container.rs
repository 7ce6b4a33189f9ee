//! `docker container` and its top-level shortcuts.

mod attach;
mod commit;
mod cp;
mod create;
mod diff;
pub mod exec;
mod export;
mod lifecycle;
mod logs;
pub mod ls;
mod prune;
mod rm;
pub mod run;
mod session;
mod start;
mod stats;
mod top;
mod update;
mod wait;

pub use super::image::tag::repository_and_tag;

use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::{INSPECT_FORMAT_HELP, inspect};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::InspectContainer;
use serde_json::Value;

crate::flags! { struct Show;
    format ('f'): String, INSPECT_FORMAT_HELP;
    size ('s'): bool, "Include file sizes";
}

/// Returns the `docker container` group.
pub fn group() -> Command {
    let inspect = Command::new(
        "inspect",
        "[OPTIONS] CONTAINER [CONTAINER...]",
        "Show details of containers",
        Arity::AtLeast(1),
        show,
    );
    let mut commands = shortcuts();
    commands.extend([run::command(), exec::command(), ls::command(), prune::command(), inspect]);
    Command::group("container", "Manage containers", commands)
}

/// Returns the subcommands that also work without the word `container`, such as `docker run` for `docker container
/// run`.
pub fn shortcuts() -> Vec<Command> {
    let mut commands = vec![
        attach::command(),
        commit::command(),
        cp::command(),
        create::command(),
        diff::command(),
        export::command(),
        logs::command(),
        rm::command(),
        start::command(),
        stats::command(),
        top::command(),
        update::command(),
        wait::command(),
    ];
    commands.extend(lifecycle::commands());
    commands
}

async fn show(context: &Context, flags: Show, args: Vec<String>) -> Result {
    let query = InspectContainer { size: flags.size };
    let find = async |name: &str| Ok(context.client.get_with(&path("/containers", name, "/json"), &query).await?);
    inspect::each(context, &flags.format, &args, None, find).await
}

async fn get(context: &Context, name: &str) -> Result<Value> {
    Ok(context.client.get(&path("/containers", name, "/json")).await?)
}
