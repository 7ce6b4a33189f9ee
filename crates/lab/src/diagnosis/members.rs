//! Explains why a swarm has too few nodes or managers.

use super::{Finding, Machines, listed, mismatches};
use crate::Check;
use crate::humanize::amount;
use crate::object::service::texts;
use crate::object::snapshot::{Responses, text};

pub(super) fn explain(machines: &dyn Machines, snapshot: &Responses<'_>, check: &Check) -> Option<Finding> {
    let swarm = snapshot.swarm();
    mismatches(check, &swarm).find_map(|(property, _)| match property.key {
        "nodes" | "ready_nodes" | "active_nodes" | "workers" => outsiders(machines, snapshot),
        "fault_tolerance" if swarm["managers"] == swarm["reachable_managers"] => {
            let count = amount(texts(&swarm, "/managers").count(), "manager");
            let names = listed(texts(&swarm, "/managers").map(str::to_owned));
            Some(Finding::Cause(format!(
                "The swarm has {count} ({names}). More than half of its managers must be up, so it can lose {}.",
                swarm["fault_tolerance"]
            )))
        }
        _ => None,
    })
}

fn outsiders(machines: &dyn Machines, snapshot: &Responses<'_>) -> Option<Finding> {
    let is_member = |id: &str| snapshot.all("/nodes").any(|node| text(node, "/ID") == id);
    let outsiders = machines.node_ids().into_iter().filter(|(_, id)| !id.as_deref().is_some_and(is_member));
    let (elsewhere, standalone): (Vec<_>, Vec<_>) = outsiders.partition(|(_, id)| id.is_some());
    let names = |machines: Vec<(String, _)>| listed(machines.into_iter().map(|(name, _)| name));

    if !elsewhere.is_empty() {
        return Some(Finding::Cause(format!(
            "These machines are in another swarm, or were removed from this one: {}. Every `docker swarm init` creates a new \
             swarm, and a machine must leave its swarm before it can join another.",
            names(elsewhere)
        )));
    }
    // An exercise may want some machines to stay outside.
    (!standalone.is_empty()).then(|| Finding::Clue(format!("These machines are in no swarm: {}.", names(standalone))))
}
