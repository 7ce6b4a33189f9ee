//! `cargo bench --bench goto`: times `swarmlab goto` for each exercise of the book that it has prepared before. To measure only
//! some chapters, pass their numbers (`-- 6 11`).
//!
//! The chapters are first prepared side by side. Then one lab at a time goes from each exercise to the next.

mod common;

use std::path::Path;

use lab_runner::worker_pool::{Jobs, run_parallel};

use common::BenchResult;
use common::book::{chosen_chapters, exercises};
use common::report::{Figure, Goal, is_bench_run, report};
use common::timed::swarmlab;

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    let homes = tempfile::tempdir()?;
    let chapters = chosen_chapters();
    // A chapter that fails here fails again below, where that is reported.
    run_parallel(Jobs::of(Some(5)), &chapters, |chapter| drop(tour(homes.path(), chapter)), |_, ()| {});

    let mut times = Vec::new();
    for chapter in &chapters {
        for (step, seconds) in tour(homes.path(), chapter)? {
            eprintln!("{chapter} {step}: {seconds:.2} s");
            times.push(seconds);
        }
        swarmlab(&homes.path().join(chapter), &["disk", "rm", "--all", "--yes"])?;
    }

    let slowest = times.iter().copied().fold(0.0, f64::max);
    let figures =
        [Figure::new("slowest", "s", vec![slowest]).goal(Goal::AtMost(3.0)), Figure::new("median", "s", times)];
    report("going to a prepared exercise", "goto.json", &figures, &[])
}

/// Goes to each exercise of a chapter, and returns its id and the seconds that this took.
fn tour(homes: &Path, chapter: &str) -> BenchResult<Vec<(String, f64)>> {
    let home = homes.join(chapter);
    let steps = exercises(chapter)?.into_iter().map(|(step, _)| step.id);
    std::fs::create_dir_all(&home)?;

    swarmlab(&home, &["start", chapter, "--fresh", "--yes"])?;
    let times = steps.map(|step| swarmlab(&home, &["goto", &step, "--yes"]).map(|seconds| (step, seconds))).collect();
    swarmlab(&home, &["stop", "--discard"])?;
    times
}
