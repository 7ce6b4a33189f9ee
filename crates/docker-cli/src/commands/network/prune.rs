//! `docker network prune`

use crate::command::{Arity, Command};
use crate::commands::PruneFlags;
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::strings;
use docker_api::query::{ListFiltered, QueryParams};

const WARNING: &str = "WARNING! This will remove all custom networks not used by at least one container.\nAre you sure you want to continue?";

pub(super) fn command() -> Command {
    Command::new("prune", "[OPTIONS]", "Remove unused networks", Arity::None, run)
}

async fn run(context: &Context, flags: PruneFlags, _: Vec<String>) -> Result {
    if !flags.force && !context.confirm(WARNING)? {
        return Ok(());
    }
    let query = ListFiltered { filters: flags.filter }.to_query();
    let answer = context.client.post("/networks/prune", &query, None).await?;
    context.print_deleted("Networks", &strings(&answer, "NetworksDeleted"));
    Ok(())
}
