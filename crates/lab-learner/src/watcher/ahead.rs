//! Evaluates the next few demos in the background, so that a learner doesn't have to run `check` after each command.
//! Also records which exercises have reached their starting state. [`lab::Progress::watched`] chooses the steps.

use lab::{Evidence, ProgressEvent, StepKind};

use crate::active_lab::ActiveLab;
use crate::active_lab::credit::Credit;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use lab_runner::executor::{Executor, Observer};

/// Checks the upcoming steps once. Returns each step's number and whether its checks passed. For an exercise, only the
/// preconditions are checked.
pub fn poll(active: &mut ActiveLab, cluster: &dyn Cluster) -> Result<Vec<(usize, bool)>, CliError> {
    // The executor borrows a copy, because reporting progress changes `active`.
    let snapshot = active.clone();
    let progress = active.progress();
    let lacks = |feature: &str| snapshot.lacks(feature);
    let executor = Executor::new(cluster, &lacks);
    let observer = Observer::new(cluster);

    let mut results = Vec::new();
    for (step, checks) in progress.watched(&snapshot.lab) {
        let passes = executor.first_failing_in(&observer, checks).is_none();
        results.push((step.number, passes));

        match (step.kind, passes) {
            (StepKind::Exercise, true) => active.report(ProgressEvent::Started(step))?,
            (StepKind::Demo, true) => {
                let (credit, evidence) = active.assess(cluster, step, Evidence::default());
                if credit == Credit::Given && executor.passes_now(step) {
                    active.report(ProgressEvent::Noticed(step, evidence))?;
                    active.report_typed(cluster)?;
                }
            }
            (StepKind::Demo, false) if !progress.step(step).seen_failing => {
                active.report(ProgressEvent::Failing(step))?;
            }
            (_, false) => {}
        }
    }
    Ok(results)
}
