//! `docker history`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::FORMAT_HELP;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{image, list};
use docker_api::query::ListFiltered;

crate::flags! { struct Flags;
    format: String, FORMAT_HELP;
    human ('H'): bool = "true", "Show human-readable sizes and times";
    no_trunc: bool, "Do not truncate the output";
    quiet ('q'): bool, "Show only IDs";
}

/// Returns the `docker history` command.
pub fn command() -> Command {
    Command::new("history", "[OPTIONS] IMAGE", "Show the history of an image", Arity::Exactly(1), run)
        .also(&["docker image history", "docker history"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let layers = context.client.list(&path("/images", &args[0], "/history"), &ListFiltered::default()).await?;
    let now = context.host().now();
    let trunc = !flags.no_trunc;
    let human = flags.human;
    let rows: Vec<_> = layers.iter().map(|layer| image::history_row(layer, now, trunc, human)).collect();
    context.print(&list::render(image::HISTORY, &flags.format, flags.quiet, &rows)?);
    Ok(())
}
