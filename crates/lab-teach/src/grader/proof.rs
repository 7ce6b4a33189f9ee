//! Verifies an assignment before it's handed out: every exercise can be solved, its checks fail until it is solved, and
//! the handout leaks no answers. Each distinct variant is verified once, and the first also has a [dry run](dry_run).

use std::collections::BTreeSet;

use classroom::assignment::{Edition, Exercise};
use lab::Diagnostic;

use super::LabHashes;
use super::dry_run::{self, Finding};
use super::examples::{self, Outcome, Trial};
use lab_cluster::engine::Engine;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::{Proof, StartError};
use lab_runner::replay::Replayer;
use lab_runner::worker_pool;

/// The verification results for one variant of an exercise.
pub struct Proved {
    /// The id of the student whose variant this is, or empty if there are no variants.
    pub variant: String,
    /// The exercise's id.
    pub exercise: String,
    /// The key of the student's draw, if the exercise has draws.
    pub draw: Option<String>,
    /// The verification result of each check, or the reason why the exercise couldn't be set up.
    pub proofs: Result<Vec<Proof>, StartError>,
    /// The results of grading the exercise's example answers, both wrong answers and alternative solutions.
    pub answers: Vec<Outcome>,
    /// What went wrong in the dry run.
    pub as_student: Option<Finding>,
}

/// Verifies every exercise for each student in `variants`, and also returns any leaks in the handouts. `done` is called
/// after each exercise.
pub fn prove(
    class: &Class,
    variants: &[String],
    jobs: worker_pool::Jobs,
    engine: &dyn Engine,
    content: &Content,
    mut done: impl FnMut(&Proved),
) -> Result<(Vec<Proved>, Vec<Diagnostic>), CliError> {
    let editions: Result<Vec<_>, _> = variants.iter().map(|id| class.assignment.edition_of(id)).collect();
    let editions = editions.map_err(|found| CliError::diagnostics(&found))?;
    let mut leaks = Vec::new();
    for edition in &editions {
        leaks.extend(class.assignment.handout(edition, Some(&edition.student)).1);
    }
    leaks.dedup();

    let replayer = Replayer::new(engine, content, &class.assignment.images)?;
    let mut results = Vec::new();
    let work = |&(edition, exercise): &(&Edition, &Exercise)| prove_one(class, &replayer, edition, exercise);
    worker_pool::run_parallel(jobs, &distinct_exercises(&editions), work, |_, proved| {
        done(&proved);
        results.push(proved);
    });

    // A solution that doesn't work would only fail again, or hang.
    let all_work = results.iter().all(Proved::works);
    if let Some(first) = editions.first().filter(|_| all_work) {
        let mut findings = dry_run::run(class, first, &replayer, jobs);
        results.iter_mut().for_each(|proved| proved.as_student = findings.remove(&proved.exercise));
    }

    let position = |proved: &Proved| class.assignment.exercises().position(|id| id == proved.exercise);
    results.sort_by_key(|proved| (position(proved), proved.variant.clone()));
    Ok((results, leaks))
}

/// Verifies the drawn exercises of these students, and no others.
pub fn prove_draws(
    class: &Class,
    students: &[&str],
    engine: &dyn Engine,
    content: &Content,
    mut done: impl FnMut(Proved),
) -> Result<(), CliError> {
    let editions: Result<Vec<_>, _> = students.iter().map(|id| class.assignment.edition_of(id)).collect();
    let editions = editions.map_err(|found| CliError::diagnostics(&found))?;
    let mut drawn = distinct_exercises(&editions);
    drawn.retain(|(_, exercise)| class.assignment.is_drawn(exercise));

    let replayer = Replayer::new(engine, content, &class.assignment.images)?;
    let work = |&(edition, exercise): &(&Edition, &Exercise)| prove_one(class, &replayer, edition, exercise);
    worker_pool::run_parallel(worker_pool::Jobs::of(None), &drawn, work, |_, proved| done(proved));
    Ok(())
}

impl Proved {
    /// Returns whether the exercise could be set up, and its checks fail until the solution has run.
    pub fn works(&self) -> bool {
        self.proofs.as_ref().is_ok_and(|all| all.iter().all(|proof| proof.wrong.is_none()))
    }
}

/// Returns the exercises of all editions. One that is the same in several variants appears only once.
fn distinct_exercises(editions: &[Edition]) -> Vec<(&Edition, &Exercise)> {
    let mut labs = LabHashes::default();
    let mut seen = BTreeSet::new();
    let mut distinct = Vec::new();
    for edition in editions {
        for exercise in &edition.exercises {
            let fixtures = edition.fixtures.get(&exercise.lab.id);
            if seen.insert(labs.key(exercise, fixtures, &[], "", &[])) {
                distinct.push((edition, exercise));
            }
        }
    }
    distinct
}

fn prove_one(class: &Class, replayer: &Replayer<'_>, edition: &Edition, exercise: &Exercise) -> Proved {
    let fixtures = edition.fixtures.get(&exercise.lab.id);
    let proofs = replayer.prove(exercise, fixtures);

    // Only grade the example answers of the teacher's own exercises. `swarmlab verify` covers the book's
    // exercises, and a teacher's hidden check may legitimately reject the book's alternative solutions.
    let listed = class.assignment.examples(edition, exercise).filter(|_| proofs.is_ok()).unwrap_or_default();
    let trials = listed.answers.into_iter().map(|example| Trial { exercise, fixtures, example });
    let answers = trials.map(|trial| examples::grade(replayer, &trial)).collect();

    let draw = class.assignment.draw_of(edition, exercise).map(str::to_owned);
    Proved { variant: edition.student.clone(), exercise: exercise.id.clone(), draw, proofs, answers, as_student: None }
}
