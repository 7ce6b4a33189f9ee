//! Builds the endpoint records that a simulated host publishes through gossip. As in a real node's `networking` module,
//! the records are derived from the running containers, their tasks and the node's own addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarm_types::*;

use crate::host::Host;
use crate::runtime::{RunningContainer, container_id};

/// Identifies an endpoint by its network and its ID in that network.
pub(crate) type Key = (NetworkId, String);

/// A container running on this host, with its overlay network attachments.
pub(crate) struct Local {
    pub container: String,
    pub attachments: Vec<(NetworkId, Vec<Cidr>)>,
}

/// All of a host's endpoints.
pub(crate) fn of(host: &Host) -> BTreeMap<Key, EndpointRecord> {
    let balancers = host.facts.attachments.iter().map(|(network, attachment)| EndpointRecord {
        network: *network,
        id: format!("lb-{}", host.node),
        kind: EndpointKind::LoadBalancer,
        name: String::new(),
        addresses: addresses(&attachment.addresses),
        aliases: Vec::new(),
        service: None,
        serving: false,
    });
    let mut records: Vec<EndpointRecord> = balancers.collect();

    for container in host.runtime.running_containers() {
        for network in container.networks.iter().filter(|network| network.driver_name() == "overlay") {
            if let Some(attachment) = container.task.networks.iter().find(|one| one.network_id == network.id) {
                records.push(endpoint(&container, network, attachment));
            }
        }
    }

    records.into_iter().map(|record| ((record.network, record.id.clone()), record)).collect()
}

/// Returns the running containers with their overlay network attachments.
pub(crate) fn local(host: &Host) -> Vec<Local> {
    let mut locals = Vec::new();
    for container in host.runtime.running_containers() {
        let mut attachments = Vec::new();
        for attachment in &container.task.networks {
            let network = container.networks.iter().find(|network| network.id == attachment.network_id);
            if network.is_some_and(|network| network.driver_name() == "overlay") {
                attachments.push((attachment.network_id, attachment.addresses.clone()));
            }
        }
        locals.push(Local { container: container_of(container.task), attachments });
    }
    locals
}

/// Returns the ID of a task's container, or of the standalone container for an attachment task.
fn container_of(task: &Task) -> String {
    task.spec.attachment.as_ref().map_or_else(|| container_id(task.id), |attached| attached.container_id.clone())
}

fn endpoint(container: &RunningContainer<'_>, network: &Network, attachment: &NetworkAttachment) -> EndpointRecord {
    let task = container.task;
    let by_hand = task.spec.attachment.as_ref();
    EndpointRecord {
        network: network.id,
        id: container_of(task),
        kind: if by_hand.is_some() { EndpointKind::Container } else { EndpointKind::Task },
        name: task.name(),
        addresses: addresses(&attachment.addresses),
        aliases: Vec::new(),
        service: binding(task, network, attachment),
        serving: container.serving,
    }
}

fn binding(task: &Task, network: &Network, attachment: &NetworkAttachment) -> Option<ServiceBinding> {
    let endpoint = task.endpoint.as_deref();
    let by_address = endpoint.is_none_or(|endpoint| endpoint.spec.mode == EndpointMode::Vip);
    let vips = endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
    let ports = endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let meshed = |port: &&PortConfig| network.spec.ingress && port.publish_mode == PublishMode::Ingress;
    Some(ServiceBinding {
        id: task.service_id?,
        name: task.service_annotations.name.clone(),
        virtual_ips: vips
            .filter(|vip| by_address && vip.network_id == network.id)
            .map(|vip| vip.address.address)
            .collect(),
        aliases: attachment.aliases.clone(),
        ports: ports.filter(meshed).cloned().collect(),
    })
}

/// Returns the addresses without their prefix lengths.
pub(crate) fn addresses(cidrs: &[Cidr]) -> Vec<IpAddr> {
    cidrs.iter().map(|cidr| cidr.address).collect()
}
