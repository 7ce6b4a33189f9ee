//! `swarmlab goto`: puts the open lab at the start of a step.

use std::process::ExitCode;

use super::args::StepArgs;
use super::step;
use lab_learner::active_lab::{ActiveLab, restore};
use lab_learner::consent::Consent;
use lab_runner::error::CliError;

/// Arguments of `swarmlab goto`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    of: StepArgs,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let _lock = restore::lock_lab()?;
    let mut active = ActiveLab::open(args.of.labs.path())?;
    // The step isn't selected yet, so that a refusal changes nothing.
    let step = active.step(args.of.step.as_deref())?.clone();

    if active.optional().get(&step).is_none() {
        restore::go_to(&mut active, &step, args.consent)?;
        let kept = if active.rules.is_graded { "earlier attempt" } else { "points" };
        say!("The lab is at the start of this step. Your {kept} and files are kept.");
    }
    step::print(&active, &step);
    Ok(())
}
