//! `docker service ps`, and the task list that it shares with `node ps`.

use crate::command::{Arity, Command};
use crate::commands::FORMAT_HELP;
use crate::commands::resolve::{name_tasks, node_reference};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::flags::Filter;
use crate::formatter::{list, task};
use crate::spec::json::text;
use docker_api::Filters;
use docker_api::query::{ListFiltered, ListServices};
use serde_json::Value;

crate::flags! {
    /// Flags shared by the commands that list tasks.
    pub struct TaskFlags;
    filter ('f'): Filter, "Filter the output, KEY=VALUE";
    format: String, FORMAT_HELP;
    no_resolve: bool, "Show IDs instead of names";
    no_trunc: bool, "Do not truncate the output";
    quiet ('q'): bool, "Show only IDs";
}

pub(super) fn command() -> Command {
    Command::new("ps", "[OPTIONS] SERVICE [SERVICE...]", "List tasks of services", Arity::AtLeast(1), run)
}

async fn run(context: &Context, flags: TaskFlags, args: Vec<String>) -> Result {
    let mut wanted = Filters::default();
    for key in flags.filter.keys() {
        for value in flags.filter.get(key) {
            let is_node = key == "node";
            wanted.add(key, if is_node { node_reference(&context.client, value).await? } else { value.to_owned() });
        }
    }
    let missing = add_services(context, &args, &mut wanted).await?;
    let tasks = context.client.list("/tasks", &ListFiltered { filters: wanted }).await?;
    let trunc = !flags.no_trunc && !flags.quiet;
    print_tasks(context, tasks, &flags, trunc).await?;
    match missing.is_empty() {
        true => Ok(()),
        false => Err(CliError::new(missing.join("\n"))),
    }
}

/// Adds a filter to `wanted` for each service in `names`. If only some of the services exist, returns an `Ok` list with
/// an error message for each missing service. If none of them exist, returns `Err`.
async fn add_services(context: &Context, names: &[String], wanted: &mut Filters) -> Result<Vec<String>> {
    let (mut by_id, mut by_name) = (Filters::default(), Filters::default());
    for name in names {
        by_id.add("id", name);
        by_name.add("name", name);
    }
    let list = async |filters| context.client.list("/services", &ListServices { filters, status: false }).await;
    let (by_id, by_name) = (list(by_id).await?, list(by_name).await?);
    let (mut missing, mut found) = (Vec::new(), 0);
    for name in names {
        let exact = |service: &&Value| text(service, "ID") == name || text(service, "Spec.Name") == name;
        if let Some(service) = by_id.iter().chain(&by_name).find(exact) {
            wanted.add("service", text(service, "ID"));
            found += 1;
            continue;
        }
        let mut prefixed = by_id.iter().filter(|service| text(service, "ID").starts_with(name.as_str()));
        match (prefixed.next(), prefixed.next()) {
            (Some(service), None) => {
                wanted.add("service", text(service, "ID"));
                found += 1;
            }
            (Some(_), Some(_)) => {
                return Err(CliError::new(format!("multiple services found with provided prefix: {name}")));
            }
            (None, _) => missing.push(format!("no such service: {name}")),
        }
    }
    match found {
        0 => Err(CliError::new(missing.join("\n"))),
        _ => Ok(missing),
    }
}

/// Prints tasks with the names of their services and nodes.
pub async fn print_tasks(context: &Context, tasks: Vec<Value>, flags: &TaskFlags, trunc: bool) -> Result {
    let tasks = name_tasks(&context.client, tasks, !flags.no_resolve).await;
    let (format, quiet) = (&flags.format, flags.quiet);
    let is_table = !quiet && (format.is_empty() || format.starts_with("table"));
    let rows = task::list_rows(tasks, context.host().now(), trunc, is_table);
    context.print(&list::render(task::LIST, format, quiet, &rows)?);
    Ok(())
}
