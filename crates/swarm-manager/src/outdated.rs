//! Determines whether a task matches its service's current spec. The orchestrator replaces outdated tasks, and clients
//! list the up-to-date tasks to track an update's progress.

use std::sync::Arc;

use swarm_types::*;

use crate::constraint;
use crate::store::Store;

/// Returns whether a node satisfies a spec's placement constraints. Constraints are validated before they are stored.
/// If a constraint still fails to parse (because another version of swarmlab stored it), no node matches.
pub(crate) fn matches_constraints(spec: &TaskSpec, node: &Node) -> bool {
    let Some(placement) = &spec.placement else { return true };
    constraint::parse_all(&placement.constraints).is_ok_and(|all| constraint::all_match(&all, node))
}

/// Returns whether a task must be replaced to match its service's spec.
///
/// A new spec version alone doesn't require a replacement, because changing a service's labels or replica count doesn't
/// affect its tasks. A change to the placement settings doesn't require one either, as long as the task's node
/// satisfies the new constraints.
pub(crate) fn is_dirty(service: &Service, task: &Task, store: &Store) -> bool {
    if task.spec_version == service.spec_version {
        return false;
    }

    let ports_changed = task
        .endpoint
        .as_ref()
        .is_some_and(|endpoint| endpoint.spec != service.spec.endpoint.clone().unwrap_or_default());
    if ports_changed {
        return true;
    }

    let wanted = &service.spec.task;
    let actual = &task.spec;
    if Arc::ptr_eq(wanted, actual) || wanted == actual {
        return false;
    }
    if wanted.placement == actual.placement {
        return true;
    }

    // The task may stay if only the placement changed and its node still qualifies.
    let mut with_actual_placement = TaskSpec::clone(wanted);
    with_actual_placement.placement.clone_from(&actual.placement);
    let only_placement_changed = with_actual_placement == **actual;
    let node = task.node_id.and_then(|id| store.nodes().get(id));
    let may_stay = only_placement_changed && node.is_some_and(|node| matches_constraints(wanted, node));
    !may_stay
}
