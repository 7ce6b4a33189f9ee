//! `docker stack ps`

use crate::command::{Arity, Command};
use crate::commands::service::ps::{TaskFlags, print_tasks};
use crate::context::Context;
use crate::error::{CliError, Result};
use docker_api::query::ListFiltered;

pub fn command() -> Command {
    Command::new("ps", "[OPTIONS] STACK", "List the tasks of a stack", Arity::Exactly(1), run)
}

async fn run(context: &Context, flags: TaskFlags, args: Vec<String>) -> Result {
    let wanted = super::stack_filters(&args[0], flags.filter.clone())?;
    let tasks = context.client.list("/tasks", &ListFiltered { filters: wanted }).await?;
    if tasks.is_empty() {
        return Err(CliError::new(format!("nothing found in stack: {}", args[0])));
    }
    print_tasks(context, tasks, &flags, !flags.no_trunc).await
}
