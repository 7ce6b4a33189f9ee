//! `docker service ls`

use crate::command::{Arity, Command};
use crate::commands::ListFlags;
use crate::context::Context;
use crate::error::Result;
use crate::formatter::{list, natural_order, service};
use crate::spec::json::{at, text};
use docker_api::Filters;
use docker_api::query::{ListFiltered, ListServices};
use serde_json::{Value, json};

pub(super) fn command() -> Command {
    Command::new("ls", "[OPTIONS]", "List services", Arity::None, run).aliases(&["list"])
}

async fn run(context: &Context, flags: ListFlags, _: Vec<String>) -> Result {
    let services = find(context, flags.filter.clone(), flags.quiet).await?;
    print(context, &services, &flags)
}

/// Lists services sorted by name. Task counts are included unless `quiet` is set.
pub async fn find(context: &Context, filters: Filters, quiet: bool) -> Result<Vec<Value>> {
    let query = ListServices { filters, status: !quiet };
    let mut services = context.client.list("/services", &query).await?;
    if !quiet {
        count_tasks(context, &mut services).await?;
    }
    services.sort_by(|a, b| natural_order(text(a, "Spec.Name"), text(b, "Spec.Name")));
    Ok(services)
}

/// Prints services in the format that `flags` selects.
pub(in crate::commands) fn print(context: &Context, services: &[Value], flags: &ListFlags) -> Result {
    let rows: Vec<Value> = services.iter().map(service::list_row).collect();
    context.print(&list::render(service::LIST, &flags.format, flags.quiet, &rows)?);
    Ok(())
}

/// Counts tasks client-side, because engines before API 1.41 don't return `ServiceStatus`.
async fn count_tasks(context: &Context, services: &mut [Value]) -> Result {
    if services.iter().all(|service| at(service, "ServiceStatus").is_some()) {
        return Ok(());
    }

    let tasks = context.client.list("/tasks", &ListFiltered::default()).await?;
    let nodes = super::wait::active_nodes(context).await?;
    for service in services.iter_mut().filter(|service| at(service, "ServiceStatus").is_none()) {
        let in_service = |task: &&Value| text(task, "ServiceID") == text(service, "ID");
        let desired = tasks.iter().filter(in_service).filter(|task| text(task, "DesiredState") != "shutdown").count();
        let running = tasks
            .iter()
            .filter(in_service)
            .filter(|task| text(task, "Status.State") == "running" && nodes.contains(text(task, "NodeID")))
            .count();
        service["ServiceStatus"] = json!({ "RunningTasks": running, "DesiredTasks": desired });
    }
    Ok(())
}
