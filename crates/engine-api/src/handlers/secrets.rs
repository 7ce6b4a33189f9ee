//! Handlers for `docker secret` and `docker config`, which are nearly identical.

use docker_api::query::{ListFiltered, UpdateVersioned};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_manager::control_api::{ControlRequest, ControlResponse, ObjectFilters};
use swarm_types::Object;

use crate::call::{Call, required_version, unexpected};
use crate::convert::secret::{config, read_config, read_secret, secret};
use crate::reply::{self, ApiError, Result};

/// Routes requests under `/secrets` and `/configs`.
pub(crate) async fn dispatch(call: Call, method: &Method, kind: &str, path: &[&str]) -> Result {
    let secrets = kind == "secrets";
    let (get, post, delete) = (method == Method::GET, method == Method::POST, method == Method::DELETE);
    match path {
        [] if get => list(&call, secrets).await,
        ["create"] if post => create(call, secrets).await,
        [id] if get => inspect(&call, secrets, id).await,
        [id] if delete => remove(&call, secrets, id).await,
        [id, "update"] if post => update(call, secrets, id).await,
        _ => Err(ApiError::page_not_found()),
    }
}

fn to_json(object: &Object) -> Result<Value> {
    match object {
        Object::Secret(inner) => Ok(secret(inner)),
        Object::Config(inner) => Ok(config(inner)),
        other => Err(unexpected(&ControlResponse::Object(other.clone()))),
    }
}

async fn list(call: &Call, secrets: bool) -> Result {
    let ListFiltered { filters } = call.query()?;
    filters.validate(&["name", "names", "id", "label"])?;
    let all = |key| filters.get(key).map(str::to_owned).collect::<Vec<_>>();
    let mut request = ObjectFilters { ids: all("id"), names: all("name"), labels: all("label") };
    // Apply the `names` filter here rather than on the managers, because it requires an exact match and the managers
    // don't support exact matching.
    let exact = all("names");
    if request.names.is_empty() {
        request.names.clone_from(&exact);
    }
    let control_request =
        if secrets { ControlRequest::ListSecrets(request) } else { ControlRequest::ListConfigs(request) };
    let objects = call.objects(control_request).await?;
    let named = |object: &&Object| match object {
        _ if exact.is_empty() => true,
        Object::Secret(inner) => exact.contains(&inner.spec.annotations.name),
        Object::Config(inner) => exact.contains(&inner.spec.annotations.name),
        _ => true,
    };
    Ok(reply::json(objects.iter().filter(named).map(to_json).collect::<Result<Vec<Value>>>()?))
}

async fn inspect(call: &Call, secrets: bool, id: &str) -> Result {
    let id = id.to_owned();
    let control_request = if secrets { ControlRequest::GetSecret(id) } else { ControlRequest::GetConfig(id) };
    Ok(reply::json(to_json(&call.object(control_request).await?)?))
}

async fn create(mut call: Call, secrets: bool) -> Result {
    let body = call.json().await?;
    let control_request = match secrets {
        true => ControlRequest::CreateSecret(Box::new(read_secret(&body)?)),
        false => ControlRequest::CreateConfig(Box::new(read_config(&body)?)),
    };
    let (id, _) = call.create(control_request).await?;
    Ok(reply::json_with(StatusCode::CREATED, json!({"ID": id})))
}

async fn update(mut call: Call, secrets: bool, id: &str) -> Result {
    let UpdateVersioned { version } = call.query()?;
    let body = call.json().await?;
    let version = required_version(version, "", if secrets { "secret" } else { "config" })?;
    let control_request = match secrets {
        true => ControlRequest::UpdateSecret { secret: id.to_owned(), version, spec: Box::new(read_secret(&body)?) },
        false => ControlRequest::UpdateConfig { config: id.to_owned(), version, spec: Box::new(read_config(&body)?) },
    };
    call.control(control_request).await?;
    Ok(reply::empty(StatusCode::OK))
}

async fn remove(call: &Call, secrets: bool, id: &str) -> Result {
    let id = id.to_owned();
    let control_request = if secrets { ControlRequest::RemoveSecret(id) } else { ControlRequest::RemoveConfig(id) };
    call.control(control_request).await?;
    Ok(reply::no_content())
}
