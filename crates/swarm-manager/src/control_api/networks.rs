//! Swarm-scoped networks.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::*;

use super::error::{invalid, name_taken, precondition, rpc};
use super::{ControlError, ControlErrorKind, Decision, lookup, validate};
use crate::address_pools;
use crate::store::{Store, StoreAction};
use crate::subnet::{address_of, hosts};

pub(super) fn create(ids: &mut IdSource, store: &Store, spec: &NetworkSpec) -> Result<Decision, ControlError> {
    let name = &spec.annotations.name;
    if !name.is_empty()
        && let Some(holder) = store.networks().by_name(name)
    {
        return Err(name_taken(ObjectId::Network(holder.id), name));
    }

    if spec.attachable && spec.ingress {
        return Err(invalid("ingress network cannot be attachable"));
    }
    validate::dns_name(name)?;
    validate::size("network spec", spec)?;
    if spec.annotations.labels.contains_key(PREDEFINED_LABEL) {
        return Err(rpc(
            ControlErrorKind::PermissionDenied,
            format!(
                "label {PREDEFINED_LABEL} is for internally created predefined networks and cannot be applied by users"
            ),
        ));
    }
    if spec.scope == "local" {
        let message = "cannot downgrade network scope for overlay networks";
        return Err(daemon_error(ControlErrorKind::PermissionDenied, message));
    }

    check_driver(store, spec)?;
    check_ipam(store, spec)?;
    if spec.ingress
        && let Some(ingress) = ingress(store)
    {
        return Err(rpc(
            ControlErrorKind::AlreadyExists,
            format!("ingress network ({}) is already present", ingress.id),
        ));
    }

    Ok(Decision::created(Object::Network(Arc::new(Network {
        id: ids.id(),
        meta: Meta::default(),
        spec: spec.clone(),
        driver_state: None,
        ipam: None,
        pending_delete: false,
    }))))
}

pub(super) fn remove(store: &Store, text: &str) -> Result<Decision, ControlError> {
    let network = lookup::network(store, text)?;
    let id = network.id;
    if network.is_predefined() {
        let name = &network.spec.annotations.name;
        return Err(precondition(format!("network {id} ({name}) is a swarm predefined network and cannot be removed")));
    }

    for service in store.services().iter() {
        if network.spec.ingress && needs_ingress(&service.spec) {
            return Err(precondition(format!(
                "ingress network cannot be removed because service {} depends on it",
                service.id
            )));
        }
        if service.spec.task.networks.iter().any(|attachment| attachment.target == id.to_string()) {
            return Err(precondition(format!("network {id} is in use by service {}", service.id)));
        }
    }

    if !network.spec.ingress
        && let Some(task) = store.tasks().iter().find(|task| holds_network(store, task, id))
    {
        return Err(precondition(format!("network {id} is in use by task {}", task.id)));
    }

    Ok(Decision::done(vec![StoreAction::Remove(ObjectId::Network(id))]))
}

/// Returns whether a task prevents the removal of a network.
fn holds_network(store: &Store, task: &Task, network: NetworkId) -> bool {
    // Ignore tasks whose service was removed, because they are about to be shut down. Otherwise, `docker stack rm`
    // could fail, because it removes a network right after the services that use it. Docker has usually marked the
    // tasks for shutdown by that point.
    let service_removed = task.service_id.is_some_and(|service| store.services().get(service).is_none());
    if service_removed || task.desired_state > DesiredState::Running || task.status.state.is_terminal() {
        return false;
    }

    task.networks.iter().any(|attachment| attachment.network_id == network)
        || task.spec.networks.iter().any(|config| config.target == network.to_string())
}

/// Returns the ingress network, if there is one.
pub(super) fn ingress(store: &Store) -> Option<&Arc<Network>> {
    store.networks().iter().find(|network| network.spec.ingress)
}

/// Returns whether a service publishes ports through the routing mesh.
pub(super) fn needs_ingress(spec: &ServiceSpec) -> bool {
    spec.endpoint
        .as_ref()
        .is_some_and(|endpoint| endpoint.ports.iter().any(|port| port.publish_mode == PublishMode::Ingress))
}

/// The overlay driver's option for VXLAN IDs.
const VXLAN_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

fn check_driver(store: &Store, spec: &NetworkSpec) -> Result<(), ControlError> {
    let Some(driver) = spec.driver.as_ref() else { return Ok(()) };
    let name: String = driver.name.chars().take(64).collect();

    match driver.name.as_str() {
        "" | "overlay" => check_vxlan_ids(store, driver),
        "bridge" | "host" | "ipvlan" | "macvlan" if spec.ingress => {
            Err(daemon_error(ControlErrorKind::PermissionDenied, "Ingress network can only be global scope network"))
        }
        // Each node creates its own instance of a bridge network when a task needs it.
        "bridge" => Ok(()),
        "host" | "ipvlan" | "macvlan" => Err(rpc(
            ControlErrorKind::Unimplemented,
            format!("network driver {name} is not supported for swarm networks: use the overlay driver"),
        )),
        _ => Err(invalid(format!("error during lookup of plugin {name}"))),
    }
}

/// Checks that the VXLAN IDs requested in the driver's options are valid and unused.
fn check_vxlan_ids(store: &Store, driver: &Driver) -> Result<(), ControlError> {
    const MAX_VXLAN_ID: u32 = (1 << 24) - 1;

    let Some(requested) = driver.options.get(VXLAN_OPTION) else { return Ok(()) };
    let used: Vec<u32> = store
        .networks()
        .iter()
        .filter_map(|network| network.driver_state.as_ref()?.options.get(VXLAN_OPTION))
        .flat_map(|list| list.split(','))
        .filter_map(|id| id.parse().ok())
        .collect();

    let mut listed = BTreeSet::new();
    for text in requested.split(',').map(str::trim) {
        let shown: String = text.chars().take(16).collect();
        let id: u32 = text.parse().ok().filter(|id| *id <= MAX_VXLAN_ID).ok_or_else(|| {
            daemon_error(ControlErrorKind::InvalidArgument, format!("invalid vxlan id value {shown:?} passed"))
        })?;
        if used.contains(&id) {
            let message = format!("could not assign vxlan id {id}: it is in use by another network");
            return Err(daemon_error(ControlErrorKind::InvalidArgument, message));
        }
        if !listed.insert(id) {
            let message = format!("could not assign vxlan id {id}: it is listed twice");
            return Err(daemon_error(ControlErrorKind::InvalidArgument, message));
        }
    }
    Ok(())
}

/// Creates an error without SwarmKit's gRPC prefix, as the Docker daemon itself would.
fn daemon_error(kind: ControlErrorKind, message: impl Into<String>) -> ControlError {
    ControlError::new(kind, message)
}

/// Validates a spec's IPAM options, first on their own and then against the other networks, using Docker's messages.
///
/// SwarmKit accepts a network whose subnet overlaps another network's, but never allocates the new network, so services
/// that use it wait forever. We reject such a network instead, as Docker does for node-local networks.
fn check_ipam(store: &Store, spec: &NetworkSpec) -> Result<(), ControlError> {
    let none = IpamOptions::default();
    let ipam = spec.ipam.as_ref().unwrap_or(&none);
    if !matches!(ipam.driver.name.as_str(), "" | "default") {
        let name: String = ipam.driver.name.chars().take(64).collect();
        return Err(invalid(format!("error during lookup of plugin {name}")));
    }

    let errors: Vec<String> = ipam.configs.iter().flat_map(config_errors).collect();
    if !errors.is_empty() {
        let message = match errors.as_slice() {
            [one] => format!("invalid network config:\n{one}"),
            many => format!("invalid network config:\n* {}", many.join("\n* ")),
        };
        return Err(daemon_error(ControlErrorKind::InvalidArgument, message));
    }

    let mut used = address_pools::in_use(store);
    for config in &ipam.configs {
        let Ok(subnet) = config.subnet.parse().map(Cidr::network) else { continue };
        if used.iter().any(|other| other.overlaps(subnet)) {
            let message = "invalid pool request: Pool overlaps with other one on this address space";
            return Err(daemon_error(ControlErrorKind::PermissionDenied, message));
        }
        used.push(subnet);
        check_own_addresses(config, subnet)?;
    }

    // A network without an IPv4 subnet will need one from the default pools.
    let has_ipv4 = ipam.configs.iter().any(|config| !config.subnet.contains(':'));
    if !has_ipv4 && address_pools::free_ipv4(store, &used).is_none() {
        let message = "all predefined address pools have been fully subnetted";
        return Err(daemon_error(ControlErrorKind::InvalidArgument, message));
    }
    Ok(())
}

/// Checks that the gateway and the reserved addresses are usable addresses in the subnet and differ from each other.
fn check_own_addresses(config: &IpamConfig, subnet: Cidr) -> Result<(), ControlError> {
    let mut taken = BTreeSet::new();

    if !try_reserve(&config.gateway, subnet, &mut taken) {
        return Err(address_in_use(&format!("gateway ({})", config.gateway)));
    }
    for (name, address) in &config.reserved {
        if !try_reserve(address, subnet, &mut taken) {
            return Err(address_in_use(&format!("secondary ip address ({name}:{address})")));
        }
    }

    Ok(())
}

/// Adds an address to `taken`. Returns `false` if it's already there or isn't usable. An unset address succeeds.
fn try_reserve(text: &str, subnet: Cidr, taken: &mut BTreeSet<IpAddr>) -> bool {
    let Some(address) = address_of(text) else { return true };
    let (first, last) = hosts(subnet);
    (first..=last).contains(&Cidr::number(address)) && taken.insert(address)
}

fn address_in_use(what: &str) -> ControlError {
    daemon_error(ControlErrorKind::PermissionDenied, format!("failed to allocate {what}: Address already in use"))
}

/// Returns the errors in one subnet's config, without considering other networks.
fn config_errors(config: &IpamConfig) -> Vec<String> {
    let IpamConfig { subnet, range, gateway, reserved } = config;
    let Ok(net) = subnet.parse::<Cidr>() else {
        return vec![format!("invalid subnet {subnet}: invalid CIDR block notation")];
    };

    let mut errors = Vec::new();
    if net != net.network() {
        errors.push(format!("invalid subnet {subnet}: it should be {}", net.network()));
    }

    if !range.is_empty() {
        errors.extend(range_errors(range, net, subnet));
    }

    if let Some(error) = address_error(gateway, net, subnet) {
        errors.push(format!("invalid gateway {gateway}: {error}"));
    }
    for (name, address) in reserved {
        if let Some(error) = address_error(address, net, subnet) {
            errors.push(format!("invalid auxiliary address {name}: {error}"));
        }
    }
    errors
}

/// Returns the errors in an IP range. `subnet` is `parent` as the user typed it.
fn range_errors(range: &str, parent: Cidr, subnet: &str) -> Vec<String> {
    let Ok(block) = range.parse::<Cidr>() else {
        return vec![format!("invalid ip-range {range}: invalid CIDR block notation")];
    };
    if block.is_ipv6() != parent.is_ipv6() {
        return vec![format!("invalid ip-range {range}: parent subnet is an {} block", family(parent))];
    }

    let mut errors = Vec::new();
    if block.prefix < parent.prefix {
        errors.push(format!("invalid ip-range {range}: CIDR block is bigger than its parent subnet {subnet}"));
    }
    if block != block.network() {
        errors.push(format!("invalid ip-range {range}: it should be {}", block.network()));
    }
    if !parent.overlaps(block) {
        errors.push(format!("invalid ip-range {range}: parent subnet {subnet} doesn't contain ip-range"));
    }
    errors
}

/// Explains why an address, if set, doesn't belong to `net`. `subnet` is `net` as the user typed it.
fn address_error(text: &str, net: Cidr, subnet: &str) -> Option<String> {
    if text.is_empty() {
        return None;
    }
    match text.parse::<IpAddr>() {
        Err(_) => Some("invalid address".to_owned()),
        Ok(address) if address.is_ipv6() != net.is_ipv6() => Some(format!("parent subnet is an {} block", family(net))),
        Ok(address) if !net.contains(address) => Some(format!("parent subnet {subnet} doesn't contain this address")),
        Ok(_) => None,
    }
}

fn family(subnet: Cidr) -> &'static str {
    if subnet.is_ipv6() { "IPv6" } else { "IPv4" }
}
