//! Removes from a picture whatever would give away an unsolved exercise. This module does no I/O.
//!
//! A declared riddle counts as set up while its service exists, and a secret fault while it's in force. The learner's progress
//! would report that too late, after the answer had flashed by. A service loses all its details at once, because hiding only
//! its networks, say, would be a hint too.

use lab::{Lab, Progress, Step, StepKind, StepState};

use super::model::{Node, NodeState, Picture, Role, StoreKind};
use super::spec::{Clue, Layer, Riddle, Spec};
use lab_cluster::engine::FaultState;
use lab_cluster::host_command::{FaultAction, faults_of};

/// Withholds the answers to the lab's unsolved riddles.
pub fn withhold(picture: &mut Picture, spec: Option<&Spec>, lab: &Lab, progress: &Progress, broken: &FaultState) {
    let riddles = match spec {
        Some(spec) => &spec.riddles,
        None => &presumed_riddles(lab, progress),
    };
    for riddle in riddles {
        if let Some(exercise) = unsolved(lab, progress, &riddle.exercise) {
            hide_services(picture, riddle, &exercise.title);
        }
    }

    let is_secret = |step: &&Step| step.has_secret_start() && unsolved(lab, progress, &step.id).is_some();
    if let Some(exercise) = progress.current(lab).filter(is_secret) {
        let also = vec![Clue::Availability, Clue::Replicas, Clue::Volumes];
        hide_nodes(picture, lab);
        hide_services(
            picture,
            &Riddle { exercise: exercise.id.clone(), services: vec!["*".into()], also },
            &exercise.title,
        );
        picture.services.iter_mut().for_each(|service| (service.update, service.ports) = (None, Vec::new()));
        picture.nodes.iter_mut().for_each(|node| (node.role, node.id, node.labels) = (None, None, Vec::new()));
        picture.faults.clear();
        picture.riddles.push(exercise.title.clone());
    }

    // A secret fault is the riddle of the first exercise after the step that injects it.
    let is_intact = broken.nodes.is_empty() && broken.faults.is_empty();
    for step in lab.steps.iter().filter(|_| !is_intact) {
        let mut later_steps = lab.steps.iter().skip(step.number);
        let next = later_steps.find(|later| later.kind == StepKind::Exercise);
        let Some(exercise) = next.and_then(|exercise| unsolved(lab, progress, &exercise.id)) else { continue };

        for fault in faults_of(step).filter(|fault| fault.is_secretly_in(broken)) {
            picture.riddles.push(exercise.title.clone());
            picture.layers.retain(|layer| *layer != Layer::Requests);
            // A delay changes no node's state.
            if !matches!(fault, FaultAction::Delay { .. }) {
                hide_nodes(picture, lab);
            }
        }
    }
    picture.riddles.dedup();
}

/// Returns an exercise if the learner still has to solve it, for the first time or again, as in homework.
pub fn unsolved<'l>(lab: &'l Lab, progress: &Progress, id: &str) -> Option<&'l Step> {
    let is_prepared = progress.prepared_for.as_deref() == Some(id);
    lab.step(id)
        .filter(|step| is_prepared || matches!(progress.step(step).state, StepState::Open | StepState::PassedBy))
}

/// Without a `picture.toml`, the next exercise is presumed to be a riddle about every service if it has a starting state or a
/// `riddle` check, or if the lab was prepared for it.
fn presumed_riddles(lab: &Lab, progress: &Progress) -> Vec<Riddle> {
    let current = progress.current(lab).map_or(lab.steps.len(), |step| step.number - 1);
    let next = lab.steps.iter().skip(current).find(|step| step.kind == StepKind::Exercise);
    let is_riddle = |step: &&Step| {
        !step.given.is_empty()
            || step.checks.iter().any(|check| check.riddle)
            || progress.prepared_for.as_ref() == Some(&step.id)
    };

    let riddle = |step: &Step| Riddle { exercise: step.id.clone(), services: vec!["*".into()], also: Vec::new() };
    next.into_iter().filter(is_riddle).map(riddle).collect()
}

fn hide_services(picture: &mut Picture, riddle: &Riddle, title: &str) {
    let covers = |name: &str| riddle.services.iter().any(|pattern| matches(pattern, name));
    if !picture.services.iter().any(|service| covers(&service.name)) {
        return;
    }
    picture.riddles.push(title.to_owned());

    for service in picture.services.iter_mut().filter(|service| covers(&service.name)) {
        service.riddle = Some(title.to_owned());
        service.version = None;
        service.networks.clear();
        service.ports.iter_mut().for_each(|port| port.target = None);
        for task in &mut service.tasks {
            task.reason = None;
            task.version = None;
        }
        if riddle.also.contains(&Clue::Replicas) {
            service.desired = None;
            service.actual = None;
            service.tasks.clear();
        }
    }

    hide_stores(picture, riddle, covers);
    if riddle.also.contains(&Clue::Availability) {
        picture.nodes.iter_mut().for_each(|node| node.availability = None);
    }
}

/// Hides which stores the riddle's services use. `covers` returns whether a name is one of those services.
fn hide_stores(picture: &mut Picture, riddle: &Riddle, covers: impl Fn(&str) -> bool) {
    for store in &mut picture.stores {
        // Hide the holders that only the riddle's services use, and remove those services from the others.
        store.holders.retain(|holder| holder.users.is_empty() || holder.users.iter().any(|user| !covers(user)));
        for holder in &mut store.holders {
            holder.users.retain(|user| !covers(user));
        }
    }

    let hides_all_volumes = riddle.also.contains(&Clue::Volumes);
    picture.stores.retain(|store| {
        let is_hidden = store.kind == StoreKind::Volume && (hides_all_volumes || store.holders.is_empty());
        !is_hidden
    });
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// Hides everything that differs between a healthy node and a broken one, which includes where tasks run.
fn hide_nodes(picture: &mut Picture, lab: &Lab) {
    let has_leader = picture.quorum.take().is_some_and(|quorum| quorum.answers);
    picture.manager = lab.cluster.nodes().into_iter().next().unwrap_or_default();
    picture.stores.clear();

    for node in &mut picture.nodes {
        let role = node.role.filter(|_| has_leader).map(|role| if role == Role::Leader { Role::Manager } else { role });
        *node = Node { role, state: Some(NodeState::Hidden), ..std::mem::take(node) };
    }

    picture.services.retain(|service| service.desired.is_some());
    for service in &mut picture.services {
        // A global service's desired count drops when a node is down.
        service.desired = None;
        service.actual = None;
        service.tasks.clear();
        service.ports.retain(|port| port.nodes.is_empty());
    }
}
