//! Attaches standalone containers to swarm networks (`docker run --network`, `docker network connect`).
//!
//! Each attachment is stored as a task that has no service and only holds addresses, like SwarmKit's network attachment
//! task. A node may attach and detach only its own containers. That rule is enforced by the layer that authenticates
//! the node's certificate.

use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::*;

use super::error::{invalid, rpc};
use super::{ControlError, ControlErrorKind, ControlResponse, Decision, lookup};
use crate::store::{Store, StoreAction};

/// The maximum number of attachments per node. Only a misbehaving node would request more.
const MAX_ATTACHMENTS: usize = 4_096;
/// The maximum number of addresses in one request: IPv4 and IPv6, with room for networks that have several subnets.
const MAX_ADDRESSES: usize = 16;

pub(super) fn attach(
    now: Timestamp,
    ids: &mut IdSource,
    store: &Store,
    node: NodeId,
    target: &str,
    container_id: &str,
    addresses: &[String],
) -> Result<Decision, ControlError> {
    if store.nodes().get(node).is_none() {
        return Err(rpc(ControlErrorKind::NotFound, format!("node {node} not found")));
    }
    if container_id.is_empty() || container_id.len() > 64 || !container_id.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(invalid("invalid container ID: expected 1 to 64 hexadecimal digits"));
    }

    if target.is_empty() {
        return Err(invalid("invalid argument"));
    }
    let network = lookup::network(store, target).map_err(|error| rpc(error.kind, error.message))?;
    if !network.spec.attachable {
        let name: String = target.chars().take(256).collect();
        return Err(rpc(ControlErrorKind::PermissionDenied, format!("network {name} not manually attachable")));
    }

    check_addresses(addresses)?;

    // Reuse an existing attachment, because a node repeats its request if the first response was lost.
    let existing: Vec<&Arc<Task>> = store.node_tasks(node).filter(|task| task.spec.attachment.is_some()).collect();
    if let Some(task) = existing.iter().find(|task| is_live_attachment(task, container_id, network.id)) {
        return Ok(Decision::Answer(ControlResponse::Created { id: ObjectId::Task(task.id), warnings: Vec::new() }));
    }

    if existing.len() >= MAX_ATTACHMENTS {
        return Err(rpc(
            ControlErrorKind::FailedPrecondition,
            format!("node {node} has reached the limit of {MAX_ATTACHMENTS} attached containers"),
        ));
    }

    let config = NetworkAttachmentConfig {
        target: network.id.to_string(),
        addresses: addresses.to_vec(),
        ..NetworkAttachmentConfig::default()
    };
    let attachment = Some(AttachmentSpec { container_id: container_id.to_owned() });
    Ok(Decision::created(Object::Task(Arc::new(Task {
        id: ids.id(),
        meta: Meta::default(),
        service_id: None,
        slot: 0,
        node_id: Some(node),
        spec: Arc::new(TaskSpec { attachment, networks: vec![config], ..TaskSpec::default() }),
        spec_version: Version(0),
        service_annotations: Arc::default(),
        status: TaskStatus { timestamp: now, message: "created".to_owned(), ..TaskStatus::default() },
        desired_state: DesiredState::Running,
        networks: Vec::new(),
        endpoint: None,
        assigned_resources: Vec::new(),
        job_iteration: None,
    }))))
}

fn check_addresses(addresses: &[String]) -> Result<(), ControlError> {
    if addresses.len() > MAX_ADDRESSES {
        return Err(invalid(format!("cannot request more than {MAX_ADDRESSES} addresses")));
    }

    for address in addresses {
        let plain = address.split_once('/').map_or(address.as_str(), |(plain, _)| plain);
        if plain.parse::<IpAddr>().is_err() {
            let shown: String = address.chars().take(64).collect();
            return Err(invalid(format!("invalid IP address: {shown}")));
        }
    }
    Ok(())
}

fn is_live_attachment(task: &Task, container_id: &str, network: NetworkId) -> bool {
    let same_container = task.spec.attachment.as_ref().is_some_and(|spec| spec.container_id == container_id);
    let same_network = task.spec.networks.iter().any(|config| config.target == network.to_string());
    let is_live = !task.status.state.is_terminal() && task.desired_state == DesiredState::Running;
    same_container && same_network && is_live
}

pub(super) fn detach(store: &Store, node: NodeId, attachment: TaskId) -> Result<Decision, ControlError> {
    let task = store.tasks().get(attachment).filter(|task| task.spec.attachment.is_some());
    let Some(task) = task else {
        return Err(rpc(ControlErrorKind::NotFound, format!("attachment {attachment} not found")));
    };
    if task.node_id != Some(node) {
        let message = format!("attachment {attachment} doesn't belong to this node");
        return Err(rpc(ControlErrorKind::PermissionDenied, message));
    }
    Ok(Decision::done(vec![StoreAction::Remove(ObjectId::Task(attachment))]))
}
