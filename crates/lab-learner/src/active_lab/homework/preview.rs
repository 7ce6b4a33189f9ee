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

/// Replays each exercise's candidate answers until one passes, and moves the candidate with the most passing checks to
/// the front. `files` are the files next to the answer sheet.
pub fn replay(homework: &Homework, engine: &str, files: &Files, choices: &mut [Choice<'_>]) -> Result<(), CliError> {
    let has_work =
        |choice: &Choice<'_>| !choice.candidates[0].commands.is_empty() && !choice.exercise.checks.is_empty();
    let todo: Vec<(usize, &Choice<'_>)> = choices.iter().enumerate().filter(|(_, choice)| has_work(choice)).collect();
    if todo.is_empty() {
        return Ok(());
    }
    eprintln!(
        "Replaying {}: running your commands on a fresh cluster, the same way they will be graded ...",
        lab_runner::report::count(todo.len(), "answer")
    );
    let engine = engine::by_name(engine)?;
    let replayer = Replayer::new(&*engine, &Content::Embedded, &homework.class.assignment.images)?;
    let best = |(_, choice): &(usize, &Choice<'_>)| {
        let exercise = choice.exercise;
        let fixtures = homework.class.any.fixtures.get(&exercise.lab.id);
        let mut best: Option<(usize, Replayed)> = None;
        for (index, candidate) in choice.candidates.iter().enumerate() {
            let commands = as_graded(homework, exercise, candidate);
            let (replayed, _) = replayer.replay(&Answer { exercise, fixtures, commands: &commands, files });
            let replay = &replayed.replay;
            let is_final = replay.trouble.is_some() || replay.checks.iter().all(|check| check.status != Status::Fail);
            if best.as_ref().is_none_or(|(_, best)| passed(replay) > passed(&best.replay)) {
                best = Some((index, replayed));
            }
            if is_final {
                break;
            }
        }
        best
    };
    let mut results = Vec::new();
    worker_pool::run_parallel(Jobs::of(None), &todo, best, |(index, _), best| {
        results.extend(best.map(|best| (*index, best)))
    });
    for (index, (best, replay)) in results {
        choices[index].candidates[..=best].rotate_right(1);
        choices[index].replay = Some(replay);
    }
    Ok(())
}

/// Returns the number of checks that passed.
pub fn passed(replay: &Replay) -> usize {
    replay.checks.iter().filter(|check| check.status == Status::Pass).count()
}

/// Returns the commands that the grader will read from the answer sheet, after the grader's limits are applied.
fn as_graded(homework: &Homework, exercise: &Exercise, candidate: &Candidate) -> Vec<Command> {
    let (assignment, edition) = (&homework.class.assignment, &homework.class.any);
    let answers = [(exercise.id.clone(), candidate.commands.clone())].into();
    let text = sheet::write(assignment, edition, None, &answers, &Default::default());
    Sheet::read(sheet::FILE, &text, assignment, edition).0.answers.remove(&exercise.id).unwrap_or_default()
}
