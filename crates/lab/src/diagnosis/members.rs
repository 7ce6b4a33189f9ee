//! Explains why a swarm has too few nodes or managers.

use super::{Finding, Machines, listed, mismatches};
use crate::Check;
use crate::humanize::amount;
use crate::object::service::texts;
use crate::object::snapshot::{Snapshot, text};

pub(super) fn explain(machines: &dyn Machines, snapshot: &Snapshot<'_>, check: &Check) -> Option<Finding> {
    let swarm = snapshot.swarm();
    mismatches(check, &swarm).find_map(|(property, _)| match property.key {
        "nodes" | "ready_nodes" | "active_nodes" | "workers" => in_other_swarms(machines, snapshot),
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

fn in_other_swarms(machines: &dyn Machines, snapshot: &Snapshot<'_>) -> Option<Finding> {
    let is_member = |id: &str| snapshot.all("/nodes").any(|node| text(node, "/ID") == id);
    let mut outsiders = machines.node_ids().into_iter().filter(|(_, id)| !is_member(id)).peekable();
    outsiders.peek()?;

    let names = listed(outsiders.map(|(name, _)| name));
    Some(Finding::Cause(format!(
        "These machines are in another swarm, or were removed from this one: {names}. Every `docker swarm init` creates a new \
         swarm, and a machine must leave its swarm before it can join another."
    )))
}
