//! Draws the services and their tasks.
//!
//! The managers' view of a node that they can't reach is stale, so that node's own list of containers is drawn instead.

use std::collections::BTreeMap;

use crate::picture::model::{Kind, Port, Service, Task};
use crate::picture::observe::ClusterView;
use crate::picture::spec::Layer;
use crate::picture::text::short_id;
use lab_cluster::inspect::Swarm;
use lab_cluster::inspect::objects::{self as docker, Container};

/// The maximum number of ports shown for a service.
const MAX_PORTS: usize = 8;

/// Returns the services, followed by the standalone containers. The newest service comes first, because the learner is
/// most likely working on it, and the picture may have to scroll.
pub fn draw(seen: &ClusterView, layers: &[Layer]) -> Vec<Service> {
    let mut services = collect_rows(seen);

    for row in &mut services {
        row.actual.get_or_insert(row.tasks.len());
        row.tasks.sort_by(|a, b| {
            let unassigned_last = a.node.is_none().cmp(&b.node.is_none());
            unassigned_last.then(a.slot.cmp(&b.slot)).then_with(|| a.id.cmp(&b.id))
        });
        row.ports.truncate(if layers.contains(&Layer::Ports) { MAX_PORTS } else { 0 });
    }

    services.sort_by(|a, b| b.created_at.cmp(&a.created_at));
    services
}

/// Returns a row for each service and standalone container, combining the managers' view with that of the nodes.
fn collect_rows(seen: &ClusterView) -> Vec<Service> {
    // The key is `(is_standalone, name)`, because a container may have the same name as a service.
    let mut rows = BTreeMap::new();
    if let Some(swarm) = &seen.swarm {
        let is_standalone = false;
        for found in &swarm.services {
            rows.insert((is_standalone, &*found.spec.name), service(seen, swarm, found));
        }
    }

    for (node, container) in seen.containers() {
        let is_standalone = container.service().is_none();
        let name = container.service().unwrap_or(container.name());
        let key = (is_standalone, name);

        // The managers know nothing of standalone containers, and their view of an unreachable node is stale.
        if is_standalone || !is_reported(seen, node) {
            let kind = if is_standalone { Kind::Container } else { Kind::Replicated };
            let row = rows.entry(key).or_insert_with(|| Service { name: name.into(), kind, ..Service::default() });
            row.tasks.push(unreported_task(node, container));
        }
        if let Some(row) = rows.get_mut(&key) {
            add_host_ports(&mut row.ports, node, container);
        }
    }
    rows.into_values().collect()
}

/// Returns whether the managers' list of a node's tasks is current, as far as they know.
fn is_reported(seen: &ClusterView, node: &str) -> bool {
    seen.member(node).is_some_and(|member| member.status.state != "down")
}

fn service(seen: &ClusterView, swarm: &Swarm, service: &docker::Service) -> Service {
    let template = &service.spec.task_template;
    let current = current_tasks(swarm.tasks.iter().filter(|task| task.service == service.id));
    let mut tasks: Vec<Task> = current.into_iter().filter_map(|found| task(seen, swarm, found, template)).collect();
    let (kind, actual, desired) = kind_and_counts(service, &tasks);

    // Only a job succeeds by exiting. A server that is stopped for failing its health check may exit with 0 too.
    for task in tasks.iter_mut().filter(|task| task.state == "complete" && kind != Kind::Job) {
        task.state = "exited".to_owned();
    }

    let mesh_ports = service.endpoint.ports.iter().filter(|port| port.publish_mode != "host");
    let ports = mesh_ports.map(|port| Port {
        published: port.published_port,
        target: Some(port.target_port),
        protocol: port.protocol.clone(),
        nodes: Vec::new(),
    });
    let networks =
        template.networks.iter().filter_map(|wanted| swarm.networks.iter().find(|network| network.id == wanted.target));

    Service {
        name: service.spec.name.clone(),
        kind,
        created_at: service.created_at.clone(),
        desired: Some(desired),
        actual: Some(actual),
        version: Some(version(&template.container_spec.image)),
        update: Some(service.update_status.state.clone()).filter(|state| !matches!(&**state, "" | "completed")),
        ports: ports.collect(),
        networks: networks.map(|network| network.name.clone()).collect(),
        tasks,
        ..Service::default()
    }
}

/// Returns a service's kind, and its actual and desired numbers of tasks. For a job, those are completed tasks.
fn kind_and_counts(service: &docker::Service, tasks: &[Task]) -> (Kind, usize, usize) {
    let mode = &service.spec.mode;
    let counts = &service.service_status;
    if let Some(job) = &mode.replicated_job {
        return (Kind::Job, counts.completed_tasks, job.total_completions);
    }
    if mode.global_job.is_some() {
        return (Kind::Job, counts.completed_tasks, counts.completed_tasks + counts.desired_tasks);
    }

    let kind = if mode.global.is_some() { Kind::Global } else { Kind::Replicated };
    let running = tasks.iter().filter(|task| matches!(&*task.state, "running" | "stopping")).count();
    (kind, running, counts.desired_tasks)
}

/// Returns a service's live tasks. For a slot in which nothing runs, it adds the last task if that exited by itself.
fn current_tasks<'t>(tasks: impl Iterator<Item = &'t docker::Task>) -> Vec<&'t docker::Task> {
    let mut slots: BTreeMap<_, Vec<&docker::Task>> = BTreeMap::new();
    for task in tasks {
        // A global service has one task per node and no slots.
        slots.entry((task.slot, (task.slot == 0).then_some(&task.node))).or_default().push(task);
    }

    let mut current = Vec::new();
    for history in slots.into_values() {
        let (ended, live): (Vec<_>, Vec<_>) = history.into_iter().partition(|task| task.has_ended());
        if live.iter().all(|task| task.status.state != "running") {
            let last = ended.into_iter().max_by_key(|task| &task.created_at);
            current.extend(last.filter(|task| matches!(&*task.status.state, "failed" | "rejected" | "complete")));
        }
        current.extend(live);
    }
    current
}

/// Draws a task, unless the managers have given up on it or on its node.
fn task(seen: &ClusterView, swarm: &Swarm, task: &docker::Task, template: &docker::TaskSpec) -> Option<Task> {
    let live_member = swarm.members.iter().find(|member| member.id == task.node && member.status.state != "down");
    let node = live_member.map(|member| member.description.hostname.clone());
    let is_assigned = !task.node.is_empty();
    if is_assigned && node.is_none() {
        return None;
    }

    let is_unwanted = matches!(&*task.desired_state, "shutdown" | "remove");
    let reported_state = task.status.state.as_str();
    let state = if task.has_ended() {
        reported_state
    } else if node.as_ref().is_some_and(|node| seen.is_off(node)) {
        "lost"
    } else if is_unwanted && reported_state == "running" {
        "stopping"
    } else if is_unwanted {
        return None;
    } else {
        reported_state
    };
    let reason = if state == "pending" && task.status.err.is_empty() { &task.status.message } else { &task.status.err };

    let image = &task.spec.container_spec.image;
    Some(Task {
        id: short_id(&task.id),
        slot: Some(task.slot).filter(|slot| *slot > 0),
        node,
        state: state.to_owned(),
        reason: Some(reason.clone()).filter(|reason| !reason.is_empty()),
        version: (*image != template.container_spec.image).then(|| version(image)),
        outdated: !is_alike(&task.spec, template),
        container: None,
    })
}

/// Compares the settings whose change a learner expects to replace a task.
fn is_alike(a: &docker::TaskSpec, b: &docker::TaskSpec) -> bool {
    let [first, second] = [a, b].map(|spec| {
        let docker::ContainerSpec { image, args, env, secrets, configs, .. } = &spec.container_spec;
        (image, args, env, secrets, configs, spec.force_update, &spec.networks)
    });
    first == second
}

fn unreported_task(node: &str, container: &Container) -> Task {
    Task {
        id: short_id(container.task_id()),
        slot: container.name().rsplit('.').nth(1).and_then(|slot| slot.parse().ok()),
        node: Some(node.to_owned()),
        state: "running".to_owned(),
        version: Some(version(&container.image)),
        container: Some(short_id(&container.id)),
        ..Task::default()
    }
}

fn add_host_ports(ports: &mut Vec<Port>, node: &str, container: &Container) {
    for bound in container.ports.iter().filter(|port| port.public_port > 0).take(MAX_PORTS * 2) {
        match ports.iter_mut().find(|port| port.published == bound.public_port && port.protocol == bound.protocol) {
            // Docker lists a port once for IPv4 and once for IPv6.
            Some(port) if port.nodes.iter().any(|listed| listed == node) => {}
            Some(port) => port.nodes.push(node.to_owned()),
            None => ports.push(Port {
                published: bound.public_port,
                target: Some(bound.private_port),
                protocol: bound.protocol.clone(),
                nodes: vec![node.to_owned()],
            }),
        }
    }
}

/// Returns an image's tag, or else the start of its digest.
fn version(image: &str) -> String {
    let (name, digest) = image.split_once("@sha256:").unwrap_or((image, "latest"));
    let tag = name.rsplit_once(':').map(|(_, tag)| tag).filter(|tag| !tag.contains('/'));
    tag.map_or_else(|| short_id(digest), str::to_owned)
}
