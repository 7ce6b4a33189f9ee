//! Handlers for `docker node`.

use std::sync::Arc;

use docker_api::Filters;
use docker_api::query::{Forced, ListFiltered, UpdateVersioned};
use http::StatusCode;
use swarm_manager::control_api::{ControlRequest, ControlResponse, NodeFilters};
use swarm_types::{Node, NodeMembership, NodeRole, Object};

use crate::call::{Call, required_version, unexpected};
use crate::convert;
use crate::reply::{self, ApiError, Result};

/// `GET /nodes`
pub(crate) async fn list(call: &Call) -> Result {
    let ListFiltered { filters } = call.query()?;
    let objects = call.objects(ControlRequest::ListNodes(node_filters(&filters)?)).await?;
    let nodes: Vec<_> = objects.into_iter().map(into_node).collect::<Result<_>>()?;
    Ok(call.api.list(|cache| cache.nodes(&nodes)))
}

fn into_node(object: Object) -> Result<Arc<Node>> {
    match object {
        Object::Node(node) => Ok(node),
        other => Err(unexpected(&ControlResponse::Object(other))),
    }
}

fn node_filters(filters: &Filters) -> Result<NodeFilters> {
    filters.validate(&["name", "id", "label", "node.label", "role", "membership"])?;
    let all = |key| filters.get(key).map(str::to_owned).collect::<Vec<_>>();
    Ok(NodeFilters {
        ids: all("id"),
        names: all("name"),
        engine_labels: all("label"),
        node_labels: all("node.label"),
        roles: filters.get("role").map(role_filter).collect::<Result<_>>()?,
        memberships: filters.get("membership").map(membership_filter).collect::<Result<_>>()?,
    })
}

fn role_filter(text: &str) -> Result<NodeRole> {
    convert::node::read_role(text).map_err(|_| ApiError::bad_request(format!("Invalid role filter: '{text}'")))
}

fn membership_filter(text: &str) -> Result<NodeMembership> {
    match text {
        "accepted" => Ok(NodeMembership::Accepted),
        "pending" => Ok(NodeMembership::Pending),
        other => Err(ApiError::bad_request(format!("Invalid membership filter: '{other}'"))),
    }
}

/// `GET /nodes/{id}`
pub(crate) async fn inspect(call: &Call, id: &str) -> Result {
    let object = call.object(ControlRequest::GetNode(resolve_self(call, id).await)).await?;
    Ok(reply::json(convert::node::node(&*into_node(object)?)))
}

/// Resolves `self` to this node's ID.
async fn resolve_self(call: &Call, id: &str) -> String {
    if id != "self" {
        return id.to_owned();
    }
    call.api.swarm.info().await.node_id.map_or_else(|| id.to_owned(), |id| id.to_string())
}

/// `POST /nodes/{id}/update`
pub(crate) async fn update(mut call: Call, id: &str) -> Result {
    let UpdateVersioned { version } = call.query()?;
    let body = call.json().await?;
    let version = required_version(version, "", "node")?;
    let spec = convert::node::read_node_spec(&body)?;
    call.control(ControlRequest::UpdateNode { node: resolve_self(&call, id).await, version, spec }).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `POST /nodes/{id}/lost`, a swarmlab extension that marks a node as down immediately. See
/// [`ControlRequest::LoseNode`].
pub(crate) async fn lost(call: &Call, id: &str) -> Result {
    call.control(ControlRequest::LoseNode(id.to_owned())).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// `DELETE /nodes/{id}`
pub(crate) async fn remove(call: &Call, id: &str) -> Result {
    let Forced { force } = call.query()?;
    call.control(ControlRequest::RemoveNode { node: resolve_self(call, id).await, force }).await?;
    Ok(reply::empty(StatusCode::OK))
}
