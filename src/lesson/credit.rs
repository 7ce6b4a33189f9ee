//! Marks a step as done. Every front end comes here with a step that has passed; [`lab::Evidence`] decides whether it counts.

use lab::{Evidence, Step, StepKind};

use super::{Lesson, typed};
use crate::engine::Cluster;
use crate::session::StepState;
use crate::support::Failure;

/// What became of a step that passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credit {
    /// It counts as done.
    Given,
    /// Nothing shows that the learner ran this demo.
    NotRun,
    /// The exercise was never set up. The text is the condition of its starting state that isn't met.
    NotStarted(String),
}

impl Lesson {
    /// Whether a step that has just passed counts. `evidence` is what the caller knows; the rest is looked up here.
    pub fn weigh(&self, cluster: &dyn Cluster, step: &Step, mut evidence: Evidence) -> Credit {
        let is_open = self.state(&step.id) == StepState::Open;
        let missing = is_open.then(|| self.never_begun(cluster, step)).flatten();
        evidence.started = missing.is_none();
        if step.kind == StepKind::Demo && !evidence.credits(step) {
            evidence.typed = typed::of(cluster, &self.lab, &self.session, step);
        }
        match missing {
            _ if evidence.credits(step) => Credit::Given,
            Some(check) => Credit::NotStarted(check.words.clone()),
            None => Credit::NotRun,
        }
    }

    /// Marks a step that has just passed as done, if it counts.
    pub fn credit(&mut self, cluster: &dyn Cluster, step: &Step, evidence: Evidence) -> Result<Credit, Failure> {
        // The attendant may have seen the starting state in the meantime.
        self.refresh()?;
        let credit = self.weigh(cluster, step, evidence);
        if credit == Credit::Given {
            self.set(step, StepState::Done)?;
        }
        Ok(credit)
    }
}
