//! `cargo bench --bench learner`: times `swarmlab check` of each exercise of the book, unsolved, in a lab that has been left alone for
//! five seconds. To measure only some chapters, pass their numbers (`-- 6 11`).
//!
//! With `--solved`, it times a successful check instead. Exercises with a check that must keep passing for some time (`stable_for`)
//! are then left out.

mod common;

use std::path::Path;
use std::time::Duration;

use common::BenchResult;
use common::book::{chosen_chapters, exercises};
use common::report::{Figure, Goal, is_bench_run, report};
use common::timed::{exiting_with, swarmlab};

const REST: Duration = Duration::from_secs(5);

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }
    let is_solved = std::env::args().any(|arg| arg == "--solved");

    let mut checks = Vec::new();
    for chapter in chosen_chapters() {
        let home = tempfile::tempdir()?;
        for (step, _) in exercises(&chapter)? {
            let must_last =
                step.checks.iter().any(|check| check.eventually.is_some_and(|rule| !rule.stable_for.is_zero()));
            if is_solved && must_last {
                continue;
            }

            let measured = measure(home.path(), &chapter, &step.id, is_solved);
            swarmlab(home.path(), &["stop", "--discard"])?;

            let seconds = measured?;
            eprintln!("{chapter} {}: {seconds:.3} s", step.id);
            checks.push(seconds);
        }
    }

    let slowest = checks.iter().copied().fold(0.0, f64::max);
    let figures = [
        Figure::new("check, median", "s", checks).goal(Goal::AtMost(0.3)),
        Figure::new("check, slowest", "s", vec![slowest]),
    ];
    report("the book's exercises", "learner.json", &figures, &[])
}

fn measure(home: &Path, chapter: &str, step: &str, is_solved: bool) -> BenchResult<f64> {
    swarmlab(home, &["start", chapter, "--at", step, "--fresh", "--yes"])?;
    if is_solved {
        swarmlab(home, &["solve", step])?;
        swarmlab(home, &["check", step])?;
        return swarmlab(home, &["check", step]);
    }

    // Some exercises start without a manager, so their checks can't run.
    std::thread::sleep(REST);
    exiting_with(&[1, 2], home, &["check", step])
}
