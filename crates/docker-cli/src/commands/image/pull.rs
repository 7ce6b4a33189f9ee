//! `docker pull`. `docker run` and `docker create` also use this module to pull images.

use super::transfer::{self, ProgressOutput};
use crate::command::{Arity, Command};
use crate::commands::login::login_for;
use crate::context::Context;
use crate::error::Result;
use docker_api::query::{CreateImage, QueryParams};
use image_reference::ImageReference;

crate::flags! { struct Flags;
    all_tags ('a'): bool, "Pull all tags of the repository";
    disable_content_trust: bool = "true", "Do not check signatures (there are none here)";
    platform: String, "Platform to pull from a multi-platform image, os/arch";
    quiet ('q'): bool, "Print the image's name only";
}

/// Returns the `docker pull` command.
pub fn command() -> Command {
    Command::new("pull", "[OPTIONS] NAME[:TAG|@DIGEST]", "Download an image from a registry", Arity::Exactly(1), run)
        .also(&["docker image pull", "docker pull"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    let (image, output) = transfer::wanted(context, &args[0], flags.all_tags, flags.quiet)?;
    pull(context, &image, &flags.platform, output).await?;
    context.line(image);
    Ok(())
}

/// Asks the engine to pull an image. A reference without a tag or digest pulls all tags.
pub async fn pull(context: &Context, image: &ImageReference, platform: &str, output: ProgressOutput) -> Result {
    let query = CreateImage {
        from_image: image.repository(),
        tag: image.digest.clone().or(image.tag.clone()).unwrap_or_default(),
        platform: platform.to_owned(),
        ..Default::default()
    };
    transfer::run(context, "/images/create", &query.to_query(), login_for(context, image), output).await
}
