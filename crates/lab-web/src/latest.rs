//! Publishes what the latest run of a step found. The progress is history, so a page prefers this to a step's tick.

use serde::Serialize;
use serde_json::{Value, json};

use crate::state::AppState;
use lab_learner::active_lab::mismatch::Explanation;

/// The start of the names of these entries on the board.
pub const PREFIX: &str = "latest:";

/// What is wrong with a step. By default, nothing is.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latest {
    /// How the lab differs. The page then offers to put it at the step.
    pub mismatch: Option<Explanation>,
    /// Whether waiting may help.
    pub is_too_early: bool,
    /// The results of a demo's checks, if one has failed.
    pub checks: Vec<Value>,
}

impl Latest {
    pub fn publish(&self, app: &AppState, chapter: &str, step: &str) {
        app.show(&format!("{PREFIX}{chapter}/{step}"), json!(self.mismatch.as_ref().map(|_| self)));
    }
}

/// Tells the reader of a step which of their files got another name.
pub fn add_notes(app: &AppState, chapter: &str, step: &str, notes: Vec<String>) {
    if !notes.is_empty() {
        app.show(&format!("notes:{chapter}/{step}"), json!(notes));
    }
}
