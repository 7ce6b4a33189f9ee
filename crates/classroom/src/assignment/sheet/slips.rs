//! Attributes the lines of a sheet that aren't run, or not as they were meant, to the exercises that they may cost points.

use std::collections::BTreeMap;

use lab::{Answer, Command, Diagnostic};

use super::facts::Facts;
use crate::assignment::Assignment;
use crate::text::cut;

/// A description of each exercise's first slip.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Slips(BTreeMap<String, String>);

impl Slips {
    pub(crate) fn of(&self, exercise: &str) -> Option<&str> {
        self.0.get(exercise).map(String::as_str)
    }

    /// Adds a note about a line of the sheet `text`.
    pub(super) fn add(&mut self, text: &str, answers: &[Answer], note: &Diagnostic) {
        let Some(answer) = answer_around(text, answers, note.line) else { return };
        if !answer.commands.iter().any(|command| ran_in_lab(command, note.line)) {
            self.0.entry(answer.step.clone()).or_insert_with(|| format!("on line {}, {}", note.line, note.found));
        }
    }

    /// Notes that a block with an unknown id may be the answer to any exercise that has none.
    pub(super) fn add_misnamed(&mut self, answers: &[Answer], assignment: &Assignment) {
        let filled: Vec<&Answer> = answers.iter().filter(|answer| !answer.commands.is_empty()).collect();
        let Some(unknown) = filled.iter().find(|answer| assignment.exercises().all(|id| id != answer.step)) else {
            return;
        };

        let slip =
            format!("line {} answers `{}`, which this assignment doesn't have", unknown.line, cut(&unknown.step, 60));
        for id in assignment.exercises().filter(|id| filled.iter().all(|answer| answer.step != *id)) {
            self.0.insert(id.to_owned(), slip.clone());
        }
    }
}

/// Returns the answer that a line belongs to: the one above it, unless the next exercise's heading is in between.
fn answer_around<'a>(text: &str, answers: &'a [Answer], line: usize) -> Option<&'a Answer> {
    let below = answers.iter().find(|answer| answer.line > line);
    let Some(above) = answers.iter().rfind(|answer| answer.line <= line) else { return below };

    let follows_heading = text.lines().take(line).skip(above.line).any(|line| line.starts_with("## "));
    below.filter(|_| follows_heading).or(Some(above))
}

/// Returns whether a line is part of a recorded command, which the replay runs just as the lab did.
fn ran_in_lab(command: &Command, line: usize) -> bool {
    let lines = command.source_line..command.source_line + command.line.lines().count();
    lines.contains(&line) && Facts::of(command).status.is_some()
}
