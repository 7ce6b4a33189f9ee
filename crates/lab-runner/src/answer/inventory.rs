//! Lists the values that differ between clusters, each with a description that doesn't.
//!
//! Answer sheets store these descriptions, so their wording is a file format. Objects with the same description are numbered,
//! newest first: the entry that a node left behind when it joined again is `the node worker4 #2`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use lab_cluster::engine::Cluster;
use lab_cluster::engine::api::{self, ApiError};
use serde_json::Value;

use super::mention::{Kind, Mention, Shape, mentions};
use crate::json::{list, text};

/// The description of the key that `docker swarm unlock` asks for.
pub const UNLOCK_KEY: &str = "the unlock key";

const NODE_PATHS: [&str; 4] = ["/containers/json?all=1", "/images/json", "/volumes", "/networks"];
const SWARM_PATHS: [&str; 8] =
    ["/nodes", "/services", "/tasks", "/networks", "/secrets", "/configs", "/swarm", "/swarm/unlockkey"];

/// A value, and what it identifies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) kind: Kind,
    pub(crate) value: String,
    pub(crate) description: String,
    /// The name that commands can use instead. Empty if there is none, or if it differs between clusters.
    pub(crate) name: String,
    /// The node that has the object, or `None` if it belongs to the swarm.
    pub(crate) node: Option<String>,
    /// Whether this is a running container or a node that isn't down.
    pub(crate) is_up: bool,
}

impl Object {
    /// Returns whether a command on `node` could have this object in the place of `mention`.
    pub(crate) fn fits(&self, mention: &Mention<'_>, node: &str) -> bool {
        mention.kinds.contains(&self.kind) && self.node.as_ref().is_none_or(|own| own == node)
    }

    fn has_prefix(&self, word: &str) -> bool {
        matches!(Shape::of(&self.value), Some(Shape::Id(_))) && self.value.starts_with(word)
    }
}

/// The objects of a cluster. For a node or swarm that doesn't answer, it has those that were seen last.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The objects by their node.
    sections: BTreeMap<Option<String>, Vec<Object>>,
    has_leader: bool,
    /// Whether a node that is powered on didn't answer.
    has_gaps: bool,
}

impl Inventory {
    /// Asks all nodes for their objects. `timeout` applies to each request.
    pub fn refresh(&mut self, cluster: &dyn Cluster, timeout: Duration) {
        let answers = fetch_sections(cluster, timeout);

        self.has_leader = false;
        self.has_gaps = false;
        for answer in answers {
            match answer {
                Ok(section) => {
                    // A manager answers for the swarm only if there is a leader.
                    let is_swarm_section = section.node.is_none();
                    self.has_leader |= is_swarm_section;
                    self.insert(section);
                }
                Err(error) => self.has_gaps |= matches!(error, ApiError::Transport(_)),
            }
        }
    }

    /// Returns whether a manager answered the last refresh.
    pub fn has_leader(&self) -> bool {
        self.has_leader
    }

    /// Returns what the words of a command on `node` name. `None` stands for a word that looks like an ID but names nothing.
    pub fn meanings(&self, node: &str, command: &str) -> BTreeMap<String, Option<String>> {
        let mut meanings = BTreeMap::new();
        for mention in mentions(command).iter().filter(|mention| !self.is_name(mention.word)) {
            if let Some(object) = self.identified_by(mention, node) {
                meanings.insert(mention.word.to_owned(), Some(object.description.clone()));
            } else if mention.looks_copied() && !self.has_gaps {
                meanings.entry(mention.word.to_owned()).or_insert(None);
            }
        }
        meanings
    }

    /// Returns the object whose value is the word, or is the only one to start with it.
    pub(crate) fn identified_by(&self, mention: &Mention<'_>, node: &str) -> Option<&Object> {
        let is_match = |object: &&Object| {
            let may_abbreviate = mention.is_distinctive() || object.fits(mention, node);
            object.value == mention.word || may_abbreviate && object.has_prefix(mention.word)
        };
        let matches: Vec<&Object> = self.objects().filter(is_match).collect();

        // Several nodes can have the same image, or a container with the same address.
        let nearest = matches.iter().min_by_key(|object| object.node.as_ref().map(|own| own != node))?;
        matches.iter().all(|object| object.value == nearest.value).then_some(*nearest)
    }

    pub(crate) fn described_as(&self, description: &str) -> Option<&Object> {
        self.objects().find(|object| object.description == description)
    }

    pub(crate) fn is_name(&self, word: &str) -> bool {
        self.objects().any(|object| object.name == word)
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.sections.values().flatten()
    }

    pub(super) fn insert(&mut self, section: Section) {
        self.sections.insert(section.node, section.objects);
    }
}

/// Asks each running node for its own section and, because any node may be a manager, for the swarm's.
fn fetch_sections(cluster: &dyn Cluster, timeout: Duration) -> Vec<Result<Section, ApiError>> {
    let off = cluster.broken().unwrap_or_default().nodes;
    let names = cluster.nodes().iter().map(|node| node.name.as_str());
    let is_off = |name: &str| off.iter().any(|node| node.name == name);
    let running = names.filter(|name| !is_off(name));
    let sockets: Vec<_> = running.filter_map(|name| Some((name, cluster.socket(name).ok()?))).collect();

    // Ask at the same time, because each manager without a quorum uses up the timeout.
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (name, socket) in &sockets {
            let get = move |path: &str| api::call(socket, "GET", path, None, timeout);
            threads.push(scope.spawn(move || Section::of_swarm(&get)));
            threads.push(scope.spawn(move || Section::of_node(name, &get)));
        }
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}

type Get<'a> = dyn Fn(&str) -> Result<Value, ApiError> + 'a;

/// The objects of one node, or of the swarm.
#[derive(Default)]
pub(super) struct Section {
    node: Option<String>,
    objects: Vec<Object>,
    /// How often each description has been used.
    counts: BTreeMap<String, usize>,
}

impl Section {
    pub(super) fn of_swarm(get: &Get<'_>) -> Result<Self, ApiError> {
        let [nodes, services, tasks, networks, secrets, configs, swarm, key] = get_all(get, SWARM_PATHS)?;
        let mut section = Self::default();

        for node in newest_first(&nodes) {
            let name = text(node, "/Description/Hostname");
            let object = section.add(Kind::Node, text(node, "/ID"), format!("the node {name}"));
            object.name = name.to_owned();
            object.is_up = text(node, "/Status/State") != "down";
        }

        for (kind, noun, objects) in [(Kind::Secret, "secret", &secrets), (Kind::Config, "config", &configs)] {
            for object in list(objects) {
                let name = text(object, "/Spec/Name");
                section.add(kind, text(object, "/ID"), format!("the {noun} {name}")).name = name.to_owned();
            }
        }
        section.add_networks(&networks, "swarm");

        newest_first(&services).into_iter().for_each(|service| section.add_service(service));
        newest_first(&tasks).into_iter().for_each(|task| section.add_task(task));

        section.add(Kind::Swarm, text(&swarm, "/ID"), "the swarm".into());
        section.add(Kind::Token, text(&swarm, "/JoinTokens/Worker"), "the worker token".into());
        section.add(Kind::Token, text(&swarm, "/JoinTokens/Manager"), "the manager token".into());
        section.add(Kind::UnlockKey, text(&key, "/UnlockKey"), UNLOCK_KEY.into());

        section.objects.retain(|object| !object.value.is_empty());
        Ok(section)
    }

    pub(super) fn of_node(node: &str, get: &Get<'_>) -> Result<Self, ApiError> {
        let [containers, images, volumes, networks] = get_all(get, NODE_PATHS)?;
        let mut section = Self { node: Some(node.to_owned()), ..Self::default() };

        // Docker lists the newest container first, but a service's replicas start in any order.
        let mut containers: Vec<&Value> = list(&containers).collect();
        // Sort them by slot, which is the middle of a task's name: `SERVICE.SLOT.ID`.
        containers.sort_by_key(|container| text(container, "/Labels/com.docker.swarm.task.name").split('.').nth(1));
        containers.into_iter().for_each(|container| section.add_container(container));

        for image in list(&images) {
            let tag = list(&image["RepoTags"]).filter_map(Value::as_str).min().unwrap_or("<none>");
            section.add(Kind::Image, digest(text(image, "/Id")), format!("the image {tag}"));
            section.add(Kind::Digest, digest(text(image, "/RepoDigests/0")), format!("the digest of {tag}"));
        }

        for volume in newest_first(&volumes["Volumes"]) {
            let name = text(volume, "/Name");
            if Shape::of(name) == Some(Shape::Id(64)) {
                section.add(Kind::Volume, name, "the anonymous volume".into());
            } else {
                section.add(Kind::Volume, name, format!("the volume {name}")).name = name.to_owned();
            }
        }
        section.add_networks(&networks, "local");

        section.objects.retain(|object| !object.value.is_empty());
        Ok(section)
    }

    fn add_networks(&mut self, networks: &Value, scope: &str) {
        for network in list(networks).filter(|network| network["Scope"] == scope) {
            let name = text(network, "/Name");
            self.add(Kind::Network, text(network, "/Id"), format!("the network {name}")).name = name.to_owned();
        }
    }

    fn add_service(&mut self, service: &Value) {
        let own_name = text(service, "/Spec/Name");
        let name = stable_name(own_name);
        self.add(Kind::Service, text(service, "/ID"), format!("the service {name}")).name = name.to_owned();
        if name != own_name {
            self.add(Kind::Service, own_name, format!("the name of the service {name}"));
        }

        for (spec, which) in [("Spec", "current"), ("PreviousSpec", "previous")] {
            let image = text(&service[spec], "/TaskTemplate/ContainerSpec/Image");
            self.add(Kind::Digest, digest(image), format!("the {which} digest of {name}"));
        }
        for address in list(&service["Endpoint"]["VirtualIPs"]) {
            let network = self.name_of(text(address, "/NetworkID"));
            self.add(Kind::Address, host(text(address, "/Addr")), format!("the virtual IP of {name} in {network}"));
        }
    }

    fn add_task(&mut self, task: &Value) {
        let service = self.name_of(text(task, "/ServiceID"));
        let slot = task["Slot"].as_u64().map_or_else(|| self.name_of(text(task, "/NodeID")), |slot| slot.to_string());
        let is_current = task["DesiredState"] != "shutdown";
        let description = format!("the {} task {service}.{slot}", if is_current { "current" } else { "earlier" });

        for attachment in list(&task["NetworksAttachments"]).filter(|_| is_current) {
            let network = text(attachment, "/Network/Spec/Name");
            let address = host(text(attachment, "/Addresses/0"));
            self.add(Kind::Address, address, format!("the address in {network} of {description}"));
        }
        self.add(Kind::Task, text(task, "/ID"), description);
    }

    /// Adds a container. A replica is described by its service and not by its slot, because a command reaches only the
    /// containers of its own node.
    fn add_container(&mut self, container: &Value) {
        let name = text(container, "/Names/0").trim_start_matches('/');
        let service = stable_name(text(container, "/Labels/com.docker.swarm.service.name"));
        let is_up = matches!(text(container, "/State"), "running" | "paused");
        let state = if is_up { "running" } else { "stopped" };

        let has_own_name = service.is_empty() && stable_name(name) == name;
        let description = if has_own_name {
            format!("the container {name}")
        } else if service.is_empty() {
            let image = text(container, "/Image").split('@').next().unwrap_or_default();
            format!("the {state} container from {image}")
        } else {
            format!("the {state} container of {service}")
        };

        for (network, endpoint) in container["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
            self.add(Kind::Address, text(endpoint, "/IPAddress"), format!("the address in {network} of {description}"));
        }

        let object = self.add(Kind::Container, text(container, "/Id"), description.clone());
        object.is_up = is_up;
        if has_own_name {
            object.name = name.to_owned();
        } else {
            // A generated name differs between clusters, like an ID, so it's an object of its own.
            self.add(Kind::Container, name, format!("the name of {description}")).is_up = is_up;
        }
    }

    fn add(&mut self, kind: Kind, value: &str, mut description: String) -> &mut Object {
        // A name can be missing, and a sheet doesn't keep trailing spaces.
        description.truncate(description.trim_end().len());
        if let Some(node) = &self.node {
            description += &format!(" on {node}");
        }

        let count = self.counts.entry(description.clone()).or_default();
        *count += 1;
        if *count > 1 {
            description += &format!(" #{count}");
        }

        let index = self.objects.len();
        let node = self.node.clone();
        self.objects.push(Object {
            kind,
            value: value.to_owned(),
            description,
            name: String::new(),
            node,
            is_up: false,
        });
        &mut self.objects[index]
    }

    fn name_of(&self, id: &str) -> String {
        self.objects.iter().find(|object| object.value == id).map(|object| object.name.clone()).unwrap_or_default()
    }
}

/// Fetches several paths. Only the first may be refused: a node that refuses a later one has no such objects.
fn get_all<const N: usize>(get: &Get<'_>, paths: [&str; N]) -> Result<[Value; N], ApiError> {
    let mut answers = [const { Value::Null }; N];
    for (index, path) in paths.iter().enumerate() {
        match get(path) {
            Err(ApiError::Refused { .. }) if index > 0 => {}
            answer => answers[index] = answer?,
        }
    }
    Ok(answers)
}

fn newest_first(objects: &Value) -> Vec<&Value> {
    let mut objects: Vec<&Value> = list(objects).collect();
    objects.sort_by_cached_key(|object| Reverse(text(object, "/CreatedAt").parse::<jiff::Timestamp>().ok()));
    objects
}

/// Returns a name, or a placeholder if the engine chose it at random.
fn stable_name(name: &str) -> &str {
    if Shape::of(name) == Some(Shape::GeneratedName) { "(unnamed)" } else { name }
}

fn digest(reference: &str) -> &str {
    reference.split_once("sha256:").map_or("", |(_, digits)| digits)
}

fn host(address: &str) -> &str {
    address.split('/').next().unwrap_or_default()
}
