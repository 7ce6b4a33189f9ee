//! Finds published ports that would pass a check if they were written the other way round, or in the other mode.

use serde_json::Value;

use super::Finding;
use crate::object::service::texts;
use crate::{Check, Predicate};

pub(super) fn mixed_up(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    for (property, wanted) in check.expect.iter().flat_map(Predicate::properties) {
        let (other_key, other_mode) = match property.key {
            "ports" => ("host_ports", "in host mode, but the exercise asks for the routing mesh"),
            "host_ports" => ("ports", "through the routing mesh, but the exercise asks for `mode=host`"),
            _ => continue,
        };
        let mappings = &service[property.key];
        if wanted.test(Some(mappings)) {
            continue;
        }

        let swapped: Value = texts(mappings, "").filter_map(swap).collect();
        if let Some(mapping) = texts(mappings, "").next().filter(|_| wanted.test(Some(&swapped))) {
            return Some(Finding::Cause(format!(
                "`{name}` publishes `{mapping}`. The published port comes first, and the container's port second."
            )));
        }
        if let Some(mapping) = texts(&service[other_key], "").next().filter(|_| wanted.test(Some(&service[other_key])))
        {
            return Some(Finding::Cause(format!("`{name}` publishes `{mapping}` {other_mode}.")));
        }
    }
    None
}

fn swap(mapping: &str) -> Option<String> {
    let (ports, protocol) = mapping.split_at(mapping.find('/').unwrap_or(mapping.len()));
    let (published, target) = ports.split_once(':')?;
    Some(format!("{target}:{published}{protocol}"))
}
