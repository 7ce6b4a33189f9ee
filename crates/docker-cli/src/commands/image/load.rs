//! `docker load`

use super::transfer;
use crate::client::{Body, JsonLines};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::spec::json::{at, text};
use docker_api::query::{LoadImages, QueryParams};

crate::flags! { struct Flags;
    input ('i'): String, "Read from a file instead of standard input";
    platform: Option<String>, "Only this platform (not supported by this program)";
    quiet ('q'): bool, "Do not show progress";
}

/// Returns the `docker load` command.
pub fn command() -> Command {
    Command::new("load", "[OPTIONS]", "Load images from a tar archive", Arity::None, run)
        .also(&["docker image load", "docker load"])
}

async fn run(context: &Context, flags: Flags, _: Vec<String>) -> Result {
    if flags.platform.is_some() {
        return Err(CliError::new("--platform: not supported by this version of swarmlab"));
    }
    let input = flags.input.as_str();
    if input.is_empty() && context.host().stdin_is_terminal() {
        return Err(CliError::new("requested load from stdin, but stdin is empty"));
    }

    let archive = match input {
        "" => context.host().open_input(None).map_err(CliError::new)?,
        file => context.host().open_input(Some(file)).map_err(|e| CliError::new(format!("open {file}: {e}")))?,
    };

    // Like Docker, request progress only when writing to a terminal.
    let query = LoadImages { quiet: flags.quiet || !context.host().stdout_is_terminal(), ..Default::default() };
    let body = Body::Stream("application/x-tar", archive);
    let response = context.client.send("POST", "/images/load", &query.to_query(), body).await?;

    let is_json = response.header("content-type").is_some_and(|kind| kind.starts_with("application/json"));
    if !is_json {
        let bytes = response.bytes().await?;
        context.host().out(&bytes);
        return Ok(());
    }

    let mut lines = JsonLines::new(response);
    while let Some(line) = transfer::next(&mut lines).await? {
        if at(&line, "progressDetail").is_none() {
            context.print(text(&line, "stream"));
        }
    }
    Ok(())
}
