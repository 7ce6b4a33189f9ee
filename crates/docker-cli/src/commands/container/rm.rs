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
    let force = flags.force;
    let query = RemoveContainer { volumes: flags.volumes, force, link: flags.link }.to_query();
    let remove = async |name: &str| {
        let name = name.trim_matches('/');
        if name.is_empty() {
            return Err(CliError::new("container name cannot be empty"));
        }
        match context.client.delete(&path("/containers", name, ""), &query).await {
            Err(error) if force && error.is_not_found() => {
                context.warn(error);
                Ok(String::new())
            }
            Err(error) => Err(error.into()),
            Ok(_) => Ok(name.to_owned()),
        }
    };
    context.each(&args, remove).await
}
