//! Says how the open lab differs from the state that a step needs. Every front end shows this beside the offer to
//! [put the lab at that step](super::restore::go_to).

use std::time::{Duration, Instant};

use lab::{Check, Step};
use serde::Serialize;

use super::ActiveLab;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use lab_runner::executor::Executor;
use lab_runner::states::{Difference, Stage};

/// The most differences that are spelled out.
const MAX_SHOWN: usize = 5;
/// How long a resumed lab's programs may take to come back.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// How a lab differs, as sentences.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mismatch {
    /// What the step builds on, and isn't there.
    pub missing: Vec<String>,
    /// What else is different. It may be part of the learner's attempt.
    pub changed: Vec<String>,
}

/// What a learner is told about a [`Mismatch`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// The first sentence.
    pub headline: &'static str,
    /// The most important differences.
    pub differences: Vec<String>,
}

impl Mismatch {
    /// Returns whether no difference was found.
    pub fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.changed.is_empty()
    }

    /// Returns what to say, if anything differs.
    pub fn explain(&self) -> Option<Explanation> {
        (!self.is_empty()).then(|| self.explain_failed_demo())
    }

    /// Returns what to say if the book's own commands have failed. Something is different then, even if it isn't known what.
    pub fn explain_failed_demo(&self) -> Explanation {
        let headline = match (&self.missing[..], &self.changed[..]) {
            ([], []) => "This step didn't go as it does in the book.",
            ([], _) => "The lab differs from the start of this step:",
            _ => "The lab isn't in the state that this step needs:",
        };

        let mut differences = [&self.missing[..], &self.changed].concat();
        if differences.len() > MAX_SHOWN {
            let more = differences.split_off(MAX_SHOWN - 1).len();
            differences.push(format!("There are {more} more differences."));
        }
        Explanation { headline, differences }
    }
}

impl ActiveLab {
    /// Compares the lab with the start of a step that has failed.
    pub fn mismatch(&self, cluster: &dyn Cluster, step: &Step, stage: Stage) -> Mismatch {
        let (mut mismatch, lost_start) = self.compare(cluster, step, stage);
        // The exercise has begun, so the learner's own attempt may have broken its starting state.
        mismatch.changed.extend(lost_start);
        mismatch.changed.extend(self.no_longer_true(cluster, step, &step.checks));

        // Steps also change what no fact describes, such as a program's data.
        let changes_cluster = |later: &Step| later.is_observable() || self.states().changes_anything(later);
        let mut later = self.lab.steps[step.number - 1..].iter().rev().filter(|_| self.rules.shares_cluster);
        if let Some(later) = later.find(|later| self.is_completed(later) && changes_cluster(later)) {
            mismatch.changed.push(format!("It has already been through step {}.", later.number));
        }
        mismatch
    }

    /// Finds only what a step builds on and doesn't have. That is worth saying before the step has failed.
    pub fn missing(&self, cluster: &dyn Cluster, step: &Step) -> Mismatch {
        let (Mismatch { mut missing, .. }, lost_start) = self.compare(cluster, step, Stage::During);
        missing.extend(lost_start);
        Mismatch { missing, changed: Vec::new() }
    }

    /// Like [`Self::missing`], for the next step of a lab that has just booted.
    pub fn missing_after_resume(&self, cluster: &dyn Cluster, step: &Step) -> Mismatch {
        if step.number == 1 {
            return Mismatch::default();
        }

        self.await_lasting(cluster, step, &step.given);
        self.missing(cluster, step)
    }

    /// Gives the programs of a lab that has just booted time to meet those of `checks` that held all through the recorded step.
    pub(super) fn await_lasting(&self, cluster: &dyn Cluster, step: &Step, checks: &[Check]) {
        let deadline = Instant::now() + RESUME_TIMEOUT;
        let lasting = || checks.iter().filter(|check| self.states().holds(step, &check.words));
        let lacks = |feature: &str| self.lacks(feature);
        while Executor::new(cluster, &lacks).first_failing(lasting()).is_some() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Records the cluster's differences as harmless, because it has just been prepared or has passed the step's checks.
    pub(super) fn accept_differences(
        &mut self,
        cluster: &dyn Cluster,
        step: &Step,
        stage: Stage,
    ) -> Result<(), CliError> {
        let differences = self.states().compare(cluster, &self.lab, step, stage);
        self.edit(|progress_file, chapter| progress_file.accept(chapter, differences))
    }

    /// Returns the facts that differ from the recorded run, and haven't been accepted.
    pub(crate) fn differences(&self, cluster: &dyn Cluster, step: &Step, stage: Stage) -> Vec<Difference> {
        let mut differences = self.states().compare(cluster, &self.lab, step, stage);
        differences.retain(|difference| !self.progress_file.accepts(&self.lab.id, difference));
        differences
    }

    /// Returns the differences, and a part of the exercise's starting state that was there and should have lasted.
    fn compare(&self, cluster: &dyn Cluster, step: &Step, stage: Stage) -> (Mismatch, Option<String>) {
        let mut mismatch = Mismatch::default();
        if self.swarm_is_gone(cluster, step) {
            mismatch.missing.push("The swarm no longer exists, because all of its managers have left.".to_owned());
            return (mismatch, None);
        }

        if let Some(before) = self.open_prerequisite(step) {
            mismatch.missing.push(format!("It builds on step {}, which isn't done yet.", before.number));
        }
        for difference in self.differences(cluster, step, stage) {
            let list = if difference.is_loss() { &mut mismatch.missing } else { &mut mismatch.changed };
            list.push(difference.to_string());
        }

        if let Some(check) = self.unmet_precondition(cluster, step) {
            mismatch.missing.push(not_set_up(&check.words));
            return (mismatch, None);
        }
        (mismatch, self.no_longer_true(cluster, step, &step.given))
    }

    /// Describes the first of `checks` that fails, although it held all through the recorded step.
    fn no_longer_true(&self, cluster: &dyn Cluster, step: &Step, checks: &[Check]) -> Option<String> {
        let lacks = |feature: &str| self.lacks(feature);
        let lasting = checks.iter().filter(|check| self.states().holds(step, &check.words));
        let failing = Executor::new(cluster, &lacks).first_failing(lasting)?;
        self.in_progress(cluster, step).is_none().then(|| format!("This is no longer true: {}", failing.words))
    }
}

/// Describes a part of an exercise's starting state that was never there.
pub fn not_set_up(condition: &str) -> String {
    format!("The exercise isn't set up. It needs this starting state: {condition}")
}
