//! `docker save`

use crate::client::Body;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::query::{QueryParams, SaveImages};

crate::flags! { struct Flags;
    output ('o'): String, "Write to a file instead of standard output";
    platform: Option<String>, "Only this platform (not supported by this program)";
}

/// Returns the `docker save` command.
pub fn command() -> Command {
    Command::new("save", "[OPTIONS] IMAGE [IMAGE...]", "Save images to a tar archive", Arity::AtLeast(1), run)
        .also(&["docker image save", "docker save"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    if flags.platform.is_some() {
        return Err(CliError::new("--platform: not supported by this version of swarmlab"));
    }
    let file = &flags.output;
    if file.is_empty() && context.host().stdout_is_terminal() {
        return Err(CliError::new("cowardly refusing to save to a terminal. Use the -o flag or redirect"));
    }

    let query = SaveImages { names: args, ..Default::default() };
    let archive = context.client.send("GET", "/images/get", &query.to_query(), Body::Empty).await?.body;
    if !file.is_empty() {
        let written = context.host().write_file(file, archive).await;
        return written.map_err(|error| CliError::new(format!("failed to save image: {error}")));
    }
    context.print_all(archive).await
}
