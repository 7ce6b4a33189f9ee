//! `docker volume`

mod create;
mod prune;
mod rm;

use crate::command::{Arity, Command};
use crate::commands::{InspectFlags, ListFlags, inspect};
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{list, natural_order, volume};
use crate::spec::json::{array, text};
use docker_api::query::ListFiltered;

/// Returns the `docker volume` group.
pub fn group() -> Command {
    let ls = Command::new("ls", "[OPTIONS]", "List volumes", Arity::None, ls).aliases(&["list"]);
    let show =
        Command::new("inspect", "[OPTIONS] VOLUME [VOLUME...]", "Show details of volumes", Arity::AtLeast(1), show);
    let commands = vec![create::command(), ls, show, prune::command(), rm::command()];
    Command::group("volume", "Manage volumes", commands)
}

async fn ls(context: &Context, flags: ListFlags, _: Vec<String>) -> Result {
    let query = ListFiltered { filters: flags.filter };
    let answer = context.client.get_with("/volumes", &query).await?;
    for warning in crate::spec::json::strings(&answer, "Warnings") {
        context.warn(format_args!("WARNING: {warning}"));
    }

    let mut volumes = array(&answer, "Volumes").to_vec();
    volumes.sort_by(|a, b| natural_order(text(a, "Name"), text(b, "Name")));
    let rows: Vec<_> = volumes.iter().map(volume::list_row).collect();
    let format = match (flags.quiet, flags.format.as_str()) {
        // Volumes have no IDs, so `--quiet` prints their names.
        (true, "" | "table") => "{{.Name}}",
        (_, format) => format,
    };
    context.print(&list::render(volume::LIST, format, flags.quiet, &rows)?);
    Ok(())
}

async fn show(context: &Context, flags: InspectFlags, args: Vec<String>) -> Result {
    let find = async |name: &str| inspect::object(context, "/volumes", name, "").await;
    inspect::each(context, &flags.format, &args, None, find).await
}
