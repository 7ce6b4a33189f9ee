//! Reduces nodes, services, tasks, networks and events to the fields that the web console displays. This module does no
//! I/O.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::docker::printable;

/// Names, messages and labels are truncated to this number of characters.
const MAX_TEXT_CHARS: usize = 500;

/// Truncates untrusted text and replaces its control characters.
fn short(text: &str) -> String {
    printable(&text.chars().take(MAX_TEXT_CHARS).collect::<String>())
}

/// Returns a sanitized JSON string, or an empty string for any other value.
fn text(value: &Value) -> String {
    short(value.as_str().unwrap_or_default())
}

/// The task fields that the console uses. Only these are deserialized, because there may be thousands of tasks.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Task {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "ServiceID", default)]
    service: String,
    #[serde(rename = "NodeID", default)]
    node: String,
    #[serde(default)]
    slot: u64,
    #[serde(default)]
    desired_state: String,
    #[serde(default)]
    status: Status,
    #[serde(default)]
    spec: TaskSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Status {
    timestamp: String,
    state: String,
    err: String,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TaskSpec {
    container_spec: Container,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Container {
    image: String,
}

/// Formats an image as its repository, tag and shortened digest.
fn image(image: &str) -> String {
    let (name, digest) = image.split_once('@').map_or((image, None), |(name, digest)| (name, Some(digest)));
    let digest = digest.and_then(|digest| digest.get("sha256:".len().."sha256:".len() + 12));
    short(&digest.map_or_else(|| name.to_owned(), |digest| format!("{name} ({digest})")))
}

impl Task {
    /// Returns the key and the JSON value that are sent to the browser for this task.
    pub fn part(&self) -> (String, Value) {
        let status = &self.status;
        let why = match status.err.is_empty() {
            // For a pending task, show the status message, which says why the task is waiting. In other states, the
            // message only repeats the state, such as "preparing".
            true if status.state == "pending" => &status.message,
            _ => &status.err,
        };
        let part = json!({
            "service": self.service, "node": self.node, "slot": self.slot, "state": status.state, "wanted": self.desired_state,
            "at": status.timestamp, "why": short(why), "image": image(&self.spec.container_spec.image),
        });
        (format!("task:{}", self.id), part)
    }

    /// Returns whether the task is changing state.
    pub fn is_changing(&self) -> bool {
        !matches!(
            (self.status.state.as_str(), self.desired_state.as_str()),
            ("running", "running") | ("complete" | "shutdown" | "failed" | "rejected" | "orphaned" | "remove", _)
        )
    }
}

fn labels(of: &Value) -> Value {
    let labels = of.as_object().into_iter().flatten();
    labels.map(|(name, value)| (short(name), json!(text(value)))).collect::<Map<_, _>>().into()
}

/// Returns the key and the JSON value that are sent to the browser for a service, node or network.
pub fn part(kind: &str, object: &Value) -> Option<(String, Value)> {
    let id = object["ID"].as_str().or_else(|| object["Id"].as_str())?;
    let part = match kind {
        "service" => service(object),
        "node" => node(object),
        _ => network(object),
    };
    Some((format!("{kind}:{id}"), part))
}

/// Returns the JSON that is sent to the browser for a node.
pub fn node(node: &Value) -> Value {
    let spec = &node["Spec"];
    let description = &node["Description"];
    let resources = &description["Resources"];
    json!({
        "name": text(&description["Hostname"]), "role": text(&spec["Role"]), "leader": node["ManagerStatus"]["Leader"] == true,
        "state": text(&node["Status"]["State"]), "why": text(&node["Status"]["Message"]),
        "availability": text(&spec["Availability"]), "address": text(&node["Status"]["Addr"]),
        "engine": text(&description["Engine"]["EngineVersion"]), "labels": labels(&spec["Labels"]),
        "reachability": text(&node["ManagerStatus"]["Reachability"]), "version": node["Version"]["Index"],
        "cpus": resources["NanoCPUs"].as_f64().unwrap_or_default() / 1e9, "memory": resources["MemoryBytes"],
    })
}

/// Returns the JSON that is sent to the browser for a service.
pub fn service(service: &Value) -> Value {
    let spec = &service["Spec"];
    let (mode, wanted) = mode_and_task_count(spec);
    let image_name = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default();
    let ports: Vec<Value> = service["Endpoint"]["Ports"].as_array().into_iter().flatten().map(port).collect();

    json!({
        "name": text(&spec["Name"]),
        "mode": mode,
        "wanted": wanted,
        "labels": labels(&spec["Labels"]),
        "image": image(image_name),
        "version": service["Version"]["Index"],
        "ports": ports,
        "networks": attached_networks(spec),
        "created": text(&service["CreatedAt"]),
        "updated": text(&service["UpdatedAt"]),
        "update": text(&service["UpdateStatus"]["State"]),
        "why": text(&service["UpdateStatus"]["Message"]),
        "back": service["PreviousSpec"].is_object(),
    })
}

fn attached_networks(spec: &Value) -> Vec<String> {
    let of_task = spec["TaskTemplate"]["Networks"].as_array().filter(|all| !all.is_empty());
    // Older clients put the networks in the service's spec instead of the task's.
    let networks = of_task.or_else(|| spec["Networks"].as_array());
    networks.into_iter().flatten().map(|network| text(&network["Target"])).collect()
}

/// Returns the name of a service's mode, and the number of tasks that the mode asks for.
fn mode_and_task_count(spec: &Value) -> (&str, Option<u64>) {
    // The mode is the one key of `Mode` that isn't null.
    let entry = spec["Mode"].as_object().and_then(|modes| modes.iter().find(|(_, options)| !options.is_null()));
    let (mode, options) = entry.map_or(("", &Value::Null), |(mode, options)| (mode.as_str(), options));
    let wanted = match mode {
        "Replicated" => options["Replicas"].as_u64().or(Some(1)),
        "ReplicatedJob" => options["TotalCompletions"].as_u64().or(Some(1)),
        // A global service has one task per eligible node, so there is no fixed count.
        _ => None,
    };
    (mode, wanted)
}

fn port(port: &Value) -> Value {
    json!({
        "published": port["PublishedPort"], "target": port["TargetPort"], "protocol": text(&port["Protocol"]),
        "host": port["PublishMode"] == "host",
    })
}

/// Returns the JSON that is sent to the browser for a network.
pub fn network(network: &Value) -> Value {
    let subnets = network["IPAM"]["Config"].as_array().into_iter().flatten().map(|one| text(&one["Subnet"]));
    json!({
        "name": text(&network["Name"]), "driver": text(&network["Driver"]), "subnets": subnets.collect::<Vec<_>>(),
        "attachable": network["Attachable"] == true, "ingress": network["Ingress"] == true, "internal": network["Internal"] == true,
        "encrypted": network["Options"].get("encrypted").is_some(),
    })
}

/// Returns the JSON that is sent to the browser for one event from `/events`.
pub fn event(event: &Value) -> Value {
    let actor = &event["Actor"];
    json!({
        "at": event["time"], "kind": text(&event["Type"]), "did": text(&event["Action"]),
        "name": short(actor_name(actor)), "what": changes(&actor["Attributes"]).join(", "),
    })
}

/// Returns the name of an event's object. The name of a task's container loses the task ID at its end and, for a global
/// service, the node ID.
fn actor_name(actor: &Value) -> &str {
    let attributes = &actor["Attributes"];
    let mut name = attributes["name"].as_str().or_else(|| actor["ID"].as_str()).unwrap_or_default();
    for label in ["com.docker.swarm.task.id", "com.docker.swarm.node.id"] {
        let id = attributes[label].as_str().unwrap_or_default();
        name = name.strip_suffix(id).and_then(|rest| rest.strip_suffix('.')).unwrap_or(name);
    }
    name
}

/// Describes the attributes that changed. The others, such as a container's labels, are the same in every event.
fn changes(attributes: &Value) -> Vec<String> {
    let mut changes = Vec::new();
    for (name, value) in attributes.as_object().into_iter().flatten() {
        let Some(what) = name.strip_suffix(".new") else { continue };
        let old = text(&attributes[&format!("{what}.old")]);
        let from = if old.is_empty() { old } else { format!("{old} → ") };
        changes.push(format!("{}: {from}{}", short(&what.replace("updatestate", "update")), text(value)));
    }

    if let Some(code) = attributes["exitCode"].as_str() {
        changes.push(format!("exit code {}", short(code)));
    }
    changes
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_task_entry_omits_secrets_and_control_characters() {
        let digest = format!("sha256:{}", "a".repeat(64));
        let sample = json!({ "ID": "t", "ServiceID": "s", "NodeID": "n", "Slot": 2, "DesiredState": "running", "Labels": {},
            "Spec": { "ContainerSpec": { "Image": format!("shop:1@{digest}"), "Env": ["SECRET=x"] } },
            "Status": { "State": "pending", "Message": "no suitable\u{1b}[2J node" } });
        let task: Task = serde_json::from_value(sample).unwrap();
        let (name, part) = task.part();
        assert_eq!(
            (name.as_str(), &part["image"], task.is_changing()),
            ("task:t", &json!("shop:1 (aaaaaaaaaaaa)"), true)
        );
        assert!(!part.to_string().contains("\\u001b") && !part.to_string().contains("SECRET"), "{part}");
    }

    #[test]
    fn the_desired_task_count_depends_on_the_mode() {
        let wanted = |mode: Value| service(&json!({ "Spec": { "Mode": mode } }))["wanted"].clone();
        assert_eq!(wanted(json!({ "Replicated": { "Replicas": 3 } })), 3);
        assert_eq!(wanted(json!({ "Replicated": {}, "Global": null })), 1);
        assert_eq!(wanted(json!({ "Global": {} })), Value::Null);
    }

    #[test]
    fn an_event_says_what_changed() {
        let sample = event(&json!({ "Type": "node", "Action": "update", "time": 7,
            "Actor": { "ID": "n", "Attributes": { "name": "worker1", "state.new": "down", "state.old": "ready" } } }));
        assert_eq!((&sample["name"], &sample["what"]), (&json!("worker1"), &json!("state: ready → down")));
        let attributes =
            json!({ "name": "agent.n.t", "com.docker.swarm.task.id": "t", "com.docker.swarm.node.id": "n" });
        assert_eq!(event(&json!({ "Type": "container", "Actor": { "Attributes": attributes } }))["name"], "agent");
    }
}
