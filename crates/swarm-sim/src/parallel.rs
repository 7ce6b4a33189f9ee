//! Runs seeds in parallel, one per CPU, until a given amount of cluster time has been simulated.
//!
//! This is the only module in the crate that uses real time and threads. They affect how many seeds run, but never the
//! outcome of a seed.
#![allow(clippy::disallowed_methods)]

use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use swarm_sim::{Report, Reproducer, Scenario, Violation, run, shrink};

const HOUR: Duration = Duration::from_secs(3600);
/// The interval between progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of simulation runs spent on shrinking a failing scenario. That many runs take a minute or two of
/// real time.
const MAX_SHRINK_RUNS: usize = 1_500;
/// The limit on the real time spent shrinking a failing scenario. Without this limit, shrinking a scenario that spans a
/// simulated day could keep the machine busy for hours.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(300);

/// Returns a random first seed, so that each invocation tests different clusters.
pub fn new_seed() -> u64 {
    // Keep the seed short, because people copy it to replay a run.
    RandomState::new().hash_one(0) % 1_000_000_000
}

/// Returns whether this seed's scenario is spread over a simulated day. Both lengths are useful: short scenarios find
/// races, and day-long scenarios find bugs that only appear after much simulated time.
fn runs_for_a_day(seed: u64) -> bool {
    seed % 2 == 1
}

fn scenario_for(seed: u64, time: Duration) -> Scenario {
    let scenario = Scenario::of(seed, time);
    if runs_for_a_day(seed) { scenario.in_a_day() } else { scenario }
}

/// The state shared by all threads.
struct Progress {
    next: u64,
    seeds: u64,
    simulated: Duration,
    last_report: Instant,
    failed: Option<u64>,
}

/// Runs consecutive seeds, starting at `first`, until their simulated time adds up to `hours`. If a seed fails, this
/// stops and shrinks that seed's scenario.
pub fn run_for(hours: u64, first: u64, time: Duration) -> ExitCode {
    let began = Instant::now();
    let goal = HOUR.saturating_mul(u32::try_from(hours).unwrap_or(u32::MAX));
    let work =
        Mutex::new(Progress { next: first, seeds: 0, simulated: Duration::ZERO, last_report: began, failed: None });
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| run_seeds(&work, goal, time, began));
        }
    });

    let all = lock(&work);
    println!("{}, from seed {first}", progress(&all, began));
    let Some(seed) = all.failed else { return ExitCode::SUCCESS };
    report_failure(seed, time);
    ExitCode::FAILURE
}

/// Runs seeds on the current thread until the goal is reached or a seed fails.
fn run_seeds(work: &Mutex<Progress>, goal: Duration, time: Duration, began: Instant) {
    while let Some(seed) = next(work, goal) {
        let outcome = run_catching_panics(&scenario_for(seed, time));

        let mut all = lock(work);
        match outcome {
            Ok(report) => {
                all.seeds += 1;
                all.simulated += report.time;
            }
            // If several threads fail, keep the lowest seed.
            Err(_) => all.failed = Some(all.failed.map_or(seed, |other| other.min(seed))),
        }

        if all.last_report.elapsed() >= PROGRESS_INTERVAL {
            all.last_report = Instant::now();
            println!("{}", progress(&all, began));
        }
    }
}

/// Prints how to replay a failed seed, then shrinks its scenario and prints that as a test.
fn report_failure(seed: u64, time: Duration) {
    let scenario = scenario_for(seed, time);
    if let Err(violation) = run_catching_panics(&scenario) {
        println!(
            "seed {seed}: FAILED {violation}\nreplay it: cargo sim -- --seed {seed} --time {}{} --trace",
            time.as_secs(),
            if runs_for_a_day(seed) { " --day" } else { "" }
        );
    }

    println!("shrinking the failing scenario");
    let end = Instant::now() + SHRINK_TIMEOUT;
    let short = shrink(&scenario, MAX_SHRINK_RUNS, &mut |scenario| {
        Instant::now() < end && run_catching_panics(scenario).is_err()
    });
    if let Err(violation) = run_catching_panics(&short) {
        println!("{}", Reproducer(&short, &violation));
    }
}

fn lock(work: &Mutex<Progress>) -> MutexGuard<'_, Progress> {
    work.lock().unwrap_or_else(PoisonError::into_inner)
}

fn next(work: &Mutex<Progress>, goal: Duration) -> Option<u64> {
    let mut all = lock(work);
    all.next += 1;
    (all.failed.is_none() && all.simulated < goal).then_some(all.next - 1)
}

/// Runs a scenario and reports any panic as an invariant violation.
fn run_catching_panics(scenario: &Scenario) -> Result<Report, Violation> {
    let panicked = |_| Violation { reason: "the simulation panicked".to_owned(), ..Violation::default() };
    catch_unwind(AssertUnwindSafe(|| run(scenario, &mut |_| {}))).unwrap_or_else(|panic| Err(panicked(panic)))
}

fn progress(all: &Progress, began: Instant) -> String {
    let simulated = all.simulated.as_secs_f64() / 3600.0;
    let real = began.elapsed().as_secs_f64() / 3600.0;
    format!("{simulated:.1} cluster-hours in {} seeds, {:.0} per hour", all.seeds, simulated / real.max(1e-9))
}
