//! `docker secret rm` and `docker config rm`

use super::Noun;
use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;

pub(super) fn command(usage: &'static str) -> Command {
    Command::new("rm", usage, "Remove secrets or configs", Arity::AtLeast(1), run).aliases(&["remove"])
}

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    let noun = Noun::from_context(context);
    let remove = async |name: &str| {
        context.client.delete(&path(noun.path(), name, ""), "").await?;
        Ok(name.to_owned())
    };
    context.each(&args, remove).await
}
