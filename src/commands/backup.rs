//! `swarmlab backup`: copies the swarm from a manager's disk, and puts the copy on a node. The same words as chapters use on the
//! learner's own machine, `lab$`.

use std::process::ExitCode;

use super::fault::Target;
use lab_cluster::host_command::BackupAction;

/// Arguments of `swarmlab backup`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: BackupAction,
    #[command(flatten)]
    target: Target,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    args.target.act("backup", |cluster| args.action.run(cluster))
}
