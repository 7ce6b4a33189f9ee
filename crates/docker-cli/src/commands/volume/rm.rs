//! `docker volume rm`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::{Forced, QueryParams};

crate::flags! { struct Flags;
    force ('f'): bool, "Ignore volumes that do not exist";
}

pub(super) fn command() -> Command {
    Command::new("rm", "[OPTIONS] VOLUME [VOLUME...]", "Remove volumes that are not in use", Arity::AtLeast(1), run)
        .aliases(&["remove"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let query = Forced { force: flags.force }.to_query();
    let remove = async |name: &str| {
        context.client.delete(&path("/volumes", name, ""), &query).await?;
        Ok(name.to_owned())
    };
    context.each(&args, remove).await
}
