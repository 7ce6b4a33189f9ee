//! The events that the watcher sends to its subscriber.

use lab::report::CheckReport;
use lab::{Status, Step, StepKind, StepProgress, StepState};

use crate::active_lab::mismatch::Explanation;
use crate::ending::Ending;
use crate::optional::Notices;

/// An event from the watcher.
#[derive(Debug, Clone, PartialEq)]
pub enum WatchEvent {
    /// The progress of every step, in order.
    Progress(Vec<StepProgress>),
    /// The steps that this machine can't run. Their checks aren't evaluated.
    Optional(Notices),
    /// The chapter's result, or `None` if a required step lies ahead again.
    Ending(Option<Ending>),
    /// The result of checking a step. Holds the step's index, the result of each check and, if a check fails, a
    /// description of any work in progress in the swarm.
    Checks(usize, Vec<CheckReport>, Option<String>),
    /// The step with this index was completed.
    Done(usize),
    /// How the lab differs from what the step with this index needs, or `None` if it no longer does. Only a watcher that
    /// [compares](super::Watcher::comparing) sends this.
    Mismatch(usize, Option<Explanation>),
    /// The lab can't be observed. Holds the error message.
    Error(String),
}

/// Returns whether a check passed or was skipped.
pub fn is_satisfied(check: &CheckReport) -> bool {
    matches!(check.status, Status::Pass | Status::Skip)
}

/// Returns whether `step` is a read-only demo that the learner hasn't run yet. Such a demo's checks pass from the
/// start, so the UI shows them as pending until the learner runs its commands.
pub fn is_unseen(step: &Step, state: StepState) -> bool {
    step.kind == StepKind::Demo && !step.is_observable() && state == StepState::Open
}
