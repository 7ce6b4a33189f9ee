//! Validates a service spec, first on its own and then against the other objects in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::error::{invalid, rpc};
use super::{ControlError, ControlErrorKind, lookup, validate};
use crate::constraint;
use crate::store::Store;

/// The maximum number of replicas. A larger number is almost certainly a typo.
const MAX_REPLICAS: u64 = 1_000_000;

/// The minimum CPU and memory that a task can request.
const MIN_NANO_CPUS: i64 = 1_000_000;
const MIN_MEMORY: i64 = 4 * 1024 * 1024;

/// The networks that exist locally on each node. A task can use one of them only if the swarm has a placeholder
/// (predefined) network with the same name.
const NODE_NETWORKS: [&str; 3] = ["bridge", "host", "none"];

/// Validates a spec without consulting the store.
pub(super) fn check(spec: &ServiceSpec) -> Result<(), ControlError> {
    validate::dns_name(&spec.annotations.name)?;
    validate::size("service spec", spec)?;
    check_task(&spec.annotations, &spec.task)?;
    check_mode(&spec.mode)?;

    if spec.mode.is_job() {
        if spec.update.is_some() {
            return Err(invalid("Jobs may not have an update config"));
        }
    } else {
        for config in [&spec.update, &spec.rollback].into_iter().flatten() {
            // The negated range check also rejects NaN.
            if !(0.0..=1.0).contains(&config.max_failure_ratio) {
                return Err(invalid("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1"));
            }
        }
    }

    spec.endpoint.as_ref().map_or(Ok(()), check_endpoint)
}

fn check_mode(mode: &ServiceMode) -> Result<(), ControlError> {
    // If the request contained a negative number, that number has already wrapped around to a very large `u64`.
    let negative = |number: u64| i64::try_from(number).is_err();

    match *mode {
        ServiceMode::Replicated { replicas } => {
            if negative(replicas) {
                return Err(invalid("Number of replicas must be non-negative"));
            }
            at_most("Number of replicas", replicas)
        }
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            if negative(max_concurrent) {
                return Err(invalid("Maximum concurrent jobs must not be negative"));
            }
            if negative(total_completions) {
                return Err(invalid("Total completed jobs must not be negative"));
            }
            at_most("Maximum concurrent jobs", max_concurrent)?;
            at_most("Total completed jobs", total_completions)
        }
        ServiceMode::Global | ServiceMode::GlobalJob => Ok(()),
    }
}

fn at_most(what: &str, number: u64) -> Result<(), ControlError> {
    if number > MAX_REPLICAS {
        return Err(invalid(format!("{what} must not be larger than {MAX_REPLICAS}")));
    }
    Ok(())
}

fn check_task(service: &Annotations, task: &TaskSpec) -> Result<(), ControlError> {
    if let Some(resources) = &task.resources {
        for resources in [&resources.limits, &resources.reservations].into_iter().flatten() {
            check_resources(resources)?;
        }
    }
    if let Some(placement) = &task.placement {
        // SwarmKit returns this error without a specific gRPC code.
        constraint::parse_all(&placement.constraints).map_err(|error| rpc(ControlErrorKind::Internal, error))?;
    }
    check_references(&task.container)?;
    if !matches!(task.runtime.as_str(), "" | "container") {
        return Err(rpc(ControlErrorKind::Unimplemented, "RuntimeSpec: unimplemented runtime in service spec"));
    }
    check_container(service, &task.container)
}

fn check_resources(resources: &Resources) -> Result<(), ControlError> {
    if resources.nano_cpus != 0 && resources.nano_cpus < MIN_NANO_CPUS {
        #[allow(clippy::cast_precision_loss)]
        let cpus = resources.nano_cpus as f64 / 1e9;
        return Err(invalid(format!("invalid cpu value {cpus}: Must be at least 0.001")));
    }
    if resources.memory_bytes != 0 && resources.memory_bytes < MIN_MEMORY {
        return Err(invalid(format!("invalid memory value {}: Must be at least 4MiB", resources.memory_bytes)));
    }
    Ok(())
}

fn check_container(service: &Annotations, container: &ContainerSpec) -> Result<(), ControlError> {
    validate::templates(service, container)?;
    if container.image.is_empty() {
        return Err(invalid("ContainerSpec: image reference must be provided"));
    }
    if !validate::is_image_reference(&container.image) {
        return Err(invalid(format!("ContainerSpec: {:?} is not a valid repository/tag", container.image)));
    }

    let mut targets = BTreeSet::new();
    for mount in &container.mounts {
        if mount.target.is_empty() {
            return Err(invalid("ContainerSpec: invalid mount: a target must be given"));
        }
        if !targets.insert(&mount.target) {
            return Err(invalid(format!("ContainerSpec: duplicate mount point: {}", mount.target)));
        }
    }

    container.healthcheck.as_ref().map_or(Ok(()), check_health)
}

fn check_health(health: &HealthConfig) -> Result<(), ControlError> {
    for (name, duration) in [
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ] {
        if !duration.is_zero() && duration < Duration::from_millis(1) {
            return Err(invalid(format!("ContainerSpec: {name} in HealthConfig cannot be less than 1ms")));
        }
    }
    if i64::try_from(health.retries).is_err() {
        return Err(invalid("ContainerSpec: Retries in HealthConfig cannot be negative"));
    }
    Ok(())
}

/// Checks that secret and config references are complete and that no two share a target path.
fn check_references(container: &ContainerSpec) -> Result<(), ControlError> {
    let mut targets: BTreeMap<&str, &str> = BTreeMap::new();
    for reference in &container.secrets {
        if reference.secret_name.is_empty() {
            return Err(invalid("malformed secret reference"));
        }
        if reference.target.name.is_empty() {
            return Err(invalid("malformed file secret reference, invalid target file name provided"));
        }
        let name = reference.secret_name.as_str();
        let target = reference.target.name.as_str();
        if let Some(other) = targets.insert(target, name) {
            return Err(invalid(format!(
                "secret references '{other}' and '{name}' have a conflicting target: '{target}'"
            )));
        }
    }

    targets.clear();
    for reference in &container.configs {
        if reference.config_name.is_empty() {
            return Err(invalid("malformed config reference"));
        }
        let Some(file) = &reference.target else { continue };
        if file.name.is_empty() {
            return Err(invalid("malformed file config reference, invalid target file name provided"));
        }
        let name = reference.config_name.as_str();
        if let Some(other) = targets.insert(&file.name, name) {
            return Err(invalid(format!(
                "config references '{other}' and '{name}' have a conflicting target: '{}'",
                file.name
            )));
        }
    }
    Ok(())
}

fn check_endpoint(endpoint: &EndpointSpec) -> Result<(), ControlError> {
    let mut published = BTreeSet::new();
    for port in &endpoint.ports {
        if endpoint.mode == EndpointMode::DnsRoundRobin && port.publish_mode == PublishMode::Ingress {
            return Err(invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode"));
        }
        if port.target_port == 0 {
            return Err(invalid("EndpointSpec: a published port needs a target port between 1 and 65535"));
        }
        // Skip port 0, which requests a dynamically assigned port and therefore can't conflict with another port.
        if port.published_port != 0 && !published.insert((port.published_port, port.protocol)) {
            return Err(invalid("EndpointSpec: duplicate published ports provided"));
        }
    }
    Ok(())
}

/// Returns a copy of the spec with network names resolved to IDs.
pub(super) fn with_network_ids(store: &Store, spec: &ServiceSpec) -> Result<ServiceSpec, ControlError> {
    let mut spec = spec.clone();
    let mut attachments = spec.task.networks.clone();
    for attachment in &mut attachments {
        let network = attachment_target(store, &attachment.target)?;
        if network.spec.ingress {
            let name = &network.spec.annotations.name;
            return Err(invalid(format!("Service cannot be explicitly attached to the ingress network {name:?}")));
        }
        attachment.target = network.id.to_string();
    }

    if attachments != spec.task.networks {
        spec.task = Arc::new(TaskSpec { networks: attachments, ..TaskSpec::clone(&spec.task) });
    }
    Ok(spec)
}

fn attachment_target<'a>(store: &'a Store, target: &str) -> Result<&'a Arc<Network>, ControlError> {
    match lookup::network(store, target) {
        Err(error) if NODE_NETWORKS.contains(&target) => {
            let message = format!("could not find the corresponding predefined swarm network: {error}");
            Err(ControlError::new(error.kind, message))
        }
        result => result,
    }
}

/// Checks that the referenced secrets and configs exist and have the names given in the references.
pub(super) fn check_against_store(store: &Store, spec: &ServiceSpec) -> Result<(), ControlError> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().filter(|reference| {
        store
            .secrets()
            .get(reference.secret_id)
            .is_none_or(|secret| secret.spec.annotations.name != reference.secret_name)
    });
    check_none_missing("secret", secrets.map(|reference| reference.secret_name.as_str()).collect())?;

    let configs = container.configs.iter().filter(|reference| {
        store
            .configs()
            .get(reference.config_id)
            .is_none_or(|config| config.spec.annotations.name != reference.config_name)
    });
    check_none_missing("config", configs.map(|reference| reference.config_name.as_str()).collect())
}

fn check_none_missing(kind: &str, missing: Vec<&str>) -> Result<(), ControlError> {
    let plural = match missing.len() {
        0 => return Ok(()),
        1 => "",
        _ => "s",
    };
    Err(invalid(format!("{kind}{plural} not found: {}", missing.join(", "))))
}

/// Checks that no other service publishes the same ports.
///
/// An ingress port is open on every node, so no other service can publish that port in either ingress or host mode.
/// Several services may publish the same port in host mode, because they can run on different nodes.
pub(super) fn check_ports_free(
    store: &Store,
    spec: &ServiceSpec,
    own_id: Option<ServiceId>,
) -> Result<(), ControlError> {
    let wanted: BTreeMap<_, _> = ports(spec).map(|port| ((port.published_port, port.protocol), port)).collect();
    if wanted.is_empty() {
        return Ok(());
    }

    for service in store.services().iter().filter(|service| Some(service.id) != own_id) {
        for port in ports(&service.spec).chain(assigned_ports(service)) {
            let Some(want) = wanted.get(&(port.published_port, port.protocol)) else { continue };
            let what = match (port.publish_mode, want.publish_mode) {
                (PublishMode::Host, PublishMode::Host) => continue,
                (PublishMode::Host, PublishMode::Ingress) => "a host-published port",
                (PublishMode::Ingress, _) => "an ingress port",
            };
            return Err(invalid(format!(
                "port '{}' is already in use by service '{}' ({}) as {what}",
                port.published_port, service.spec.annotations.name, service.id
            )));
        }
    }
    Ok(())
}

/// Returns the ports whose numbers the allocator chose for a service.
fn assigned_ports(service: &Service) -> impl Iterator<Item = &PortConfig> {
    let requested = service.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let dynamic = requested.filter(|port| port.published_port == 0);
    let dynamic: Vec<_> = dynamic.map(|port| (port.target_port, port.protocol)).collect();

    let allocated = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    allocated.filter(move |port| dynamic.contains(&(port.target_port, port.protocol)))
}

/// Returns the spec's published ports, except those whose numbers are assigned dynamically.
fn ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).filter(|port| port.published_port != 0)
}
