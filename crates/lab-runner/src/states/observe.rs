//! Reads the facts of a cluster. They are what commands declare, never what the swarm decides or does later, such as IDs,
//! placement and the states of tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::fact::{EXISTS, Facts, Key, STOPPED};
use crate::executor::convergence;
use crate::json::{list, text};
use lab_cluster::engine::{Cluster, view};
use lab_cluster::home;

const TIMEOUT: Duration = Duration::from_secs(3);

/// The settings of a service: a name, a place in its spec, and the place of the value in each item if that is a list.
const SETTINGS: [(&str, &str, &str); 14] = [
    ("replicas", "/Mode/Replicated/Replicas", ""),
    ("published ports", "/EndpointSpec/Ports", "/PublishedPort"),
    ("target ports", "/EndpointSpec/Ports", "/TargetPort"),
    ("arguments", "/TaskTemplate/ContainerSpec/Args", ""),
    ("environment", "/TaskTemplate/ContainerSpec/Env", ""),
    ("mounts", "/TaskTemplate/ContainerSpec/Mounts", "/Source"),
    ("secrets", "/TaskTemplate/ContainerSpec/Secrets", "/SecretName"),
    ("configs", "/TaskTemplate/ContainerSpec/Configs", "/ConfigName"),
    ("health check", "/TaskTemplate/ContainerSpec/Healthcheck/Test", ""),
    ("constraints", "/TaskTemplate/Placement/Constraints", ""),
    ("replicas per node", "/TaskTemplate/Placement/MaxReplicas", ""),
    ("memory reservation", "/TaskTemplate/Resources/Reservations/MemoryBytes", ""),
    ("update order", "/UpdateConfig/Order", ""),
    ("update failure action", "/UpdateConfig/FailureAction", ""),
];
/// Docker's defaults for those settings, which one client spells out and another leaves out.
const DEFAULTS: [&str; 2] = ["stop-first", "pause"];

/// The files to look at, by node.
pub(super) type Paths = BTreeMap<String, Vec<String>>;

/// What could be found out about a cluster.
#[derive(Debug, Default)]
pub(super) struct Observation {
    pub facts: Facts,
    /// The kinds of object that couldn't be listed, and the nodes that couldn't be asked.
    pub unknown: BTreeSet<String>,
}

impl Observation {
    /// Observes a cluster, with only these files or else all of them.
    pub fn of(cluster: &dyn Cluster, paths: Option<&Paths>) -> Self {
        let mut seen = Self::default();
        let broken = cluster.broken().unwrap_or_default();
        for (key, count) in [("faults of nodes", broken.nodes.len()), ("faults of links", broken.faults.len())] {
            seen.facts.extend((count > 0).then(|| (key.to_owned(), count.to_string())));
        }

        let mut managers = Vec::new();
        for node in cluster.nodes().iter().map(|node| node.name.as_str()) {
            if broken.has_stopped_daemon(node) {
                seen.add(format!("engine {node}"), STOPPED);
            }

            let is_up = !broken.is_silent(node);
            match is_up.then(|| seen.add_node(cluster, node, paths)).flatten() {
                Some(info) if info["Swarm"]["ControlAvailable"] == true => managers.push(node),
                Some(_) => {}
                None => seen.unknown.extend([node, "container", "volume", "image"].map(str::to_owned)),
            }
        }

        if !managers.iter().any(|manager| seen.add_swarm(cluster, manager).is_some()) {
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

    /// Adds what is on one node, and returns its response to `GET /info`.
    fn add_node(&mut self, cluster: &dyn Cluster, node: &str, paths: Option<&Paths>) -> Option<Arc<Value>> {
        let info = get(cluster, node, "/info")?;
        let membership = match text(&info, "/Swarm/LocalNodeState") {
            "inactive" => "not in a swarm",
            "locked" => "locked",
            _ => "in a swarm",
        };
        self.add(format!("engine {node}"), membership);

        let containers = get(cluster, node, "/containers/json?all=1")?;
        for container in list(&containers).filter(|container| container["Labels"]["com.docker.swarm.task.id"].is_null())
        {
            self.add(
                format!("container {}", text(container, "/Names/0").trim_start_matches('/')),
                text(container, "/State"),
            );
        }
        for volume in list(&get(cluster, node, "/volumes")?["Volumes"]) {
            self.add(format!("volume {}", text(volume, "/Name")), EXISTS);
        }
        let images = get(cluster, node, "/images/json")?;
        let tags = list(&images).flat_map(|image| list(&image["RepoTags"])).filter_map(Value::as_str);
        tags.filter(|tag| !tag.starts_with("swarmlab/")).for_each(|tag| self.add(format!("image {tag}"), EXISTS));

        let wanted = paths.map(|paths| paths.get(node).cloned().unwrap_or_default());
        if wanted.as_ref().is_none_or(|wanted| !wanted.is_empty()) {
            self.add_files(cluster, node, wanted);
        }
        Some(info)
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

    fn add_swarm(&mut self, cluster: &dyn Cluster, manager: &str) -> Option<()> {
        let nodes = get(cluster, manager, "/nodes")?;
        let is_locking = get(cluster, manager, "/swarm")?["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true;
        self.add("leader".into(), EXISTS);
        self.add("autolock".into(), if is_locking { "on" } else { "off" });

        // A machine that has joined again is listed twice.
        let mut members = Vec::from_iter(list(&nodes));
        members.sort_by_key(|node| text(node, "/CreatedAt"));
        for (name, node) in
            BTreeMap::from_iter(members.into_iter().map(|node| (text(node, "/Description/Hostname"), node)))
        {
            let labels = node["Spec"]["Labels"].as_object().into_iter().flatten();
            self.add(format!("node {name}"), EXISTS);
            self.add(format!("node {name}: role"), text(node, "/Spec/Role"));
            self.add(format!("node {name}: availability"), text(node, "/Spec/Availability"));
            self.add(
                format!("node {name}: labels"),
                &sorted(labels.map(|(key, value)| format!("{key}={}", plain(value)))),
            );
        }

        for kind in ["secret", "config"] {
            for object in list(&*get(cluster, manager, &format!("/{kind}s"))?) {
                self.add(format!("{kind} {}", text(object, "/Spec/Name")), EXISTS);
            }
        }

        let networks = get(cluster, manager, "/networks")?;
        for network in list(&networks).filter(|network| network["Driver"] == "overlay") {
            self.add(format!("network {}", text(network, "/Name")), EXISTS);
        }
        list(&*get(cluster, manager, "/services")?).for_each(|service| self.add_service(&service["Spec"], &networks));
        Some(())
    }

    fn add_service(&mut self, spec: &Value, networks: &Value) {
        let object = format!("service {}", text(spec, "/Name"));
        let image = text(spec, "/TaskTemplate/ContainerSpec/Image");
        self.add(format!("{object}: image"), image.split_once('@').map_or(image, |(tag, _)| tag));

        let is_attached =
            |network: &&Value| list(&spec["TaskTemplate"]["Networks"]).any(|to| to["Target"] == network["Id"]);
        let names = list(networks).filter(is_attached).map(|network| plain(&network["Name"]));
        self.add(format!("{object}: networks"), &sorted(names));

        for (property, place, field) in SETTINGS {
            let setting = match spec.pointer(place) {
                Some(Value::Array(items)) => sorted(items.iter().filter_map(|item| item.pointer(field)).map(plain)),
                Some(Value::Null) | None => continue,
                Some(other) => plain(other),
            };
            if !DEFAULTS.contains(&setting.as_str()) {
                self.add(format!("{object}: {property}"), &setting);
            }
        }
        self.add(object, EXISTS);
    }
}

fn get(cluster: &dyn Cluster, node: &str, path: &str) -> Option<Arc<Value>> {
    view::read(&cluster.socket(node).ok()?, path, TIMEOUT).ok()
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn sorted(items: impl Iterator<Item = String>) -> String {
    Vec::from_iter(BTreeSet::from_iter(items)).join(", ")
}
