//! Runs a student's answers on a fresh cluster, as the teacher's `swarmlab grade` will, but evaluates only the checks
//! that students can see.

use classroom::Files;
use classroom::assignment::Exercise;
use classroom::grade::Replay;
use classroom::sheet::{self, Sheet};
use lab::{Command, Status};

use super::Homework;
use super::candidates::Candidate;
use lab_cluster::engine;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::replay::{Answer, Replayed, Replayer};
use lab_runner::worker_pool::{self, Jobs};

/// An exercise and its possible answers.
pub struct Choice<'a> {
    /// The exercise.
    pub exercise: &'a Exercise,
    /// The answers, the preferred one first.
    pub candidates: Vec<Candidate>,
    /// The result of running the first candidate on a fresh cluster. It is set by [`replay`].
    pub replay: Option<Replayed>,
}

impl Choice<'_> {
    fn can_be_tested(&self) -> bool {
        !self.candidates[0].commands.is_empty() && !self.exercise.checks.is_empty()
    }
}

/// Replays each exercise's candidate answers until one passes, and moves the candidate with the most passing checks to
/// the front. `files` are the files next to the answer sheet.
pub fn replay(homework: &Homework, engine: &str, files: &Files, choices: &mut [Choice<'_>]) -> Result<(), CliError> {
    let todo: Vec<_> = choices.iter().enumerate().filter(|(_, choice)| choice.can_be_tested()).collect();
    if todo.is_empty() {
        return Ok(());
    }

    eprintln!(
        "Replaying {}: running your commands on a fresh cluster, the same way they will be graded ...",
        lab_runner::report::count(todo.len(), "answer")
    );
    let engine = engine::by_name(engine)?;
    let replayer = Replayer::new(&*engine, &Content::Embedded, &homework.class.assignment.images)?;
    let mut results = Vec::new();
    worker_pool::run_parallel(
        Jobs::of(None),
        &todo,
        |(_, choice)| best_candidate(&replayer, homework, files, choice),
        |(index, _), best| results.push((*index, best)),
    );

    for (index, best) in results {
        let Some((position, replayed)) = best else { continue };
        // Move the best candidate to the front, and keep the others in order.
        choices[index].candidates[..=position].rotate_right(1);
        choices[index].replay = Some(replayed);
    }
    Ok(())
}

/// Returns the position and the result of the candidate that passes the most checks.
fn best_candidate(
    replayer: &Replayer<'_>,
    homework: &Homework,
    files: &Files,
    choice: &Choice<'_>,
) -> Option<(usize, Replayed)> {
    let exercise = choice.exercise;
    let fixtures = homework.class.any.fixtures.get(&exercise.lab.id);

    let mut best: Option<(usize, Replayed)> = None;
    for (position, candidate) in choice.candidates.iter().enumerate() {
        let commands = as_graded(homework, exercise, candidate);
        let (replayed, _) = replayer.replay(&Answer { exercise, fixtures, commands: &commands, files });
        let replay = &replayed.replay;
        let cannot_run = replay.trouble.is_some();
        let is_solved = replay.checks.iter().all(|check| check.status != Status::Fail);

        if best.as_ref().is_none_or(|(_, best)| passed(replay) > passed(&best.replay)) {
            best = Some((position, replayed));
        }
        if is_solved || cannot_run {
            break;
        }
    }
    best
}

/// Returns the number of checks that passed.
pub fn passed(replay: &Replay) -> usize {
    replay.checks.iter().filter(|check| check.status == Status::Pass).count()
}

/// Returns the commands that the grader will read from the answer sheet, after the grader's limits are applied.
fn as_graded(homework: &Homework, exercise: &Exercise, candidate: &Candidate) -> Vec<Command> {
    let assignment = &homework.class.assignment;
    let edition = &homework.class.any;
    let answers = [(exercise.id.clone(), candidate.commands.clone())].into();
    let text = sheet::write(assignment, edition, None, &answers, &Default::default());
    Sheet::read(sheet::FILE, &text, assignment, edition).0.answers.remove(&exercise.id).unwrap_or_default()
}
