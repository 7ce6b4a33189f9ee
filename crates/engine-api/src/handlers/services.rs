//! Handlers for `docker service`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use docker_api::query::{InspectService, ListServices, UpdateService};
use http::StatusCode;
use serde_json::json;
use swarm_manager::component::service_share;
use swarm_manager::control_api::{ControlRequest, ControlResponse, ServiceFilters, TaskFilters};
use swarm_types::{DesiredState, Object, SecretString, Service, ServiceId, ServiceMode, ServiceSpec, Task, TaskState};

use super::registry;
use crate::call::{Call, required_version, unexpected};
use crate::convert;
use crate::convert::service::ServiceStatus;
use crate::reply::{self, ApiError, Result};

/// `GET /services`
pub(crate) async fn list(call: &Call) -> Result {
    let ListServices { filters, status } = call.query()?;
    filters.validate(&["name", "id", "label", "mode", "runtime"])?;
    for mode in filters.get("mode") {
        if !["replicated", "global", "replicated-job", "global-job"].contains(&mode) {
            return Err(ApiError::bad_request(format!("invalid filter 'mode=[{mode}]'")));
        }
    }

    let all = |key| filters.get(key).map(str::to_owned).collect::<Vec<_>>();
    let request = ServiceFilters {
        ids: all("id"),
        names: all("name"),
        labels: all("label"),
        modes: all("mode"),
        runtimes: all("runtime"),
    };
    let services = services(call.objects(ControlRequest::ListServices(request)).await?)?;

    let statuses = if status { statuses(call, &services).await? } else { BTreeMap::new() };
    let counted: Vec<_> =
        services.iter().map(|service| (service.clone(), statuses.get(&service.id).copied())).collect();
    Ok(call.api.list(|cache| cache.services(&counted)))
}

fn services(objects: Vec<Object>) -> Result<Vec<Arc<Service>>> {
    let service = |object| match object {
        Object::Service(service) => Ok(service),
        other => Err(unexpected(&ControlResponse::Object(other))),
    };
    objects.into_iter().map(service).collect()
}

/// Counts each service's tasks for `docker service ls`. If a node is down, its tasks still count as running if that was
/// their last reported state. Their replacements count too, so the running count can exceed the desired count.
async fn statuses(call: &Call, services: &[Arc<Service>]) -> Result<BTreeMap<ServiceId, ServiceStatus>> {
    let tasks = call.objects(ControlRequest::ListTasks(TaskFilters::default())).await?;

    let mut statuses: BTreeMap<ServiceId, ServiceStatus> = BTreeMap::new();
    for service in services {
        let status = statuses.entry(service.id).or_default();
        let current_run = service.job_status.map(|job| job.iteration);
        for object in &tasks {
            let Object::Task(task) = object else { continue };
            let is_of_earlier_run = service.spec.mode.is_job() && task.job_iteration != current_run;
            if task.service_id == Some(service.id) && !is_of_earlier_run {
                count(status, service, task);
            }
        }

        match service.spec.mode {
            ServiceMode::Replicated { replicas } => status.desired = replicas,
            // As in SwarmKit, the desired count stays at `max_concurrent` even after the job has finished.
            ServiceMode::ReplicatedJob { max_concurrent, .. } => status.desired = max_concurrent,
            ServiceMode::Global | ServiceMode::GlobalJob => {}
        }
    }
    Ok(statuses)
}

fn count(status: &mut ServiceStatus, service: &Service, task: &Task) {
    if task.status.state == TaskState::Running {
        status.running += 1;
    }
    if task.status.state == TaskState::Complete {
        status.completed += 1;
    }
    let wanted = match service.spec.mode {
        ServiceMode::Global => task.desired_state == DesiredState::Running,
        // A job's finished tasks don't count as desired.
        ServiceMode::GlobalJob => task.desired_state == DesiredState::Complete && !task.status.state.is_terminal(),
        _ => false,
    };
    if wanted {
        status.desired += 1;
    }
}

/// `GET /services/{id}`
pub(crate) async fn inspect(call: &Call, id: &str) -> Result {
    let InspectService { insert_defaults } = call.query()?;
    match call.object(ControlRequest::GetService(id.to_owned())).await? {
        Object::Service(service) => Ok(reply::json(convert::service::service(&service, None, insert_defaults))),
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}

/// `POST /services/create`
pub(crate) async fn create(mut call: Call) -> Result {
    let body = call.json().await?;
    let mut spec = with_generated_name(&call, convert::service::read_service_spec(&body)?).await?;
    if let Some(login) = request_login(&call) {
        Arc::make_mut(&mut spec.task).container.registry_login = login;
    }
    let discarded = node_warnings(&call, &spec).await;
    let (id, mut warnings) = call.create(ControlRequest::CreateService(Box::new(spec))).await?;
    warnings.extend(discarded);
    Ok(reply::json_with(StatusCode::CREATED, json!({"ID": id, "Warnings": convert::list_or_null(&warnings)})))
}

/// Returns warnings for resource limits that this node can't enforce, and for an image that it can't get. Each warning
/// starts with `WARNING:`, because clients print service warnings unchanged. (For container warnings, clients add this
/// prefix themselves.)
async fn node_warnings(call: &Call, spec: &ServiceSpec) -> Vec<String> {
    let limits = spec.task.resources.as_ref().and_then(|resources| resources.limits.clone()).unwrap_or_default();
    let discarded = call.api.engine.discarded_limits(limits.memory_bytes > 0, limits.nano_cpus > 0, limits.pids > 0);
    let image = call.api.engine.warning_for_image(&spec.task.container.image);
    let capacity = capacity_warning(call, spec).await;
    discarded.into_iter().chain(image).chain(capacity).map(|warning| format!("WARNING: {warning}")).collect()
}

/// Returns a warning if the service has more replicas than all nodes together may run.
async fn capacity_warning(call: &Call, spec: &ServiceSpec) -> Option<String> {
    let ServiceMode::Replicated { replicas } = spec.mode else { return None };
    let per_node = service_share(call.api.engine.max_containers()?);
    let capacity = u64::from(per_node) * call.api.swarm.info().await.nodes;
    (replicas > capacity).then(|| {
        format!(
            "at most {capacity} of the {replicas} replicas will run, because swarmlab limits a service to {per_node} \
             containers per node. Scale it down, or restart swarmlab with a higher SWARMLAB_MAX_CONTAINERS"
        )
    })
}

/// Generates a name for a service whose spec has none, as Docker does. This also applies to updates, so an update
/// without a name gets a new name and is treated as an attempt to rename the service.
async fn with_generated_name(call: &Call, mut spec: ServiceSpec) -> Result<ServiceSpec> {
    if spec.annotations.name.is_empty() {
        let others = services(call.objects(ControlRequest::ListServices(ServiceFilters::default())).await?)?;
        let taken: BTreeSet<String> = others.iter().map(|service| service.spec.annotations.name.clone()).collect();
        spec.annotations.name = container_runtime::choose_name(&taken)?;
    }
    Ok(spec)
}

/// `POST /services/{id}/update`
pub(crate) async fn update(mut call: Call, id: &str) -> Result {
    let query: UpdateService = call.query()?;
    let body = call.json().await?;
    let version = required_version(query.version, "", "service")?;
    let rollback = match query.rollback.as_str() {
        "" | "none" => false,
        "previous" => true,
        _ => return Err(ApiError::bad_request("unrecognized rollback option")),
    };

    let mut spec = Box::new(with_generated_name(&call, convert::service::read_service_spec(&body)?).await?);
    let login = match request_login(&call) {
        Some(login) => login,
        None => stored_login(&call, id, &query.registry_auth_from).await?,
    };
    if login.is_some() {
        Arc::make_mut(&mut spec.task).container.registry_login = login;
    }

    // A rollback ignores the spec in the request.
    let warnings = if rollback { Vec::new() } else { node_warnings(&call, &spec).await };
    call.control(ControlRequest::UpdateService { service: id.to_owned(), version, spec, rollback }).await?;
    Ok(reply::json(json!({"Warnings": convert::list_or_null(&warnings)})))
}

/// Returns the request's registry credentials, which nodes use to pull the image. Returns `None` if the
/// `X-Registry-Auth` header is missing or empty, and `Some(None)` if the header holds no credentials.
fn request_login(call: &Call) -> Option<Option<SecretString>> {
    let value = call.parts.headers.get("X-Registry-Auth")?.to_str().ok().filter(|value| !value.is_empty())?;
    Some(registry::login(call).map(|_| SecretString(value.to_owned())))
}

/// Returns the registry credentials stored with the service. An update request without credentials reuses the stored
/// credentials, because clients can't read them in order to send them again.
async fn stored_login(call: &Call, id: &str, from: &str) -> Result<Option<SecretString>> {
    // If the service doesn't exist, ignore the error here. The update request will report it.
    let Ok(Object::Service(service)) = call.object(ControlRequest::GetService(id.to_owned())).await else {
        return Ok(None);
    };
    let spec = match from {
        "" | "spec" => Some(&service.spec),
        "previous-spec" => service.previous_spec.as_deref(),
        _ => return Err(ApiError::bad_request("unsupported registryAuthFrom value")),
    };
    Ok(spec.and_then(|spec| spec.task.container.registry_login.clone()))
}

/// `DELETE /services/{id}`
pub(crate) async fn remove(call: &Call, id: &str) -> Result {
    call.control(ControlRequest::RemoveService(id.to_owned())).await?;
    Ok(reply::empty(StatusCode::OK))
}
