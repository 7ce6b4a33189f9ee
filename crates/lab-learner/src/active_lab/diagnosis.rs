//! Adds the cause of a failure to a step's results. Every front end gets its results through here, so they all say the same.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use lab::report::CheckReport;
use lab::{HintParts, LAB_NODE, Machines, Refusal, Scene, Status, Step, StepKind};
use serde_json::Value;

use super::{ActiveLab, last_change, user_objects};
use lab_cluster::engine::{Cluster, api};
use lab_cluster::host_http::with_local_ports;
use lab_cluster::inspect::{Daemon, Manager, query};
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

/// Returns a manager that answers, and its responses.
fn ask_a_manager(cluster: &dyn Cluster) -> Option<(Daemon, Vec<Arc<Value>>)> {
    let daemon = Manager::of(cluster, TIMEOUT)?.daemon;
    let responses = Scene::SOURCES.iter().map(|path| daemon.response(path).ok()).collect::<Option<_>>()?;
    Some((daemon, responses))
}

/// How the cluster differs from the step's start. Finding out takes several requests, and is rarely needed.
type Differences<'a> = LazyCell<Vec<Difference>, Box<dyn FnOnce() -> Vec<Difference> + 'a>>;

struct LabMachines<'a> {
    cluster: &'a dyn Cluster,
    manager: Daemon,
    /// A container with one of these names is the book's, and not the learner's mistake.
    demos_names: &'a [String],
    differences: Differences<'a>,
}

impl Machines for LabMachines<'_> {
    fn find_container(&self, name: &str) -> Option<String> {
        if self.demos_names.iter().any(|known| known == name) {
            return None;
        }

        let has_it = |daemon: &Daemon| {
            daemon.read(query::CONTAINERS).is_ok_and(|all| all.iter().any(|found| found.name() == name))
        };
        Daemon::all(self.cluster, TIMEOUT).into_iter().find(has_it).map(|daemon| daemon.name)
    }

    fn last_log_line(&self, task: &str) -> Option<String> {
        api::last_log_line(&self.manager.socket, task, TIMEOUT).ok().filter(|line| !line.is_empty())
    }

    fn node_ids(&self) -> Vec<(String, Option<String>)> {
        let with_id = |daemon: Daemon| {
            let id = daemon.read(query::INFO).ok()?.swarm.node_id;
            Some((daemon.name, Some(id).filter(|id| !id.is_empty())))
        };
        Daemon::all(self.cluster, TIMEOUT).into_iter().filter_map(with_id).collect()
    }

    fn differs_from_start(&self, service: &str) -> bool {
        self.differences.iter().any(|difference| difference.service() == Some(service))
    }
}
