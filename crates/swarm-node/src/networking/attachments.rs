//! Converts a task's network attachments to the form that the data plane uses. This module does no I/O.

use std::sync::Arc;

use swarm_types::{EndpointMode, Network, PublishMode, ServiceBinding, SwarmAttachment, Task};

use super::plan::is_overlay;

/// The networks that a task is attached to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskNetworks {
    /// The overlay networks, in the order of the container's interfaces.
    pub swarm: Vec<SwarmAttachment>,
    /// The node-local network that the service requested, if any: `host` or `bridge`.
    pub local: Option<String>,
}

/// Resolves a task's attachments against the `networks` that the managers sent with it.
pub fn task_networks(task: &Task, networks: &[Arc<Network>]) -> Result<TaskNetworks, String> {
    let mut found = TaskNetworks::default();
    for attachment in &task.networks {
        let network = networks.iter().find(|network| network.id == attachment.network_id);
        let network = network.ok_or_else(|| format!("network {} not found", attachment.network_id))?;
        let name = network.spec.annotations.name.clone();
        if !is_overlay(network) {
            found.local = Some(name);
            continue;
        }

        found.swarm.push(SwarmAttachment {
            network: network.id,
            name,
            addresses: attachment.addresses.clone(),
            aliases: Vec::new(),
            service: binding(task, network, &attachment.aliases),
            internal: network.spec.internal,
            ingress: network.spec.ingress,
        });
    }
    Ok(found)
}

/// Returns the service details that gossip advertises for a task on one network, or `None` for a standalone container.
fn binding(task: &Task, network: &Network, aliases: &[String]) -> Option<ServiceBinding> {
    let id = task.service_id?;

    let mut virtual_ips = Vec::new();
    let mut ports = Vec::new();
    if let Some(endpoint) = &task.endpoint {
        if endpoint.spec.mode == EndpointMode::Vip {
            let on_network = endpoint.virtual_ips.iter().filter(|vip| vip.network_id == network.id);
            virtual_ips.extend(on_network.map(|vip| vip.address.address));
        }
        if network.spec.ingress {
            ports.extend(endpoint.ports.iter().filter(|port| port.publish_mode == PublishMode::Ingress).cloned());
        }
    }

    Some(ServiceBinding {
        id,
        name: task.service_annotations.name.clone(),
        virtual_ips,
        aliases: aliases.to_vec(),
        ports,
    })
}
