//! `docker commit`

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::List;
use crate::spec::json::text;
use docker_api::query::{Commit, QueryParams};
use image_reference::ImageReference;

crate::flags! { struct Flags;
    author ('a'): String, "Author of the image";
    change ('c'): List, "Dockerfile instruction to apply to the image";
    message ('m'): String, "Commit message";
    pause ('p'): bool = "true", "Pause the container during the commit";
    no_pause: bool;
}

pub fn command() -> Command {
    let usage = "[OPTIONS] CONTAINER [REPOSITORY[:TAG]]";
    Command::new("commit", usage, "Create an image from a container", Arity::Between(1, 2), run)
        .also(&["docker container commit", "docker commit"])
}

/// Splits an image name into repository and tag. Like the Docker CLI, this validates the name client-side.
pub fn repository_and_tag(name: &str) -> Result<(String, String)> {
    if name.is_empty() {
        return Ok(Default::default());
    }
    let reference: ImageReference = name.parse().map_err(|error| CliError::new(format!("{error}")))?;
    if reference.digest.is_some() {
        return Err(CliError::new("refusing to create a tag with a digest reference"));
    }
    let ImageReference { domain, path, tag, .. } = reference.with_default_tag();
    Ok((format!("{domain}/{path}"), tag.unwrap_or_default()))
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let (repo, tag) = repository_and_tag(args.get(1).map_or("", String::as_str))?;
    let query = Commit {
        container: args[0].clone(),
        repo,
        tag,
        comment: flags.message,
        author: flags.author,
        pause: (!flags.pause || flags.no_pause).then_some(false),
        changes: flags.change,
    };
    let answer = context.client.post("/commit", &query.to_query(), None).await?;
    context.line(text(&answer, "Id"));
    Ok(())
}
