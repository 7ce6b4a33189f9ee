//! `cargo bench --bench learner`: times a successful `swarmlab check` of each exercise of the book, after `swarmlab solve`. To
//! measure only some chapters, pass their numbers (`-- 6 11`).
//!
//! An exercise is left out if it has a check that must keep passing for some time (`stable_for`).

mod common;

use common::BenchResult;
use common::book::{chosen_chapters, exercises};
use common::report::{Figure, Goal, is_bench_run, report};
use common::timed::swarmlab;

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    let mut checks = Vec::new();
    for chapter in chosen_chapters() {
        let home = tempfile::tempdir()?;
        for (step, _) in exercises(&chapter)? {
            if step.checks.iter().any(|check| check.eventually.is_some_and(|rule| !rule.stable_for.is_zero())) {
                continue;
            }

            let measured = measure(home.path(), &chapter, &step.id);
            swarmlab(home.path(), &["stop", "--discard"])?;

            let seconds = measured?;
            eprintln!("{chapter} {}: {seconds:.3} s", step.id);
            checks.push(seconds);
        }
    }

    let slowest = checks.iter().copied().fold(0.0, f64::max);
    let figures = [
        Figure::new("passing check, slowest", "s", vec![slowest]).goal(Goal::AtMost(0.3)),
        Figure::new("passing check, median", "s", checks),
    ];
    report("the book's exercises", "learner.json", &figures, &[])
}

fn measure(home: &std::path::Path, chapter: &str, step: &str) -> BenchResult<f64> {
    swarmlab(home, &["start", chapter, "--at", step, "--fresh", "--yes"])?;
    swarmlab(home, &["solve", step])?;
    swarmlab(home, &["check", step])?;
    swarmlab(home, &["check", step])
}
