//! Replays simulations by seed, or runs new seeds on all CPUs for a given amount of simulated time. See [`USAGE`].
//!
//! Exits with 0 if all seeds pass, 1 if a seed violates an invariant, and 2 on a usage error.

mod parallel;

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use swarm_sim::{Report, Scenario, run};

const USAGE: &str = "usage: cargo sim -- --hours N [--seed N] [--time SECONDS]
       cargo sim -- --seed N [--count N] [--time SECONDS] [--day] [--trace]
  --hours N       run seeds on all CPUs until N cluster-hours are simulated; odd seeds run with --day
  --seed N        the seed to run, or the first of several
  --count N       run N consecutive seeds
  --time SECONDS  how long requests and faults are injected into each cluster (default: 90)
  --day           spread the same operations over a day
  --trace         print each event";

fn main() -> ExitCode {
    let arguments = match Arguments::parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(reason) => {
            eprintln!("{reason}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Some(hours) = arguments.hours {
        return parallel::run_for(hours, arguments.seed, arguments.time);
    }

    // Write errors are ignored because a closed pipe (`| head`) is not a failure.
    let mut out = std::io::stdout().lock();
    for seed in arguments.seed..arguments.seed.saturating_add(arguments.count) {
        let scenario = Scenario::of(seed, arguments.time);
        let scenario = if arguments.day { scenario.in_a_day() } else { scenario };
        let mut trace = |line: &str| {
            if arguments.trace {
                let _ = writeln!(out, "{line}");
            }
        };

        match run(&scenario, &mut trace) {
            Ok(report) => {
                let _ = writeln!(out, "seed {seed}: ok, {}", summary(&scenario, &report));
            }
            Err(violation) => {
                let _ = writeln!(out, "seed {seed}: FAILED {violation}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn summary(scenario: &Scenario, report: &Report) -> String {
    format!(
        "{} managers, {} workers, {} operations, {} events in {:.1} s, {} requests, digest {:016x}, gossip {:016x}, data planes {:016x}",
        scenario.managers,
        scenario.workers,
        scenario.acts.len(),
        report.steps,
        report.time.as_secs_f64(),
        report.acknowledged,
        report.digest,
        report.gossip,
        report.data_planes
    )
}

struct Arguments {
    seed: u64,
    hours: Option<u64>,
    count: u64,
    time: Duration,
    day: bool,
    trace: bool,
}

impl Arguments {
    fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, UsageError> {
        let mut arguments =
            Self { seed: 0, hours: None, count: 1, time: Duration::from_secs(90), day: false, trace: false };
        let mut seed = None;

        while let Some(word) = words.next() {
            match word.as_str() {
                "--hours" => arguments.hours = Some(number(word, words.next())?),
                "--seed" => seed = Some(number(word, words.next())?),
                "--count" => arguments.count = number(word, words.next())?,
                "--time" => arguments.time = Duration::from_secs(number(word, words.next())?),
                "--day" => arguments.day = true,
                "--trace" => arguments.trace = true,
                // The `cargo sim` alias already ends in `--`, so `cargo sim -- --seed N` passes a second `--`. Ignore
                // it.
                "--" => {}
                _ => return Err(UsageError::UnknownArgument { word }),
            }
        }

        arguments.seed = match seed {
            Some(seed) => seed,
            None if arguments.hours.is_some() => parallel::new_seed(),
            None => return Err(UsageError::NoSeed),
        };
        Ok(arguments)
    }
}

fn number(option: String, value: Option<String>) -> Result<u64, UsageError> {
    let Some(text) = value else { return Err(UsageError::MissingNumber { option }) };
    text.parse().map_err(|source| UsageError::NotANumber { option, text, source })
}

/// An invalid command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("{option} requires a number")]
    MissingNumber { option: String },
    #[error("{option} requires a number, not '{text}'")]
    NotANumber { option: String, text: String, source: std::num::ParseIntError },
    #[error("unknown argument '{word}'")]
    UnknownArgument { word: String },
    #[error("either --seed or --hours is required")]
    NoSeed,
}
