//! Gathers evidence that a passing step is the learner's own work. [`lab::Progress`] decides whether the step counts as
//! done.

use lab::{Evidence, ProgressEvent, Step, StepKind, StepState};

use super::ActiveLab;
use super::typed::Histories;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;

/// Whether a step that passed counts as the learner's work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credit {
    /// The step counts as done.
    Given,
    /// There is no evidence that the learner ran this demo.
    NotRun,
    /// The exercise was never set up. The string describes the precondition that isn't met.
    NotStarted(String),
}

impl ActiveLab {
    /// Returns the step that was just completed in the background, if the learner hasn't been told about it yet.
    ///
    /// A learner who runs `check` after a command wants to know about that command. The command's step may already be
    /// marked as done, and `check` would then report on the next step, which the learner hasn't started.
    pub fn take_unannounced_step(&mut self, cluster: &dyn Cluster, step: &Step) -> Result<Option<Step>, CliError> {
        if self.progress().prepared_step(&self.lab).is_some() {
            return Ok(None);
        }
        let unannounced = self.progress().unannounced.and_then(|id| self.lab.step(&id).cloned());
        self.report(ProgressEvent::Announced)?;
        // A read-only step passes even before the learner has run it, so such a step doesn't count as passing here.
        let also_passes = || step.is_observable() && self.passes_now(cluster, step);
        // The completed step may no longer pass, in which case there is nothing to announce.
        let still_passes = |done: &Step| !done.is_observable() || self.passes_now(cluster, done);
        Ok(unannounced.filter(|done| !also_passes() && still_passes(done)))
    }

    /// Decides whether a step that has just passed counts as the learner's work. Also returns the caller's `evidence`,
    /// extended with what the preconditions and the shell histories show.
    pub fn assess(&self, cluster: &dyn Cluster, step: &Step, mut evidence: Evidence) -> (Credit, Evidence) {
        let progress = self.progress();
        let is_open = self.state(&step.id) == StepState::Open;
        let missing = is_open.then(|| self.unmet_precondition(cluster, step)).flatten();
        evidence.started = missing.is_none();
        if step.kind == StepKind::Demo && !progress.credits(step, evidence) {
            evidence.typed = Histories::of(cluster).typed(&self.lab, &progress, step);
        }
        let credit = match missing {
            _ if progress.credits(step, evidence) => Credit::Given,
            Some(check) => Credit::NotStarted(check.words.clone()),
            None => Credit::NotRun,
        };
        (credit, evidence)
    }

    /// Records in the learner's progress that a step has just passed, and returns whether it counts as their work.
    pub fn credit(&mut self, cluster: &dyn Cluster, step: &Step, evidence: Evidence) -> Result<Credit, CliError> {
        // The lab daemon may have seen the exercise's starting state since the progress file was loaded, so reload the
        // file.
        self.refresh()?;
        let (credit, evidence) = self.assess(cluster, step, evidence);
        if credit == Credit::Given {
            self.report(ProgressEvent::Passed(step, evidence))?;
            self.report_typed(cluster)?;
        }
        Ok(credit)
    }

    /// Searches the shell histories for the commands of the demos that the learner moved past, and records which of
    /// those demos were run.
    pub fn report_typed(&mut self, cluster: &dyn Cluster) -> Result<(), CliError> {
        let (lab, progress, mut histories) = (self.lab.clone(), self.progress(), Histories::of(cluster));
        let passed_by = lab.steps.iter().filter(|step| progress.step(step).state == StepState::PassedBy);
        let events: Vec<_> =
            passed_by.map(|step| ProgressEvent::Typed(step, histories.typed(&lab, &progress, step))).collect();
        self.edit(|progress_file, _| events.into_iter().for_each(|event| progress_file.apply(&lab, event)))
    }
}
