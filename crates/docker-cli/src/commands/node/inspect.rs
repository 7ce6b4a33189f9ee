//! `docker node inspect`

use crate::command::{Arity, Command};
use crate::commands::resolve::node_reference;
use crate::commands::{PageFlags, inspect};
use crate::context::Context;
use crate::error::Result;
use crate::formatter::node;
use serde_json::Value;

pub fn command() -> Command {
    Command::new("inspect", "[OPTIONS] self|NODE [NODE...]", "Show details of nodes", Arity::AtLeast(1), run)
}

async fn run(context: &Context, flags: PageFlags, args: Vec<String>) -> Result {
    let format = flags.format()?;
    if format == "pretty" {
        for name in &args {
            context.print(&node::page(&get(context, name).await?));
        }
        return Ok(());
    }
    inspect::each(context, format, &args, Some("swarm.Node"), async |name: &str| get(context, name).await).await
}

async fn get(context: &Context, name: &str) -> Result<Value> {
    let reference = node_reference(&context.client, name).await?;
    inspect::object(context, "/nodes", &reference, "").await
}
