//! Invariants for addresses and ports: no address or port is allocated twice, and every object has the addresses and
//! ports that it needs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarm_manager::store::{Event, Store};
use swarm_types::*;

/// Returns whether a store event may have allocated addresses or ports.
pub(crate) fn concerns(event: &Event) -> bool {
    match event {
        Event::Updated { old: Object::Task(old), new: Object::Task(new) } => {
            old.networks != new.networks || old.node_id != new.node_id
        }
        Event::Updated { old: Object::Service(old), new: Object::Service(new) } => old.endpoint != new.endpoint,
        Event::Updated { old: Object::Node(old), new: Object::Node(new) } => old.attachments != new.attachments,
        Event::Updated { old: Object::Network(old), new: Object::Network(new) } => old.ipam != new.ipam,
        _ => false,
    }
}

/// The owner of an address on a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Gateway,
    Service(ServiceId),
    Task(TaskId),
    Node(NodeId),
}

/// Checks the address and port allocations in `store`.
pub(crate) fn check(store: &Store) -> Result<(), AddressError> {
    check_unique_addresses(store)?;
    check_task_addresses(store)?;
    check_unique_ports(store)
}

fn check_unique_addresses(store: &Store) -> Result<(), AddressError> {
    let mut holders: BTreeMap<(NetworkId, IpAddr), Holder> = BTreeMap::new();
    for (network, address, holder) in held(store) {
        if let Some(other) = holders.insert((network, address), holder).filter(|other| *other != holder) {
            return Err(AddressError::DuplicateAddress { address, network, holder, other });
        }
    }
    Ok(())
}

fn check_task_addresses(store: &Store) -> Result<(), AddressError> {
    for task in store.tasks().iter().filter(|task| is_placed(task)) {
        for attachment in &task.networks {
            let network = store.networks().get(attachment.network_id);
            let expected = network.map_or(0, |network| families(network));
            if attachment.addresses.len() < expected {
                return Err(AddressError::TooFewAddresses { task: task.id, addresses: attachment.addresses.clone() });
            }
        }
        if task.networks.len() < task.spec.networks.len() {
            return Err(AddressError::TaskNotAttached { task: task.id });
        }
    }
    Ok(())
}

fn check_unique_ports(store: &Store) -> Result<(), AddressError> {
    let mut ports: BTreeMap<(PortProtocol, u16), ServiceId> = BTreeMap::new();
    for service in store.services().iter() {
        for port in service.endpoint.iter().flat_map(|endpoint| &endpoint.ports) {
            let other = ports.insert((port.protocol, port.published_port), service.id);
            if let Some(other) = other.filter(|other| port.publish_mode == PublishMode::Ingress && *other != service.id)
            {
                return Err(AddressError::DuplicatePort { port: port.published_port, service: service.id, other });
            }
        }
    }
    Ok(())
}

/// Returns every allocated address on the networks that still exist.
fn held(store: &Store) -> Vec<(NetworkId, IpAddr, Holder)> {
    let mut held = Vec::new();
    for network in store.networks().iter() {
        for config in network.ipam.iter().flat_map(|ipam| &ipam.configs) {
            if let Ok(gateway) = config.gateway.parse() {
                held.push((network.id, gateway, Holder::Gateway));
            }
        }
    }

    for service in store.services().iter() {
        for vip in service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips) {
            held.push((vip.network_id, vip.address.address, Holder::Service(service.id)));
        }
    }

    for task in store.tasks().iter().filter(|task| !task.status.state.is_terminal()) {
        for attachment in &task.networks {
            held.extend(attachment.addresses.iter().map(|a| (attachment.network_id, a.address, Holder::Task(task.id))));
        }
    }

    for node in store.nodes().iter() {
        for attachment in node.attachments.values() {
            held.extend(attachment.addresses.iter().map(|a| (attachment.network_id, a.address, Holder::Node(node.id))));
        }
    }

    // A task keeps serving its original virtual IP until the task exits, so that IP still counts as held by the task's
    // service.
    for task in store.tasks().iter().filter(|task| is_placed(task)) {
        let Some(service) = task.service_id else { continue };
        for vip in task.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips) {
            held.push((vip.network_id, vip.address.address, Holder::Service(service)));
        }
    }

    held.retain(|(network, ..)| store.networks().get(*network).is_some());
    held
}

fn is_placed(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && !task.status.state.is_terminal()
}

/// Returns the number of IP families on the network. An attachment has one address per family.
fn families(network: &Network) -> usize {
    let configs = || network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let has = |ipv6: bool| configs().any(|config| config.subnet.contains(':') == ipv6);
    usize::from(has(false)) + usize::from(has(true))
}

/// Checks that each node has the addresses that its tasks and the routing mesh need.
pub(crate) fn nodes_attached(store: &Store) -> Result<(), AddressError> {
    for node in store.nodes().iter() {
        let tasks = store.node_tasks(node.id).filter(|task| is_placed(task));
        let ingress = store.networks().iter().filter(|network| network.spec.ingress).map(|network| network.id);
        let of_tasks = tasks.flat_map(|task| task.networks.iter().map(|attachment| attachment.network_id));
        for id in of_tasks.chain(ingress) {
            let overlay = store.networks().get(id).is_some_and(|network| network.driver_name() == "overlay");
            if overlay && !node.attachments.contains_key(&id) {
                return Err(AddressError::NodeNotAttached { node: node.id, network: id });
            }
        }
    }
    Ok(())
}

/// An address or port that is allocated twice or missing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("{address} on network {network} is held by {holder:?} and {other:?}")]
    DuplicateAddress { address: IpAddr, network: NetworkId, holder: Holder, other: Holder },
    #[error("task {task} has too few addresses on a network: {addresses:?}")]
    TooFewAddresses { task: TaskId, addresses: Vec<Cidr> },
    #[error("task {task} is not attached to all of its networks")]
    TaskNotAttached { task: TaskId },
    #[error("port {port} is held by services {service} and {other}")]
    DuplicatePort { port: u16, service: ServiceId, other: ServiceId },
    #[error("node {node} has no address on network {network}")]
    NodeNotAttached { node: NodeId, network: NetworkId },
}
