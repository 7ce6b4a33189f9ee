//! `docker rm`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::query::{QueryParams, RemoveContainer};

crate::flags! { struct Flags;
    force ('f'): bool, "Kill running containers before removing them";
    link ('l'): bool, "Remove a link only";
    volumes ('v'): bool, "Remove their anonymous volumes too";
}

pub fn command() -> Command {
    Command::new("rm", "[OPTIONS] CONTAINER [CONTAINER...]", "Remove containers", Arity::AtLeast(1), run)
        .aliases(&["remove"])
        .also(&["docker container rm", "docker container remove", "docker rm"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    context.each(&args, async |name: &str| remove(context, &flags, name).await).await
}

/// Removes one container and returns the text to print.
async fn remove(context: &Context, flags: &Flags, name: &str) -> Result<String> {
    let name = name.trim_matches('/');
    if name.is_empty() {
        return Err(CliError::new("container name cannot be empty"));
    }

    let force = flags.force;
    let query = RemoveContainer { volumes: flags.volumes, force, link: flags.link }.to_query();
    match context.client.delete(&path("/containers", name, ""), &query).await {
        Err(error) if force && error.is_not_found() => {
            context.warn(error);
            Ok(String::new())
        }
        Err(error) => Err(error.into()),
        Ok(_) => Ok(name.to_owned()),
    }
}
