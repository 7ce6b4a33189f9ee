//! `docker images`

use crate::command::{Arity, Command};
use crate::commands::ListFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{image, list};
use docker_api::query::ListImages;

crate::flags! { struct Flags;
    ..list: ListFlags;
    all ('a'): bool, "Include intermediate images";
    digests: bool, "Show digests";
    no_trunc: bool, "Do not truncate the output";
}

/// Returns the `docker image ls` command.
pub fn command() -> Command {
    Command::new("ls", "[OPTIONS] [REPOSITORY[:TAG]]", "List images", Arity::Between(0, 1), run)
        .aliases(&["list"])
        .also(&["docker image ls", "docker image list", "docker images"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let mut wanted = flags.list.filter;
    if let Some(name) = args.first() {
        wanted.add("reference", name);
    }
    let query = ListImages { all: flags.all, filters: wanted, ..Default::default() };
    let images = context.client.list("/images/json", &query).await?;

    let now = context.host().now();
    let trunc = !flags.no_trunc;
    let format = &flags.list.format;
    let digests = flags.digests || format.contains("{{.Digest}}");
    let rows: Vec<_> = images.iter().flat_map(|i| image::list_rows(i, now, trunc, digests)).collect();
    let kind = if flags.digests { image::LIST_WITH_DIGESTS } else { image::LIST };
    context.print(&list::render(kind, format, flags.list.quiet, &rows)?);
    Ok(())
}
