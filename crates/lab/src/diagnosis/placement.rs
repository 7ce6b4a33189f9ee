//! Explains why a service's constraints leave it no node.

use serde_json::Value;

use super::Finding;
use crate::object::placement::Constraint;
use crate::object::service::texts;
use crate::object::snapshot::{Snapshot, hostname, name, pairs, text};

/// Names the constraints that no node meets, or the allowed nodes if none of them accepts tasks.
pub(super) fn impossible(snapshot: &Snapshot<'_>, service: &Value) -> Option<Finding> {
    let name = name(service);
    let nodes: Vec<&Value> = snapshot.all("/nodes").collect();
    let written = texts(service, "/Spec/TaskTemplate/Placement/Constraints");
    let constraints: Vec<Constraint<'_>> = written.filter_map(Constraint::parse).collect();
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
    Some(Finding::Clue(format!("The nodes that `{name}` may use accept no new tasks: {obstacles}.")))
}

fn what_nodes_have(nodes: &[&Value], key: &str) -> String {
    let values_at = |pointer: &str| listed(nodes.iter().map(|node| text(node, pointer).to_owned()));
    let labels_at = |pointer: &str| listed(nodes.iter().flat_map(|node| pairs(node, pointer)));

    match key.to_ascii_lowercase().as_str() {
        "node.role" => "The roles are `manager` and `worker`.".to_owned(),
        "node.hostname" => format!("The host names are {}.", values_at("/Description/Hostname")),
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

/// Lists the first few distinct values.
fn listed(values: impl Iterator<Item = String>) -> String {
    const MAX_LISTED: usize = 8;
    let distinct = crate::object::snapshot::distinct(values);
    let quoted: Vec<String> = distinct.iter().take(MAX_LISTED).map(|value| format!("`{value}`")).collect();
    if quoted.is_empty() { "none".to_owned() } else { quoted.join(", ") }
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
