//! The invariants that are checked at every step, and those that are checked once the faults have stopped.

use std::collections::{BTreeMap, BTreeSet};

use swarm_agent::RuntimeCommand;
use swarm_manager::manager::Manager;
use swarm_manager::store::{Event, Store};
use swarm_types::*;

use crate::addresses;
use crate::client::LAST;
use crate::digest::Digest;
use crate::runtime::{SLOW, STEADY};
use crate::world::World;
use crate::world::certificates;
use crate::world::views;

/// Checks every store change on every manager.
#[derive(Debug, Default)]
pub(crate) struct Checker {
    /// A digest of the changes applied at each Raft index, to compare across managers.
    digests: BTreeMap<u64, u64>,
}

impl Checker {
    pub fn applied(&mut self, host: usize, events: &[Event], store: &Store) -> Result<(), String> {
        let mut index = 0;
        let mut digest = Digest::default();
        for event in events {
            match event {
                Event::Updated { old: Object::Task(old), new: Object::Task(new) } => check_task_progress(old, new)?,
                Event::Removed(Object::Task(task))
                    if task.status.state == TaskState::Running
                        && task.desired_state < DesiredState::Shutdown
                        && task.service_id.is_some_and(|service| store.services().get(service).is_some()) =>
                {
                    return Err(format!("task {} was deleted while it should be running", task.id));
                }
                _ => {}
            }
            if !matches!(event, Event::Removed(_)) {
                index = index.max(event.object().meta().version.0);
            }
            digest.event(event);
        }
        if events.iter().any(addresses::concerns) {
            addresses::check(store).map_err(|reason| format!("on host {host}: {reason}"))?;
        }
        if index == 0 {
            return Ok(());
        }
        match self.digests.insert(index, digest.value()) {
            Some(known) if known != digest.value() => {
                Err(format!("host {host} applied different changes than another manager at index {index}"))
            }
            _ => Ok(()),
        }
    }

    /// Discards the recorded digests. Called when the cluster is restored to an earlier state.
    pub fn forget(&mut self) {
        self.digests.clear();
    }

    /// Checks that stores at the same version are identical.
    pub fn agree(&self, managers: &[(usize, &Manager)]) -> Result<(), String> {
        let mut by_version: BTreeMap<Version, (usize, &Store)> = BTreeMap::new();
        for (host, manager) in managers {
            let store = manager.store();
            match by_version.get(&store.version()) {
                None => drop(by_version.insert(store.version(), (*host, store))),
                Some((other, same)) if same.snapshot() != store.snapshot() => {
                    return Err(format!("the stores of hosts {other} and {host} differ at {:?}", store.version()));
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
pub(crate) fn check_assigned(host: usize, task: &Task) -> Result<(), String> {
    match task.node_id {
        Some(_) => Ok(()),
        None => Err(format!("host {host} was given task {}, which has no node", task.id)),
    }
}

fn check_task_progress(old: &Task, new: &Task) -> Result<(), String> {
    if new.status.state < old.status.state || new.desired_state < old.desired_state {
        return Err(format!(
            "task {} went back from {:?}/{:?} to {:?}/{:?}",
            new.id, old.status.state, old.desired_state, new.status.state, new.desired_state
        ));
    }
    if old.node_id.is_some() && new.node_id != old.node_id {
        return Err(format!("task {} moved from one node to another", new.id));
    }
    if new.status.state >= TaskState::Assigned && new.status.state <= TaskState::Running && new.node_id.is_none() {
        return Err(format!("task {} is {:?} without a node", new.id, new.status.state));
    }
    Ok(())
}

/// Checks that the swarm has converged to the desired state. The error describes what is missing.
pub(crate) fn converged(world: &World<'_>) -> Result<(), String> {
    converged_without(world, None)
}

/// Like [`converged`], but the node that is `away` must be marked as down and is otherwise ignored.
pub(crate) fn converged_without(world: &World<'_>, away: Option<NodeId>) -> Result<(), String> {
    let leader = world.leader().ok_or("there is no leader")?;
    let store = world.hosts[leader].manager.as_ref().map(Manager::store).ok_or("there is no leader")?;
    world.client.check_reached(store)?;
    let state = |node: &Node| if Some(node.id) == away { NodeState::Down } else { NodeState::Ready };
    if let Some(node) = store.nodes().iter().find(|node| node.status.state != state(node)) {
        return Err(format!("node {} is {:?}", node.id, node.status.state));
    }
    addresses::check(store)?;
    addresses::nodes_attached(store)?;
    check_roles(world, leader)?;
    certificates::converged(world, store.cluster().ok_or("there is no swarm")?, away)?;
    for (number, host) in world.hosts.iter().enumerate().filter(|(_, host)| Some(host.node) != away) {
        let node = store.nodes().get(host.node).ok_or_else(|| format!("host {number} is not in the swarm"))?;
        let newest = store.cluster().and_then(|c| c.network_keys.iter().map(|key| key.lamport_time).max());
        if Some(host.newest_key) != newest {
            return Err(format!("host {number} lacks the newest network keys"));
        }
        if host.attachments != node.attachments {
            return Err(format!("host {number} and the managers disagree on the node's addresses"));
        }
        if !node.attachments.keys().all(|network| host.networks.contains(network)) {
            return Err(format!("host {number} lacks a network that it is attached to"));
        }
        if let Some(network) = host.networks.iter().find(|network| store.networks().get(**network).is_none()) {
            return Err(format!("host {number} still has network {network}, which was removed"));
        }
    }
    for service in store.services().iter().filter(|service| service.spec.mode.is_job()) {
        // A job's completions can't be checked while a node is down.
        if away.is_none() {
            check_job_completions(store, service)?;
        }
    }
    for service in store.services().iter().filter(|service| !service.spec.mode.is_job()) {
        let name = &service.spec.annotations.name;
        let wanted: Vec<_> =
            store.service_tasks(service.id).filter(|t| t.desired_state <= DesiredState::Complete).collect();
        let slots: BTreeSet<_> = wanted.iter().map(|t| (t.slot, if t.slot == 0 { t.node_id } else { None })).collect();
        let expected = match service.spec.mode {
            ServiceMode::Replicated { replicas } => usize::try_from(replicas).unwrap_or(usize::MAX),
            _ => store.nodes().len() - usize::from(away.is_some()),
        };
        // If the service publishes host-mode ports, there may be too few nodes left to run all of its tasks.
        if away.is_some() && wants_host_ports(service) {
            continue;
        }
        if slots.len() != expected {
            return Err(format!("service {name} has {} of {expected} tasks", slots.len()));
        }
        for task in wanted.iter().filter(|task| well_behaved(task)) {
            if task.desired_state != DesiredState::Running || task.status.state != TaskState::Running {
                let (state, desired) = (task.status.state, task.desired_state);
                return Err(format!("task {} is {state:?}, should be {desired:?}: {}", task.name(), task.status.err));
            }
            let host = task.node_id.and_then(|node| world.host_of(node)).ok_or("a task has an unknown node")?;
            if !world.hosts[host].runtime.running().any(|id| id == task.id) {
                return Err(format!(
                    "task {} is reported as running on host {host}, but has no running container",
                    task.name()
                ));
            }
        }
    }
    Ok(())
}

/// Checks that a job has the expected number of completions.
fn check_job_completions(store: &Store, service: &Service) -> Result<(), String> {
    let iteration = service.job_status.unwrap_or_default().iteration;
    let completed = store
        .service_tasks(service.id)
        .filter(|task| task.job_iteration.unwrap_or_default() == iteration && task.status.state == TaskState::Complete);
    let is_global = matches!(service.spec.mode, ServiceMode::GlobalJob);
    let slots: BTreeSet<_> =
        completed.map(|task| if is_global { (0, task.node_id) } else { (task.slot, None) }).collect();
    let there = |slot: &&(u64, Option<NodeId>)| slot.1.is_none_or(|node| store.nodes().get(node).is_some());
    let (have, expected) = match service.spec.mode {
        ServiceMode::ReplicatedJob { total_completions, .. } => {
            (slots.len(), usize::try_from(total_completions).unwrap_or(usize::MAX))
        }
        _ => (slots.iter().filter(there).count(), store.nodes().len()),
    };
    if have != expected {
        return Err(format!("job {} has {have} of {expected} completions", service.spec.annotations.name));
    }
    Ok(())
}

/// Checks that a container is prepared with exactly the secrets and configs referenced by its task.
pub(crate) fn check_secrets_and_configs(command: &RuntimeCommand) -> Result<(), String> {
    let RuntimeCommand::Prepare { task, secrets, configs, .. } = command else { return Ok(()) };
    let container = &task.spec.container;
    let named: Vec<_> =
        container.secrets.iter().map(|reference| (reference.secret_id, &reference.secret_name)).collect();
    let given: Vec<_> = secrets.iter().map(|secret| (secret.id, &secret.spec.annotations.name)).collect();
    let values = secrets.iter().all(|secret| secret.spec.data.0 == secret.spec.annotations.name.as_bytes());
    let named_configs: Vec<_> =
        container.configs.iter().map(|reference| (reference.config_id, &reference.config_name)).collect();
    let given_configs: Vec<_> = configs.iter().map(|config| (config.id, &config.spec.annotations.name)).collect();
    if named != given || named_configs != given_configs || !values {
        return Err(format!(
            "task {} references {named:?} and {named_configs:?}, but received {given:?} and {given_configs:?}",
            task.id
        ));
    }
    Ok(())
}

/// Checks that every node has its desired role in the store, on the host and in the Raft group.
fn check_roles(world: &World<'_>, leader: usize) -> Result<(), String> {
    let Some(manager) = &world.hosts[leader].manager else { return Err("there is no leader".to_owned()) };
    for (number, host) in world.hosts.iter().enumerate() {
        let node =
            manager.store().nodes().get(host.node).ok_or_else(|| format!("host {number} is not in the swarm"))?;
        let member = manager.members().values().any(|member| member.node_id == host.node);
        let wanted = node.spec.desired_role == NodeRole::Manager;
        let is = [node.role == NodeRole::Manager, host.role == NodeRole::Manager, host.is_manager(), member];
        if is != [wanted; 4] {
            return Err(format!(
                "host {number} should be a {:?}, but its manager flags (store, certificate, disk, Raft) are {is:?}",
                node.spec.desired_role
            ));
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
pub(crate) fn at_rest(world: &World<'_>) -> Result<(), String> {
    let leader = world.leader().ok_or("there is no leader")?;
    let store = world.hosts[leader].manager.as_ref().map(Manager::store).ok_or("there is no leader")?;
    for (number, host) in world.hosts.iter().enumerate() {
        for id in host.runtime.running() {
            let task = store
                .tasks()
                .get(id)
                .ok_or_else(|| format!("host {number} runs task {id}, which is not in the store"))?;
            if task.node_id != Some(host.node) {
                return Err(format!("host {number} runs task {id}, which is assigned to another node"));
            }
        }
    }
    let last = store.services().by_name(LAST).ok_or("the last service is gone")?;
    let mut counts: BTreeMap<NodeId, usize> = store.nodes().iter().map(|node| (node.id, 0)).collect();
    for task in store.service_tasks(last.id).filter(|task| task.desired_state == DesiredState::Running) {
        if let Some(count) = task.node_id.and_then(|node| counts.get_mut(&node)) {
            *count += 1;
        }
    }
    let (least, most) = (counts.values().min().copied().unwrap_or(0), counts.values().max().copied().unwrap_or(0));
    if most - least > 1 {
        return Err(format!("service {LAST} is spread unevenly: {counts:?}"));
    }
    views::at_rest(world, store)
}
