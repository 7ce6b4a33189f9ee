//! `docker wait`

use super::session::Exit;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;

pub fn command() -> Command {
    Command::new(
        "wait",
        "CONTAINER [CONTAINER...]",
        "Wait for containers to exit and print their exit codes",
        Arity::AtLeast(1),
        run,
    )
    .also(&["docker container wait", "docker wait"])
}

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    let wait = async |name: &str| Ok(Exit::new(context, name, "").code().await?.to_string());
    context.each(&args, wait).await
}
