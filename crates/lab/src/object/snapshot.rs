//! Holds a manager's API responses, and extracts the properties of swarm objects from them. Services have their own
//! module.

use core::borrow::Borrow;

use serde_json::{Value, json};

const STACK_LABEL: &str = "com.docker.stack.namespace";
const NANOSECONDS_PER_DAY: f64 = 86_400e9;

/// Responses of the Engine API, by path.
pub(crate) struct Responses<'r> {
    paths: &'static [&'static str],
    responses: Vec<&'r Value>,
}

/// Follows a JSON pointer that has only plain keys. Unlike [`Value::pointer`], this doesn't allocate.
fn at<'v>(value: &'v Value, pointer: &str) -> Option<&'v Value> {
    pointer.split('/').skip(1).try_fold(value, |parent, key| parent.get(key))
}

/// Returns the string at a JSON pointer, or `""` if there is none.
pub(crate) fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    at(value, pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Iterates over the list at a JSON pointer.
pub(crate) fn list<'v>(value: &'v Value, pointer: &str) -> impl Iterator<Item = &'v Value> + Clone + use<'v> {
    at(value, pointer).and_then(Value::as_array).into_iter().flatten()
}

/// Collects and sorts strings, so that neither checks nor messages depend on the API's order.
pub(super) fn sorted<T: Into<String>>(all: impl IntoIterator<Item = T>) -> Vec<String> {
    let mut all: Vec<String> = all.into_iter().map(Into::into).collect();
    all.sort();
    all
}

/// Like [`sorted`], but removes duplicates.
pub(crate) fn distinct<T: Into<String>>(all: impl IntoIterator<Item = T>) -> Vec<String> {
    let mut all = sorted(all);
    all.dedup();
    all
}

/// Returns the map at a JSON pointer as a list of `NAME=value`.
pub(crate) fn pairs(value: &Value, pointer: &str) -> Vec<String> {
    let map = at(value, pointer).and_then(Value::as_object).into_iter().flatten();
    sorted(map.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default())))
}

/// Returns the number at a JSON pointer divided by `per_unit`, as an integer if the result is whole.
pub(super) fn scaled(value: &Value, pointer: &str, per_unit: f64) -> Option<Value> {
    let number = at(value, pointer)?.as_f64()? / per_unit;
    Some(if number.fract() == 0.0 { json!(number as i64) } else { json!(number) })
}

pub(crate) fn name(object: &Value) -> &str {
    text(object, "/Spec/Name")
}

pub(crate) fn hostname(node: &Value) -> &str {
    text(node, "/Description/Hostname")
}

pub(crate) fn stack_of(service: &Value) -> Option<&str> {
    service["Spec"]["Labels"][STACK_LABEL].as_str()
}

pub(super) fn is_running(task: &Value) -> bool {
    text(task, "/Status/State") == "running" && matches!(text(task, "/DesiredState"), "running" | "complete")
}

pub(super) fn is_encrypted(network: &Value) -> bool {
    // Docker looks only at whether the option is present, so `encrypted=false` encrypts too.
    network.pointer("/Options/encrypted").is_some()
}

impl<'r> Responses<'r> {
    pub(crate) fn new(paths: &'static [&'static str], responses: &'r [impl Borrow<Value>]) -> Self {
        Self { paths, responses: responses.iter().map(Borrow::borrow).collect() }
    }

    fn response(&self, path: &str) -> &'r Value {
        let at = self.paths.iter().position(|known| *known == path);
        at.and_then(|at| self.responses.get(at).copied()).unwrap_or(&Value::Null)
    }

    /// Iterates over the objects in the response for `path`.
    pub(crate) fn all(&self, path: &str) -> impl Iterator<Item = &'r Value> + Clone + use<'r> {
        list(self.response(path), "")
    }

    /// Returns the service that has exactly this name.
    pub(crate) fn service(&self, wanted: &str) -> Option<&'r Value> {
        self.all("/services").find(|service| name(service) == wanted)
    }

    /// Returns the networks that a service is attached to, except the ingress network.
    pub(crate) fn networks_of(&self, service: &Value) -> Vec<&'r Value> {
        let attachments = list(service, "/Spec/TaskTemplate/Networks").chain(list(service, "/Spec/Networks"));
        let targets: Vec<&str> = attachments.map(|attachment| text(attachment, "/Target")).collect();
        let attached =
            |network: &&Value| targets.contains(&text(network, "/Id")) || targets.contains(&text(network, "/Name"));
        self.all("/networks").filter(attached).filter(|network| network["Ingress"] != true).collect()
    }

    pub(crate) fn swarm(&self) -> Value {
        let nodes_where = |pointer: &str, value: &str| {
            sorted(self.all("/nodes").filter(|node| text(node, pointer) == value).map(hostname))
        };
        let names = |path: &str| sorted(self.all(path).map(name));
        let overlays = self.all("/networks").filter(|n| text(n, "/Driver") == "overlay" && n["Ingress"] != true);
        let swarm = self.response("/swarm");

        let members = self.all("/nodes").filter(|node| node["ManagerStatus"].is_object()).count();
        let quorum = members / 2 + 1;
        let reachable = nodes_where("/ManagerStatus/Reachability", "reachable");

        json!({
            "nodes": sorted(self.all("/nodes").map(hostname)),
            "managers": nodes_where("/Spec/Role", "manager"),
            "workers": nodes_where("/Spec/Role", "worker"),
            "ready_nodes": nodes_where("/Status/State", "ready"),
            "down_nodes": nodes_where("/Status/State", "down"),
            "active_nodes": nodes_where("/Spec/Availability", "active"),
            "drained_nodes": nodes_where("/Spec/Availability", "drain"),
            "fault_tolerance": reachable.len().saturating_sub(quorum),
            "reachable_managers": reachable,
            "leader": self.all("/nodes").find(|node| node["ManagerStatus"]["Leader"] == true).map(hostname),
            "services": names("/services"),
            "stacks": distinct(self.all("/services").filter_map(stack_of)),
            "networks": sorted(overlays.map(|network| text(network, "/Name"))),
            "secrets": names("/secrets"),
            "configs": names("/configs"),
            "certificate_days": scaled(swarm, "/Spec/CAConfig/NodeCertExpiry", NANOSECONDS_PER_DAY),
            "autolock": swarm["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true,
        })
    }

    /// Describes the node with this hostname. A machine that left the swarm and rejoined is listed twice, so the entry
    /// in the `ready` state is preferred.
    pub(super) fn node(&self, host: &str) -> Option<Value> {
        let entries = self.all("/nodes").filter(|node| hostname(node) == host);
        let node = entries.max_by_key(|node| text(node, "/Status/State") == "ready")?;
        let runs_here = |service: &&Value| {
            self.all("/tasks").any(|t| is_running(t) && t["NodeID"] == node["ID"] && t["ServiceID"] == service["ID"])
        };
        Some(json!({
            "role": text(node, "/Spec/Role"),
            "state": text(node, "/Status/State"),
            "availability": text(node, "/Spec/Availability"),
            "labels": pairs(node, "/Spec/Labels"),
            "services": sorted(self.all("/services").filter(runs_here).map(name)),
        }))
    }

    pub(super) fn stack(&self, stack: &str) -> Option<Value> {
        let services = sorted(self.all("/services").filter(|service| stack_of(service) == Some(stack)).map(name));
        let networks = self.all("/networks").filter(|network| network["Labels"][STACK_LABEL] == stack);
        let networks = sorted(networks.map(|network| text(network, "/Name")));
        (!services.is_empty()).then(|| json!({ "services": services, "networks": networks }))
    }

    pub(super) fn network(&self, wanted: &str) -> Option<Value> {
        let network = self.all("/networks").find(|network| text(network, "/Name") == wanted)?;
        let attached = self.all("/services").filter(|service| self.networks_of(service).contains(&network));
        Some(json!({
            "services": sorted(attached.map(name)),
            "driver": text(network, "/Driver"),
            "encrypted": is_encrypted(network),
            "internal": network["Internal"] == true,
            "attachable": network["Attachable"] == true,
        }))
    }

    pub(super) fn secret(&self, wanted: &str) -> Option<Value> {
        let secret = self.all("/secrets").find(|secret| name(secret) == wanted)?;
        Some(json!({ "services": self.holders(secret, "Secret"), "labels": pairs(secret, "/Spec/Labels") }))
    }

    pub(super) fn config(&self, wanted: &str) -> Option<Value> {
        use base64::Engine;
        let config = self.all("/configs").find(|config| name(config) == wanted)?;
        let data = base64::engine::general_purpose::STANDARD.decode(text(config, "/Spec/Data")).unwrap_or_default();
        Some(json!({
            "services": self.holders(config, "Config"),
            "labels": pairs(config, "/Spec/Labels"),
            "text": String::from_utf8_lossy(&data).trim(),
        }))
    }

    /// Returns the services that refer to a secret or config. `noun` is `Secret` or `Config`, as in the API's field
    /// names.
    fn holders(&self, object: &Value, noun: &str) -> Vec<String> {
        let references = format!("/Spec/TaskTemplate/ContainerSpec/{noun}s");
        let id = format!("{noun}ID");
        let holds = |service: &&Value| list(service, &references).any(|reference| reference[&id] == object["ID"]);
        sorted(self.all("/services").filter(holds).map(name))
    }
}
