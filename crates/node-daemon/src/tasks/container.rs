//! Converts a task to a container request by expanding templates and adding Docker's labels, the networks and the host
//! ports. This module does no I/O.

use std::collections::BTreeMap;

use container_engine::settings::{healthcheck, log_limits, requested_host, ulimit, with_default_log};
use container_engine::{Attachment, CreateContainer, DesiredPort, DesiredPorts, EndpointOptions, NetworkOptions, Port};
use container_runtime::ContainerConfig;
use container_runtime::config::{Dns, HostEntry, HostSettings, Resources};
use serde_json::{Value, json};
use swarm_manager::task_template::TaskContext;
use swarm_node::networking::TaskNetworks;
use swarm_node::runner::RunnerError;
use swarm_types::{Driver, GenericResource, Mount, MountKind, PublishMode, Task};

use super::{failed, refused};

/// Builds the container request for a task. `lab_node` is the node's name. The name is only passed to containers that
/// use swarmlab's own images, which report the node that they run on.
pub(super) fn container(
    task: &Task,
    context: &TaskContext,
    networks: TaskNetworks,
    bridges: Vec<Attachment>,
    lab_node: Option<&str>,
    default_log: &Driver,
) -> Result<CreateContainer, RunnerError> {
    let spec = &task.spec.container;
    let mounts = mounts(task, context)?;

    let privileges = spec.privileges_json.as_deref().and_then(|json| serde_json::from_str::<Value>(json).ok());
    let no_new_privileges = privileges.is_some_and(|privileges| privileges["NoNewPrivileges"] == Value::Bool(true));
    let dns = spec.dns.clone().unwrap_or_default();
    let log = with_default_log(task.spec.log_driver.clone().unwrap_or_default(), default_log);
    // An empty value means that the image's default applies.
    let non_empty_text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let non_empty_list = |list: &Vec<String>| Some(list.clone()).filter(|list| !list.is_empty());

    let config = ContainerConfig {
        image: spec.image.clone(),
        entrypoint: non_empty_list(&spec.command),
        cmd: non_empty_list(&spec.args),
        env: variables(task, context, lab_node)?,
        user: non_empty_text(&spec.user),
        groups: spec.groups.clone(),
        working_dir: non_empty_text(&spec.dir),
        hostname: non_empty_text(&expand(context, "hostname", &spec.hostname)?),
        labels: labels(task),
        tty: spec.tty,
        open_stdin: spec.open_stdin,
        stop_signal: non_empty_text(&spec.stop_signal),
        stop_grace: spec.stop_grace_period,
        init: spec.init.unwrap_or(false),
        cap_add: spec.capability_add.clone(),
        cap_drop: spec.capability_drop.clone(),
        no_new_privileges: no_new_privileges.then_some(true),
        read_only: spec.read_only,
        sysctls: spec.sysctls.clone(),
        ulimits: spec.ulimits.iter().map(ulimit).collect(),
        extra_hosts: extra_hosts(&spec.hosts)?,
        dns: Dns { servers: dns.nameservers, search: dns.search, options: dns.options },
        resources: resources(task),
        healthcheck: spec.healthcheck.as_ref().map(healthcheck),
        log: log_limits(&log.name, &log.options).map_err(failed)?,
        // The engine rejects an out-of-range value when it creates the container.
        oom_score_adj: Some(i32::try_from(spec.oom_score_adj).unwrap_or(i32::MAX)).filter(|score| *score != 0),
        ..ContainerConfig::default()
    };

    let network = networks.local.unwrap_or_else(|| "bridge".to_owned());
    Ok(CreateContainer {
        config,
        mounts,
        task: Some(task.id.to_string()),
        swarm: networks.swarm,
        attachments: if bridges.is_empty() { vec![Attachment::to(&network)] } else { bridges },
        network,
        ports: DesiredPorts { publish: host_ports(task), ..DesiredPorts::default() },
        log,
        host_json: swap_json(task),
        ..CreateContainer::default()
    })
}

/// Expands the template in a field of the spec. `what` names the field in an error.
fn expand(context: &TaskContext, what: &str, template: &str) -> Result<String, RunnerError> {
    context.expand(template).map_err(|error| refused(format!("expanding {what} failed: {error}")))
}

/// Returns the task's mounts, expanded and checked.
fn mounts(task: &Task, context: &TaskContext) -> Result<Vec<Mount>, RunnerError> {
    let mut mounts = task.spec.container.mounts.clone();
    for mount in &mut mounts {
        mount.source = expand(context, "mount", &mount.source)?;
        mount.target = expand(context, "mount", &mount.target)?;
        if let Some(reason) = mount_error(mount) {
            return Err(refused(reason));
        }
    }
    Ok(mounts)
}

/// Returns Docker's error message if a task's mount is invalid. Mounts are checked before the container is created.
/// `docker run` uses different messages for the same errors.
fn mount_error(Mount { kind, source, target, .. }: &Mount) -> Option<String> {
    let is_path = source.starts_with('/');
    Some(match kind {
        MountKind::NamedPipe => return None,
        _ if !target.starts_with('/') => format!("invalid mount target, must be an absolute path: {target}"),
        MountKind::Bind if !is_path => format!("invalid bind mount source, must be an absolute path: {source}"),
        MountKind::Volume if is_path => format!("invalid volume mount source, must not be an absolute path: {source}"),
        MountKind::Tmpfs if !source.is_empty() => "invalid tmpfs source, source must be empty".to_owned(),
        _ => return None,
    })
}

fn variables(task: &Task, context: &TaskContext, lab_node: Option<&str>) -> Result<Vec<String>, RunnerError> {
    let mut all = Vec::new();
    for entry in &task.spec.container.env {
        let expanded = context.expand_variable(entry);
        all.push(expanded.map_err(|error| refused(format!("expanding env {entry:?} failed: {error}")))?);
    }

    all.extend(environment(&task.assigned_resources));
    if let Some(node) = lab_node {
        all.push(format!("SWARMLAB_TASK_SLOT={}", context.slot()));
        all.push(format!("SWARMLAB_NODE={node}"));
    }
    Ok(all)
}

/// Returns the environment variables for a task's generic resources, such as `DOCKER_RESOURCE_GPU=UUID1,UUID2`.
fn environment(assigned: &[GenericResource]) -> Vec<String> {
    let mut by_kind: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for resource in assigned {
        let value = match resource {
            GenericResource::Named { value, .. } => value.clone(),
            GenericResource::Discrete { value, .. } => value.to_string(),
        };
        by_kind.entry(resource.kind()).or_default().push(value);
    }
    let variable =
        |(kind, values): (&str, Vec<String>)| format!("DOCKER_RESOURCE_{}={}", kind.to_uppercase(), values.join(","));
    by_kind.into_iter().map(variable).collect()
}

fn labels(task: &Task) -> BTreeMap<String, String> {
    let mut labels = task.spec.container.labels.clone();
    for (key, value) in [
        ("node.id", task.node_id.map(|id| id.to_string()).unwrap_or_default()),
        ("service.id", task.service_id.map(|id| id.to_string()).unwrap_or_default()),
        ("service.name", task.service_annotations.name.clone()),
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", task.name()),
    ] {
        labels.insert(format!("com.docker.swarm.{key}"), value);
    }
    labels
}

/// Returns the task's swap settings. As in Docker, the default is as much swap as memory.
pub(super) fn host_settings(task: &Task) -> HostSettings {
    let wanted = task.spec.resources.as_ref();
    let swap_bytes = wanted.and_then(|wanted| wanted.swap_bytes);

    let mut settings = HostSettings::default();
    settings.swap_bytes = resources(task).memory.map(|memory| swap_bytes.unwrap_or(memory));
    settings.swappiness = wanted.and_then(|wanted| wanted.memory_swappiness).filter(|percent| *percent >= 0);
    settings
}

/// Returns the swap settings as `docker inspect` shows them. There, the limit includes the memory.
fn swap_json(task: &Task) -> Value {
    let settings = host_settings(task);
    let total = match resources(task).memory.zip(settings.swap_bytes) {
        None => 0,
        Some((_, ..0)) => -1,
        Some((memory, swap)) => memory.saturating_add(swap),
    };
    json!({"MemorySwap": total, "MemorySwappiness": settings.swappiness})
}

/// Returns the driver options of the task's networks.
pub(super) fn network_options(task: &Task) -> NetworkOptions {
    let mut all = NetworkOptions::default();
    for network in &task.spec.networks {
        let mut options = EndpointOptions::default();
        options.driver_options.clone_from(&network.driver_options);
        all.set(&network.target, options);
    }
    all
}

fn resources(task: &Task) -> Resources {
    let all = task.spec.resources.clone().unwrap_or_default();
    let limits = all.limits.unwrap_or_default();
    let reserved = all.reservations.unwrap_or_default();
    let some = |value: i64| (value > 0).then_some(value);
    Resources {
        memory: some(limits.memory_bytes),
        memory_reservation: some(reserved.memory_bytes),
        nano_cpus: some(limits.nano_cpus),
        pids: some(limits.pids),
        ..Resources::default()
    }
}

/// Parses the extra hosts of a service spec. Each line has the form `IP name name...`.
fn extra_hosts(lines: &[String]) -> Result<Vec<HostEntry>, RunnerError> {
    let mut all = Vec::new();
    for line in lines {
        let mut fields = line.split_whitespace();
        let Some(address) = fields.next() else { continue };
        for name in fields {
            all.push(requested_host(name, address).map_err(failed)?);
        }
    }
    Ok(all)
}

/// Returns the ports that the service publishes in host mode.
fn host_ports(task: &Task) -> Vec<DesiredPort> {
    let ports = task.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports
        .filter(|port| port.publish_mode == PublishMode::Host && port.target_port > 0)
        .map(|port| DesiredPort {
            port: Port { number: port.target_port, protocol: port.protocol },
            host_ip: None,
            host_ports: (port.published_port, port.published_port),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assigned_resources_become_environment_variables() {
        let named = |value: &str| GenericResource::Named { kind: "gpu".into(), value: value.into() };
        let assigned = [named("UUID1"), GenericResource::Discrete { kind: "SSD".into(), value: 3 }, named("UUID2")];
        assert_eq!(environment(&assigned), ["DOCKER_RESOURCE_SSD=3", "DOCKER_RESOURCE_GPU=UUID1,UUID2"]);
    }
}
