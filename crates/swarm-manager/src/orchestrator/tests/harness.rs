//! A test harness that runs the orchestrator's components against a store and fake nodes in virtual time.
//!
//! Proposals are applied immediately. A fake scheduler assigns each new task to the least loaded node, and a fake agent
//! drives it to its desired state. The image name selects the behaviour: `crash` fails right after starting, `bad` is
//! rejected, `done` completes, `slow` stays in `STARTING`, and anything else keeps running.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use crate::component::{Component, MAX_ACTIONS};
use crate::orchestrator::{ConstraintEnforcer, ServiceOrchestrator, TaskReaper};
use crate::store::{Proposal, Store, StoreAction};

pub struct World {
    pub store: Store,
    pub now: Timestamp,
    components: Vec<Box<dyn Component>>,
    /// For each component, the proposal that hasn't been applied yet. Proposals are only delayed if `lagging` is set.
    in_flight: Vec<Vec<StoreAction>>,
    /// Whether to delay some proposals at random instead of applying them immediately.
    pub lagging: bool,
    ids: IdSource,
    /// Whether tasks ignore requests to stop.
    pub ignore_stop: bool,
}

pub fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

impl World {
    /// Creates a swarm of `count` ready nodes named `n1`, `n2` and so on.
    pub fn with_nodes(count: usize) -> Self {
        let mut world = Self {
            store: Store::default(),
            now: Timestamp::from_secs(1_000_000),
            components: Vec::new(),
            in_flight: Vec::new(),
            lagging: false,
            ids: IdSource::from_seed(7),
            ignore_stop: false,
        };
        world.new_leader();

        let cluster = Cluster::new(world.ids.id());
        world.apply(vec![StoreAction::Create(Object::Cluster(Arc::new(cluster)))]);
        for number in 1..=count {
            world.join(&format!("n{number}"));
        }
        world
    }

    /// Simulates a leader change by starting fresh components from the store.
    pub fn new_leader(&mut self) {
        self.components = vec![
            Box::new(ServiceOrchestrator::new(IdSource::from_seed(self.ids.next_u64()))),
            Box::new(TaskReaper::new()),
            Box::new(ConstraintEnforcer::new()),
        ];
        for component in &mut self.components {
            component.start(self.now, &self.store);
        }
        // The old leader's in-flight proposals are lost.
        self.in_flight = vec![Vec::new(); self.components.len()];
    }

    /// Adjusts the clock by `offset_nanos`.
    pub fn set_clock(&mut self, offset_nanos: i64) {
        self.now = self.now.moved(offset_nanos);
        self.components.iter_mut().for_each(|component| component.clock_set(offset_nanos));
    }

    pub fn join(&mut self, name: &str) {
        let node = Node {
            description: Some(NodeDescription { hostname: name.to_owned(), ..NodeDescription::default() }),
            status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
            ..Node::new(self.ids.id(), NodeRole::Worker)
        };
        self.apply(vec![StoreAction::Create(Object::Node(Arc::new(node)))]);
    }

    pub fn node(&self, name: &str) -> Arc<Node> {
        self.store.nodes().iter().find(|node| node.display_name() == name).unwrap().clone()
    }

    pub fn edit_node(&mut self, name: &str, edit: impl FnOnce(&mut Node)) {
        let mut node = Node::clone(&self.node(name));
        edit(&mut node);
        self.apply(vec![StoreAction::Update(Object::Node(Arc::new(node)))]);
    }

    pub fn remove_node(&mut self, name: &str) {
        let id = self.node(name).id;
        self.apply(vec![StoreAction::Remove(ObjectId::Node(id))]);
    }

    pub fn set_state(&mut self, name: &str, state: NodeState) {
        self.edit_node(name, |node| node.status.state = state);
    }

    pub fn set_availability(&mut self, name: &str, availability: NodeAvailability) {
        self.edit_node(name, |node| node.spec.availability = availability);
    }

    /// Creates a replicated service that runs `image`, after applying `edit` to its spec.
    pub fn create(&mut self, name: &str, image: &str, replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) {
        let mut spec = ServiceSpec {
            annotations: Annotations::named(name),
            task: Arc::new(TaskSpec {
                container: ContainerSpec { image: image.to_owned(), ..ContainerSpec::default() },
                ..TaskSpec::default()
            }),
            mode: ServiceMode::Replicated { replicas },
            update: None,
            rollback: None,
            endpoint: None,
        };
        edit(&mut spec);

        let service = Service {
            id: self.ids.id(),
            meta: Meta::default(),
            job_status: spec.mode.is_job().then(JobStatus::default),
            spec,
            spec_version: Version(1),
            previous_spec: None,
            previous_spec_version: None,
            endpoint: None,
            update_status: None,
        };
        self.apply(vec![StoreAction::Create(Object::Service(Arc::new(service)))]);
    }

    pub fn service(&self, name: &str) -> Arc<Service> {
        self.store.services().by_name(name).unwrap().clone()
    }

    /// Updates a service as the control API would.
    pub fn update(&mut self, name: &str, edit: impl FnOnce(&mut ServiceSpec)) {
        let mut service = Service::clone(&self.service(name));
        service.previous_spec = Some(Box::new(service.spec.clone()));
        edit(&mut service.spec);
        service.spec_version = Version(service.spec_version.0 + 1);
        service.update_status = None;
        if let Some(job) = &mut service.job_status {
            job.iteration = Version(job.iteration.0 + 1);
        }
        self.apply(vec![StoreAction::Update(Object::Service(Arc::new(service)))]);
    }

    pub fn set_image(&mut self, name: &str, image: &str) {
        self.update(name, |spec| Arc::make_mut(&mut spec.task).container.image = image.to_owned());
    }

    pub fn scale(&mut self, name: &str, replicas: u64) {
        self.update(name, |spec| spec.mode = ServiceMode::Replicated { replicas });
    }

    pub fn remove_service(&mut self, name: &str) {
        let id = self.service(name).id;
        self.apply(vec![StoreAction::Remove(ObjectId::Service(id))]);
    }

    /// Terminates a service's running task. `position` is the task's slot number or, for a global service, the name of
    /// its node.
    pub fn end(&mut self, service: &str, position: &str, state: TaskState) {
        let task = self
            .tasks_of(service)
            .into_iter()
            .find(|task| task.status.state == TaskState::Running && self.position(task).starts_with(position))
            .unwrap();
        self.observe(&task, state);
    }

    fn observe(&mut self, task: &Task, state: TaskState) {
        let status = TaskStatus { timestamp: self.now, state, ..TaskStatus::default() };
        self.apply(vec![StoreAction::SetTaskStatus { id: task.id, status }]);
    }

    /// Applies actions and notifies the components. Unless `lagging` is set, asserts that the store rejects no action:
    /// proposals are then applied immediately, so components never act on stale state.
    pub fn apply(&mut self, actions: Vec<StoreAction>) {
        assert!(actions.len() <= MAX_ACTIONS || self.components.is_empty());
        let index = self.store.version().0 + 1;
        let proposal = Proposal { now: self.now, actions, ..Proposal::default_for_tests() };
        let applied = self.store.apply(index, proposal);
        assert!(self.lagging || applied.refused.is_empty(), "{:?}\n{}", applied.refused, self.show_all());
        for event in &applied.events {
            for component in &mut self.components {
                component.handle(self.now, event, &self.store);
            }
        }
    }

    /// Polls each component once and applies its proposal. Returns the number of actions.
    pub fn poll(&mut self) -> usize {
        let mut count = 0;
        for position in 0..self.components.len() {
            if self.in_flight[position].is_empty() {
                let actions = self.components[position].poll_actions(self.now, &self.store);
                assert!(actions.len() <= MAX_ACTIONS, "{} proposed too many actions", self.components[position].name());
                self.in_flight[position] = actions;
            }

            count += self.in_flight[position].len();
            let in_progress = self.lagging && self.ids.below(2) == 0;
            if !in_progress && !self.in_flight[position].is_empty() {
                let actions = std::mem::take(&mut self.in_flight[position]);
                self.apply(actions);
            }
        }
        count
    }

    /// Runs the components and nodes until nothing changes, without advancing time.
    pub fn settle(&mut self) -> &mut Self {
        for _ in 0..10_000 {
            if self.poll() + self.step_nodes() == 0 {
                return self;
            }
        }
        panic!("the swarm did not converge:\n{}", self.show_all());
    }

    /// Advances time, stopping at each deadline that a component requests.
    pub fn pass(&mut self, duration: Duration) -> &mut Self {
        let end = self.now.plus(duration);
        self.settle();
        loop {
            self.now = self.next_deadline().unwrap_or(end).clamp(self.now, end);
            for component in &mut self.components {
                component.tick(self.now, &self.store);
            }
            self.settle();
            if self.now >= end {
                return self;
            }

            assert!(
                self.next_deadline().is_none_or(|deadline| deadline > self.now),
                "a component requested a deadline that has already passed"
            );
        }
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        self.components.iter().filter_map(|component| component.poll_timeout()).min()
    }

    /// Stands in for the scheduler and the agents: moves each task one step forward. Returns the number of changes.
    fn step_nodes(&mut self) -> usize {
        let mut load = Vec::new();
        for node in self.store.nodes().iter() {
            if node.status.state == NodeState::Ready && node.spec.availability == NodeAvailability::Active {
                let active = self.store.node_tasks(node.id).filter(|task| task.desired_state < DesiredState::Shutdown);
                load.push((active.count(), node.id));
            }
        }

        let mut tasks: Vec<&Arc<Task>> = self.store.tasks().iter().collect();
        tasks.sort_by_key(|task| (task.service_id, task.slot));
        let mut actions = Vec::new();
        for task in tasks {
            if task.status.state >= TaskState::Assigned {
                actions.extend(self.advance_task(task));
            } else if task.desired_state < DesiredState::Shutdown {
                actions.extend(self.assign_task(task, &mut load));
            }
        }

        for chunk in actions.chunks(MAX_ACTIONS) {
            self.apply(chunk.to_vec());
        }
        actions.len()
    }

    /// Stands in for the scheduler. `load` holds the number of active tasks on each available node.
    fn assign_task(&self, task: &Task, load: &mut [(usize, NodeId)]) -> Option<StoreAction> {
        let node = match task.node_id {
            Some(node) => node,
            None => {
                load.sort_by_key(|(count, id)| (*count, self.name_of(*id)));
                let fits = |id| crate::outdated::matches_constraints(&task.spec, self.store.nodes().get(id).unwrap());
                let (count, id) = load.iter_mut().find(|(_, id)| fits(*id))?;
                *count += 1;
                *id
            }
        };

        let status = TaskStatus { timestamp: self.now, state: TaskState::Assigned, ..TaskStatus::default() };
        Some(StoreAction::AssignTask { id: task.id, read: task.meta.version, node, resources: Vec::new(), status })
    }

    /// Stands in for an agent. The image's name decides what becomes of the task.
    fn advance_task(&self, task: &Task) -> Option<StoreAction> {
        let node = self.store.nodes().get(task.node_id?)?;
        if node.status.state != NodeState::Ready || task.status.state.is_terminal() {
            return None;
        }

        let image = task.spec.container.image.as_str();
        let next = match task.desired_state {
            DesiredState::Shutdown | DesiredState::Remove if self.ignore_stop => task.status.state,
            DesiredState::Shutdown | DesiredState::Remove => TaskState::Shutdown,
            _ if image.starts_with("bad") => TaskState::Rejected,
            DesiredState::Ready => TaskState::Ready,
            _ if task.status.state == TaskState::Running && image.starts_with("crash") => TaskState::Failed,
            _ if task.status.state == TaskState::Running && image.starts_with("done") => TaskState::Complete,
            _ if image.starts_with("slow") => TaskState::Starting,
            _ => TaskState::Running,
        };
        if next <= task.status.state {
            return None;
        }

        let status = TaskStatus { timestamp: self.now, state: next, ..TaskStatus::default() };
        Some(StoreAction::SetTaskStatus { id: task.id, status })
    }

    fn name_of(&self, id: NodeId) -> String {
        self.store.nodes().get(id).map_or_else(|| "gone".to_owned(), |node| node.display_name())
    }

    pub fn tasks_of(&self, service: &str) -> Vec<Arc<Task>> {
        let mut tasks: Vec<&Arc<Task>> =
            self.store.tasks().iter().filter(|task| task.service_annotations.name == service).collect();
        crate::orchestrator::slot::sort_by_age(&mut tasks);
        tasks.into_iter().cloned().collect()
    }

    fn position(&self, task: &Task) -> String {
        let node = task.node_id.map_or_else(|| "-".to_owned(), |id| self.name_of(id));
        if task.slot == 0 { node } else { format!("{} {node}", task.slot) }
    }

    /// Formats each of a service's tasks as its slot, node, image, desired state and observed state. The tasks are
    /// sorted by slot or node, and then oldest first.
    pub fn show(&self, service: &str) -> Vec<String> {
        let mut lines: Vec<(u64, String, String)> = self
            .tasks_of(service)
            .iter()
            .map(|task| {
                let image = &task.spec.container.image;
                let desired = task.desired_state.as_str();
                let position = self.position(task);
                let key = if task.slot == 0 { position.clone() } else { String::new() };
                (task.slot, key, format!("{position} {image} {desired}/{}", task.status.state.as_str()))
            })
            .collect();
        lines.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        lines.into_iter().map(|(_, _, line)| line).collect()
    }

    /// Like `show`, but only for tasks that are meant to run.
    pub fn active(&self, service: &str) -> Vec<String> {
        let active = |line: &String| !line.contains(" shutdown/") && !line.contains(" remove/");
        self.show(service).into_iter().filter(active).collect()
    }

    pub fn running(&self, service: &str) -> usize {
        self.tasks_of(service).iter().filter(|task| task.status.state == TaskState::Running).count()
    }

    pub fn show_all(&self) -> String {
        self.store
            .services()
            .iter()
            .flat_map(|service| self.show(&service.spec.annotations.name))
            .collect::<Vec<_>>()
            .join("\n")
    }

    pub fn update_state(&self, service: &str) -> Option<UpdateState> {
        self.service(service).update_status.as_ref().map(|status| status.state)
    }
}

impl Proposal {
    fn default_for_tests() -> Self {
        Self { id: Default::default(), now: Timestamp::ZERO, atomic: false, actions: Vec::new() }
    }
}
