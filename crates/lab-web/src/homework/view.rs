//! What the homework page shows of a handout. Hints that the student hasn't taken, and checks that the teacher doesn't show,
//! never reach the page.

use classroom::assignment::Exercise;
use lab::StepState;
use serde_json::{Value, json};

use super::text;
use lab_learner::active_lab::homework::{Homework, Notes};
use lab_learner::optional::Notices;
use lab_learner::progress_file::ProgressFile;
use lab_learner::submit;
use lab_runner::digest;
use lab_runner::error::CliError;

/// Returns the board's entry for a handout.
pub fn view(key: &str, homework: &Homework, progress_file: &ProgressFile) -> Result<Value, CliError> {
    let assignment = &homework.class.assignment;
    let notes = Notes::read(&homework.folder)?;
    let exercises =
        homework.exercises().iter().map(|exercise| exercise_view(homework, exercise, &notes, progress_file));

    Ok(json!({
        "key": key,
        "title": assignment.title,
        "text": text::block(&assignment.text),
        "due": assignment.due.as_ref().map(|due| due.shown()),
        "lateRule": assignment.late.as_ref().and_then(|rule| rule.describe()),
        "student": submit::known_student(homework),
        "hintCost": assignment.hint_costs,
        "current": resumable(homework, &notes, progress_file).map(|exercise| &exercise.id),
        "revision": revision(homework, &notes),
        "exercises": exercises.collect::<Vec<_>>(),
    }))
}

/// Returns the exercise that was started last, unless its chapter's cluster has since been used for something else.
pub fn resumable<'h>(homework: &'h Homework, notes: &Notes, progress_file: &ProgressFile) -> Option<&'h Exercise> {
    let exercise = homework.named(notes.now.as_ref()?).ok()?;
    (progress_file.origin(&exercise.lab.id) == Some(&homework.folder)).then_some(exercise)
}

/// Returns a value that changes whenever another command or file is recorded.
pub fn revision(homework: &Homework, notes: &Notes) -> String {
    let lines = homework.exercises().iter().flat_map(|exercise| notes.attempts(&exercise.id)).flatten();
    digest::key(&lines.map(|line| line.line.as_bytes()).collect::<Vec<_>>())
}

fn exercise_view(homework: &Homework, exercise: &Exercise, notes: &Notes, progress_file: &ProgressFile) -> Value {
    let assignment = &homework.class.assignment;
    let step = exercise.step();
    let checks = if assignment.show_checks { &step.checks[..] } else { &[] };
    let hints = if assignment.hints { &step.hints[..] } else { &[] };
    let taken = progress_file.hints_taken(&exercise.lab.id, &step.id).min(hints.len());

    // The step may also have been solved in the book, so only a verdict in this handout's own record counts.
    let lines: Vec<_> = notes.attempts(&exercise.id).into_iter().flatten().collect();
    let has_passed = lines.iter().any(|line| line.claim.is_some_and(|claim| claim.failed == 0));
    let was_reset = progress_file.step(&exercise.lab.id, &step.id).state == StepState::Open;

    json!({
        "id": exercise.id,
        "chapter": exercise.lab.id,
        "step": step.id,
        "title": text::inline(&exercise.title),
        "points": exercise.points.to_string(),
        "task": text::block(&step.task),
        "checks": checks.iter().map(|check| text::inline(&check.words)).collect::<Vec<_>>(),
        "hints": hints[..taken].iter().map(|hint| text::inline(hint)).collect::<Vec<_>>(),
        "hintsLeft": hints.len() - taken,
        "started": !lines.is_empty() || notes.now.as_ref() == Some(&exercise.id),
        "solved": has_passed && !was_reset && !checks.is_empty(),
        "unavailable": Notices::of(&exercise.lab, progress_file).get(step),
    })
}
