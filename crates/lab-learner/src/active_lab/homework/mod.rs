//! An assignment as its student works on it: its exercises, and the way from the lab's shells to the sheet.
//!
//! ```text
//! journals of the nodes --> notes --transcript--> an answer for each attempt --candidates, preview--> the answer in the sheet
//! ```
//!
//! The recording is the student's own and proves nothing: the teacher replays the sheet.

pub mod candidates;
mod notes;
pub mod preview;
mod recorder;
pub mod transcript;

use std::path::PathBuf;

use classroom::assignment::Exercise;
use lab::suggestion;

pub use notes::Notes;
pub use recorder::{Recorder, record_or_warn};

use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::Failure;

/// An assignment that was handed out.
pub struct Homework {
    /// Its folder.
    pub folder: PathBuf,
    /// What it asks.
    pub class: Class,
}

impl Homework {
    /// The assignment that these contents belong to, if any.
    pub fn of(content: &Content) -> Result<Option<Self>, Failure> {
        let Content::Assignment(folder) = content else { return Ok(None) };
        Ok(Some(Self { folder: folder.clone(), class: Class::read(folder, &Content::Embedded)? }))
    }

    /// Its exercises.
    pub fn exercises(&self) -> &[Exercise] {
        &self.class.any.exercises
    }

    /// The exercise of this name or number.
    pub fn named(&self, name: &str) -> Result<&Exercise, Failure> {
        let all = self.exercises();
        let numbered = name.parse::<usize>().ok().and_then(|number| all.get(number.checked_sub(1)?));
        let known: Vec<&str> = all.iter().map(|exercise| exercise.id.as_str()).collect();
        let missing = || Failure::usage(format!("no exercise `{name}` in this assignment{}", suggestion(name, &known)));
        numbered.or_else(|| all.iter().find(|exercise| exercise.id == name)).ok_or_else(missing)
    }

    /// The exercise that this step of this lab is.
    pub fn exercise(&self, lab: &str, step: &str) -> Option<&Exercise> {
        self.exercises().iter().find(|exercise| exercise.lab.id == lab && exercise.step == step)
    }
}
