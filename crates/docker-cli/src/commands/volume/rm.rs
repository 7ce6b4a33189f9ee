//! `docker volume rm`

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
    context.delete_each("/volumes", &args, &query).await
}
