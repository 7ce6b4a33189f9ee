//! `docker system prune`

use crate::command::{Arity, Command};
use crate::commands::{PruneFlags, image};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::formatter::units::human_size;
use crate::spec::json::{int, strings};
use docker_api::query::{ListFiltered, PruneBuilds, QueryParams};

crate::flags! { struct Flags;
    ..prune: PruneFlags;
    all ('a'): bool, "Remove all unused images, not only dangling images";
    volumes: bool, "Also remove anonymous volumes";
}

pub fn command() -> Command {
    Command::new("prune", "[OPTIONS]", "Remove unused objects", Arity::None, run)
}

fn warning(flags: &Flags) -> String {
    let all = flags.all;
    let mut text =
        "WARNING! This will remove:\n  - all stopped containers\n  - all networks not used by at least one container\n"
            .to_owned();
    if flags.volumes {
        text.push_str("  - all anonymous volumes not used by at least one container\n");
    }
    text.push_str(if all {
        "  - all images without at least one container associated to them\n  - all build cache\n"
    } else {
        "  - all dangling images\n  - unused build cache\n"
    });

    // Docker's confirmation prompt lists only these filters. The engine rejects any other filter.
    let mut chosen = Vec::new();
    for key in ["label", "label!", "until"] {
        chosen.extend(flags.prune.filter.get(key).map(|value| format!("  - {key}={value}\n")));
    }
    chosen.sort();
    if !chosen.is_empty() {
        text.push_str("\n  Items to be pruned will be filtered with:\n");
        text.extend(chosen);
    }
    text + "\nAre you sure you want to continue?"
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    let wanted = &flags.prune.filter;
    if flags.volumes && wanted.contains("until") {
        return Err(CliError::new("ERROR: The \"until\" filter is not supported with \"--volumes\""));
    }
    if !flags.prune.force && !context.confirm(&warning(&flags))? {
        return Ok(());
    }

    let query = ListFiltered { filters: wanted.clone() }.to_query();
    let mut freed = prune_objects(context, "/containers/prune", &query, "Containers").await?;
    freed += prune_objects(context, "/networks/prune", &query, "Networks").await?;
    if flags.volumes {
        freed += prune_objects(context, "/volumes/prune", &query, "Volumes").await?;
    }

    freed += image::prune::remove(context, wanted.clone(), flags.all).await?;
    let cache_query = PruneBuilds { all: flags.all, filters: wanted.clone() }.to_query();
    let answer = context.client.post("/build/prune", &cache_query, None).await?;
    freed += int(&answer, "SpaceReclaimed");

    context.line(format_args!("Total reclaimed space: {}", human_size(freed as f64, 4)));
    Ok(())
}

/// Prunes one kind of object and prints the deleted ones. Returns the number of bytes freed.
async fn prune_objects(context: &Context, path: &str, query: &str, kind: &str) -> Result<i64> {
    let answer = context.client.post(path, query, None).await?;
    context.print_deleted(kind, &strings(&answer, &format!("{kind}Deleted")));
    Ok(int(&answer, "SpaceReclaimed"))
}
