//! Decides which requests a lab may send to a remote swarm, and which objects belong to one run of a lab. This
//! module does no I/O.
//!
//! An object belongs to a run if it has the run's label. Labs may be untrusted, so they aren't allowed to see or change
//! other objects, or to create containers that could harm a node. JSON keys are compared case-insensitively, as in Go's
//! JSON decoder.

use serde_json::{Map, Value, json};

/// The label that identifies the lab run that created an object.
pub const LABEL: &str = "swarmlab.run";

/// The maximum number of replicas per service: more than any chapter needs, and few enough for a shared swarm.
const MAX_REPLICAS: u64 = 100;

/// Networks that every swarm has, and every lab may see.
const PREDEFINED: [&str; 5] = ["ingress", "bridge", "host", "none", "docker_gwbridge"];

/// The kinds of object that a lab can access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `/services`
    Service,
    /// `/networks`
    Network,
    /// `/secrets`
    Secret,
    /// `/configs`
    Config,
    /// `/tasks`
    Task,
}

/// The kinds that a lab can create, in the order in which they can be removed.
pub const CREATABLE: [Kind; 4] = [Kind::Service, Kind::Network, Kind::Secret, Kind::Config];

/// A permitted API request.
#[derive(Debug, PartialEq, Eq)]
pub enum ApiCall<'a> {
    /// Reads general information, such as the version or the nodes.
    Info,
    /// Lists the objects of one kind.
    List(Kind),
    /// Creates an object.
    Create(Kind),
    /// Inspects, updates or removes an object, or reads its logs. The strings are its name or ID and the rest of the
    /// path.
    Object(Kind, &'a str, &'a str),
}

impl Kind {
    fn from_segment(word: &str) -> Option<Self> {
        [Self::Service, Self::Network, Self::Secret, Self::Config, Self::Task]
            .into_iter()
            .find(|kind| kind.path() == word)
    }

    /// Returns the kind's segment in API paths, such as `services`.
    pub fn path(self) -> &'static str {
        match self {
            Self::Service => "services",
            Self::Network => "networks",
            Self::Secret => "secrets",
            Self::Config => "configs",
            Self::Task => "tasks",
        }
    }

    /// Returns the singular noun for messages, such as `service`.
    pub fn word(self) -> &'static str {
        self.path().trim_end_matches('s')
    }

    /// Returns an object's ID.
    pub fn id(self, object: &Value) -> &str {
        object[if self == Self::Network { "Id" } else { "ID" }].as_str().unwrap_or_default()
    }

    /// Returns an object's name.
    pub fn name(self, object: &Value) -> &str {
        let named = if self == Self::Network { object } else { &object["Spec"] };
        named["Name"].as_str().unwrap_or_default()
    }

    /// Returns the ID of the lab run that owns an object, if any. Swarm tasks don't have this ID; look it up on the
    /// task's service instead.
    pub fn run(self, object: &Value) -> Option<&str> {
        let labelled = if self == Self::Network { object } else { &object["Spec"] };
        labelled["Labels"][LABEL].as_str()
    }

    /// Returns `true` for a predefined network, which every lab may see.
    pub fn is_predefined(self, object: &Value) -> bool {
        self == Self::Network && PREDEFINED.contains(&self.name(object))
    }
}

/// Classifies a request, or returns `None` if it is forbidden. `path` must not include the API version or query.
pub fn classify<'a>(method: &str, path: &'a str) -> Option<ApiCall<'a>> {
    // Reject paths that the server might normalize into a different path. Valid object names never contain these
    // patterns.
    if ["..", "//", "%"].iter().any(|pattern| path.contains(pattern)) {
        return None;
    }

    // A path has the form `/COLLECTION[/OBJECT[/ACTION]]`.
    let mut parts = path.trim_start_matches('/').splitn(3, '/');
    let collection = parts.next()?;
    let object = parts.next();
    let action = parts.next().unwrap_or_default();

    let is_read = matches!(method, "GET" | "HEAD");
    match (collection, object) {
        ("_ping" | "version" | "info" | "nodes", None) if is_read => return Some(ApiCall::Info),
        // These requests are read-only. The CLI needs `distribution` to resolve an image's digest.
        ("nodes", Some(_)) if is_read && action.is_empty() => return Some(ApiCall::Info),
        ("distribution", Some(_)) if is_read => return Some(ApiCall::Info),
        _ => {}
    }

    let kind = Kind::from_segment(collection)?;
    match (method, object, action) {
        ("GET", None, _) => Some(ApiCall::List(kind)),
        ("POST", Some("create"), "") if kind != Kind::Task => Some(ApiCall::Create(kind)),
        ("GET", Some(name), "") => Some(ApiCall::Object(kind, name, "")),
        ("GET", Some(name), "logs") if matches!(kind, Kind::Service | Kind::Task) => {
            Some(ApiCall::Object(kind, name, action))
        }
        ("DELETE", Some(name), "") if kind != Kind::Task => Some(ApiCall::Object(kind, name, "")),
        ("POST", Some(name), "update") if !matches!(kind, Kind::Task | Kind::Network) => {
            Some(ApiCall::Object(kind, name, action))
        }
        _ => None,
    }
}

/// Case-folds a key as Go's JSON decoder does, including the two non-ASCII letters that fold to ASCII.
fn folded(key: &str) -> String {
    key.to_uppercase().to_lowercase()
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::String(text) => text.is_empty(),
        Value::Array(all) => all.is_empty(),
        Value::Object(all) => all.values().all(is_empty),
        Value::Number(_) => false,
    }
}

/// The reason why a spec is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Forbidden {
    #[error("the request body isn't a JSON object")]
    NotAnObject,
    #[error("on a remote swarm, a lab can only create overlay networks: use `--driver overlay`")]
    NetworkDriver,
    #[error("on a remote swarm, a lab can't use {0}")]
    Feature(&'static str),
}

/// Checks a spec for access to a node's files, extra privileges or too many replicas, and returns the violation if
/// there is one. Also collects in `networks` every network that the spec refers to.
fn find_violation(value: &Value, networks: &mut Vec<String>) -> Option<Forbidden> {
    let entries = match value {
        Value::Array(all) => return all.iter().find_map(|item| find_violation(item, networks)),
        Value::Object(all) => all,
        _ => return None,
    };

    for (key, value) in entries {
        let key = folded(key);
        if let Some(what) = forbidden_feature(&key, value) {
            return Some(Forbidden::Feature(what));
        }

        // Don't check inside these maps, because their keys and values are arbitrary user data.
        if matches!(key.as_str(), "labels" | "options" | "sysctls") {
            continue;
        }
        if key == "networks" {
            let attachments = value.as_array().into_iter().flatten().filter_map(Value::as_object);
            let targets = attachments.flat_map(|attachment| values_of(attachment, "target")).filter_map(Value::as_str);
            networks.extend(targets.map(str::to_owned));
        }
        if let Some(why) = find_violation(value, networks) {
            return Some(why);
        }
    }
    None
}

/// Names the feature that one field of a spec asks for, if labs can't use it. `key` must be [`folded`].
fn forbidden_feature(key: &str, value: &Value) -> Option<&'static str> {
    let is_tmpfs = |mount: &Value| mount.as_object().is_some_and(|mount| is_set_to(mount, "type", "tmpfs"));
    match key {
        "mounts" if value.as_array().is_some_and(|mounts| mounts.iter().all(is_tmpfs)) => None,
        "mounts" if !is_empty(value) => Some("bind mounts or volumes"),
        "capabilityadd" | "seccomp" | "apparmor" | "pluginspec" | "networkattachmentspec" if !is_empty(value) => {
            Some("extra privileges")
        }
        "runtime" if !is_empty(value) && value != "container" => Some("a task runtime other than `container`"),
        "replicas" | "totalcompletions" | "maxconcurrent" if value.as_u64().unwrap_or(0) > MAX_REPLICAS => {
            Some("more than 100 replicas")
        }
        _ => None,
    }
}

/// Returns the values of every spelling of a key.
fn values_of<'a>(object: &'a Map<String, Value>, key: &str) -> Vec<&'a Value> {
    object.iter().filter(|(spelling, _)| folded(spelling) == key).map(|(_, value)| value).collect()
}

/// Returns whether a key is present, and has the `expected` value in every spelling.
fn is_set_to(object: &Map<String, Value>, key: &str, expected: &str) -> bool {
    let values = values_of(object, key);
    !values.is_empty() && values.iter().all(|value| **value == expected)
}

/// Adds the run's label to a spec, and returns it with the networks that it refers to.
///
/// # Errors
/// Fails if the spec isn't allowed. The error is meant for the client.
pub fn with_run_label(kind: Kind, body: Value, run: &str) -> Result<(Value, Vec<String>), Forbidden> {
    let Value::Object(all) = body else { return Err(Forbidden::NotAnObject) };
    if kind == Kind::Network && !is_set_to(&all, "driver", "overlay") {
        return Err(Forbidden::NetworkDriver);
    }

    // Take out every spelling of `Labels`, so that none can override the run's label.
    let mut labels = Map::new();
    let mut spec = Map::new();
    for (key, value) in all {
        if folded(&key) != "labels" {
            spec.insert(key, value);
        } else if let Value::Object(some) = value {
            labels.extend(some);
        }
    }

    // Only services need checking, because secrets and configs just hold data.
    let mut spec = Value::Object(spec);
    let mut networks = Vec::new();
    if kind == Kind::Service
        && let Some(why) = find_violation(&spec, &mut networks)
    {
        return Err(why);
    }

    labels.insert(LABEL.to_owned(), json!(run));
    spec["Labels"] = Value::Object(labels);
    Ok((spec, networks))
}

/// Removes the lab run's label from an API response, so that commands print the same output as in the book.
pub fn strip_run_label(value: &mut Value) {
    match value {
        Value::Array(all) => all.iter_mut().for_each(strip_run_label),
        Value::Object(all) => {
            all.shift_remove(LABEL);
            all.values_mut().for_each(strip_run_label);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn swarm_objects_are_allowed_and_node_level_endpoints_are_not() {
        assert_eq!(classify("GET", "/services"), Some(ApiCall::List(Kind::Service)));
        assert_eq!(classify("POST", "/services/web/update"), Some(ApiCall::Object(Kind::Service, "web", "update")));
        assert_eq!(classify("GET", "/nodes/abc"), Some(ApiCall::Info));
        for (method, path) in [
            ("POST", "/containers/create"),
            ("GET", "/containers/json"),
            ("GET", "/swarm"),
            ("POST", "/nodes/abc/update"),
            ("DELETE", "/nodes/abc"),
            ("POST", "/networks/web/connect"),
            ("GET", "/services/web/../../swarm"),
            ("GET", "/distribution/../swarm"),
            ("POST", "/images/load"),
            ("GET", "/volumes"),
            ("GET", ""),
        ] {
            assert_eq!(classify(method, path), None, "{method} {path}");
        }
    }

    #[test]
    fn mounts_and_privileges_are_rejected_in_any_spelling() {
        let service = |container: Value| {
            with_run_label(Kind::Service, json!({ "TaskTemplate": { "ContainerSpec": container } }), "r")
        };
        let bind = json!([{ "Type": "bind", "Source": "/" }]);
        for refused in [
            json!({ "Mounts": bind }),
            json!({ "mounts": bind }),
            json!({ "Mount\u{17f}": bind }),
            json!({ "Mounts": [{ "Type": "tmpfs", "type": "bind", "Source": "/" }] }),
            json!({ "Mounts": [{ "Source": "/" }] }),
            json!({ "CapabilityAdd": ["CAP_SYS_ADMIN"] }),
            json!({ "Privileges": { "Seccomp": { "Mode": "unconfined" } } }),
        ] {
            assert!(service(refused.clone()).is_err(), "{refused}");
        }

        assert!(
            service(json!({ "Mounts": [{ "Type": "tmpfs" }], "CapabilityAdd": null, "Labels": { "mounts": "x" } }))
                .is_ok()
        );
        assert!(with_run_label(Kind::Service, json!({ "Mode": { "Replicated": { "Replicas": 101 } } }), "r").is_err());
        assert!(with_run_label(Kind::Network, json!({ "Name": "n" }), "r").is_err());
    }

    #[test]
    fn the_run_label_is_added_hidden_and_cannot_be_forged() {
        let sent = json!({ "Name": "web", "labels": { LABEL: "other", "a": "b" }, "Labels": { LABEL: "other" } });
        let (mut spec, _) = with_run_label(Kind::Service, sent, "mine").unwrap();
        assert_eq!(spec, json!({ "Name": "web", "Labels": { "a": "b", LABEL: "mine" } }));
        assert_eq!(Kind::Service.run(&json!({ "Spec": spec })), Some("mine"));
        strip_run_label(&mut spec);
        assert_eq!(spec["Labels"], json!({ "a": "b" }));
    }
}
