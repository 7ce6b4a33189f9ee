//! What the watcher sends to its subscriber.

use lab::report::CheckReport;
use lab::{Status, Step, StepKind, StepProgress, StepState};

/// What was seen.
#[derive(Debug, Clone, PartialEq)]
pub enum News {
    /// How far each step is, in order.
    Progress(Vec<StepProgress>),
    /// The checks of a step, by its index, and what the swarm is busy with while one does not hold.
    Checks(usize, Vec<CheckReport>, Option<String>),
    /// A step has come true.
    Done(usize),
    /// An exercise's checks hold, but its starting situation, told here, never was there: nobody did anything for it.
    ForNothing(usize, String),
    /// Nothing can be looked at, for this reason.
    Trouble(String),
}

/// Whether a check holds; one that cannot be made here asks for nothing.
pub fn holds(check: &CheckReport) -> bool {
    matches!(check.status, Status::Pass | Status::Skip)
}

/// Whether nobody has looked at a demo yet that only shows something: its checks hold in any case, and are ticked off when its
/// commands were run.
pub fn is_unseen(step: &Step, state: StepState) -> bool {
    step.kind == StepKind::Demo && !step.tells() && state == StepState::Open
}

/// What is said of [`News::ForNothing`].
pub fn for_nothing(missing: &str) -> String {
    format!("This holds, but nobody had to do anything for it. The exercise begins when this is so: {missing}")
}
