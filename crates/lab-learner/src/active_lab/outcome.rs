//! Decides what the results of a check that the learner asked for mean, and records that. Each front end words it.

use lab::{Evidence, ProgressEvent, Status, Step, StepState, WaitPolicy};

use super::ActiveLab;
use super::credit::Credit;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use lab_runner::executor::{Judged, LEARNER_WAIT};
use lab_runner::replay;

/// The result of checking a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The step is done.
    Solved,
    /// A demo's checks pass, but the learner hasn't run its commands.
    NotRun,
    /// The checks pass only because this starting state was never there.
    PassesWithoutSetUp(String),
    /// The checks fail, and this starting state was never there.
    NotSetUp(String),
    /// The checks fail while the swarm is still doing this.
    Converging(String),
    /// The checks fail because all managers have left the swarm.
    NoSwarm,
    /// The checks fail.
    Failed,
    /// The checks couldn't run.
    CannotRun,
}

impl ActiveLab {
    /// Returns how long a check waits for a step. Homework gets as much time as it will get from the grader.
    pub fn wait_policy(&self, step: &Step) -> Result<WaitPolicy, CliError> {
        Ok(if self.homework(step)?.is_some() { replay::wait_policy(step) } else { LEARNER_WAIT })
    }

    /// Records the results of [`Self::judge`] in the learner's progress, and returns what they mean.
    pub fn conclude(&mut self, cluster: &dyn Cluster, step: &Step, judged: &Judged) -> Result<Outcome, CliError> {
        match (judged.status(), &judged.in_progress) {
            (Status::Pass | Status::Skip, _) => self.conclude_pass(cluster, step),
            (Status::Fail, None) => self.conclude_failure(cluster, step),
            (Status::Fail, Some(activity)) => Ok(Outcome::Converging(activity.clone())),
            (Status::Error, _) => Ok(Outcome::CannotRun),
        }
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

    fn conclude_failure(&mut self, cluster: &dyn Cluster, step: &Step) -> Result<Outcome, CliError> {
        if let Some(missing) = self.unmet_precondition(cluster, step) {
            return Ok(Outcome::NotSetUp(missing.words.clone()));
        }
        if self.swarm_is_gone(cluster, step) {
            return Ok(Outcome::NoSwarm);
        }

        self.report(ProgressEvent::CheckFailed(step))?;
        Ok(Outcome::Failed)
    }
}
