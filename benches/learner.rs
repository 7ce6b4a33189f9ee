//! `cargo bench --bench learner`: measures how long a learner waits at each exercise of the book. To measure only some
//! chapters, pass their numbers (`-- 6 11`).
//!
//! For each exercise, the lab is started there, and then `swarmlab goto` is timed. Then `swarmlab solve` completes the
//! exercise, and a successful `swarmlab check` is timed. `swarmlab check` is skipped if the exercise has a check that
//! must keep passing for some time (`stable_for`).

mod common;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use common::book::{chosen_chapters, exercises};
use common::report::{Figure, Goal, is_bench_run, report};
use common::{BenchResult, SWARMLAB};

/// Runs `swarmlab ARGS` with this home directory and returns the elapsed seconds.
fn swarmlab(home: &Path, args: &[&str]) -> BenchResult<f64> {
    let mut command = Command::new(&*SWARMLAB);
    command.args(args).current_dir(home).stdin(Stdio::null()).env("HOME", home).env("XDG_RUNTIME_DIR", home);
    let began = Instant::now();
    let output = command.env_remove("XDG_STATE_HOME").env_remove("XDG_CACHE_HOME").output()?;
    if !output.status.success() {
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        return Err(format!("swarmlab {}: {text}", args.join(" ")).into());
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Puts the lab at the exercise `step` twice. Returns two durations in seconds: that of the second time, and that of
/// a successful `swarmlab check`. `swarmlab check` isn't timed if the exercise has a check that must keep passing for
/// some time (`stable_for`).
fn measure(home: &Path, chapter: &str, step: &lab::Step) -> BenchResult<(f64, Option<f64>)> {
    let start = ["start", chapter, "--at", &step.id, "--fresh", "--yes"];
    swarmlab(home, &start)?;
    let started = swarmlab(home, &["goto", &step.id, "--yes"])?;
    if step.checks.iter().any(|check| check.eventually.is_some_and(|rule| !rule.stable_for.is_zero())) {
        return Ok((started, None));
    }
    swarmlab(home, &["solve", &step.id])?;
    swarmlab(home, &["check", &step.id])?;
    Ok((started, Some(swarmlab(home, &["check", &step.id])?)))
}

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    let mut starts = Vec::new();
    let mut checks = Vec::new();
    for chapter in chosen_chapters() {
        let home = tempfile::tempdir()?;
        for (step, _) in exercises(&chapter)? {
            let measured = measure(home.path(), &chapter, &step);
            swarmlab(home.path(), &["stop", "--discard"])?;

            let (start, check) = measured?;
            eprintln!("{chapter} {}: goto {start:.2} s, check {check:.3?} s", step.id);
            starts.push(start);
            checks.extend(check);
        }
    }

    let slowest = |times: &[f64]| vec![times.iter().copied().fold(0.0, f64::max)];
    let figures = [
        Figure::new("goto, slowest", "s", slowest(&starts)).goal(Goal::AtMost(3.0)),
        Figure::new("goto, median", "s", starts),
        Figure::new("passing check, slowest", "s", slowest(&checks)).goal(Goal::AtMost(0.3)),
        Figure::new("passing check, median", "s", checks),
    ];
    report("the book's exercises", "learner.json", &figures, &[])
}
