//! Explains why a service's constraints leave it no node, or the wrong ones.

use serde_json::Value;

use super::{Finding, listed, mismatches};
use crate::object::placement::Constraint;
use crate::object::service::texts;
use crate::object::snapshot::{Responses, hostname, list, name, pairs, text};
use crate::object_kind::Property;
use crate::{Check, Predicate};

/// Names the constraints that no node meets, or the allowed nodes if none of them accepts tasks.
pub(super) fn impossible(snapshot: &Responses<'_>, service: &Value) -> Option<Finding> {
    let name = name(service);
    let nodes: Vec<&Value> = snapshot.all("/nodes").collect();
    let constraints = constraints_of(service);
    if nodes.is_empty() || constraints.is_empty() {
        return None;
    }

    if let Some(unmet) = constraints.iter().find(|constraint| !nodes.iter().any(|node| constraint.allows(node))) {
        let constraint = unmet.normalized();
        let facts = what_nodes_have(&nodes, unmet.key);
        return Some(Finding::Cause(format!("No node meets the constraint `{constraint}` of `{name}`. {facts}")));
    }

    let allowed: Vec<&Value> =
        nodes.into_iter().filter(|node| constraints.iter().all(|each| each.allows(node))).collect();
    if allowed.is_empty() {
        let all: Vec<String> = constraints.iter().map(|constraint| format!("`{}`", constraint.normalized())).collect();
        let all = all.join(" and ");
        return Some(Finding::Cause(format!(
            "A node must meet all constraints of `{name}` at once, and none meets {all}."
        )));
    }

    let obstacles: Option<Vec<String>> = allowed.into_iter().map(obstacle).collect();
    let obstacles = obstacles?.join(", and ");
    Some(Finding::Fact(format!("The nodes that `{name}` may use accept no new tasks: {obstacles}.")))
}

/// Explains why a service may run on other nodes than `check` asks, if it may run anywhere at all.
pub(super) fn mistaken(
    snapshot: &Responses<'_>,
    service: &Value,
    properties: &Value,
    check: &Check,
) -> Option<Finding> {
    let constraints = constraints_of(service);
    let is_placement = |(property, wanted): &(&Property, &Predicate)| match property.key {
        "allowed_nodes" | "allows_new_worker" | "allows_new_manager" => true,
        // The constraints are to blame only if a task on every allowed node wouldn't pass either.
        "nodes" => !constraints.is_empty() && !wanted.test(properties.get("allowed_nodes")),
        _ => false,
    };
    mismatches(check, properties).find(is_placement)?;
    texts(properties, "/allowed_nodes").next()?;

    let name = name(service);
    if constraints.is_empty() {
        return Some(unconstrained(service));
    }

    let nodes: Vec<&Value> = snapshot.all("/nodes").collect();
    if let Some(idle) = constraints.iter().find(|constraint| nodes.iter().all(|node| constraint.allows(node))) {
        let constraint = idle.normalized();
        let facts = what_nodes_have(&nodes, idle.key);
        return Some(Finding::Cause(format!("The constraint `{constraint}` of `{name}` rules out no node. {facts}")));
    }

    let written = listed(constraints.iter().map(Constraint::normalized));
    let allowed = listed(texts(properties, "/allowed_nodes").map(str::to_owned));
    let new_nodes = match (properties["allows_new_worker"] == true, properties["allows_new_manager"] == true) {
        (true, true) => ", and any node that joins later",
        (true, false) => ", and any worker that joins later",
        (false, true) => ", and any manager that joins later",
        (false, false) => "",
    };
    Some(Finding::Fact(format!("The constraints of `{name}` ({written}) allow only {allowed}{new_nodes}.")))
}

fn unconstrained(service: &Value) -> Finding {
    let name = name(service);
    let fact = format!("`{name}` has no constraint, so it may run on every node.");
    if list(service, "/Spec/TaskTemplate/Placement/Preferences").next().is_some() {
        return Finding::Cause(format!("{fact} A placement preference only spreads its tasks."));
    }

    let labels = ["/Spec/Labels", "/Spec/TaskTemplate/ContainerSpec/Labels"].map(|pointer| pairs(service, pointer));
    match labels.concat().iter().find(|label| !label.starts_with("com.docker.")) {
        Some(label) => Finding::Cause(format!("{fact} Its label `{label}` has no effect on where it runs.")),
        None => Finding::Fact(fact),
    }
}

fn constraints_of(service: &Value) -> Vec<Constraint<'_>> {
    texts(service, "/Spec/TaskTemplate/Placement/Constraints").filter_map(Constraint::parse).collect()
}

fn what_nodes_have(nodes: &[&Value], key: &str) -> String {
    let values_at = |pointer: &str| listed(nodes.iter().map(|node| text(node, pointer).to_owned()));
    let labels_at = |pointer: &str| listed(nodes.iter().flat_map(|node| pairs(node, pointer)));

    match key.to_ascii_lowercase().as_str() {
        "node.role" => "The roles are `manager` and `worker`.".to_owned(),
        "node.hostname" => format!("The host names are {}.", values_at("/Description/Hostname")),
        "node.labels.role" | "node.labels.hostname" => {
            "A node's role and name aren't labels. Their keys are `node.role` and `node.hostname`.".to_owned()
        }
        key if key.starts_with("node.labels.") => format!("Node labels in this swarm: {}.", labels_at("/Spec/Labels")),
        key if key.starts_with("engine.labels.") => {
            "That key refers to `daemon.json`. The labels from `docker node update` are `node.labels.NAME`.".to_owned()
        }
        "node.id" | "node.ip" | "node.platform.os" | "node.platform.arch" => {
            "`docker node inspect` shows what each node has.".to_owned()
        }
        _ => format!(
            "Docker has no key `{key}`. The usual ones are `node.labels.NAME`, `node.role` and `node.hostname`."
        ),
    }
}

fn obstacle(node: &Value) -> Option<String> {
    let state = match (text(node, "/Status/State"), text(node, "/Spec/Availability")) {
        ("down", _) => "down",
        (_, "drain") => "drained",
        (_, "pause") => "paused",
        _ => return None,
    };
    Some(format!("{} is {state}", hostname(node)))
}
