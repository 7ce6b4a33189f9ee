//! Proves an assignment before anybody works on it: every exercise can be solved, its checks notice when it is not, and nothing
//! that students are handed gives away what they shall find out. For several variants, as far as these differ.

use std::collections::BTreeSet;

use classroom::Files;
use classroom::assignment::Edition;
use lab::Diagnostic;

use super::Labs;
use super::examples::{self, Outcome, Trial};
use lab_cluster::engine::Engine;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::Failure;
use lab_runner::executor::{NoStart, Proof};
use lab_runner::replay::Answer;
use lab_runner::replay::Site;
use lab_runner::worker_pool;

/// What was seen of one exercise in one variant.
pub struct Proved {
    /// Whose variant; empty where all are the same.
    pub variant: String,
    /// The exercise's id.
    pub exercise: String,
    /// Its checks, or why it could not begin.
    pub proofs: Result<Vec<Proof>, String>,
    /// Its wrong answers and alternatives.
    pub answers: Vec<Outcome>,
}

/// Proves every exercise, `jobs` at a time, in as many variants as are named. `done` hears of each.
pub fn prove(
    class: &Class,
    variants: &[String],
    jobs: worker_pool::Jobs,
    engine: &dyn Engine,
    content: &Content,
    mut done: impl FnMut(&Proved),
) -> Result<(Vec<Proved>, Vec<Diagnostic>), Failure> {
    let wrong = |found: Vec<Diagnostic>| Failure::usage(found.iter().map(|one| format!("{one}\n")).collect::<String>());
    let editions: Result<Vec<Edition>, _> = variants.iter().map(|id| class.assignment.edition_of(id)).collect();
    let editions = editions.map_err(wrong)?;
    let mut leaks = Vec::new();
    let (mut labs, mut seen, nothing) = (Labs::default(), BTreeSet::new(), Files::new());
    let mut todo = Vec::new();
    for edition in &editions {
        leaks.extend(class.assignment.handout(edition, Some(&edition.student)).1);
        for exercise in &edition.exercises {
            let fixtures = (!exercise.of_book).then(|| edition.fixtures.get(&exercise.lab.id)).flatten();
            // an exercise that does not differ needs one proof
            if seen.insert(labs.key(&Answer { exercise, fixtures, commands: &[], files: &nothing })) {
                todo.push((edition, exercise, fixtures));
            }
        }
    }
    let site = Site::new(engine, content).map_err(Failure::io("a temporary folder"))?;
    let mut all = Vec::new();
    worker_pool::side_by_side(
        jobs,
        &todo,
        |&(edition, exercise, fixtures)| {
            let proofs = site.prove(exercise, fixtures);
            // The book's own answers are proved by `verify`, and a hidden check may rightly refuse its alternatives.
            let listed = class.assignment.examples(edition, exercise).filter(|_| proofs.is_ok()).unwrap_or_default();
            let trial = |example| examples::grade(&site, &Trial { exercise, fixtures, example });
            (proofs, listed.answers.into_iter().map(trial).collect())
        },
        |(edition, exercise, _), (proofs, answers)| {
            let proofs = proofs.map_err(|why| match why {
                NoStart::Lacks(reason) => format!("this machine cannot prove it: {reason}"),
                NoStart::Trouble(why) => why,
            });
            let proved = Proved { variant: edition.student.clone(), exercise: exercise.id.clone(), proofs, answers };
            done(&proved);
            all.push(proved);
        },
    );
    let position = |proved: &Proved| class.assignment.exercises().position(|id| id == proved.exercise);
    all.sort_by_key(|proved| (position(proved), proved.variant.clone()));
    leaks.dedup();
    Ok((all, leaks))
}
