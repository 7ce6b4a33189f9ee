//! Collects a class's most common mistakes, with examples, for the teacher to discuss in the next lesson.

use std::collections::BTreeMap;

use lab::Status;

use super::ClassGrades;
use crate::grade::{CheckGrade, ExerciseGrade, Grade};
use crate::limits;

/// A check that failed for one or more students.
#[derive(Debug, Clone)]
pub struct Mistake<'a> {
    /// The exercise's index in the assignment.
    pub exercise: usize,
    /// The check's description. Descriptions can contain per-student values, so this is the version for the first
    /// student who failed the check.
    pub words: &'a str,
    /// The number of students whose answer failed the check.
    pub count: usize,
    /// A few of the failures, each with a different observed value.
    pub examples: Vec<Example<'a>>,
}

/// One student's mistake.
#[derive(Debug, Clone, Copy)]
pub struct Example<'a> {
    /// The student's grade.
    pub grade: &'a Grade,
    /// The exercise.
    pub exercise: &'a ExerciseGrade,
    /// The check.
    pub check: &'a CheckGrade,
}

/// Returns the mistakes of a class, most frequent first.
pub fn mistakes(class: &ClassGrades) -> Vec<Mistake<'_>> {
    let mut by_check: BTreeMap<(usize, &str), Vec<Example<'_>>> = BTreeMap::new();
    for grade in &class.grades {
        for (at, exercise) in grade.exercises.iter().enumerate() {
            for check in exercise.checks.iter().filter(|check| check.report.status == Status::Fail) {
                by_check.entry((at, &check.report.id)).or_default().push(Example { grade, exercise, check });
            }
        }
    }

    let mut mistakes: Vec<_> = by_check.into_iter().map(|((exercise, _), all)| summarize(exercise, &all)).collect();
    mistakes.sort_by_key(|mistake| core::cmp::Reverse(mistake.count));
    mistakes
}

/// Sums up all failures of one check.
fn summarize<'a>(exercise: usize, all: &[Example<'a>]) -> Mistake<'a> {
    let mut examples: Vec<Example<'_>> = Vec::new();
    for failure in all {
        let new = examples.iter().all(|other| other.check.report.seen != failure.check.report.seen);
        if new && examples.len() < limits::EXAMPLES {
            examples.push(*failure);
        }
    }

    let words = all.first().map_or("", |failure| failure.check.report.words.as_str());
    Mistake { exercise, words, count: all.len(), examples }
}
