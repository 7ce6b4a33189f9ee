//! `docker service ps`, and the task list that it shares with `node ps`.

use crate::command::{Arity, Command};
use crate::commands::FORMAT_HELP;
use crate::commands::resolve::{name_tasks, node_reference};
use crate::context::Context;
use crate::error::{CliError, Result, fail_if_any};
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
    fail_if_any(&missing)
}

/// Adds a filter to `wanted` for each service in `names`. If only some of the services exist, returns an `Ok` list with
/// an error message for each missing service. If none of them exist, returns `Err`.
async fn add_services(context: &Context, names: &[String], wanted: &mut Filters) -> Result<Vec<String>> {
    let mut id_filters = Filters::default();
    let mut name_filters = Filters::default();
    for name in names {
        id_filters.add("id", name);
        name_filters.add("name", name);
    }
    let list = async |filters| context.client.list("/services", &ListServices { filters, status: false }).await;
    let by_id = list(id_filters).await?;
    let by_name = list(name_filters).await?;

    let mut missing = Vec::new();
    for name in names {
        match find_service(name, &by_id, &by_name)? {
            Some(service) => wanted.add("service", text(service, "ID")),
            None => missing.push(format!("no such service: {name}")),
        }
    }

    if missing.len() == names.len() {
        return Err(CliError::new(missing.join("\n")));
    }
    Ok(missing)
}

/// Finds a service by its full ID or name, or else by a unique prefix of its ID.
fn find_service<'a>(name: &str, by_id: &'a [Value], by_name: &'a [Value]) -> Result<Option<&'a Value>> {
    let exact = |service: &&Value| text(service, "ID") == name || text(service, "Spec.Name") == name;
    if let Some(service) = by_id.iter().chain(by_name).find(exact) {
        return Ok(Some(service));
    }

    let mut prefixed = by_id.iter().filter(|service| text(service, "ID").starts_with(name));
    let first = prefixed.next();
    if prefixed.next().is_some() {
        return Err(CliError::new(format!("multiple services found with provided prefix: {name}")));
    }
    Ok(first)
}

/// Prints tasks with the names of their services and nodes.
pub async fn print_tasks(context: &Context, tasks: Vec<Value>, flags: &TaskFlags, trunc: bool) -> Result {
    let tasks = name_tasks(&context.client, tasks, !flags.no_resolve).await;
    let format = &flags.format;
    let quiet = flags.quiet;
    let is_table = !quiet && (format.is_empty() || format.starts_with("table"));
    let rows = task::list_rows(tasks, context.host().now(), trunc, is_table);
    context.print(&list::render(task::LIST, format, quiet, &rows)?);
    Ok(())
}
