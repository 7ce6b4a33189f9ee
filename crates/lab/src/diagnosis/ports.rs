//! Finds published ports that would pass a check if they were written the other way round, or in the other mode.

use serde_json::Value;

use super::{Finding, mismatches};
use crate::Check;
use crate::object::service::{running, texts};
use crate::object::snapshot::{Responses, hostname, list, name};

pub(super) fn mixed_up(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    for (property, wanted) in mismatches(check, service) {
        let (other_key, other_mode) = match property.key {
            "ports" => ("host_ports", "in host mode, but the exercise asks for the routing mesh"),
            "host_ports" => ("ports", "through the routing mesh, but the exercise asks for `mode=host`"),
            _ => continue,
        };

        let mappings = &service[property.key];
        let swapped: Value = texts(mappings, "").filter_map(swap).collect();
        if let Some(mapping) = texts(mappings, "").next().filter(|_| wanted.test(Some(&swapped))) {
            return Some(reversed(name, mapping));
        }
        if let Some(mapping) = texts(&service[other_key], "").next().filter(|_| wanted.test(Some(&service[other_key])))
        {
            return Some(Finding::Cause(format!("`{name}` publishes `{mapping}` {other_mode}.")));
        }
    }
    None
}

/// Explains why a request to `url` got no answer, only the error `seen`, although the service mentions that port.
pub(super) fn closed(snapshot: &Responses<'_>, service: &Value, url: &str, seen: &str) -> Option<Finding> {
    let (host, port) = url.split('/').nth(2)?.rsplit_once(':')?;
    let wanted: u64 = port.parse().ok()?;
    let name = name(service);
    let mut ports = list(service, "/Spec/EndpointSpec/Ports");

    let published = ports.clone().filter(|port| port["PublishedPort"] == wanted);
    if let Some(port) = published.min_by_key(|port| port["Protocol"] == "udp") {
        let node = snapshot.all("/nodes").find(|node| hostname(node) == host)?;
        let tasks = running(snapshot, service);
        if tasks.is_empty() {
            return None;
        }

        let target = &port["TargetPort"];
        let fact = if port["PublishMode"] == "host" && tasks.iter().all(|task| task["NodeID"] != node["ID"]) {
            format!("with `mode=host`, so only a node with one of its tasks answers, and {host} has none")
        } else if port["Protocol"] == "udp" {
            "for UDP, but HTTP uses TCP".to_owned()
        } else if seen.contains("connection refused") {
            format!("and sends it to port {target} in the container, where nothing listens")
        } else {
            return None;
        };
        return Some(Finding::Fact(format!("`{name}` publishes port {wanted} {fact}.")));
    }

    Some(match ports.find(|port| port["TargetPort"] == wanted)?["PublishedPort"].as_u64() {
        Some(published @ 1..) => reversed(name, &format!("{published}:{wanted}")),
        _ => Finding::Cause(format!(
            "`{name}` has {wanted} as the container's port, and the swarm chose the published one. Write both, as PUBLISHED:TARGET."
        )),
    })
}

fn reversed(name: &str, mapping: &str) -> Finding {
    Finding::Cause(format!(
        "`{name}` publishes `{mapping}`. The published port comes first, and the container's port second."
    ))
}

fn swap(mapping: &str) -> Option<String> {
    let (ports, protocol) = mapping.split_at(mapping.find('/').unwrap_or(mapping.len()));
    let (published, target) = ports.split_once(':')?;
    Some(format!("{target}:{published}{protocol}"))
}
