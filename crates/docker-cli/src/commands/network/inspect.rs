//! `docker network inspect`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::{INSPECT_FORMAT_HELP, inspect};
use crate::context::Context;
use crate::error::Result;
use docker_api::query::InspectNetwork;

crate::flags! { struct Flags;
    format ('f'): String, INSPECT_FORMAT_HELP;
    verbose ('v'): bool, "Include tasks and nodes";
}

pub(super) fn command() -> Command {
    Command::new("inspect", "[OPTIONS] NETWORK [NETWORK...]", "Show details of networks", Arity::AtLeast(1), run)
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let query = InspectNetwork { verbose: flags.verbose, scope: String::new() };
    let find = async |name: &str| Ok(context.client.get_with(&path("/networks", name, ""), &query).await?);
    inspect::each(context, &flags.format, &args, None, find).await
}
