//! The result of a rehearsal.

use serde::{Deserialize, Serialize};

/// How the steps went.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Tally {
    /// The number of attempts that passed without a repair.
    pub at_once: usize,
    /// The attempts that passed after the offered repair, each with what the learner was told.
    pub repaired: Vec<String>,
    /// The number of steps that this machine can't run.
    pub unavailable: usize,
    /// The number of edits to files. One that is lost is a problem.
    pub edits: usize,
    /// What an author has to fix.
    pub problems: Vec<String>,
}

impl Tally {
    /// Adds another chapter's result.
    pub fn add(&mut self, other: Self) {
        self.at_once += other.at_once;
        self.repaired.extend(other.repaired);
        self.unavailable += other.unavailable;
        self.edits += other.edits;
        self.problems.extend(other.problems);
    }
}
