//! `docker ps`

use crate::command::{Arity, Command};
use crate::commands::ListFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{container, list};
use docker_api::query::ListContainers;

crate::flags! { struct Flags;
    ..list: ListFlags;
    all ('a'): bool, "Include stopped containers";
    last ('n'): i64 = "-1", "Show only the N newest containers, in any state";
    latest ('l'): bool, "Show only the newest container, in any state";
    no_trunc: bool, "Do not truncate the output";
    size ('s'): bool, "Show file sizes";
}

/// Returns the `docker container ls` command.
pub fn command() -> Command {
    Command::new("ls", "[OPTIONS]", "List containers", Arity::None, run).aliases(&["ps", "list"]).also(&[
        "docker container ls",
        "docker container list",
        "docker container ps",
        "docker ps",
    ])
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let mut format = flags.list.format.as_str();
    if flags.list.quiet && !format.is_empty() {
        context.warn("WARNING: Ignoring custom format, because both --format and --quiet are set.");
        if format != "raw" {
            format = "";
        }
    }

    let size = flags.size || format.contains(".Size");
    let last = if flags.latest { 1 } else { flags.last };
    let query = ListContainers {
        all: flags.all,
        limit: (last > 0).then_some(last),
        size,
        filters: flags.list.filter,
        ..Default::default()
    };
    let containers = context.client.list("/containers/json", &query).await?;

    let now = context.host().now();
    let trunc = !flags.no_trunc;
    let rows: Vec<_> = containers.iter().map(|c| container::list_row(c, now, trunc)).collect();
    let kind = if flags.size { container::LIST_WITH_SIZE } else { container::LIST };
    context.print(&list::render(kind, format, flags.list.quiet, &rows)?);
    Ok(())
}
