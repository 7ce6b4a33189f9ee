//! `swarmlab verify incidents`: proves that every cause has a lasting symptom, that its repairs pass, and that nothing blind does.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use lab_incident::Trial;

use super::Args;
use lab_cluster::engine::Engine;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::incidents::{Incidents, Problem, Prover};
use lab_runner::report::count;
use lab_runner::worker_pool::Jobs;

/// The options that only incidents have.
#[derive(Debug, clap::Args)]
pub struct IncidentArgs {
    /// For `incidents`: the seed for the layouts, the names and the sample
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// For `incidents`: run only this many trials, chosen by the seed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    sample: Option<u16>,
}

/// Runs the proof, and returns 1 if it finds a problem.
pub fn run(args: &Args, content: &Content, engine: &dyn Engine) -> Result<ExitCode, CliError> {
    let incidents = Incidents::of(content)?;
    let found = [incidents.library.validate(), incidents.library.easy_recipes()].concat();
    if !found.is_empty() {
        return Err(CliError::diagnostics(&found));
    }
    let trials = select(&incidents, args)?;

    lab_cluster::interrupt::watch();
    let mut problems = Vec::new();
    let mut skipped = BTreeSet::new();
    let mut passed = 0;
    let mut set_ups = Vec::new();
    Prover::new(engine, &incidents)?.run_all(Jobs::of(args.jobs), &trials, |trial, result| {
        let name = format!("{} ({}): {}", trial.incident, trial.code, trial.name);
        let mark = match result.problem {
            None => {
                passed += 1;
                set_ups.push(result.set_up);
                ""
            }
            Some(Problem::Unsupported(reason)) => {
                skipped.insert(format!("{}: {reason}", trial.incident));
                ": skipped"
            }
            Some(problem) => {
                problems.push(format!("{name}\n  {}", problem.to_string().replace('\n', "\n  ")));
                ": WRONG"
            }
        };
        eprintln!("{name}, {:.0} s{mark}", result.total.as_secs_f32());
    });

    problems.sort();
    skipped.iter().for_each(|reason| say!("skipped {reason}"));
    problems.iter().for_each(|problem| say!("{problem}"));
    set_ups.sort();
    let median = set_ups.get(set_ups.len() / 2).map_or(0.0, Duration::as_secs_f32);
    say!("{passed} of {} went as they must; the median set-up took {median:.1} s", count(trials.len(), "trial"));
    if passed == 0 && problems.is_empty() {
        return Err(CliError::usage("this engine or machine can run none of these trials, so nothing was proven"));
    }
    Ok(if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

fn select(incidents: &Incidents, args: &Args) -> Result<Vec<Trial>, CliError> {
    let IncidentArgs { seed, sample } = args.incidents;
    let known = Vec::from_iter(incidents.library.causes().iter().map(|cause| cause.name.as_str()));
    if let Some(name) = args.step.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(CliError::usage(format!("no cause `{name}`{}", lab::suggestion(name, &known))));
    }

    let is_named = |trial: &Trial| {
        let causes = incidents.library.causes_of(trial.code).unwrap_or_default();
        args.step.is_empty() || causes.iter().any(|cause| args.step.contains(&cause.name))
    };
    let has_text = |trial: &Trial| {
        args.only.as_ref().is_none_or(|text| format!("{}: {}", trial.incident, trial.name).contains(text))
    };
    let mut trials = incidents.library.proof(seed);
    trials.retain(|trial| is_named(trial) && has_text(trial));
    if trials.is_empty() {
        return Err(CliError::usage("no trial matches the --step and --only filters"));
    }

    if let Some(sample) = sample {
        let key =
            |trial: &Trial| lab_runner::digest::key(&[format!("{seed} {} {}", trial.code, trial.name).as_bytes()]);
        trials.sort_by_cached_key(key);
        trials.truncate(sample.into());
    }
    Ok(trials.iter().flat_map(|trial| std::iter::repeat_n(trial.clone(), args.repeat.into())).collect())
}
