//! `docker export`

use crate::client::{Body, path};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};

crate::flags! { struct Flags;
    output ('o'): String, "Write to a file instead of standard output";
}

pub fn command() -> Command {
    Command::new("export", "[OPTIONS] CONTAINER", "Export a container's files as a tar archive", Arity::Exactly(1), run)
        .also(&["docker container export", "docker export"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let output = &flags.output;
    if output.is_empty() && context.host().stdout_is_terminal() {
        return Err(CliError::new("cowardly refusing to save to a terminal. Use the -o flag or redirect"));
    }

    let parent = match output.rsplit_once('/') {
        None => ".",
        Some(("", _)) => "/",
        Some((parent, _)) => parent,
    };
    if let Err(error) = context.host().look(parent, true) {
        return Err(CliError::new(format!("failed to export container: invalid output path: stat {parent}: {error}")));
    }

    let target = path("/containers", &args[0], "/export");
    let archive = context.client.send("GET", &target, "", Body::Empty).await?.body;
    if !output.is_empty() {
        return context
            .host()
            .write_file(output, archive)
            .await
            .map_err(|error| CliError::new(format!("{output}: {error}")));
    }
    context.print_all(archive).await
}
