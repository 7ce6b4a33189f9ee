//! `docker swarm leave`

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::{Forced, QueryParams};

crate::flags! { struct Flags;
    force ('f'): bool, "Leave even if the swarm loses its quorum or state";
}

pub fn command() -> Command {
    Command::new("leave", "[OPTIONS]", "Remove this node from its swarm", Arity::None, run)
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let query = Forced { force: flags.force };
    context.client.post("/swarm/leave", &query.to_query(), None).await?;
    context.line("Node left the swarm.");
    Ok(())
}
