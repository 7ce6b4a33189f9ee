//! `docker diff`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::context::Context;
use crate::error::Result;
use crate::spec::json::{int, text};

pub fn command() -> Command {
    Command::new("diff", "CONTAINER", "List the files that a container has changed", Arity::Exactly(1), run)
        .also(&["docker container diff", "docker diff"])
}

async fn run(context: &Context, _: (), args: Vec<String>) -> Result {
    let changes = context.client.get(&path("/containers", &args[0], "/changes")).await?;
    for change in changes.as_array().map_or(&[][..], Vec::as_slice) {
        let kind = match int(change, "Kind") {
            0 => "C",
            1 => "A",
            _ => "D",
        };
        context.line(format_args!("{kind} {}", text(change, "Path")));
    }
    Ok(())
}
