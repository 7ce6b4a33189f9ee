//! Handlers for tasks, as listed by `docker service ps` and `docker node ps`.

use std::sync::Arc;

use docker_api::query::ListFiltered;
use swarm_manager::control_api::{ControlRequest, ControlResponse, ObjectFilters, TaskFilters};
use swarm_types::{Object, Task};

use crate::call::{Call, unexpected};
use crate::convert;
use crate::json_cache::Networks;
use crate::reply::{self, ApiError, Result};

/// `GET /tasks`
pub(crate) async fn list(call: &Call) -> Result {
    let ListFiltered { filters } = call.query()?;
    filters.validate(&[
        "name",
        "id",
        "label",
        "service",
        "node",
        "desired-state",
        // Clients send this filter while they watch a service update. Any value means true.
        "_up-to-date",
        "runtime",
    ])?;
    for state in filters.get("desired-state") {
        if !["running", "shutdown", "accepted", "ready", "complete", "remove"].contains(&state.to_lowercase().as_str())
        {
            return Err(ApiError::bad_request(format!("invalid filter 'desired-state=[{state}]'")));
        }
    }

    let all = |key| filters.get(key).map(str::to_owned).collect::<Vec<_>>();
    let mut request = TaskFilters {
        ids: all("id"),
        names: all("name"),
        labels: all("label"),
        services: all("service"),
        nodes: all("node"),
        desired_states: all("desired-state"),
        up_to_date: filters.contains("_up-to-date"),
    };
    for node in request.nodes.iter_mut().filter(|node| *node == "self") {
        if let Some(id) = call.api.swarm.info().await.node_id {
            *node = id.to_string();
        }
    }

    let objects = call.objects(ControlRequest::ListTasks(request)).await?;
    let tasks: Vec<_> = objects.into_iter().map(into_task).collect::<Result<_>>()?;
    let networks = networks(call).await?;
    Ok(call.api.list(|cache| cache.tasks(&tasks, networks)))
}

/// `GET /tasks/{id}`
pub(crate) async fn inspect(call: &Call, id: &str) -> Result {
    let task = into_task(call.object(ControlRequest::GetTask(id.to_owned())).await?)?;
    let networks = networks(call).await?;
    Ok(reply::json(convert::task::task(&task, |id| networks.get(&id).map(Arc::as_ref))))
}

async fn networks(call: &Call) -> Result<Networks> {
    let objects = call.objects(ControlRequest::ListNetworks(ObjectFilters::default())).await?;
    let by_id = |object| match object {
        Object::Network(network) => Some((network.id, network)),
        _ => None,
    };
    Ok(objects.into_iter().filter_map(by_id).collect())
}

fn into_task(object: Object) -> Result<Arc<Task>> {
    match object {
        Object::Task(task) => Ok(task),
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}
