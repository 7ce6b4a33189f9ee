//! `swarmlab solve`: runs a step's solution for the learner and marks the step as skipped.

use std::process::ExitCode;

use lab::Status;

use super::step;
use lab_learner::active_lab::{ActiveLab, restore};
use lab_learner::solve::solve;
use lab_runner::error::CliError;
use lab_runner::report;

pub use crate::commands::args::RedoArgs as Args;

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let _lock = restore::lock_lab()?;
    let mut active = ActiveLab::open(args.labs.path())?;
    let Some(step) = step::select(&mut active, args.step.as_deref())? else { return Ok(ExitCode::SUCCESS) };
    let report = solve(&mut active, &step, args.consent)?;
    if let Some(reason) = &report.reason {
        say!("    {reason}");
    }
    if matches!(report.status, Status::Pass | Status::Skip) {
        step::print_next(&active);
    }
    Ok(report::exit_code(report.status))
}
