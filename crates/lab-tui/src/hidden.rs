//! The steps whose result the learner is asked to predict, and hasn't seen yet.

use std::collections::BTreeSet;

use lab::{Lab, Step, StepProgress, StepState};
use lab_runner::steps::PREDICTION_TITLE;

/// The numbers of the steps whose title, id, output and checks are hidden.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hidden(BTreeSet<usize>);

impl Hidden {
    /// Hides the steps that `chapter` marks with `predict`, unless they have been run.
    pub fn new(chapter: &str, lab: &Lab, progress: &[StepProgress]) -> Self {
        let marked = lab.steps.iter().filter(|step| step.is_prediction(chapter));
        let mut hidden = Self(marked.map(|step| step.number).collect());
        hidden.reveal_finished(progress);
        hidden
    }

    /// Returns whether a step is hidden.
    pub fn contains(&self, step: &Step) -> bool {
        self.0.contains(&step.number)
    }

    /// Returns the title to show for a step.
    pub fn title<'s>(&self, step: &'s Step) -> &'s str {
        if self.contains(step) { PREDICTION_TITLE } else { &step.title }
    }

    /// Reveals the step at this index.
    pub fn reveal(&mut self, index: usize) {
        self.0.remove(&(index + 1));
    }

    /// Reveals the steps that the learner or `solve` has run.
    pub fn reveal_finished(&mut self, progress: &[StepProgress]) {
        for (index, step) in progress.iter().enumerate() {
            if matches!(step.state, StepState::Done | StepState::Skipped) {
                self.reveal(index);
            }
        }
    }
}
