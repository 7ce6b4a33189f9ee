//! Finds the objects that a learner created outside the lab's steps, which would be lost with the cluster.
//!
//! The recorded states list what each step creates. An answer to an exercise may create other objects, so for an exercise
//! or an unrecorded step, any name in its text counts as the lab's too.

use std::collections::BTreeSet;
use std::time::Duration;

use lab::{Lab, Step, StepKind};

use super::ActiveLab;
use crate::progress_file::cluster_name;
use lab_cluster::engine::{self, Cluster};
use lab_cluster::inspect::{Daemon, Manager, query};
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
    let mut daemons = Daemon::all(cluster, TIMEOUT);
    daemons.retain(|daemon| !broken.is_silent(&daemon.name));

    let mut found = BTreeSet::new();
    for daemon in &daemons {
        let unknown = on_node(daemon).filter(|(_, name)| !known.has(name));
        found.extend(unknown.map(|(kind, name)| format!("the {kind} {name} on {}", daemon.name)));
    }
    if let Ok(manager) = Manager::find(&daemons, None) {
        let unknown = in_swarm(&manager.daemon).filter(|(_, name)| !known.has(name));
        found.extend(unknown.map(|(kind, name)| format!("the {kind} {name}")));
    }
    found.into_iter().collect()
}

/// Returns the kinds and names of a node's containers and volumes, except those of tasks and anonymous ones.
fn on_node(daemon: &Daemon) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let containers = daemon.read(query::CONTAINERS).unwrap_or_default().into_iter();
    let standalone = containers.filter(|container| container.task().is_none());

    let is_anonymous = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let volumes = daemon.read(query::VOLUMES).unwrap_or_default().volumes.into_iter();
    let named = volumes.filter(move |volume| !is_anonymous(&volume.name));

    let containers = standalone.map(|container| ("container", container.name().to_owned()));
    containers.chain(named.map(|volume| ("volume", volume.name)))
}

/// Returns the kinds and names of the swarm's objects.
fn in_swarm(manager: &Daemon) -> impl Iterator<Item = (&'static str, String)> + use<> {
    let services = manager.read(query::SERVICES).unwrap_or_default().into_iter();
    let networks = manager.read(query::NETWORKS).unwrap_or_default().into_iter();

    let mut found = Vec::from_iter(services.map(|service| ("service", service.spec.name)));
    found.extend(networks.map(|network| ("network", network.name)));
    for (kind, query) in [("secret", query::SECRETS), ("config", query::CONFIGS)] {
        found.extend(manager.read(query).unwrap_or_default().into_iter().map(|object| (kind, object.spec.name)));
    }
    found.into_iter()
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
