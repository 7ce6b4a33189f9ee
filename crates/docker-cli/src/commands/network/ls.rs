//! `docker network ls`

use crate::command::{Arity, Command};
use crate::commands::ListFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{list, natural_order, network};
use crate::spec::json::text;
use docker_api::query::ListFiltered;

crate::flags! { struct Flags;
    ..list: ListFlags;
    no_trunc: bool, "Do not truncate the output";
}

pub(super) fn command() -> Command {
    Command::new("ls", "[OPTIONS]", "List networks", Arity::None, run).aliases(&["list"])
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let query = ListFiltered { filters: flags.list.filter };
    let mut networks = context.client.list("/networks", &query).await?;
    networks.sort_by(|a, b| natural_order(text(a, "Name"), text(b, "Name")));
    let trunc = !flags.no_trunc;
    let rows: Vec<_> = networks.iter().map(|n| network::list_row(n, trunc)).collect();
    context.print(&list::render(network::LIST, &flags.list.format, flags.list.quiet, &rows)?);
    Ok(())
}
