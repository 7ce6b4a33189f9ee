//! Handlers for `docker secret` and `docker config`, which are nearly identical.

use docker_api::query::{ListFiltered, UpdateVersioned};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use swarm_manager::control_api::{ControlRequest, ControlResponse, ObjectFilters};
use swarm_types::Object;

use crate::call::{Call, required_version, unexpected};
use crate::convert::secret::{config, read_config, read_secret, secret};
use crate::reply::{self, ApiError, Result};

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Secret,
    Config,
}

/// Routes requests under `/secrets` and `/configs`.
pub(crate) async fn dispatch(call: Call, method: &Method, kind: &str, path: &[&str]) -> Result {
    let kind = if kind == "secrets" { Kind::Secret } else { Kind::Config };
    match path {
        [] if method == Method::GET => list(&call, kind).await,
        ["create"] if method == Method::POST => create(call, kind).await,
        [id] if method == Method::GET => inspect(&call, kind, id).await,
        [id] if method == Method::DELETE => remove(&call, kind, id).await,
        [id, "update"] if method == Method::POST => update(call, kind, id).await,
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

async fn list(call: &Call, kind: Kind) -> Result {
    let ListFiltered { filters } = call.query()?;
    filters.validate(&["name", "names", "id", "label"])?;
    let all = |key| filters.get(key).map(str::to_owned).collect::<Vec<_>>();
    let mut request = ObjectFilters { ids: all("id"), names: all("name"), labels: all("label") };

    // Unlike `name`, the `names` filter requires an exact match, which the managers don't support. They can only narrow
    // the list down, so it is filtered again below.
    let exact = all("names");
    if request.names.is_empty() {
        request.names.clone_from(&exact);
    }

    let control_request = match kind {
        Kind::Secret => ControlRequest::ListSecrets(request),
        Kind::Config => ControlRequest::ListConfigs(request),
    };
    let mut objects = call.objects(control_request).await?;
    if !exact.is_empty() {
        objects.retain(|object| match object {
            Object::Secret(secret) => exact.contains(&secret.spec.annotations.name),
            Object::Config(config) => exact.contains(&config.spec.annotations.name),
            _ => true,
        });
    }
    Ok(reply::json(objects.iter().map(to_json).collect::<Result<Vec<Value>>>()?))
}

async fn inspect(call: &Call, kind: Kind, id: &str) -> Result {
    let control_request = match kind {
        Kind::Secret => ControlRequest::GetSecret(id.to_owned()),
        Kind::Config => ControlRequest::GetConfig(id.to_owned()),
    };
    Ok(reply::json(to_json(&call.object(control_request).await?)?))
}

async fn create(mut call: Call, kind: Kind) -> Result {
    let body = call.json().await?;
    let control_request = match kind {
        Kind::Secret => ControlRequest::CreateSecret(Box::new(read_secret(&body)?)),
        Kind::Config => ControlRequest::CreateConfig(Box::new(read_config(&body)?)),
    };
    let (id, _) = call.create(control_request).await?;
    Ok(reply::json_with(StatusCode::CREATED, json!({"ID": id})))
}

async fn update(mut call: Call, kind: Kind, id: &str) -> Result {
    let UpdateVersioned { version } = call.query()?;
    let body = call.json().await?;
    let version = required_version(version, "", if kind == Kind::Secret { "secret" } else { "config" })?;

    let id = id.to_owned();
    let control_request = match kind {
        Kind::Secret => ControlRequest::UpdateSecret { secret: id, version, spec: Box::new(read_secret(&body)?) },
        Kind::Config => ControlRequest::UpdateConfig { config: id, version, spec: Box::new(read_config(&body)?) },
    };
    call.control(control_request).await?;
    Ok(reply::empty(StatusCode::OK))
}

async fn remove(call: &Call, kind: Kind, id: &str) -> Result {
    let control_request = match kind {
        Kind::Secret => ControlRequest::RemoveSecret(id.to_owned()),
        Kind::Config => ControlRequest::RemoveConfig(id.to_owned()),
    };
    call.control(control_request).await?;
    Ok(reply::no_content())
}
