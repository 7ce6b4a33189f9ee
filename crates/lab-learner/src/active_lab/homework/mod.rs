//! The student's side of an assignment: its exercises, and the pipeline from the lab's shells to the answer sheet.
//!
//! ```text
//! journals of the nodes --> notes --transcript--> an answer for each attempt --candidates, preview--> the answer in the sheet
//! ```
//!
//! The student controls the recording, so grading doesn't trust it. The teacher replays the sheet instead.

pub mod candidates;
mod notes;
pub mod preview;
mod recorder;
pub mod transcript;

use std::path::{Path, PathBuf};

use classroom::assignment::Exercise;
use lab::suggestion;

pub use notes::Notes;
pub use recorder::{Recorder, record_or_warn};

use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// An assignment that was handed out.
pub struct Homework {
    /// The assignment's directory.
    pub folder: PathBuf,
    /// The assignment's definition.
    pub class: Class,
}

impl Homework {
    /// Loads the assignment that `content` belongs to, if any.
    pub fn of(content: &Content) -> Result<Option<Self>, CliError> {
        let Content::Assignment(folder) = content else { return Ok(None) };
        Self::read(folder).map(Some)
    }

    /// Loads the handout in `folder`.
    pub fn read(folder: &Path) -> Result<Self, CliError> {
        Ok(Self { folder: folder.to_owned(), class: Class::read(folder, &Content::Embedded)? })
    }

    /// Returns the assignment's exercises.
    pub fn exercises(&self) -> &[Exercise] {
        &self.class.any.exercises
    }

    /// Finds an exercise by name or number.
    pub fn named(&self, name: &str) -> Result<&Exercise, CliError> {
        let all = self.exercises();
        let numbered = name.parse::<usize>().ok().and_then(|number| all.get(number.checked_sub(1)?));
        if let Some(exercise) = numbered.or_else(|| all.iter().find(|exercise| exercise.id == name)) {
            return Ok(exercise);
        }

        let known: Vec<&str> = all.iter().map(|exercise| exercise.id.as_str()).collect();
        Err(CliError::usage(format!("no exercise `{name}` in this assignment{}", suggestion(name, &known))))
    }

    /// Returns the exercise that corresponds to a step of a lab.
    pub fn exercise(&self, lab: &str, step: &str) -> Option<&Exercise> {
        self.exercises().iter().find(|exercise| exercise.lab.id == lab && exercise.step == step)
    }
}
