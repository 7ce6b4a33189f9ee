//! `docker push`

use super::transfer::{self, ProgressOutput};
use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::login::login_for;
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::query::{PushImage, QueryParams};

crate::flags! { struct Flags;
    all_tags ('a'): bool, "Push all local tags of the repository";
    disable_content_trust: bool = "true", "Do not sign (nothing is signed here)";
    platform: Option<String>, "Only this platform (not supported by this program)";
    quiet ('q'): bool, "Print the image's name only";
}

/// Returns the `docker push` command.
pub fn command() -> Command {
    Command::new("push", "[OPTIONS] NAME[:TAG]", "Upload an image to a registry", Arity::Exactly(1), run)
        .also(&["docker image push", "docker push"])
}

async fn run(context: &Context, flags: Flags, args: Vec<String>) -> Result {
    if flags.platform.is_some() {
        return Err(CliError::new("--platform: not supported by this version of swarmlab"));
    }
    let (image, output) = transfer::wanted(context, &args[0], flags.all_tags, flags.quiet)?;
    let query = PushImage { tag: image.tag.clone().unwrap_or_default(), ..Default::default() }.to_query();
    let target = path("/images", &image.repository(), "/push");
    transfer::run(context, &target, &query, login_for(context, &image), output).await?;
    if output == ProgressOutput::Nothing {
        context.line(image);
    }
    Ok(())
}
