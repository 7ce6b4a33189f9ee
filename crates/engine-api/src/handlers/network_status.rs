//! The `Status` of an inspected network, which says how full its subnets are.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};
use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_types::{Cidr, NetworkId, Object};

use crate::call::Call;

/// Returns the status of a network as `inspect` shows it. Only a manager knows that of a swarm's network.
pub(super) async fn of(call: &Call, network: &Value) -> Option<Value> {
    let mut used = match network["Driver"].as_str()? {
        "overlay" => allocated(call, network["Id"].as_str()?.parse().ok()?).await?,
        _ => {
            let containers = network["Containers"].as_object()?.values();
            containers.flat_map(|one| [&one["IPv4Address"], &one["IPv6Address"]]).filter_map(address).collect()
        }
    };

    let mut ipam = json!({});
    for config in network["IPAM"]["Config"].as_array().into_iter().flatten() {
        let subnet: Cidr = config["Subnet"].as_str()?.parse().ok()?;
        let range = config["IPRange"].as_str().and_then(|range| range.parse().ok()).unwrap_or(subnet);
        let reserved = config["AuxiliaryAddresses"].as_object().into_iter().flat_map(|all| all.values());
        used.extend(reserved.chain([&config["Gateway"]]).filter_map(address));
        ipam["Subnets"][subnet.to_string()] = count(subnet, range, &used);
    }
    Some(json!({ "IPAM": ipam }))
}

fn address(shown: &Value) -> Option<IpAddr> {
    shown.as_str()?.split('/').next()?.parse().ok()
}

/// Returns the addresses that the managers have given to nodes, services and tasks on a network.
async fn allocated(call: &Call, network: NetworkId) -> Option<BTreeSet<IpAddr>> {
    if !call.api.swarm.info().await.control_available {
        return None;
    }

    let mut addresses = Vec::new();
    for request in [
        ControlRequest::ListNodes(Default::default()),
        ControlRequest::ListServices(Default::default()),
        ControlRequest::ListTasks(Default::default()),
    ] {
        let Ok(ControlResponse::Objects(objects)) = call.api.swarm.control(request).await else { return None };
        objects.iter().for_each(|object| addresses.extend(addresses_of(object, network)));
    }
    Some(addresses.into_iter().map(|cidr| cidr.address).collect())
}

fn addresses_of(object: &Object, network: NetworkId) -> Vec<Cidr> {
    match object {
        Object::Node(node) => node.attachments.get(&network).map(|one| one.addresses.clone()).unwrap_or_default(),
        Object::Service(service) => {
            let all = service.endpoint.iter().flat_map(|endpoint| &endpoint.virtual_ips);
            all.filter(|one| one.network_id == network).map(|one| one.address).collect()
        }
        Object::Task(task) if !task.status.state.is_terminal() => {
            task.networks.iter().filter(|one| one.network_id == network).flat_map(|one| one.addresses.clone()).collect()
        }
        _ => Vec::new(),
    }
}

/// As in Docker, a subnet's first address is in use, and so is the broadcast address of IPv4.
fn count(subnet: Cidr, range: Cidr, used: &BTreeSet<IpAddr>) -> Value {
    let (first, last) = subnet.range();
    let mut used = BTreeSet::from_iter(used.iter().copied().filter(|address| subnet.contains(*address)));
    used.extend([first].into_iter().chain((!subnet.is_ipv6()).then_some(last)));

    let (first, last) = range.range();
    let taken = used.iter().filter(|address| range.contains(**address)).count();
    let free = (Cidr::number(last) - Cidr::number(first)).saturating_add(1).saturating_sub(taken as u128);
    json!({ "IPsInUse": used.len(), "DynamicIPsAvailable": u64::try_from(free).unwrap_or(u64::MAX) })
}
