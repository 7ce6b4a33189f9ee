//! `docker node rm`

use crate::client::path;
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
    let remove = async |name| {
        context.client.delete(&path("/nodes", name, ""), &query).await?;
        Ok(name.to_owned())
    };
    context.each(&args, remove).await
}
