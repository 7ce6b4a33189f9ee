//! `docker import`

use super::tag::repository_and_tag;
use super::transfer;
use crate::client::{Body, JsonLines};
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::List;
use crate::spec::json::text;
use docker_api::query::{CreateImage, QueryParams};

crate::flags! { struct Flags;
    change ('c'): List, "Dockerfile instruction to apply to the image";
    message ('m'): String, "Commit message";
    platform: Option<String>, "Platform of the image (not supported by this program)";
}

/// Returns the `docker import` command.
pub fn command() -> Command {
    let usage = "[OPTIONS] file|URL|- [REPOSITORY[:TAG]]";
    Command::new("import", usage, "Create an image from a tar archive of files", Arity::AtLeast(1), run)
        .also(&["docker image import", "docker import"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    if flags.platform.is_some() {
        return Err(CliError::new("--platform: not supported by this version of swarmlab"));
    }
    let (repo, tag) = repository_and_tag(args.get(1).map_or("", String::as_str))?;

    let source = args[0].as_str();
    let is_url = source.starts_with("http://") || source.starts_with("https://");
    // The engine downloads a URL itself. The source `-` tells it to read the request body instead.
    let from_src = if is_url { source } else { "-" };
    let body = if is_url { Body::Empty } else { archive_body(context, source)? };

    let query = CreateImage {
        from_src: from_src.to_owned(),
        repo,
        tag,
        message: flags.message,
        changes: flags.change,
        ..Default::default()
    };
    let answer = context.client.send("POST", "/images/create", &query.to_query(), body).await?;

    let mut lines = JsonLines::new(answer);
    while let Some(line) = transfer::next(&mut lines).await? {
        context.line(text(&line, "status"));
    }
    Ok(())
}

/// Streams an archive from a file, or from standard input if `source` is `-`.
fn archive_body(context: &Context, source: &str) -> Result<Body> {
    let archive = match source {
        "-" => context.host().open_input(None).map_err(CliError::new)?,
        file => context.host().open_input(Some(file)).map_err(|e| CliError::new(format!("open {file}: {e}")))?,
    };
    Ok(Body::Stream("application/x-tar", archive))
}
