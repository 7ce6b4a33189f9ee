//! Adds the cause of a failure to a step's results. Every front end gets its results through here, so they all say the same.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use lab::report::CheckReport;
use lab::{HintParts, LAB_NODE, Machines, Refusal, Scene, Status, Step, StepKind};
use serde_json::Value;

use super::{ActiveLab, last_change, user_objects};
use lab_cluster::engine::{Cluster, api, view};
use lab_cluster::host_http::with_local_ports;
use lab_runner::states::{Difference, Stage};

/// A diagnosis isn't worth waiting for a node that hangs.
const TIMEOUT: Duration = Duration::from_secs(1);

impl ActiveLab {
    /// Completes the hints of the checks that fail.
    pub(super) fn explain(&self, cluster: &dyn Cluster, step: &Step, reports: &mut [CheckReport]) {
        reports.iter_mut().for_each(|report| use_local_ports(cluster, report));

        if step.kind != StepKind::Exercise || reports.iter().all(|report| report.status != Status::Fail) {
            return;
        }

        self.look_in_swarm(cluster, step, reports);
        if let Some((node, change)) = last_change::failed(cluster) {
            Refusal { node, args: &change.args, error: &change.error }.lead(reports);
        }
    }

    fn look_in_swarm(&self, cluster: &dyn Cluster, step: &Step, reports: &mut [CheckReport]) {
        let Some((manager, responses)) = ask_a_manager(cluster) else { return };

        let earlier = self.source().steps.iter().filter(|other| other.kind == StepKind::Demo);
        let words: Vec<String> = earlier.flat_map(user_objects::names_in).collect();
        let known_names: BTreeSet<&str> = words.iter().map(String::as_str).chain(self.states().names()).collect();
        let differences: Differences<'_> = LazyCell::new(Box::new(|| self.differences(cluster, step, Stage::Before)));
        let machines = LabMachines { cluster, manager, demos_names: &words, differences };
        Scene { responses: &responses, known_names: &known_names, machines: &machines }.diagnose(step, reports);
    }
}

/// Rewrites a command for the learner's own machine, where a published port may have another number. On a node, it hasn't.
fn use_local_ports(cluster: &dyn Cluster, report: &mut CheckReport) {
    let Some(hint) = &report.hint else { return };
    if let Some(command) = HintParts::of(hint).command.filter(|command| command.starts_with(&format!("{LAB_NODE}$ "))) {
        report.hint = Some(hint.replace(command, &with_local_ports(cluster, command)));
    }
}

/// Returns the socket of the first manager that answers, and its responses.
fn ask_a_manager(cluster: &dyn Cluster) -> Option<(PathBuf, Vec<Arc<Value>>)> {
    cluster.nodes().iter().find_map(|node| {
        let socket = cluster.socket(&node.name).ok()?;
        let responses = Scene::SOURCES.iter().map(|path| view::read(&socket, path, TIMEOUT).ok());
        let responses = responses.collect::<Option<_>>()?;
        Some((socket, responses))
    })
}

/// How the cluster differs from the step's start. Finding out takes several requests, and is rarely needed.
type Differences<'a> = LazyCell<Vec<Difference>, Box<dyn FnOnce() -> Vec<Difference> + 'a>>;

struct LabMachines<'a> {
    cluster: &'a dyn Cluster,
    manager: PathBuf,
    /// A container with one of these names is the book's, and not the learner's mistake.
    demos_names: &'a [String],
    differences: Differences<'a>,
}

impl LabMachines<'_> {
    fn ask_each(&self, path: &str) -> impl Iterator<Item = (String, Arc<Value>)> {
        self.cluster.nodes().iter().filter_map(move |node| {
            let socket = self.cluster.socket(&node.name).ok()?;
            Some((node.name.clone(), view::read(&socket, path, TIMEOUT).ok()?))
        })
    }
}

impl Machines for LabMachines<'_> {
    fn find_container(&self, name: &str) -> Option<String> {
        if self.demos_names.iter().any(|known| known == name) {
            return None;
        }

        let wanted = format!("/{name}");
        let has_it = |list: &Value| list.as_array().into_iter().flatten().any(|found| found["Names"][0] == wanted);
        self.ask_each("/containers/json?all=1").find(|(_, list)| has_it(list)).map(|(node, _)| node)
    }

    fn last_log_line(&self, task: &str) -> Option<String> {
        api::last_log_line(&self.manager, task, TIMEOUT).ok().filter(|line| !line.is_empty())
    }

    fn node_ids(&self) -> Vec<(String, Option<String>)> {
        let id_in = |info: &Value| info["Swarm"]["NodeID"].as_str().filter(|id| !id.is_empty()).map(str::to_owned);
        self.ask_each("/info").map(|(node, info)| (node, id_in(&info))).collect()
    }

    fn differs_from_start(&self, service: &str) -> bool {
        self.differences.iter().any(|difference| difference.service() == Some(service))
    }
}
