//! `docker node rm`

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::{Forced, QueryParams};

crate::flags! { struct Flags;
    force ('f'): bool, "Remove the node even if it is not down";
}

pub fn command() -> Command {
    Command::new("rm", "[OPTIONS] NODE [NODE...]", "Remove nodes from the swarm", Arity::AtLeast(1), run)
        .aliases(&["remove"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let query = Forced { force: flags.force }.to_query();
    context.delete_each("/nodes", &args, &query).await
}
