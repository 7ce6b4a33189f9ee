//! `docker image prune`

use crate::command::{Arity, Command};
use crate::commands::PruneFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::units::human_size;
use crate::spec::json::{array, int, text};
use docker_api::Filters;
use docker_api::query::{ListFiltered, QueryParams};

const DANGLING: &str = "WARNING! This will remove all dangling images.\nAre you sure you want to continue?";
const ALL: &str = "WARNING! This will remove all images without at least one container associated to them.\nAre you sure you want to continue?";

crate::flags! { struct Flags;
    ..prune: PruneFlags;
    all ('a'): bool, "Remove all unused images, not only dangling images";
}

/// Returns the `docker image prune` command.
pub fn command() -> Command {
    Command::new("prune", "[OPTIONS]", "Remove unused images", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let all = flags.all;
    if !flags.prune.force && !context.confirm(if all { ALL } else { DANGLING })? {
        return Ok(());
    }
    let freed = remove(context, flags.prune.filter, all).await?;
    context.line(format_args!("Total reclaimed space: {}", human_size(freed as f64, 4)));
    Ok(())
}

/// Prunes images, prints which were removed, and returns the number of bytes reclaimed.
pub async fn remove(context: &Context, mut wanted: Filters, all: bool) -> Result<i64> {
    wanted.add("dangling", if all { "false" } else { "true" });
    let answer = context.client.post("/images/prune", &ListFiltered { filters: wanted }.to_query(), None).await?;
    let lines: Vec<String> = array(&answer, "ImagesDeleted").iter().map(removal_line).collect();
    context.print_deleted("Images", &lines);
    Ok(if lines.is_empty() { 0 } else { int(&answer, "SpaceReclaimed") })
}

fn removal_line(entry: &serde_json::Value) -> String {
    match text(entry, "Untagged") {
        "" => format!("deleted: {}", text(entry, "Deleted")),
        name => format!("untagged: {name}"),
    }
}
