//! `swarmlab backup`: backs up the swarm state from a manager's disk and restores it on a node. Chapters use the same
//! syntax at the `lab$` prompt.

use std::process::ExitCode;

use super::fault::Target;
use lab_cluster::host_command::{BackupAction, HostCommand};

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
    args.target.act(&HostCommand::Backup(args.action.clone()), |cluster| args.action.run(cluster))
}
