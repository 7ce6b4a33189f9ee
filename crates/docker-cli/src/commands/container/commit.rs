//! `docker commit`

use crate::command::{Arity, Command};
use crate::commands::image::tag::repository_and_tag;
use crate::context::Context;
use crate::error::Result;
use crate::flags::List;
use crate::spec::json::text;
use docker_api::query::{Commit, QueryParams};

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
