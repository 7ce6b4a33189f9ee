//! Decides what the results of a check that the learner asked for mean, and records that. Each front end words it.

use lab::{Evidence, ProgressEvent, Status, Step, StepKind, StepState, Typed, WaitPolicy};

use super::ActiveLab;
use super::credit::Credit;
use super::mismatch::{Explanation, Mismatch, not_set_up};
use super::typed::Histories;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use lab_runner::executor::{Judged, LEARNER_WAIT};
use lab_runner::replay;
use lab_runner::states::Stage;

/// The result of checking a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The step is done.
    Solved,
    /// A demo's checks pass, but the learner hasn't run its commands.
    NotRun,
    /// The checks pass only because this starting state was never there.
    PassesWithoutSetUp(String),
    /// The step fails, and not through the learner's answer: the lab lacks something, or the book's own commands failed.
    WrongState(Explanation),
    /// The checks fail while the swarm is still doing this.
    Converging(String),
    /// The checks fail. If the lab has changed since the start of the step, that may be why.
    Failed(Option<Explanation>),
    /// The checks couldn't run.
    CannotRun,
}

impl Outcome {
    /// Returns how the lab differs, if the learner is to be offered a repair.
    pub fn mismatch(&self) -> Option<Explanation> {
        match self {
            Self::WrongState(explanation) | Self::Failed(Some(explanation)) => Some(explanation.clone()),
            Self::PassesWithoutSetUp(missing) => {
                Mismatch { missing: vec![not_set_up(missing)], changed: Vec::new() }.explain()
            }
            _ => None,
        }
    }
}

impl ActiveLab {
    /// Returns how long a check waits for a step. Homework gets as much time as it will get from the grader.
    pub fn wait_policy(&self, step: &Step) -> WaitPolicy {
        if self.rules.is_graded { replay::wait_policy(step) } else { LEARNER_WAIT }
    }

    /// Records the results of [`Self::judge`] in the learner's progress, and returns what they mean.
    pub fn conclude(&mut self, cluster: &dyn Cluster, step: &Step, judged: &Judged) -> Result<Outcome, CliError> {
        // A demo without checks has only its exit codes, and the state in which it would run.
        let mut histories = Histories::of(cluster);
        let is_blind = step.kind == StepKind::Demo && !step.is_observable();
        let has_failed = step.kind == StepKind::Demo && histories.has_failed(&self.lab, step);
        let was_typed = histories.typed(&self.lab, &self.progress(), step) == Typed::Exact;
        let cannot_run = || !was_typed && !self.missing(cluster, step).is_empty();
        if judged.failure().is_none() && !(is_blind && (has_failed || cannot_run())) {
            return self.conclude_pass(cluster, step);
        }

        let mismatch = self.mismatch(cluster, step, Stage::During);
        let outcome = match (&judged.in_progress, judged.status()) {
            _ if !mismatch.missing.is_empty() || has_failed => Outcome::WrongState(mismatch.explain_failed_demo()),
            (Some(activity), Status::Fail) => return Ok(Outcome::Converging(activity.clone())),
            (_, Status::Error) => return Ok(Outcome::CannotRun),
            _ if was_typed => Outcome::Failed(Some(mismatch.explain_failed_demo())),
            _ => Outcome::Failed(mismatch.explain()),
        };

        let is_attempt = matches!(outcome, Outcome::Failed(_));
        self.report(if is_attempt { ProgressEvent::CheckFailed(step) } else { ProgressEvent::Failing(step) })?;
        Ok(outcome)
    }

    fn conclude_pass(&mut self, cluster: &dyn Cluster, step: &Step) -> Result<Outcome, CliError> {
        let mut evidence = Evidence::default();
        evidence.claimed = true;

        match self.credit(cluster, step, evidence)? {
            Credit::NotStarted(missing) => Ok(Outcome::PassesWithoutSetUp(missing)),
            Credit::NotRun if self.state(&step.id) != StepState::Done => {
                self.report(ProgressEvent::MovedPast(step))?;
                Ok(Outcome::NotRun)
            }
            Credit::Given | Credit::NotRun => Ok(Outcome::Solved),
        }
    }
}
