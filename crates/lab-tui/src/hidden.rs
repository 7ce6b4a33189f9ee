//! What the learner is asked to come up with before they see it: the result of a prediction, or a command to write.

use std::collections::{BTreeMap, BTreeSet};

use lab::{Lab, Prediction, Step, StepProgress, StepState};
use lab_runner::steps::PREDICTION_TITLE;

/// The steps that are partly hidden, by number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hidden {
    /// The steps whose title, id, output and checks are hidden.
    results: BTreeSet<usize>,
    /// The steps whose commands and output are hidden.
    commands: BTreeSet<usize>,
    predictions: Vec<Prediction>,
    /// The learner's predictions, by the step that reveals the result.
    answers: BTreeMap<usize, String>,
}

impl Hidden {
    /// Hides the steps that `chapter` marks with `predict` or `write`, unless they have been run.
    pub fn new(chapter: &str, lab: &Lab, progress: &[StepProgress]) -> Self {
        let marked = |has_mark: fn(&Step, &str) -> bool| {
            lab.steps.iter().filter(|step| has_mark(step, chapter)).map(|step| step.number).collect()
        };
        let mut hidden = Self {
            results: marked(Step::is_prediction),
            commands: marked(Step::is_to_write),
            predictions: lab.predictions(chapter),
            answers: BTreeMap::new(),
        };
        hidden.reveal_finished(progress);
        hidden
    }

    /// Returns whether a step's result is hidden.
    pub fn contains(&self, step: &Step) -> bool {
        self.results.contains(&step.number)
    }

    /// Returns whether a step's commands are hidden.
    pub fn is_to_write(&self, step: &Step) -> bool {
        self.commands.contains(&step.number)
    }

    /// Returns the title to show for a step.
    pub fn title<'s>(&self, step: &'s Step) -> &'s str {
        if self.contains(step) { PREDICTION_TITLE } else { &step.title }
    }

    /// Returns the question that the learner has to answer before a step runs or is revealed.
    pub fn open_question(&self, step: &Step) -> Option<&Prediction> {
        let is_open = |last: &usize| self.results.contains(last) && !self.answers.contains_key(last);
        self.predictions
            .iter()
            .find(|prediction| prediction.steps.contains(&step.number) && is_open(prediction.steps.end()))
    }

    /// Records the learner's answer to a step's open question.
    pub fn answer(&mut self, step: &Step, answer: &str) {
        if let Some(last) = self.open_question(step).map(|prediction| *prediction.steps.end()) {
            self.answers.insert(last, answer.to_owned());
        }
    }

    /// Returns what the learner predicted of a step's result, as a sentence.
    pub fn recall(&self, step: &Step) -> Option<String> {
        self.answers.get(&step.number).map(|answer| format!("You predicted: {answer}"))
    }

    /// Reveals the step at this index.
    pub fn reveal(&mut self, index: usize) {
        self.results.remove(&(index + 1));
        self.commands.remove(&(index + 1));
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
