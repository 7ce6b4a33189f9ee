//! Sums up what a learner has achieved in a sitting. Only their own solutions count, not the steps that swarmlab ran for them.

use serde::Serialize;

use crate::{Lab, Progress, Sitting, Step, StepKind, StepState};

/// How far the learner has come in a sitting or an exercise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Completion {
    /// Something is still to be done.
    Open,
    /// It's done, but the learner had seen a solution first.
    Helped,
    /// The learner did it alone.
    Done,
}

impl Progress {
    /// Returns whether the learner did a step, and whether they had seen its solution.
    pub fn completion(&self, step: &Step) -> Completion {
        match self.step(step) {
            progress if progress.state != StepState::Done => Completion::Open,
            progress if progress.helped => Completion::Helped,
            _ => Completion::Done,
        }
    }

    /// Returns the lowest completion among a sitting's exercises that this machine can run. Without any, its demos decide.
    pub fn completion_of(&self, lab: &Lab, sitting: &Sitting) -> Completion {
        let required = lab.steps.iter().filter(|step| sitting.contains(step) && !self.is_optional(step));
        let (exercises, demos): (Vec<&Step>, Vec<&Step>) = required.partition(|step| step.kind == StepKind::Exercise);

        let deciding = if exercises.is_empty() { demos } else { exercises };
        deciding.into_iter().map(|step| self.completion(step)).min().unwrap_or(Completion::Open)
    }
}
