//! `docker container prune`

use crate::command::{Arity, Command};
use crate::commands::PruneFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::units::human_size;
use crate::spec::json::{int, strings};
use docker_api::query::{ListFiltered, QueryParams};

const WARNING: &str = "WARNING! This will remove all stopped containers.\nAre you sure you want to continue?";

pub(super) fn command() -> Command {
    Command::new("prune", "[OPTIONS]", "Remove stopped containers", Arity::None, run)
}

async fn run(context: &Context, flags: PruneFlags, _: Vec<String>) -> Result {
    if !flags.force && !context.confirm(WARNING)? {
        return Ok(());
    }
    let query = ListFiltered { filters: flags.filter }.to_query();
    let answer = context.client.post("/containers/prune", &query, None).await?;
    let deleted = strings(&answer, "ContainersDeleted");
    context.print_deleted("Containers", &deleted);
    let size = if deleted.is_empty() { 0 } else { int(&answer, "SpaceReclaimed") };
    context.line(format_args!("Total reclaimed space: {}", human_size(size as f64, 4)));
    Ok(())
}
