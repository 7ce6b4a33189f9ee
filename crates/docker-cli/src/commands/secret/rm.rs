//! `docker secret rm` and `docker config rm`

use super::Noun;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;

pub(super) fn command(usage: &'static str) -> Command {
    Command::new("rm", usage, "Remove secrets or configs", Arity::AtLeast(1), run).aliases(&["remove"])
}

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    let noun = Noun::from_context(context);
    context.delete_each(noun.path(), &args, "").await
}
