//! `docker image` and its top-level shortcuts.

pub mod build;
pub mod history;
pub mod import;
pub mod load;
pub mod ls;
pub mod prune;
pub mod pull;
pub mod push;
pub mod rm;
pub mod save;
pub mod tag;
pub mod transfer;

use crate::command::{Arity, Command};
use crate::commands::{InspectFlags, inspect};
use crate::context::Context;
use crate::error::Result;

/// Returns the `docker image` group.
pub fn group() -> Command {
    let inspect =
        Command::new("inspect", "[OPTIONS] IMAGE [IMAGE...]", "Show details of images", Arity::AtLeast(1), show);
    Command::group(
        "image",
        "Manage images",
        vec![
            build::command(),
            history::command(),
            import::command(),
            inspect,
            load::command(),
            ls::command(),
            prune::command(),
            pull::command(),
            push::command(),
            rm::command(),
            save::command(),
            tag::command(),
        ],
    )
}

async fn show(context: &Context, flags: InspectFlags, args: Vec<String>) -> Result {
    let find = async |name: &str| inspect::object(context, "/images", name, "/json").await;
    inspect::each(context, &flags.format, &args, None, find).await
}
