//! `docker node ps`

use crate::client::path;
use crate::command::{Arity, Command};
use crate::commands::resolve::node_reference;
use crate::commands::service::ps::{TaskFlags, print_tasks};
use crate::context::Context;
use crate::error::{Result, fail_if_any};
use crate::spec::json::text;
use docker_api::query::ListFiltered;
use serde_json::Value;

pub fn command() -> Command {
    Command::new(
        "ps",
        "[OPTIONS] [NODE...]",
        "List tasks on nodes (the current node by default)",
        Arity::AtLeast(0),
        run,
    )
}

async fn run(context: &Context, flags: TaskFlags, args: Vec<String>) -> Result {
    let names = if args.is_empty() { vec!["self".to_owned()] } else { args };
    let mut tasks = Vec::new();
    let mut errors = Vec::new();
    for name in &names {
        match node_tasks(context, name, &flags).await {
            Ok(found) => tasks.extend(found),
            Err(error) => errors.push(error.message),
        }
    }

    if errors.is_empty() || !tasks.is_empty() {
        print_tasks(context, tasks, &flags, !flags.no_trunc).await?;
    }
    fail_if_any(&errors)
}

async fn node_tasks(context: &Context, name: &str, flags: &TaskFlags) -> Result<Vec<Value>> {
    let reference = node_reference(&context.client, name).await?;
    let node = context.client.get(&path("/nodes", &reference, "")).await?;
    let mut wanted = flags.filter.clone();
    wanted.add("node", text(&node, "ID"));
    Ok(context.client.list("/tasks", &ListFiltered { filters: wanted }).await?)
}
