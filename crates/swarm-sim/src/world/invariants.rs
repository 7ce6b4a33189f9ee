//! The invariants that are checked at every step, and those that are checked once the faults have stopped.

use std::collections::{BTreeMap, BTreeSet};

use swarm_agent::RuntimeCommand;
use swarm_manager::manager::Manager;
use swarm_manager::store::{Event, Store};
use swarm_types::*;

use crate::addresses;
use crate::client::LAST;
use crate::digest::Digest;
use crate::host::Host;
use crate::runtime::{SLOW, STEADY};
use crate::world::World;
use crate::world::certificates;
use crate::world::error::InvariantError;
use crate::world::views;

/// Checks every store change on every manager.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// A digest of the changes applied at each Raft index, to compare across managers.
    digests: BTreeMap<u64, u64>,
}

impl Checker {
    /// Checks the events of one Raft entry that a manager applied, and that all managers get the same events for it.
    pub fn applied(&mut self, host: usize, events: &[Event], store: &Store) -> Result<(), InvariantError> {
        for event in events {
            match event {
                Event::Updated { old: Object::Task(old), new: Object::Task(new) } => check_task_progress(old, new)?,
                Event::Removed(Object::Task(task)) if must_keep_running(task, store) => {
                    return Err(InvariantError::RunningTaskDeleted { task: task.id });
                }
                _ => {}
            }
        }

        if events.iter().any(addresses::concerns) {
            addresses::check(store).map_err(|cause| InvariantError::OnHost { host, source: Box::new(cause.into()) })?;
        }

        self.check_same_events(host, events)
    }

    /// Checks that the managers that applied this Raft entry earlier got the same events.
    fn check_same_events(&mut self, host: usize, events: &[Event]) -> Result<(), InvariantError> {
        let mut index = 0;
        let mut digest = Digest::default();
        for event in events {
            if !matches!(event, Event::Removed(_)) {
                index = index.max(event.object().meta().version.0);
            }
            digest.event(event);
        }

        // The Raft index is the version of the written objects, so it's unknown if the entry only removed objects.
        if index == 0 {
            return Ok(());
        }
        match self.digests.insert(index, digest.value()) {
            Some(known) if known != digest.value() => Err(InvariantError::ChangesDiffer { host, index }),
            _ => Ok(()),
        }
    }

    /// Discards the recorded digests. Called when the cluster is restored to an earlier state.
    pub fn forget(&mut self) {
        self.digests.clear();
    }

    /// Checks that stores at the same version are identical.
    pub fn agree(&self, managers: &[(usize, &Manager)]) -> Result<(), InvariantError> {
        let mut by_version: BTreeMap<Version, (usize, &Store)> = BTreeMap::new();
        for (host, manager) in managers {
            let store = manager.store();
            match by_version.get(&store.version()) {
                None => drop(by_version.insert(store.version(), (*host, store))),
                Some((other, same)) if same.snapshot() != store.snapshot() => {
                    return Err(InvariantError::StoresDiffer { host: *host, other: *other, version: store.version() });
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Returns a digest of all applied changes.
    pub fn digest(&self) -> u64 {
        let mut digest = Digest::default();
        for (index, of_index) in &self.digests {
            digest.add(*index);
            digest.add(*of_index);
        }
        digest.value()
    }
}

/// Checks that a task is assigned to a node. Called when an agent writes the task to disk.
pub(crate) fn check_assigned(host: usize, task: &Task) -> Result<(), InvariantError> {
    match task.node_id {
        Some(_) => Ok(()),
        None => Err(InvariantError::UnassignedTaskSent { host, task: task.id }),
    }
}

fn check_task_progress(old: &Task, new: &Task) -> Result<(), InvariantError> {
    if new.status.state < old.status.state || new.desired_state < old.desired_state {
        return Err(InvariantError::TaskWentBack {
            task: new.id,
            old_state: old.status.state,
            old_desired: old.desired_state,
            state: new.status.state,
            desired: new.desired_state,
        });
    }
    if old.node_id.is_some() && new.node_id != old.node_id {
        return Err(InvariantError::TaskMoved { task: new.id });
    }
    if new.status.state >= TaskState::Assigned && new.status.state <= TaskState::Running && new.node_id.is_none() {
        return Err(InvariantError::TaskWithoutNode { task: new.id, state: new.status.state });
    }
    Ok(())
}

/// Checks that the swarm has converged to the desired state. The error describes what is missing.
pub(crate) fn converged(world: &World<'_>) -> Result<(), InvariantError> {
    converged_without(world, None)
}

/// Like [`converged`], but the node that is `away` must be marked as down and is otherwise ignored.
pub(crate) fn converged_without(world: &World<'_>, away: Option<NodeId>) -> Result<(), InvariantError> {
    let leader = world.leader().ok_or(InvariantError::NoLeader)?;
    let store = world.hosts[leader].store().ok_or(InvariantError::NoLeader)?;
    world.client.check_reached(store)?;

    for node in store.nodes().iter() {
        let expected = if Some(node.id) == away { NodeState::Down } else { NodeState::Ready };
        if node.status.state != expected {
            return Err(InvariantError::WrongNodeState { node: node.id, state: node.status.state });
        }
    }

    addresses::check(store)?;
    addresses::nodes_attached(store)?;
    check_roles(world, leader)?;
    certificates::converged(world, store.cluster().ok_or(InvariantError::NoSwarm)?, away)?;
    for (number, host) in world.hosts.iter().enumerate().filter(|(_, host)| Some(host.node) != away) {
        check_host_networks(store, number, host)?;
    }

    // A job's completions can't be checked while a node is down.
    if away.is_none() {
        for service in store.services().iter().filter(|service| service.spec.mode.is_job()) {
            check_job_completions(store, service)?;
        }
    }

    let live_nodes = store.nodes().len() - usize::from(away.is_some());
    for service in store.services().iter().filter(|service| !service.spec.mode.is_job()) {
        // If the service publishes host-mode ports, there may be too few nodes left to run all of its tasks.
        if away.is_none() || !wants_host_ports(service) {
            check_service_runs(world, store, service, live_nodes)?;
        }
    }
    Ok(())
}

/// Checks that a host has the network keys, addresses and networks that the store lists for it.
fn check_host_networks(store: &Store, number: usize, host: &Host) -> Result<(), InvariantError> {
    let node = store.nodes().get(host.node).ok_or(InvariantError::NotInSwarm { host: number })?;
    let newest = store.cluster().and_then(|c| c.network_keys.iter().map(|key| key.lamport_time).max());
    if Some(host.newest_key) != newest {
        return Err(InvariantError::StaleKeys { host: number });
    }
    if host.attachments != node.attachments {
        return Err(InvariantError::AddressesDiffer { host: number });
    }
    if !node.attachments.keys().all(|network| host.networks.contains(network)) {
        return Err(InvariantError::MissingNetwork { host: number });
    }

    if let Some(network) = host.networks.iter().find(|network| store.networks().get(**network).is_none()) {
        return Err(InvariantError::LeftoverNetwork { host: number, network: *network });
    }
    Ok(())
}

/// Checks that each of a service's slots has a task, and that the tasks with healthy images really run.
fn check_service_runs(
    world: &World<'_>,
    store: &Store,
    service: &Service,
    live_nodes: usize,
) -> Result<(), InvariantError> {
    let name = &service.spec.annotations.name;
    let wanted: Vec<_> =
        store.service_tasks(service.id).filter(|t| t.desired_state <= DesiredState::Complete).collect();

    // A global service's tasks all have slot 0 and differ by node.
    let mut slots = BTreeSet::new();
    for task in &wanted {
        let global_node = if task.slot == 0 { task.node_id } else { None };
        slots.insert((task.slot, global_node));
    }
    let expected = match service.spec.mode {
        ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
        _ => live_nodes,
    };
    if slots.len() != expected {
        return Err(InvariantError::WrongTaskCount { name: name.clone(), have: slots.len(), expected });
    }

    for task in wanted.iter().filter(|task| well_behaved(task)) {
        check_task_runs(world, task)?;
    }
    Ok(())
}

/// Checks that a task is running, both in the store and on its host.
fn check_task_runs(world: &World<'_>, task: &Task) -> Result<(), InvariantError> {
    if task.desired_state != DesiredState::Running || task.status.state != TaskState::Running {
        let state = task.status.state;
        let desired = task.desired_state;
        return Err(InvariantError::TaskNotRunning { task: task.name(), state, desired, err: task.status.err.clone() });
    }

    let host = task.node_id.and_then(|node| world.host_of(node)).ok_or(InvariantError::TaskOnUnknownNode)?;
    if !world.hosts[host].runtime.running().any(|id| id == task.id) {
        return Err(InvariantError::NoContainer { task: task.name(), host });
    }
    Ok(())
}

/// Returns whether a task is running, hasn't been told to stop, and belongs to a service that still exists.
fn must_keep_running(task: &Task, store: &Store) -> bool {
    task.status.state == TaskState::Running
        && task.desired_state < DesiredState::Shutdown
        && task.service_id.is_some_and(|service| store.services().get(service).is_some())
}

/// Checks that a job has the expected number of completions.
fn check_job_completions(store: &Store, service: &Service) -> Result<(), InvariantError> {
    let iteration = service.job_status.unwrap_or_default().iteration;
    let completed = store
        .service_tasks(service.id)
        .filter(|task| task.job_iteration.unwrap_or_default() == iteration && task.status.state == TaskState::Complete);

    let (have, expected) = if let ServiceMode::ReplicatedJob { total_completions, .. } = service.spec.mode {
        let slots: BTreeSet<u64> = completed.map(|task| task.slot).collect();
        (slots.len(), usize::try_from(total_completions).unwrap_or(usize::MAX))
    } else {
        // A global job's completions on removed nodes don't count.
        let mut nodes: BTreeSet<Option<NodeId>> = completed.map(|task| task.node_id).collect();
        nodes.retain(|node| node.is_none_or(|node| store.nodes().get(node).is_some()));
        (nodes.len(), store.nodes().len())
    };

    if have != expected {
        return Err(InvariantError::WrongCompletionCount {
            name: service.spec.annotations.name.clone(),
            have,
            expected,
        });
    }
    Ok(())
}

/// Checks that a container is prepared with exactly the secrets and configs referenced by its task.
pub(crate) fn check_secrets_and_configs(command: &RuntimeCommand) -> Result<(), InvariantError> {
    let RuntimeCommand::Prepare { task, secrets, configs, .. } = command else { return Ok(()) };
    let container = &task.spec.container;
    let named_secrets: Vec<_> =
        container.secrets.iter().map(|reference| (reference.secret_id, &reference.secret_name)).collect();
    let given_secrets: Vec<_> = secrets.iter().map(|secret| (secret.id, &secret.spec.annotations.name)).collect();
    // The simulated client uses a secret's name as its value.
    let values_match = secrets.iter().all(|secret| secret.spec.data.0 == secret.spec.annotations.name.as_bytes());

    let named_configs: Vec<_> =
        container.configs.iter().map(|reference| (reference.config_id, &reference.config_name)).collect();
    let given_configs: Vec<_> = configs.iter().map(|config| (config.id, &config.spec.annotations.name)).collect();

    if named_secrets != given_secrets || named_configs != given_configs || !values_match {
        let referenced = format!("{named_secrets:?} and {named_configs:?}");
        let received = format!("{given_secrets:?} and {given_configs:?}");
        return Err(InvariantError::WrongSecretsOrConfigs { task: task.id, referenced, received });
    }
    Ok(())
}

/// Checks that every node has its desired role in the store, on the host and in the Raft group.
fn check_roles(world: &World<'_>, leader: usize) -> Result<(), InvariantError> {
    let Some(manager) = &world.hosts[leader].manager else { return Err(InvariantError::NoLeader) };
    for (number, host) in world.hosts.iter().enumerate() {
        let node = manager.store().nodes().get(host.node).ok_or(InvariantError::NotInSwarm { host: number })?;
        let member = manager.members().values().any(|member| member.node_id == host.node);
        let wanted = node.spec.desired_role == NodeRole::Manager;
        let flags = [node.role == NodeRole::Manager, host.role == NodeRole::Manager, host.is_manager(), member];
        if flags != [wanted; 4] {
            return Err(InvariantError::WrongRole { host: number, role: node.spec.desired_role, flags });
        }
    }
    Ok(())
}

fn wants_host_ports(service: &Service) -> bool {
    let mut ports = service.spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.any(|port| port.publish_mode == PublishMode::Host)
}

fn well_behaved(task: &Task) -> bool {
    let image = task.spec.container.image.as_str();
    image == STEADY || image == SLOW
}

/// Checks the invariants of a converged swarm.
pub(crate) fn at_rest(world: &World<'_>) -> Result<(), InvariantError> {
    let store = world.leader_store().ok_or(InvariantError::NoLeader)?;

    for (number, host) in world.hosts.iter().enumerate() {
        for id in host.runtime.running() {
            let task = store.tasks().get(id).ok_or(InvariantError::RunsUnknownTask { host: number, id })?;
            if task.node_id != Some(host.node) {
                return Err(InvariantError::RunsForeignTask { host: number, id });
            }
        }
    }

    // The last service was created without faults, so its tasks must be spread evenly.
    let last = store.services().by_name(LAST).ok_or(InvariantError::LastServiceGone)?;
    let mut counts: BTreeMap<NodeId, usize> = store.nodes().iter().map(|node| (node.id, 0)).collect();
    for task in store.service_tasks(last.id).filter(|task| task.desired_state == DesiredState::Running) {
        if let Some(count) = task.node_id.and_then(|node| counts.get_mut(&node)) {
            *count += 1;
        }
    }
    let least = counts.values().min().copied().unwrap_or(0);
    let most = counts.values().max().copied().unwrap_or(0);
    if most - least > 1 {
        return Err(InvariantError::UnevenSpread { counts });
    }

    Ok(views::at_rest(world, store)?)
}
