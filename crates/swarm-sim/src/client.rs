//! The simulated client. It creates, scales, updates and removes services, drains nodes, and records which requests
//! were acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager::control_api::{ControlError, ControlErrorKind, ControlRequest, ControlResponse};
use swarm_manager::manager::{Answer, Manager, RequestId};
use swarm_manager::store::Store;
use swarm_types::*;

use crate::history::{History, HistoryError, REMOVED, WriteOutcome};
use crate::linear::RegisterOp;
use crate::runtime::{FINISHING, IMAGES, SLOW, STEADY};

/// A control API request, with a description for the trace.
#[derive(Debug)]
pub(crate) struct ClientRequest {
    pub what: String,
    pub request: ControlRequest,
    subject: Subject,
}

#[derive(Debug, Clone)]
enum Subject {
    Create,
    /// An update of a service, with the old and the new revision number.
    Update(ServiceId, u64, u64),
    Remove(ServiceId),
    Node,
    Role,
    /// A request about a network, a network attachment, a secret or a config.
    Network,
}

/// The state of a service according to the responses that the client has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KnownState {
    /// The service has existed since store version `since` and has at least this revision.
    Exists { since: Version, revision: u64 },
    /// The client asked to remove the service and doesn't know yet whether the removal succeeded.
    Unknown,
    /// The service was removed at store version `since`.
    Removed { since: Version },
}

#[derive(Debug)]
pub(crate) struct Client {
    random: IdSource,
    names: u64,
    revisions: u64,
    known: BTreeMap<ServiceId, KnownState>,
    waiting: BTreeMap<(usize, RequestId), Subject>,
    /// The time at which the client creates its last service, which is used to check how tasks are spread over the
    /// nodes. `None` until fault injection has stopped.
    final_phase: Option<Timestamp>,
    last_created: bool,
    /// The number of role changes whose outcome is unknown.
    pending_role_changes: u64,
    pub acknowledged: u64,
    pub history: History,
    /// The restart delay for tasks whose image always fails.
    pub failing_restart_delay: Duration,
}

/// The default restart delay of simulated services.
pub(crate) const RESTART_DELAY: Duration = Duration::from_secs(4);
/// The label that counts a service's updates.
const REVISION: &str = "revision";
/// The name of the run's last service. It is created after the faults have stopped, to check how tasks are spread over
/// the nodes.
pub(crate) const LAST: &str = "last";

impl Client {
    pub fn new(seed: u64) -> Self {
        Self {
            random: IdSource::from_seed(seed),
            names: 0,
            revisions: 0,
            known: BTreeMap::new(),
            waiting: BTreeMap::new(),
            final_phase: None,
            last_created: false,
            pending_role_changes: 0,
            acknowledged: 0,
            history: History::default(),
            failing_restart_delay: RESTART_DELAY,
        }
    }

    /// Starts the final phase, in which the client reactivates all nodes, removes failing services, and creates one
    /// last service at time `calm` or later.
    pub fn start_final_phase(&mut self, calm: Timestamp) {
        self.final_phase = Some(calm);
    }

    pub fn has_more(&self) -> bool {
        !self.last_created
    }

    /// Returns whether a requested promotion or demotion may still take effect.
    pub fn awaits_roles(&self) -> bool {
        self.pending_role_changes > 0
    }

    /// Returns the client's next request, based on the current store.
    ///
    /// `busy` means that the simulated operator is replacing a node. `choice` is a random seed that picks the request.
    /// It is `None` in the run's final phase, after the faults have stopped.
    pub fn next(&mut self, now: Timestamp, store: &Store, busy: bool, choice: Option<u64>) -> Option<ClientRequest> {
        if let Some(calm_from) = self.final_phase {
            let is_calm = now >= calm_from && !busy;
            return self.next_final_request(is_calm, store);
        }

        self.random = IdSource::from_seed(choice?);
        let may_create = store.services().len() < 6;
        // The width of each range is the request's weight. If its guard fails, the client skips this turn.
        match self.random.below(18) {
            0..=3 if may_create => Some(self.create(store)),
            4 if may_create => Some(self.create_job(store)),
            5..=7 => self.update(store),
            8 => self.remove(store),
            9..=10 => self.update_node(store),
            11 if !busy => self.change_role(store),
            12 => Some(self.create_network()),
            13 => self.remove_network(store),
            14 => self.attach(store),
            15 => self.detach(store),
            16 => Some(self.create_file()),
            17 => self.remove_file(store),
            _ => None,
        }
    }

    /// Returns the next request of the final phase. That phase reactivates all nodes, removes failing services, and
    /// creates the service [`LAST`] once the swarm is `calm` and all nodes are ready.
    fn next_final_request(&mut self, calm: bool, store: &Store) -> Option<ClientRequest> {
        let drained = store.nodes().iter().find(|node| node.spec.availability != NodeAvailability::Active);
        if let Some(node) = drained {
            return Some(availability(node, NodeAvailability::Active));
        }
        if store.services().by_name(LAST).is_some() {
            self.last_created = true;
            return None;
        }

        // Remove services whose tasks always fail, because they would restart forever without testing anything new. All
        // other services must converge.
        let failing = store
            .services()
            .iter()
            .find(|service| cannot_converge(store, service) && !self.is_being_removed(service.id));
        if let Some(service) = failing {
            return Some(removal(service));
        }

        let all_ready = store
            .nodes()
            .iter()
            .all(|node| node.status.state == NodeState::Ready && node.role == node.spec.desired_role);
        if !calm || !all_ready {
            return None;
        }

        // Ask for more replicas than there are nodes, to test how evenly they are spread.
        let replicas = store.nodes().len() as u64 + 1 + self.random.below(5);
        let spec = service(LAST, STEADY, ServiceMode::Replicated { replicas });
        Some(ClientRequest {
            what: format!("create {LAST} x{replicas}"),
            request: ControlRequest::CreateService(Box::new(spec)),
            subject: Subject::Create,
        })
    }

    /// Returns whether a request to remove the service is still unanswered.
    ///
    /// A removal that was answered with an unknown outcome doesn't count, so the client asks again if the service still
    /// exists.
    fn is_being_removed(&self, service: ServiceId) -> bool {
        self.waiting.values().any(|subject| matches!(subject, Subject::Remove(of) if *of == service))
    }

    fn image(&mut self) -> &'static str {
        IMAGES[usize::try_from(self.random.below(IMAGES.len() as u64)).unwrap_or(0)]
    }

    fn set_image(&self, task: &mut TaskSpec, image: &str) {
        image.clone_into(&mut task.container.image);
        let delay = if is_healthy(image) { RESTART_DELAY } else { self.failing_restart_delay };
        task.restart = Some(RestartPolicy { delay: Some(delay), ..RestartPolicy::default() });
    }

    fn create(&mut self, store: &Store) -> ClientRequest {
        self.names += 1;
        let name = format!("s{}", self.names);
        let image = self.image();
        let mode = match self.random.below(4) {
            0 => ServiceMode::Global,
            _ => ServiceMode::Replicated { replicas: self.random.below(7) },
        };

        let mut spec = service(&name, image, mode.clone());
        let task = Arc::make_mut(&mut spec.task);
        self.set_image(task, image);
        if self.random.below(4) == 0 {
            let preference = PlacementPreference::Spread { descriptor: "engine.labels.zone".to_owned() };
            task.placement = Some(Placement { preferences: vec![preference], ..Placement::default() });
        }
        task.networks = self.networks(store);
        self.add_secret_and_config(store, task);
        spec.endpoint = self.endpoint();

        let what = format!("create {name} {image} {mode:?}");
        ClientRequest { what, request: ControlRequest::CreateService(Box::new(spec)), subject: Subject::Create }
    }

    /// Creates a replicated or global job whose tasks exit successfully.
    fn create_job(&mut self, store: &Store) -> ClientRequest {
        self.names += 1;
        let name = format!("j{}", self.names);
        let max_concurrent = 1 + self.random.below(3);
        let total_completions = self.random.below(6);
        let mode = match self.random.below(3) {
            0 => ServiceMode::GlobalJob,
            _ => ServiceMode::ReplicatedJob { max_concurrent, total_completions },
        };
        let mut spec = service(&name, FINISHING, mode.clone());
        let task = Arc::make_mut(&mut spec.task);
        task.networks = self.networks(store);
        self.add_secret_and_config(store, task);
        let what = format!("create {name} {mode:?}");
        ClientRequest { what, request: ControlRequest::CreateService(Box::new(spec)), subject: Subject::Create }
    }

    /// Randomly adds an existing secret and an existing config to the task.
    fn add_secret_and_config(&mut self, store: &Store, task: &mut TaskSpec) {
        let secrets: Vec<_> = store.secrets().iter().collect();
        if let Some(secret) = self.pick(&secrets)
            && self.random.below(2) == 0
        {
            let secret_name = secret.spec.annotations.name.clone();
            let target = file_target(&secret_name);
            task.container.secrets = vec![SecretReference { secret_id: secret.id, secret_name, target }];
        }

        let configs: Vec<_> = store.configs().iter().collect();
        if let Some(config) = self.pick(&configs)
            && self.random.below(2) == 0
        {
            let config_name = config.spec.annotations.name.clone();
            let target = Some(file_target(&config_name));
            task.container.configs = vec![ConfigReference { config_id: config.id, config_name, target }];
        }
    }

    fn create_file(&mut self) -> ClientRequest {
        self.names += 1;
        let name = format!("f{}", self.names);
        let annotations = Annotations::named(&name);
        let request = if self.random.below(2) == 0 {
            let data = SecretBytes(name.clone().into_bytes());
            ControlRequest::CreateSecret(Box::new(SecretSpec { annotations, data, templating: None, driver: None }))
        } else {
            let data = name.clone().into_bytes();
            ControlRequest::CreateConfig(Box::new(ConfigSpec { annotations, data, templating: None }))
        };
        ClientRequest { what: format!("create secret or config {name}"), request, subject: Subject::Network }
    }

    fn remove_file(&mut self, store: &Store) -> Option<ClientRequest> {
        let secrets: Vec<_> = store.secrets().iter().collect();
        let configs: Vec<_> = store.configs().iter().collect();
        let request = if self.random.below(2) == 0 {
            ControlRequest::RemoveSecret(self.pick(&secrets)?.id.to_string())
        } else {
            ControlRequest::RemoveConfig(self.pick(&configs)?.id.to_string())
        };
        Some(ClientRequest { what: "remove a secret or config".to_owned(), request, subject: Subject::Network })
    }

    /// Picks up to two networks for a service, often none.
    fn networks(&mut self, store: &Store) -> Vec<NetworkAttachmentConfig> {
        let overlays = overlays(store);
        let count = [0, 0, 1, 1, 2][usize::try_from(self.random.below(5)).unwrap_or(0)];
        let mut chosen: BTreeMap<NetworkId, NetworkAttachmentConfig> = BTreeMap::new();
        for _ in 0..count {
            if let Some(network) = self.pick(&overlays) {
                let target = network.id.to_string();
                chosen.insert(network.id, NetworkAttachmentConfig { target, ..Default::default() });
            }
        }
        chosen.into_values().collect()
    }

    /// Picks the ports to publish: dynamically assigned ones, fixed ones that may conflict with other services, or
    /// none.
    fn endpoint(&mut self) -> Option<EndpointSpec> {
        let port = |published_port| PortConfig { target_port: 80, published_port, ..PortConfig::default() };
        let ports = match self.random.below(8) {
            0..=1 => vec![port(0)],
            2 => vec![port(8080)],
            3 => vec![port(8081), port(0)],
            4 => vec![PortConfig { publish_mode: PublishMode::Host, ..port(9000) }],
            _ => return None,
        };
        Some(EndpointSpec { ports, ..EndpointSpec::default() })
    }

    fn create_network(&mut self) -> ClientRequest {
        self.names += 1;
        let name = format!("n{}", self.names);
        let ipv6 = self.random.below(3) == 0;
        let attachable = self.random.below(2) == 0;
        let spec = NetworkSpec { annotations: Annotations::named(&name), ipv6, attachable, ..NetworkSpec::default() };
        let request = ControlRequest::CreateNetwork(Box::new(spec));
        ClientRequest { what: format!("create network {name} ipv6={ipv6}"), request, subject: Subject::Network }
    }

    fn remove_network(&mut self, store: &Store) -> Option<ClientRequest> {
        let network = self.pick(&overlays(store))?;
        let what = format!("remove network {}", network.spec.annotations.name);
        let request = ControlRequest::RemoveNetwork(network.id.to_string());
        Some(ClientRequest { what, request, subject: Subject::Network })
    }

    /// Attaches a standalone container on a random node to a network.
    fn attach(&mut self, store: &Store) -> Option<ClientRequest> {
        let network = self.pick(&overlays(store))?.id.to_string();
        let node = self.pick(&store.nodes().iter().collect::<Vec<_>>())?.id;
        let container_id = format!("{:0<64}", format!("{:016x}", self.random.next_u64()));
        let addresses = Vec::new();
        let what = format!("attach a container of node {node} to network {network}");
        let request = ControlRequest::AttachNetwork { node, network, container_id, addresses };
        Some(ClientRequest { what, request, subject: Subject::Network })
    }

    fn detach(&mut self, store: &Store) -> Option<ClientRequest> {
        let attached: Vec<&Arc<Task>> = store.tasks().iter().filter(|t| t.spec.attachment.is_some()).collect();
        let task = self.pick(&attached)?;
        let node = task.node_id?;
        let attachment = task.id;
        let what = format!("detach {attachment}");
        Some(ClientRequest {
            what,
            request: ControlRequest::DetachNetwork { node, attachment },
            subject: Subject::Network,
        })
    }

    /// Promotes or demotes a node, so that there are one to five managers.
    fn change_role(&mut self, store: &Store) -> Option<ClientRequest> {
        let node = self.pick(&store.nodes().iter().collect::<Vec<_>>())?;
        let managers = store.nodes().iter().filter(|n| n.spec.desired_role == NodeRole::Manager).count();
        let desired_role = match node.spec.desired_role {
            NodeRole::Manager if managers > 1 => NodeRole::Worker,
            NodeRole::Worker if managers < 5 => NodeRole::Manager,
            _ => return None,
        };
        let spec = NodeSpec { desired_role, ..node.spec.clone() };
        let name = node.id.to_string();
        let version = node.meta.version;
        let what = format!("set the role of node {name} to {desired_role:?}");
        Some(ClientRequest {
            what,
            request: ControlRequest::UpdateNode { node: name, version, spec },
            subject: Subject::Role,
        })
    }

    fn pick<'a, T>(&mut self, all: &[&'a Arc<T>]) -> Option<&'a Arc<T>> {
        let index = usize::try_from(self.random.below(all.len() as u64)).unwrap_or(0);
        all.get(index).copied()
    }

    fn update(&mut self, store: &Store) -> Option<ClientRequest> {
        let service = self.pick(&store.services().iter().collect::<Vec<_>>())?;
        let mut spec = self.revised(service);

        // Change one part of the spec at random.
        match self.random.below(5) {
            0 if spec.mode.is_job() => self.add_secret_and_config(store, Arc::make_mut(&mut spec.task)),
            0 => {
                let image = self.image();
                self.set_image(Arc::make_mut(&mut spec.task), image);
            }
            1 => Arc::make_mut(&mut spec.task).networks = self.networks(store),
            2 => spec.endpoint = self.endpoint(),
            3 => Arc::make_mut(&mut spec.task).force_update += 1,
            _ => {
                if let ServiceMode::Replicated { replicas } = &mut spec.mode {
                    *replicas = self.random.below(9);
                }
            }
        }
        Some(update(service, spec))
    }

    /// Returns the service's spec with the next revision number.
    fn revised(&mut self, service: &Service) -> ServiceSpec {
        let mut spec = service.spec.clone();
        self.revisions += 1;
        spec.annotations.labels.insert(REVISION.to_owned(), self.revisions.to_string());
        spec
    }

    /// Builds an update that changes only the revision label. `service` may be an outdated copy of the service.
    pub fn revise(&mut self, service: &Service) -> ClientRequest {
        let spec = self.revised(service);
        update(service, spec)
    }

    fn remove(&mut self, store: &Store) -> Option<ClientRequest> {
        let service = self.pick(&store.services().iter().collect::<Vec<_>>())?;
        Some(removal(service))
    }

    fn update_node(&mut self, store: &Store) -> Option<ClientRequest> {
        let node = self.pick(&store.nodes().iter().collect::<Vec<_>>())?;
        let wanted = match self.random.below(5) {
            0 => NodeAvailability::Drain,
            1 => NodeAvailability::Pause,
            _ => NodeAvailability::Active,
        };
        Some(availability(node, wanted))
    }

    pub fn on_request(&mut self, host: usize, request: RequestId, client_request: ClientRequest, now: Timestamp) {
        match client_request.subject {
            Subject::Remove(service) => {
                self.known.insert(service, KnownState::Unknown);
                self.history.on_request((host, request), service, RegisterOp::Put(REMOVED), now);
            }
            Subject::Update(service, from, to) => {
                self.history.on_request((host, request), service, RegisterOp::Swap(from, to), now);
            }
            Subject::Role => self.pending_role_changes += 1,
            _ => {}
        }
        self.waiting.insert((host, request), client_request.subject);
    }

    /// Drops the pending requests to a manager whose process has exited.
    pub fn manager_lost(&mut self, host: usize) {
        self.waiting.retain(|(at, _), _| *at != host);
        self.history.manager_lost(host);
    }

    /// Records that the cluster was restored to store version `version`. Changes after that version may be lost, even
    /// if they were acknowledged.
    pub fn lost_after(&mut self, version: Version) -> Result<(), HistoryError> {
        self.known.retain(|_, known| match known {
            KnownState::Exists { since, .. } | KnownState::Removed { since } => *since <= version,
            KnownState::Unknown => true,
        });
        self.history.reset()
    }

    /// Records a response and returns a line for the trace, if any. `version` is the responding manager's store
    /// version.
    pub fn on_response(
        &mut self,
        host: usize,
        request: RequestId,
        answer: Result<Answer, ControlError>,
        version: Version,
        now: Timestamp,
    ) -> Option<String> {
        // The request may not be in `waiting`, because reads and immediately rejected requests can be answered before
        // they are added. Ignoring those responses is harmless, because such requests don't change any state.
        let subject = self.waiting.remove(&(host, request))?;
        let outcome = match &answer {
            Ok(_) => WriteOutcome::Done,
            // The outcome is unknown, because the change may or may not have reached the Raft log.
            Err(error) if error.kind == ControlErrorKind::Unavailable => WriteOutcome::Unknown,
            Err(_) => WriteOutcome::Refused,
        };
        self.history.on_response((host, request), outcome, now);

        let response = match answer {
            Ok(Answer::Control(response)) => response,
            Ok(_) => return None,
            Err(error) => {
                // A rejected role change is no longer pending. The exception is an `Unavailable` error, because the
                // change may have reached the Raft log and could still take effect.
                if matches!(subject, Subject::Role) && outcome == WriteOutcome::Refused {
                    self.pending_role_changes -= 1;
                }
                return Some(format!("request rejected: {error}"));
            }
        };

        self.record_acknowledged(subject, response, version);
        None
    }

    /// Records a successful change, which every store must have from `version` on.
    fn record_acknowledged(&mut self, subject: Subject, response: ControlResponse, version: Version) {
        self.acknowledged += 1;
        match (subject, response) {
            (Subject::Create, ControlResponse::Created { id: ObjectId::Service(id), .. }) => {
                self.known.insert(id, KnownState::Exists { since: version, revision: 0 });
            }
            (Subject::Update(id, _, revision), _) => {
                if let Some(KnownState::Exists { since, revision: known }) = self.known.get_mut(&id) {
                    *since = version;
                    *known = revision.max(*known);
                }
            }
            (Subject::Role, _) => self.pending_role_changes -= 1,
            (Subject::Remove(id), _) => drop(self.known.insert(id, KnownState::Removed { since: version })),
            _ => {}
        }
    }

    /// Checks that no acknowledged change was lost. Each change must be present in every store that has reached the
    /// version at which the change was acknowledged.
    pub fn check_durability(&self, managers: &[(usize, &Manager)]) -> Result<(), DurabilityError> {
        for (host, manager) in managers {
            let store = manager.store();
            for (id, known) in &self.known {
                let service = store.services().get(*id);
                match known {
                    KnownState::Exists { since, revision } if store.version() >= *since => {
                        let Some(service) = service else {
                            return Err(DurabilityError::LostService { host: *host, id: *id });
                        };
                        let has = revision_of(&service.spec);
                        if has < *revision {
                            return Err(DurabilityError::LostUpdate { host: *host, id: *id, has, revision: *revision });
                        }
                    }
                    KnownState::Removed { since } if store.version() >= *since && service.is_some() => {
                        return Err(DurabilityError::LostRemoval { host: *host, id: *id });
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Checks that the leader has applied every acknowledged change. Called at the end of a run.
    pub fn check_reached(&self, leader: &Store) -> Result<(), DurabilityError> {
        let newest = self.known.values().filter_map(|known| match known {
            KnownState::Exists { since, .. } | KnownState::Removed { since } => Some(*since),
            KnownState::Unknown => None,
        });
        match newest.max() {
            Some(newest) if leader.version() < newest => {
                Err(DurabilityError::LeaderBehind { leader: leader.version(), newest })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the revision number of a spec, or 0 for the initial spec.
pub(crate) fn revision_of(spec: &ServiceSpec) -> u64 {
    spec.annotations.labels.get(REVISION).and_then(|revision| revision.parse().ok()).unwrap_or(0)
}

fn update(service: &Service, spec: ServiceSpec) -> ClientRequest {
    let old = revision_of(&service.spec);
    let new = revision_of(&spec);
    let name = &spec.annotations.name;
    let what = format!("update {name} r{old} to {:?} {} r{new}", spec.mode, spec.task.container.image);
    let subject = Subject::Update(service.id, old, new);
    let version = service.meta.version;
    let service = service.id.to_string();
    let request = ControlRequest::UpdateService { service, version, spec: Box::new(spec), rollback: false };
    ClientRequest { what, request, subject }
}

fn removal(service: &Service) -> ClientRequest {
    let what = format!("remove {}", service.spec.annotations.name);
    let request = ControlRequest::RemoveService(service.id.to_string());
    ClientRequest { what, request, subject: Subject::Remove(service.id) }
}

fn availability(node: &Node, wanted: NodeAvailability) -> ClientRequest {
    let spec = NodeSpec { availability: wanted, ..node.spec.clone() };
    let name = node.id.to_string();
    let version = node.meta.version;
    let what = format!("set node {name} to {wanted:?}");
    ClientRequest { what, request: ControlRequest::UpdateNode { node: name, version, spec }, subject: Subject::Node }
}

/// Returns whether a service's tasks always fail or are stuck in the pending state. They get stuck if a competing
/// request took the service's port or network first.
fn cannot_converge(store: &Store, service: &Service) -> bool {
    let is_stuck = store
        .service_tasks(service.id)
        .any(|task| task.status.state <= TaskState::Pending && !task.status.err.is_empty());
    is_stuck || !is_healthy(&service.spec.task.container.image)
}

fn file_target(name: &str) -> FileTarget {
    FileTarget { name: name.to_owned(), uid: "0".to_owned(), gid: "0".to_owned(), mode: 0o444 }
}

/// Returns whether tasks with this image run without failing.
fn is_healthy(image: &str) -> bool {
    [STEADY, SLOW, FINISHING].contains(&image)
}

pub(crate) fn service(name: &str, image: &str, mode: ServiceMode) -> ServiceSpec {
    let grace = Some(Duration::from_secs(2));
    let container = ContainerSpec { image: image.to_owned(), stop_grace_period: grace, ..ContainerSpec::default() };
    let restart = RestartPolicy { delay: Some(RESTART_DELAY), ..RestartPolicy::default() };
    ServiceSpec {
        annotations: Annotations::named(name),
        task: TaskSpec { container, restart: Some(restart), ..TaskSpec::default() }.into(),
        mode,
        update: None,
        rollback: None,
        endpoint: None,
    }
}

/// Returns the user-defined networks.
fn overlays(store: &Store) -> Vec<&Arc<Network>> {
    store.networks().iter().filter(|network| !network.spec.ingress && !network.is_predefined()).collect()
}

/// An acknowledged change that a store lacks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DurabilityError {
    #[error("host {host} lost service {id}, which was acknowledged")]
    LostService { host: usize, id: ServiceId },
    #[error("host {host} has revision {has} of service {id}, but revision {revision} was acknowledged")]
    LostUpdate { host: usize, id: ServiceId, has: u64, revision: u64 },
    #[error("host {host} has service {id}, although its removal was acknowledged")]
    LostRemoval { host: usize, id: ServiceId },
    #[error("the leader is at {leader:?}, but {newest:?} was acknowledged")]
    LeaderBehind { leader: Version, newest: Version },
}
