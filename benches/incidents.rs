//! `cargo bench --bench incidents`: times opening an incident, and its verdicts on a settled swarm, as multiples of the time that five
//! nodes take to boot. It takes every third cause, or all of them with `-- all`.

mod common;

use std::path::Path;
use std::time::Duration;

use lab_incident::{Expectation, Level};
use lab_runner::content::Content;
use lab_runner::incidents::Incidents;

use common::BenchResult;
use common::report::{Figure, Goal, is_bench_run, report};
use common::timed::{exiting_with, swarmlab};

const BOOTS: usize = 11;
const REST: Duration = Duration::from_secs(3);

fn main() -> BenchResult<()> {
    if !is_bench_run() {
        return Ok(());
    }

    // The first sitting of chapter 3 only boots five nodes.
    let boots = (0..BOOTS).map(|_| as_new_user(|home| swarmlab(home, &["start", "3.1"])));
    let boot = Figure::new("five nodes booted", "s", boots.collect::<BenchResult<_>>()?);

    let library = Incidents::of(&Content::Folder(env!("CARGO_MANIFEST_DIR").into()))?.library;
    let mut trials = library.proof(1);
    trials.retain(|trial| trial.expectation == Expectation::Lasts && trial.code.level() == Level::Plain);
    trials.dedup_by_key(|trial| trial.incident.split(' ').next().map(str::to_owned));

    let mut ratios = [const { Vec::new() }; 3];
    for trial in trials.iter().step_by(if std::env::args().any(|arg| arg == "all") { 1 } else { 3 }) {
        let seconds = as_new_user(|home| measure(home, &trial.code.to_string()))?;
        eprintln!("{}: {seconds:.2?} s", trial.incident);
        ratios.iter_mut().zip(seconds).for_each(|(all, seconds)| all.push(seconds / boot.median()));
    }

    let labels = ["ready", "verdict, unsolved", "verdict, solved"];
    let figures =
        labels.into_iter().zip(ratios).map(|(label, all)| Figure::new(label, "boots", all).goal(Goal::AtMost(30.0)));
    report("an incident", "incidents.json", &Vec::from_iter([boot].into_iter().chain(figures)), &[])
}

fn as_new_user<T>(work: impl FnOnce(&Path) -> BenchResult<T>) -> BenchResult<T> {
    let home = tempfile::tempdir()?;
    let result = work(home.path());
    swarmlab(home.path(), &["stop", "--discard"])?;
    result
}

fn measure(home: &Path, code: &str) -> BenchResult<[f64; 3]> {
    let ready = swarmlab(home, &["practice", code])?;
    std::thread::sleep(REST);
    let unsolved = exiting_with(&[1, 2], home, &["check"])?;

    swarmlab(home, &["solve"])?;
    std::thread::sleep(REST);
    Ok([ready, unsolved, swarmlab(home, &["check", lab_incident::EXERCISE])?])
}
