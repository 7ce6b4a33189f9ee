//! Reads the facts of a cluster. They are what commands declare, never what the swarm decides or does later, such as IDs,
//! placement and the states of tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::fact::{EXISTS, Facts, Key, STOPPED};
use crate::executor::convergence;
use lab_cluster::engine::Cluster;
use lab_cluster::home;
use lab_cluster::inspect::objects::{Membership, Network, Reference, ServicePort, ServiceSpec};
use lab_cluster::inspect::{Daemon, Manager, query};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The files to look at, by node.
pub(super) type Paths = BTreeMap<String, Vec<String>>;

/// What could be found out about a cluster.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub facts: Facts,
    /// The kinds of object that couldn't be listed, and the nodes that couldn't be asked.
    pub unknown: BTreeSet<String>,
}

impl Survey {
    /// Observes a cluster, with only these files or else all of them.
    pub fn of(cluster: &dyn Cluster, paths: Option<&Paths>) -> Self {
        let mut seen = Self::default();
        let broken = cluster.broken().unwrap_or_default();
        for (key, count) in [("faults of nodes", broken.nodes.len()), ("faults of links", broken.faults.len())] {
            seen.facts.extend((count > 0).then(|| (key.to_owned(), count.to_string())));
        }

        let mut managers = Vec::new();
        for daemon in Daemon::all(cluster, TIMEOUT) {
            let node = daemon.name.as_str();
            if broken.has_stopped_daemon(node) {
                seen.add(format!("engine {node}"), STOPPED);
            }

            let is_up = !broken.is_silent(node);
            match is_up.then(|| seen.add_node(cluster, &daemon, paths)).flatten() {
                Some(membership) if membership.control_available => managers.push(daemon),
                Some(_) => {}
                None => seen.unknown.extend([node, "container", "volume", "image"].map(str::to_owned)),
            }
        }

        if Manager::find(&managers, None).ok().and_then(|manager| seen.add_swarm(&manager)).is_none() {
            seen.unknown.extend(["autolock", "node", "service", "network", "secret", "config"].map(str::to_owned));
            seen.unknown.extend(convergence::can_elect(cluster).then(|| "leader".to_owned()));
        }
        seen
    }

    /// Returns whether a fact's presence or absence is known.
    pub fn covers(&self, key: &str) -> bool {
        if self.facts.get(key).is_some_and(|value| value == STOPPED) {
            return true;
        }

        let key = Key::of(key);
        let source = if key.kind == "engine" { key.name } else { key.file().map_or(key.kind, |(node, _)| node) };
        !self.unknown.contains(source)
    }

    fn add(&mut self, key: String, value: &str) {
        // These values are printed, and anyone in the lab can choose them.
        if !value.is_empty() {
            self.facts.insert(key, value.replace(char::is_control, " "));
        }
    }

    /// Adds what is on one node, and returns its place in the swarm.
    fn add_node(&mut self, cluster: &dyn Cluster, daemon: &Daemon, paths: Option<&Paths>) -> Option<Membership> {
        let node = daemon.name.as_str();
        let membership = daemon.read(query::INFO).ok()?.swarm;
        let state = match &*membership.local_node_state {
            "inactive" => "not in a swarm",
            "locked" => "locked",
            _ => "in a swarm",
        };
        self.add(format!("engine {node}"), state);

        for container in daemon.read(query::CONTAINERS).ok()?.iter().filter(|container| container.task().is_none()) {
            self.add(format!("container {}", container.name()), &container.state);
        }
        for volume in daemon.read(query::VOLUMES).ok()?.volumes {
            self.add(format!("volume {}", volume.name), EXISTS);
        }
        let tags = daemon.read(query::IMAGES).ok()?.into_iter().flat_map(|image| image.repo_tags);
        tags.filter(|tag| !tag.starts_with("swarmlab/")).for_each(|tag| self.add(format!("image {tag}"), EXISTS));

        let wanted = paths.map(|paths| paths.get(node).cloned().unwrap_or_default());
        if wanted.as_ref().is_none_or(|wanted| !wanted.is_empty()) {
            self.add_files(cluster, node, wanted);
        }
        Some(membership)
    }

    fn add_files(&mut self, cluster: &dyn Cluster, node: &str, paths: Option<Vec<String>>) {
        let Ok(files) = home::list(cluster, node, paths) else {
            self.unknown.insert(node.to_owned());
            return;
        };

        for (path, fingerprint) in files {
            self.add(format!("file {node}:/root/{path}"), EXISTS);
            if fingerprint != home::DIRECTORY {
                self.add(format!("file {node}:/root/{path}: content"), &fingerprint);
            }
        }
    }

    fn add_swarm(&mut self, manager: &Manager) -> Option<()> {
        let daemon = &manager.daemon;
        let is_locking = daemon.read(query::SWARM).ok()?.spec.encryption_config.auto_lock_managers;
        self.add("leader".into(), EXISTS);
        self.add("autolock".into(), if is_locking { "on" } else { "off" });

        // A machine that has joined again is listed twice.
        let mut members = manager.members();
        members.sort_by(|a, b| a.created_at.cmp(&b.created_at));
        for (name, node) in BTreeMap::from_iter(members.iter().map(|node| (node.name(), node))) {
            let labels = node.spec.labels.iter().map(|(key, value)| format!("{key}={value}"));
            self.add(format!("node {name}"), EXISTS);
            self.add(format!("node {name}: role"), &node.spec.role);
            self.add(format!("node {name}: availability"), &node.spec.availability);
            self.add(format!("node {name}: labels"), &sorted(labels));
        }

        for (kind, query) in [("secret", query::SECRETS), ("config", query::CONFIGS)] {
            for object in daemon.read(query).ok()? {
                self.add(format!("{kind} {}", object.spec.name), EXISTS);
            }
        }

        let networks = daemon.read(query::NETWORKS).ok()?;
        for network in networks.iter().filter(|network| network.driver == "overlay") {
            self.add(format!("network {}", network.name), EXISTS);
        }
        for service in daemon.read(query::SERVICES).ok()? {
            let object = format!("service {}", service.spec.name);
            for (property, value) in settings(&service.spec, &networks) {
                self.add(format!("{object}: {property}"), &value);
            }
            self.add(object, EXISTS);
        }
        Some(())
    }
}

/// Returns a service's settings by name. Docker's defaults are empty, because one client spells them out and another doesn't.
fn settings(spec: &ServiceSpec, networks: &[Network]) -> [(&'static str, String); 16] {
    let task = &spec.task_template;
    let container = &task.container_spec;
    let attached = networks.iter().filter(|network| task.networks.iter().any(|to| to.target == network.id));

    let unless = |value: String, default: &str| if value == default { String::new() } else { value };
    let ports =
        |number: fn(&ServicePort) -> u16| sorted(spec.endpoint_spec.ports.iter().map(number).filter(|n| *n > 0));
    let names = |references: &[Reference]| sorted(references.iter().map(|reference| &reference.name));

    [
        ("image", container.image.split('@').next().unwrap_or_default().to_owned()),
        ("networks", sorted(attached.map(|network| &network.name))),
        ("replicas", sorted(spec.mode.replicated.replicas)),
        ("published ports", ports(|port| port.published_port)),
        ("target ports", ports(|port| port.target_port)),
        ("arguments", sorted(&container.args)),
        ("environment", sorted(&container.env)),
        ("mounts", sorted(container.mounts.iter().map(|mount| &mount.source).filter(|source| !source.is_empty()))),
        ("secrets", names(&container.secrets)),
        ("configs", names(&container.configs)),
        ("health check", sorted(&container.healthcheck.test)),
        ("constraints", sorted(&task.placement.constraints)),
        ("replicas per node", unless(task.placement.max_replicas.to_string(), "0")),
        ("memory reservation", unless(task.resources.reservations.memory_bytes.to_string(), "0")),
        ("update order", unless(spec.update_config.order.clone(), "stop-first")),
        ("update failure action", unless(spec.update_config.failure_action.clone(), "pause")),
    ]
}

fn sorted(items: impl IntoIterator<Item: ToString>) -> String {
    Vec::from_iter(BTreeSet::from_iter(items.into_iter().map(|item| item.to_string()))).join(", ")
}
