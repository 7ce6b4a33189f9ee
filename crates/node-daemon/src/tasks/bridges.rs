//! This node's instances of swarm-scoped bridge networks. One exists while a task's container is attached to it, and has the
//! same ID as the swarm's network.

use container_engine::{Attachment, Engine};
use container_runtime::Result;
use swarm_node::runner::TaskInputs;
use swarm_types::{Network, Task};

/// Returns the swarm-scoped bridge networks of a task, each with the service's aliases on it.
pub(super) fn of<'a>(task: &'a Task, inputs: &'a TaskInputs) -> Vec<(&'a Network, &'a [String])> {
    let is_bridge = |network: &Network| network.spec.driver.as_ref().is_some_and(|driver| driver.name == "bridge");

    let mut bridges = Vec::new();
    for attachment in &task.networks {
        if let Some(network) = inputs.networks.iter().find(|network| network.id == attachment.network_id)
            && is_bridge(network)
            && !network.is_predefined()
        {
            bridges.push((network.as_ref(), attachment.aliases.as_slice()));
        }
    }
    bridges
}

/// Creates the instances that don't exist yet, and returns the container's attachments to all of them.
pub(super) async fn create(engine: &Engine, networks: &[(&Network, &[String])]) -> Result<Vec<Attachment>> {
    let mut attachments = Vec::new();
    for (network, aliases) in networks {
        let id = network.id.to_string();
        if engine.find_network(&id)?.is_none() {
            engine.create_network_with_id(network.spec.clone(), id).await?;
        }
        attachments.push(Attachment { aliases: aliases.to_vec(), ..Attachment::to(&network.spec.annotations.name) });
    }
    Ok(attachments)
}

/// Removes the instances that no container refers to.
pub(super) async fn remove_unused(engine: &Engine) {
    for network in engine.networks().iter().filter(|network| network.is_swarm_scoped()) {
        let uses =
            |record: &container_engine::Record| record.attachments().iter().any(|one| one.network == network.name);
        if !engine.list().iter().any(|(_, record, _)| uses(record))
            && let Err(error) = engine.remove_network(network).await
        {
            tracing::warn!(network = network.name, "failed to remove an unused network: {error}");
        }
    }
}
