//! `docker rmi`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::text;
use docker_api::query::{QueryParams, RemoveImage};
use serde_json::Value;

crate::flags! { struct Flags;
    force ('f'): bool, "Remove the image even if it is referenced";
    no_prune: bool, "Keep untagged parent images";
}

/// Returns the `docker image rm` command.
pub fn command() -> Command {
    Command::new("rm", "[OPTIONS] IMAGE [IMAGE...]", "Remove images", Arity::AtLeast(1), run)
        .aliases(&["remove"])
        .also(&["docker image rm", "docker image remove", "docker rmi"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let force = flags.force;
    let query = RemoveImage { force, noprune: flags.no_prune }.to_query();

    let mut errors = Vec::new();
    for name in &args {
        match context.client.delete(&path("/images", name, ""), &query).await {
            Ok(removed) => print_removed(context, &removed),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        return Ok(());
    }

    let messages: Vec<String> = errors.iter().map(ToString::to_string).collect();
    // With `--force`, missing images are only a warning.
    if force && errors.iter().all(|error| error.is_not_found()) {
        context.warn(messages.join("\n"));
        return Ok(());
    }
    Err(CliError::new(messages.join("\n")))
}

fn print_removed(context: &Context, removed: &Value) {
    for entry in removed.as_array().into_iter().flatten() {
        match text(entry, "Deleted") {
            "" => context.line(format_args!("Untagged: {}", text(entry, "Untagged"))),
            id => context.line(format_args!("Deleted: {id}")),
        }
    }
}
