//! Lists the values that differ between clusters, each with a description that doesn't.
//!
//! Answer sheets store these descriptions, so their wording is a file format. Objects with the same description are numbered,
//! newest first: the entry that a node left behind when it joined again is `the node worker4 #2`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use lab_cluster::engine::Cluster;
use lab_cluster::engine::api::ApiError;
use lab_cluster::inspect::objects::{Container, Image, Network, Service, SwarmSettings, Task, Volume};
use lab_cluster::inspect::{Daemon, Manager, Swarm, query};

use super::mention::{Kind, Mention, Shape, mentions};

/// The description of the key that `docker swarm unlock` asks for.
pub const UNLOCK_KEY: &str = "the unlock key";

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

/// Asks each running node for its own section, and a manager for the swarm's.
fn fetch_sections(cluster: &dyn Cluster, timeout: Duration) -> Vec<Result<Section, ApiError>> {
    let broken = cluster.broken().unwrap_or_default();
    let mut daemons = Daemon::all(cluster, timeout);
    daemons.retain(|daemon| !broken.is_down(&daemon.name));

    // Ask at the same time, because a node that hangs uses up the timeout.
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(daemons.iter().map(|daemon| scope.spawn(|| fetch_node(daemon))));
        let mut sections = match Manager::find(&daemons, None) {
            Ok(manager) => vec![fetch_swarm(manager)],
            Err(errors) => errors.into_values().map(Err).collect(),
        };
        sections.extend(threads.into_iter().filter_map(|thread| thread.join().ok()));
        sections
    })
}

fn fetch_swarm(manager: Manager) -> Result<Section, ApiError> {
    let daemon = manager.daemon.clone();
    let mut swarm = manager.swarm()?;
    swarm.add_other_objects(&daemon)?;

    let key = unless_refused(daemon.read(query::UNLOCK_KEY))?;
    Ok(Section::of_swarm(&swarm, &daemon.read(query::SWARM)?, &key.unlock_key))
}

fn fetch_node(daemon: &Daemon) -> Result<Section, ApiError> {
    let objects = NodeObjects {
        containers: daemon.read(query::CONTAINERS)?,
        images: unless_refused(daemon.read(query::IMAGES))?,
        volumes: unless_refused(daemon.read(query::VOLUMES))?.volumes,
        networks: unless_refused(daemon.read(query::NETWORKS))?,
    };
    Ok(Section::of_node(&daemon.name, &objects))
}

/// A node that refuses a request has no such objects.
fn unless_refused<T: Default>(answer: Result<T, ApiError>) -> Result<T, ApiError> {
    match answer {
        Err(ApiError::Refused { .. }) => Ok(T::default()),
        answer => answer,
    }
}

/// What a node lists.
#[derive(Default)]
pub(super) struct NodeObjects {
    pub containers: Vec<Container>,
    pub images: Vec<Image>,
    pub volumes: Vec<Volume>,
    pub networks: Vec<Network>,
}

/// The objects of one node, or of the swarm.
#[derive(Default)]
pub(super) struct Section {
    node: Option<String>,
    objects: Vec<Object>,
    /// How often each description has been used.
    counts: BTreeMap<String, usize>,
}

impl Section {
    pub(super) fn of_swarm(swarm: &Swarm, settings: &SwarmSettings, unlock_key: &str) -> Self {
        let mut section = Self::default();

        for node in newest_first(&swarm.members, |node| &node.created_at) {
            let object = section.add(Kind::Node, &node.id, format!("the node {}", node.name()));
            object.name = node.name().to_owned();
            object.is_up = node.status.state != "down";
        }

        for (kind, noun, objects) in
            [(Kind::Secret, "secret", &swarm.secrets), (Kind::Config, "config", &swarm.configs)]
        {
            for object in objects {
                let name = &object.spec.name;
                section.add(kind, &object.id, format!("the {noun} {name}")).name.clone_from(name);
            }
        }
        section.add_networks(&swarm.networks, "swarm");

        newest_first(&swarm.services, |service| &service.created_at).for_each(|service| section.add_service(service));
        newest_first(&swarm.tasks, |task| &task.created_at).for_each(|task| section.add_task(task));

        section.add(Kind::Swarm, &settings.id, "the swarm".into());
        section.add(Kind::Token, &settings.join_tokens.worker, "the worker token".into());
        section.add(Kind::Token, &settings.join_tokens.manager, "the manager token".into());
        section.add(Kind::UnlockKey, unlock_key, UNLOCK_KEY.into());

        section.objects.retain(|object| !object.value.is_empty());
        section
    }

    pub(super) fn of_node(node: &str, objects: &NodeObjects) -> Self {
        let mut section = Self { node: Some(node.to_owned()), ..Self::default() };

        // Docker lists the newest container first, but a service's replicas start in any order.
        let mut containers = Vec::from_iter(&objects.containers);
        // Sort them by slot, which is the middle of a task's name: `SERVICE.SLOT.ID`.
        containers.sort_by_key(|container| container.labels.get("com.docker.swarm.task.name")?.split('.').nth(1));
        containers.into_iter().for_each(|container| section.add_container(container));

        for image in &objects.images {
            let tag = image.repo_tags.iter().min().map_or("<none>", String::as_str);
            let repo_digest = image.repo_digests.first().map_or("", |reference| digest(reference));
            section.add(Kind::Image, digest(&image.id), format!("the image {tag}"));
            section.add(Kind::Digest, repo_digest, format!("the digest of {tag}"));
        }

        for Volume { name, .. } in newest_first(&objects.volumes, |volume| &volume.created_at) {
            if Shape::of(name) == Some(Shape::Id(64)) {
                section.add(Kind::Volume, name, "the anonymous volume".into());
            } else {
                section.add(Kind::Volume, name, format!("the volume {name}")).name.clone_from(name);
            }
        }
        section.add_networks(&objects.networks, "local");

        section.objects.retain(|object| !object.value.is_empty());
        section
    }

    fn add_networks(&mut self, networks: &[Network], scope: &str) {
        for Network { id, name, .. } in networks.iter().filter(|network| network.scope == scope) {
            self.add(Kind::Network, id, format!("the network {name}")).name.clone_from(name);
        }
    }

    fn add_service(&mut self, service: &Service) {
        let own_name = service.spec.name.as_str();
        let name = stable_name(own_name);
        self.add(Kind::Service, &service.id, format!("the service {name}")).name = name.to_owned();
        if name != own_name {
            self.add(Kind::Service, own_name, format!("the name of the service {name}"));
        }

        for (spec, which) in [(Some(&service.spec), "current"), (service.previous_spec.as_ref(), "previous")] {
            let image = spec.map_or("", |spec| &spec.task_template.container_spec.image);
            self.add(Kind::Digest, digest(image), format!("the {which} digest of {name}"));
        }
        for address in &service.endpoint.virtual_ips {
            let network = self.name_of(&address.network);
            self.add(Kind::Address, host(&address.addr), format!("the virtual IP of {name} in {network}"));
        }
    }

    fn add_task(&mut self, task: &Task) {
        let service = self.name_of(&task.service);
        let slot = if task.slot == 0 { self.name_of(&task.node) } else { task.slot.to_string() };
        let is_current = task.desired_state != "shutdown";
        let description = format!("the {} task {service}.{slot}", if is_current { "current" } else { "earlier" });

        for attachment in task.networks_attachments.iter().filter(|_| is_current) {
            let network = &attachment.network.spec.name;
            let address = attachment.addresses.first().map_or("", |address| host(address));
            self.add(Kind::Address, address, format!("the address in {network} of {description}"));
        }
        self.add(Kind::Task, &task.id, description);
    }

    /// Adds a container. A replica is described by its service and not by its slot, because a command reaches only the
    /// containers of its own node.
    fn add_container(&mut self, container: &Container) {
        let name = container.name();
        let service = stable_name(container.service().unwrap_or_default());
        let is_up = matches!(&*container.state, "running" | "paused");
        let state = if is_up { "running" } else { "stopped" };

        let has_own_name = service.is_empty() && stable_name(name) == name;
        let description = if has_own_name {
            format!("the container {name}")
        } else if service.is_empty() {
            let image = container.image.split('@').next().unwrap_or_default();
            format!("the {state} container from {image}")
        } else {
            format!("the {state} container of {service}")
        };

        for (network, endpoint) in &container.network_settings.networks {
            self.add(Kind::Address, &endpoint.address, format!("the address in {network} of {description}"));
        }

        let object = self.add(Kind::Container, &container.id, description.clone());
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

fn newest_first<T>(objects: &[T], created_at: impl Fn(&T) -> &String) -> std::vec::IntoIter<&T> {
    let mut objects = Vec::from_iter(objects);
    objects.sort_by_cached_key(|object| Reverse(created_at(object).parse::<jiff::Timestamp>().ok()));
    objects.into_iter()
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
