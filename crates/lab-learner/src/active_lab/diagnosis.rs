//! Adds the cause of a failure to a step's results. Every front end gets its results through here, so they all say the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use lab::report::CheckReport;
use lab::{HintParts, LAB_NODE, Scene, Status, Step, StepKind};
use serde_json::Value;

use super::{ActiveLab, user_objects};
use lab_cluster::engine::{Cluster, view};
use lab_cluster::host_http::with_local_ports;

/// A diagnosis isn't worth waiting for a node that hangs.
const TIMEOUT: Duration = Duration::from_secs(1);

impl ActiveLab {
    /// Completes the hints of the checks that fail.
    pub(super) fn explain(&self, cluster: &dyn Cluster, step: &Step, reports: &mut [CheckReport]) {
        reports.iter_mut().for_each(|report| use_local_ports(cluster, report));

        let has_failed = step.kind == StepKind::Exercise && reports.iter().any(|report| report.status == Status::Fail);
        let Some(responses) = has_failed.then(|| ask_a_manager(cluster)).flatten() else { return };

        let earlier = self.source().steps.iter().filter(|other| other.kind == StepKind::Demo);
        let words: Vec<String> = earlier.flat_map(user_objects::names_in).collect();
        let known_names: BTreeSet<&str> = words.iter().map(String::as_str).chain(self.states().names()).collect();
        let find_container =
            |name: &str| node_with_container(cluster, name).filter(|_| !words.iter().any(|word| word == name));
        Scene { responses: &responses, known_names: &known_names, find_container: &find_container }
            .diagnose(step, reports);
    }
}

/// Rewrites a command for the learner's own machine, where a published port may have another number. On a node, it hasn't.
fn use_local_ports(cluster: &dyn Cluster, report: &mut CheckReport) {
    let Some(hint) = &report.hint else { return };
    if let Some(command) = HintParts::of(hint).command.filter(|command| command.starts_with(&format!("{LAB_NODE}$ "))) {
        report.hint = Some(hint.replace(command, &with_local_ports(cluster, command)));
    }
}

fn ask_a_manager(cluster: &dyn Cluster) -> Option<Vec<Arc<Value>>> {
    cluster.nodes().iter().find_map(|node| {
        let socket = cluster.socket(&node.name).ok()?;
        Scene::SOURCES.iter().map(|path| view::read(&socket, path, TIMEOUT).ok()).collect()
    })
}

fn node_with_container(cluster: &dyn Cluster, name: &str) -> Option<String> {
    let wanted = format!("/{name}");
    let has_it = |node: &&str| {
        let containers =
            cluster.socket(node).ok().and_then(|socket| view::read(&socket, "/containers/json?all=1", TIMEOUT).ok());
        containers
            .is_some_and(|list| list.as_array().into_iter().flatten().any(|container| container["Names"][0] == wanted))
    };
    cluster.nodes().iter().map(|node| node.name.as_str()).find(has_it).map(str::to_owned)
}
