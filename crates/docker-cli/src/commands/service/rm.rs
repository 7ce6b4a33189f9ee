//! `docker service rm`

use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;

pub fn command() -> Command {
    Command::new("rm", "SERVICE [SERVICE...]", "Remove services", Arity::AtLeast(1), run).aliases(&["remove"])
}

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    context.delete_each("/services", &args, "").await
}
