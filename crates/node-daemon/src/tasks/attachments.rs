//! Provides swarm networks to the container engine, with addresses from the managers and interfaces from
//! [`Networking`].
//!
//! For a standalone container (`docker run --network`), the node requests addresses from the managers. They create an
//! attachment task: a swarm task that runs nothing and only holds the addresses. It is assigned to this node like any
//! other task.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use container_engine::{Networks, SwarmFuture, SwarmNetworks};
use container_runtime::{Error, Kind, Result};
use overlay_network::IngressLink;
use overlay_network::rules::IngressRules;
use swarm_node::core::{NodeErrorKind, NodeHandle};
use swarm_node::networking::{Gateway, GatewayFuture, Networking, task_networks};
use swarm_node::runner::{RunnerError, TaskInputs};
use swarm_types::{JoiningContainer, NetworkId, SwarmAttachment, Task, TaskId};
use tokio::sync::watch;

use super::refused;

/// How long to wait for an attachment task from the managers, as in Docker.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(20);

/// Tracks the swarm network attachments of standalone containers.
pub(super) struct Attachments {
    pub networking: Networking,
    /// The handle for reaching the managers, set once the node has started.
    node: OnceLock<NodeHandle>,
    /// The container ID and addresses of each attachment task.
    tasks: watch::Sender<BTreeMap<TaskId, (String, SwarmAttachment)>>,
}

impl Attachments {
    pub fn new(networking: Networking) -> Arc<Self> {
        Arc::new(Self { networking, node: OnceLock::new(), tasks: watch::Sender::default() })
    }

    pub fn set_node(&self, node: NodeHandle) {
        let _ = self.node.set(node);
    }

    /// Records an attachment task and returns its container ID. Returns `None` for a regular task.
    pub fn arrived(&self, task: &Task, inputs: &TaskInputs) -> std::result::Result<Option<String>, RunnerError> {
        let Some(attachment) = &task.spec.attachment else { return Ok(None) };
        let container = attachment.container_id.clone();
        let networks = task_networks(task, &inputs.networks).map_err(refused)?;
        let [network] = <[SwarmAttachment; 1]>::try_from(networks.swarm)
            .map_err(|_| refused("an attachment must have exactly one network"))?;
        self.tasks.send_modify(|tasks| drop(tasks.insert(task.id, (container.clone(), network))));
        Ok(Some(container))
    }

    /// Returns the container ID of a known attachment task.
    pub fn container(&self, task: TaskId) -> Option<String> {
        self.tasks.borrow().get(&task).map(|(container, _)| container.clone())
    }

    /// Forgets an attachment that the managers have removed, and returns it.
    pub fn removed(&self, task: TaskId) -> Option<(String, SwarmAttachment)> {
        let mut removed = None;
        self.tasks.send_if_modified(|tasks| {
            removed = tasks.remove(&task);
            removed.is_some()
        });
        removed
    }

    async fn wait(&self, task: TaskId) -> Result<SwarmAttachment> {
        let mut tasks = self.tasks.subscribe();
        let arrived = tokio::time::timeout(ATTACH_TIMEOUT, tasks.wait_for(|tasks| tasks.contains_key(&task))).await;
        match arrived {
            Ok(Ok(tasks)) => tasks.get(&task).map(|(_, attachment)| attachment.clone()).ok_or_else(|| timed_out(task)),
            _ => Err(timed_out(task)),
        }
    }

    async fn request_attachment(
        &self,
        container: &str,
        network: &str,
        addresses: Vec<String>,
    ) -> Result<(SwarmAttachment, String)> {
        let unknown = || Error::new(Kind::NotFound, format!("network {network} not found"));
        let node = self.node.get().ok_or_else(unknown)?;
        if node.swarm_info().await.node_id.is_none() {
            return Err(unknown());
        }

        let task = node.attach_network(network, container, addresses).await.map_err(|error| {
            let kind = match error.kind {
                NodeErrorKind::NotFound => return unknown(),
                NodeErrorKind::InvalidArgument => Kind::InvalidArgument,
                NodeErrorKind::PermissionDenied => Kind::Forbidden,
                _ => Kind::Internal,
            };
            Error::new(kind, error.message)
        })?;

        match self.wait(task).await {
            Ok(attachment) => Ok((attachment, task.to_string())),
            Err(error) => {
                let _ = node.detach_network(task).await;
                Err(error)
            }
        }
    }
}

fn timed_out(task: TaskId) -> Error {
    let seconds = ATTACH_TIMEOUT.as_secs();
    Error::new(
        Kind::Internal,
        format!("attaching to network failed: attachment {task} did not arrive within {seconds} s"),
    )
}

impl SwarmNetworks for Attachments {
    fn reserve<'a>(
        &'a self,
        container: &'a str,
        network: &'a str,
        addresses: Vec<String>,
    ) -> SwarmFuture<'a, Result<(SwarmAttachment, String)>> {
        Box::pin(self.request_attachment(container, network, addresses))
    }

    fn release(&self, container: &str, reservations: Vec<String>) {
        let Some(node) = self.node.get().cloned() else { return };
        let container = container.to_owned();
        tokio::spawn(async move {
            for task in reservations.iter().filter_map(|text| text.parse().ok()) {
                if let Err(error) = node.detach_network(task).await {
                    tracing::warn!(container, "failed to release the container's address: {error}");
                }
            }
        });
    }

    fn join(&self, joining: JoiningContainer) -> SwarmFuture<'_, Result<()>> {
        Box::pin(async move { self.networking.join(joining).await.map_err(|error| Error::new(Kind::Internal, error)) })
    }

    fn leave<'a>(&'a self, container: &'a str, network: Option<NetworkId>) -> SwarmFuture<'a, ()> {
        Box::pin(async move {
            match network {
                Some(network) => self.networking.leave_network(container, network).await,
                None => self.networking.leave(container).await,
            }
        })
    }
}

/// Gives the swarm networks access to the node's local networks.
pub struct LocalNetworks(pub Arc<Networks>);

impl Gateway for LocalNetworks {
    fn ingress_link(&self) -> GatewayFuture<'_, IngressLink> {
        Box::pin(async move { self.0.ingress_link().await.map_err(|error| error.message) })
    }

    fn release_ingress(&self) {
        self.0.release_ingress();
    }

    fn hand_over(&self, rules: Option<IngressRules>) -> GatewayFuture<'_, ()> {
        Box::pin(async move { self.0.hand_over(rules).await.map_err(|error| error.message) })
    }
}
