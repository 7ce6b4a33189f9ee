//! Selects the example answers of a chapter that `swarmlab verify` grades.

use std::sync::Arc;

use classroom::assignment::{Exercise, Weighed};
use lab::{Lab, Source, Step};

use super::examples::Trial;

/// Which answers to grade.
pub struct Selection<'a> {
    /// Whether to include the solution of an exercise that has no other answers.
    pub lone_solutions: bool,
    /// Whether to derive wrong answers from each solution.
    pub mutants: bool,
    /// A text that an answer's kind or name must contain.
    pub only: Option<&'a str>,
}

/// Returns the selected answers to `exercises`, which come from the chapter `source`.
pub fn trials<'e>(source: &Source, lab: &Lab, exercises: &'e [Exercise], selection: &Selection<'_>) -> Vec<Trial<'e>> {
    let listed = source.examples();
    let mut trials = Vec::new();
    for exercise in exercises {
        let Some(listed) = listed.get(&exercise.step) else { continue };
        // If there are no other answers to compare it with, verifying the checks has already covered the solution.
        let mut answers = if listed.answers.is_empty() && !selection.lone_solutions {
            Vec::new()
        } else {
            listed.with_solution(exercise.step())
        };
        if selection.mutants {
            answers.extend(listed.mutants(exercise.step(), &lab.cluster.nodes()));
        }
        answers.retain(|answer| {
            selection.only.is_none_or(|text| answer.kind.name().contains(text) || answer.name.contains(text))
        });
        trials.extend(answers.into_iter().map(|example| Trial { exercise, fixtures: None, example }));
    }
    trials
}

/// Converts a step of the book to an exercise of an assignment.
pub fn exercise(lab: &Arc<Lab>, step: &Step) -> Exercise {
    Exercise {
        id: step.id.clone(),
        title: step.title.clone(),
        points: classroom::Points::hundredths(step.points.saturating_mul(100)),
        lab: Arc::clone(lab),
        of_book: true,
        step: step.id.clone(),
        checks: step.checks.iter().map(|check| Weighed { check: check.clone(), weight: 1, hidden: false }).collect(),
        read_on: None,
    }
}
