//! Finds the objects that a learner created outside the lab's steps, which would be lost with the cluster.
//!
//! The recorded states list what each step creates. An answer to an exercise may create other objects, so for an exercise
//! or an unrecorded step, any name in its text counts as the lab's too.

use std::collections::BTreeSet;
use std::time::Duration;

use lab::{Lab, Step, StepKind};
use serde_json::Value;

use super::ActiveLab;
use crate::progress_file::cluster_name;
use lab_cluster::engine::{self, Cluster, Role, api};
use lab_runner::states::States;

/// The timeout for one request, long enough for a busy machine. A node that doesn't respond is skipped.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The networks that Docker creates itself.
const BUILTIN_NETWORKS: [&str; 5] = ["bridge", "host", "none", "docker_gwbridge", "ingress"];

/// Lists the learner's objects, such as `the service mine` or `the volume tins on worker1`. For a stopped lab, returns the
/// list that was recorded when it stopped.
pub fn of_lab(active: &ActiveLab) -> Vec<String> {
    let name = cluster_name(&active.disks);
    match engine::attach(&name) {
        Ok(cluster) => of(&*cluster, &Known::of(active.source(), active.states())),
        // Only `swarmlab stop` records the list of objects, so there is no list for a lab that was interrupted.
        Err(_) if engine::was_interrupted(&name) => {
            vec!["any services, containers and volumes that you created before the lab was interrupted".into()]
        }
        Err(_) if engine::halted(&name).unwrap_or(false) => {
            // Releases up to 0.3.0 listed files too, which are no longer lost.
            active
                .progress_file
                .user_objects(&active.disks)
                .into_iter()
                .filter(|object| !object.starts_with("/root/"))
                .collect()
        }
        Err(_) => Vec::new(),
    }
}

fn of(cluster: &dyn Cluster, known: &Known) -> Vec<String> {
    let broken = cluster.broken().unwrap_or_default();
    let running_nodes = || cluster.nodes().iter().filter(|node| !broken.is_silent(&node.name));

    let mut found = BTreeSet::new();
    for node in running_nodes() {
        found.extend(on_node(cluster, &node.name, known));
    }

    // Find one manager that responds, and list all swarm objects through it. Give up if none responds: without a
    // leader, every further request would fail slowly.
    let mut managers = running_nodes().filter(|node| node.role != Role::Worker);
    if let Some(manager) = managers.find(|node| list(cluster, &node.name, "/services").is_some()) {
        found.extend(in_swarm(cluster, &manager.name, known));
    }
    found.into_iter().collect()
}

/// Lists the learner's containers and volumes on one node.
fn on_node(cluster: &dyn Cluster, node: &str, known: &Known) -> Vec<String> {
    let mut found = Vec::new();
    for (kind, path, name_field) in
        [("container", "/containers/json?all=1", "/Names/0"), ("volume", "/volumes", "/Name")]
    {
        let objects = list(cluster, node, path).unwrap_or_default();
        found.extend(known.unknown_names(&objects, name_field).map(|name| format!("the {kind} {name} on {node}")));
    }
    found
}

/// Lists the learner's swarm objects.
fn in_swarm(cluster: &dyn Cluster, manager: &str, known: &Known) -> Vec<String> {
    let mut found = Vec::new();
    for (kind, path, name_field) in [
        ("service", "/services", "/Spec/Name"),
        ("secret", "/secrets", "/Spec/Name"),
        ("config", "/configs", "/Spec/Name"),
        ("network", "/networks", "/Name"),
    ] {
        let objects = list(cluster, manager, path).unwrap_or_default();
        found.extend(known.unknown_names(&objects, name_field).map(|name| format!("the {kind} {name}")));
    }
    found
}

/// Lists objects through a node's API. Returns `None` if the request fails.
fn list(cluster: &dyn Cluster, node: &str, path: &str) -> Option<Vec<Value>> {
    let response = api::call(&cluster.socket(node).ok()?, "GET", path, None, TIMEOUT).ok()?;
    // The API wraps the list of volumes in a JSON object.
    response.get("Volumes").unwrap_or(&response).as_array().cloned()
}

/// Returns whether Docker created the object implicitly: a task's container or an anonymous volume.
fn is_implicit(object: &Value) -> bool {
    let name = object["Name"].as_str().unwrap_or_default();
    let is_anonymous = name.len() == 64 && name.bytes().all(|b| b.is_ascii_hexdigit());
    is_anonymous || object.pointer("/Labels/com.docker.swarm.task.id").is_some()
}

/// Returns the words of a step that may be the name of an object or a file.
pub(super) fn names_in(step: &Step) -> impl Iterator<Item = String> {
    let lines = step.commands_to_run().iter().chain(&step.reset).map(|command| &command.line).chain([&step.task]);
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c)));
    words.map(|word| word.trim_matches('.').to_owned())
}

/// The names of the lab's own objects.
struct Known(BTreeSet<String>);

impl Known {
    fn of(lab: &Lab, states: &States) -> Self {
        let words =
            lab.steps.iter().filter(|step| step.kind == StepKind::Exercise || !states.has(step)).flat_map(names_in);
        Self(words.chain(states.names().chain(BUILTIN_NETWORKS).map(str::to_owned)).collect())
    }

    /// Returns the names of the objects that no step creates.
    fn unknown_names<'v>(&self, all: &'v [Value], name: &str) -> impl Iterator<Item = &'v str> {
        let names =
            all.iter().filter(|object| !is_implicit(object)).filter_map(move |object| object.pointer(name)?.as_str());
        names.map(|name| name.trim_start_matches('/')).filter(|name| !self.has(name))
    }

    /// Returns whether a step mentions `name`, or each part of a stack-qualified name such as `shop_web`.
    fn has(&self, name: &str) -> bool {
        self.0.contains(name) || name.split('_').all(|part| self.0.contains(part))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn objects_named_in_steps_are_not_user_objects() {
        let chapter = include_str!("../../../lab/tests/fixtures/sample/chapter.md");
        let text = include_str!("../../../lab/tests/fixtures/sample/lab.toml");
        let known =
            Known::of(&lab::parse("c.md", chapter, "labs/chapter-0/lab.toml", text).unwrap(), &States::default());
        assert!(known.has("web") && known.has("ingress"));
        assert!(!known.has("mine") && !known.has("web2") && !known.has("my_web"));
    }
}
