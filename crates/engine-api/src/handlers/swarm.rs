//! Handlers for `docker swarm`: init, join, leave, update and unlock.

use std::sync::Arc;

use docker_api::query::{Forced, UpdateSwarm};
use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};
use swarm_manager::ca::format_unlock_key;
use swarm_manager::control_api::{ControlErrorKind, ControlRequest, ControlResponse, Rotate};
use swarm_types::{Cluster, Object};

use crate::call::{Call, required_version, unexpected};
use crate::convert;
use crate::reply::{self, ApiError, Result};

/// `GET /swarm`
pub(crate) async fn inspect(call: &Call) -> Result {
    Ok(reply::json(convert::swarm::swarm(&*cluster(call).await?)))
}

async fn cluster(call: &Call) -> Result<Arc<Cluster>> {
    match call.object(ControlRequest::GetCluster).await? {
        Object::Cluster(cluster) => Ok(cluster),
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}

/// `POST /swarm/init`
pub(crate) async fn init(mut call: Call) -> Result {
    let body = call.json().await?;
    let current = call.api.swarm.info().await.cluster.map(|cluster| cluster.spec.clone()).unwrap_or_default();
    let options = convert::swarm::read_init(&body, &current)?;
    check_swarm_compatible(&call)?;
    let candidates = call.api.swarm.advertise_candidates(&options);
    let id = call.api.swarm.init(options).await?;
    let mut answer = reply::json(Value::from(id.to_string()));

    // A lab's node has a default address, so it can succeed where Docker Engine refuses to choose.
    if let [first, second, ..] = candidates[..] {
        let chosen = call.api.swarm.info().await.node_addr;
        let warning = format!(
            "this node has multiple addresses ({first} and {second}), and advertises {chosen}. Docker Engine would \
             refuse to choose - specify one with --advertise-addr"
        );
        tracing::warn!("{warning}");
        if let Ok(value) = HeaderValue::try_from(warning) {
            answer.headers_mut().insert(docker_api::WARNING_HEADER, value);
        }
    }
    Ok(answer)
}

/// `POST /swarm/join`
pub(crate) async fn join(mut call: Call) -> Result {
    let options = convert::swarm::read_join(&call.json().await?)?;
    check_swarm_compatible(&call)?;
    call.api.swarm.join(options).await?;
    Ok(reply::empty(StatusCode::OK))
}

fn check_swarm_compatible(call: &Call) -> Result<()> {
    let checked = call.api.engine.config().check_swarm_compatible();
    checked.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

/// `POST /swarm/leave`
pub(crate) async fn leave(call: &Call) -> Result {
    let Forced { force } = call.query()?;
    call.api.swarm.leave(force).await?;
    call.api.engine.leave_overlays().await;
    Ok(reply::empty(StatusCode::OK))
}

/// `POST /swarm/update`
pub(crate) async fn update(mut call: Call) -> Result {
    let query: UpdateSwarm = call.query()?;
    let body = call.json().await?;
    let version = required_version(query.version, "", "swarm")?;
    let current = cluster(&call).await?;
    let spec = convert::swarm::read_update(&body, &current.spec)?;
    let rotate = Rotate {
        worker_token: query.rotate_worker_token,
        manager_token: query.rotate_manager_token,
        unlock_key: query.rotate_manager_unlock_key,
        root: convert::swarm::read_given_root(&body)?,
    };
    call.control(ControlRequest::UpdateCluster { version, spec: Box::new(spec), rotate, fresh: None }).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `GET /swarm/unlockkey`
pub(crate) async fn unlock_key(call: &Call) -> Result {
    match call.control(ControlRequest::GetUnlockKey).await? {
        ControlResponse::UnlockKey(key) => Ok(reply::json(json!({"UnlockKey": format_unlock_key(&key.0)}))),
        other => Err(unexpected(&other)),
    }
}

/// `POST /swarm/unlock`
pub(crate) async fn unlock(mut call: Call) -> Result {
    let key = convert::swarm::read_unlock(&call.json().await?)?;
    call.api.swarm.unlock(key).await.map_err(|error| match error.kind {
        // Docker responds with status 409 if the swarm isn't locked, although it uses status 400 for other failed
        // preconditions.
        ControlErrorKind::FailedPrecondition => ApiError::conflict(error.message),
        _ => error.into(),
    })?;
    Ok(reply::empty(StatusCode::OK))
}
