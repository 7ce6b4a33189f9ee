//! `docker tag`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::query::{QueryParams, TagImage};
use image_reference::ImageReference;

/// Returns the `docker tag` command.
pub fn command() -> Command {
    Command::new("tag", "SOURCE_IMAGE[:TAG] TARGET_IMAGE[:TAG]", "Give an image another name", Arity::Exactly(2), run)
        .also(&["docker image tag", "docker tag"])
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

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    let source = &args[0];
    let target = &args[1];
    let parsed = target.parse::<ImageReference>();
    let parsed = parsed.map_err(|e| {
        CliError::new(format!("Error parsing reference: {target:?} is not a valid repository/tag: {e}"))
    })?;
    if parsed.digest.is_some() {
        return Err(CliError::new("refusing to create a tag with a digest reference"));
    }

    let parsed = parsed.with_default_tag();
    let query = TagImage { repo: parsed.familiar_name(), tag: parsed.tag.unwrap_or_default() };
    context.client.post(&path("/images", source, "/tag"), &query.to_query(), None).await?;
    Ok(())
}
