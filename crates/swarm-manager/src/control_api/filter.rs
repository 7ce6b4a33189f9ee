//! Filters for list requests.
//!
//! An object must match every filter. If a filter has several values, the object only needs to match one of them. Label
//! filters are the exception: the object must have all of the labels.

use swarm_types::*;

use super::{ControlError, ControlErrorKind, NodeFilters, ObjectFilters, ServiceFilters, TaskFilters, lookup};
use crate::outdated::is_dirty;
use crate::store::Store;

pub(super) fn matches_nodes(filters: &NodeFilters, node: &Node) -> bool {
    let description = node.description.as_ref();
    let none = Labels::new();
    any_prefix(&filters.ids, &node.id.to_string())
        && any_prefix(&filters.names, description.map_or("", |d| &d.hostname))
        && all_labels(&filters.engine_labels, description.map_or(&none, |d| &d.engine_labels))
        && all_labels(&filters.node_labels, &node.spec.annotations.labels)
        && (filters.roles.is_empty() || filters.roles.contains(&node.role))
        && (filters.memberships.is_empty() || filters.memberships.contains(&node.spec.membership))
}

pub(super) fn matches_services(filters: &ServiceFilters, service: &Service) -> bool {
    let annotations = &service.spec.annotations;
    let runtime = match service.spec.task.runtime.as_str() {
        "" => "container",
        runtime => runtime,
    };
    any_prefix(&filters.ids, &service.id.to_string())
        && any_prefix(&filters.names, &annotations.name)
        && all_labels(&filters.labels, &annotations.labels)
        && any_equal(&filters.modes, mode_name(&service.spec.mode))
        && any_equal(&filters.runtimes, runtime)
}

fn mode_name(mode: &ServiceMode) -> &'static str {
    match mode {
        ServiceMode::Replicated { .. } => "replicated",
        ServiceMode::Global => "global",
        ServiceMode::ReplicatedJob { .. } => "replicated-job",
        ServiceMode::GlobalJob => "global-job",
    }
}

pub(super) fn matches_objects(filters: &ObjectFilters, id: &str, annotations: &Annotations) -> bool {
    any_prefix(&filters.ids, id)
        && any_prefix(&filters.names, &annotations.name)
        && all_labels(&filters.labels, &annotations.labels)
}

/// Returns the matching tasks, sorted by ID. Fails if a service or node in the filters doesn't exist.
pub(super) fn tasks(filters: &TaskFilters, store: &Store) -> Result<Vec<Object>, ControlError> {
    let services: Vec<ServiceId> =
        filters.services.iter().map(|text| lookup::service(store, text).map(|s| s.id)).collect::<Result<_, _>>()?;
    let nodes: Vec<NodeId> =
        filters.nodes.iter().map(|text| lookup::node(store, text).map(|n| n.id)).collect::<Result<_, _>>()?;

    for state in &filters.desired_states {
        if !TaskState::ALL.iter().any(|known| known.as_str().eq_ignore_ascii_case(state)) {
            let shown: String = state.chars().take(64).collect();
            return Err(ControlError::new(
                ControlErrorKind::InvalidArgument,
                format!("invalid desired-state filter: '{shown}'"),
            ));
        }
    }

    let tasks = store
        .tasks()
        .iter()
        // Docker doesn't list the network attachment tasks of standalone containers.
        .filter(|task| task.spec.attachment.is_none())
        .filter(|task| any_id(&services, task.service_id) && any_id(&nodes, task.node_id))
        .filter(|task| matches_task(filters, task, store));
    Ok(tasks.cloned().map(Object::Task).collect())
}

/// Applies all filters except those for services and nodes, whose names need resolving first.
fn matches_task(filters: &TaskFilters, task: &Task, store: &Store) -> bool {
    let states = &filters.desired_states;
    any_prefix(&filters.ids, &task.id.to_string())
        && (filters.names.is_empty() || any_prefix(&filters.names, &task.name()))
        && all_labels(&filters.labels, &task.service_annotations.labels)
        && (states.is_empty() || states.iter().any(|state| state.eq_ignore_ascii_case(task.desired_state.as_str())))
        && (!filters.up_to_date || is_up_to_date(task, store))
}

fn is_up_to_date(task: &Task, store: &Store) -> bool {
    let service = task.service_id.and_then(|service| store.services().get(service));
    service.is_some_and(|service| !is_dirty(service, task, store))
}

fn any_id<T: PartialEq>(wanted: &[T], actual: Option<T>) -> bool {
    wanted.is_empty() || actual.is_some_and(|id| wanted.contains(&id))
}

fn any_prefix(wanted: &[String], actual: &str) -> bool {
    wanted.is_empty() || wanted.iter().any(|prefix| actual.starts_with(prefix.as_str()))
}

fn any_equal(wanted: &[String], actual: &str) -> bool {
    wanted.is_empty() || wanted.iter().any(|text| text == actual)
}

fn all_labels(wanted: &[String], actual: &Labels) -> bool {
    wanted.iter().all(|label| match label.split_once('=') {
        None | Some((_, "")) => actual.contains_key(label.trim_end_matches('=')),
        Some((key, value)) => actual.get(key).is_some_and(|actual| actual == value),
    })
}
