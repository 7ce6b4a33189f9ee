//! `swarmlab stop`: shuts down the open lab's cluster. `swarmlab start` can later resume the cluster from its nodes'
//! disks.

use std::process::ExitCode;

use lab_learner::active_lab::restore;
use lab_learner::lifecycle::close;
use lab_runner::error::CliError;

/// Arguments of `swarmlab stop`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Delete the cluster and its disks; your progress and a copy of your files are kept, and `start` replays the finished steps
    #[arg(long)]
    discard: bool,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let _lock = restore::lock_lab()?;
    let (progress_file, message) = close(args.discard)?;
    say!("{message}");
    lab_learner::class::notify_closed(&progress_file);
    Ok(())
}
