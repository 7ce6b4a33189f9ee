//! `swarmlab logs`: prints a node's daemon log, like `journalctl -u docker` on a real server.

use std::process::ExitCode;

use super::fault::Target;
use lab_runner::error::CliError;

/// Arguments of `swarmlab logs`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node, which may be switched off
    node: String,
    /// Show only the last N lines
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<usize>,
    #[command(flatten)]
    target: Target,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let Some(path) = args.target.open()?.daemon_log(&args.node)? else {
        return Err(CliError::usage(format!(
            "{} has no log, because the lab hasn't started a daemon there",
            args.node
        )));
    };
    let log = std::fs::read(path).map_err(CliError::io("couldn't read the daemon's log"))?;
    let log = String::from_utf8_lossy(&log);

    let skipped = args.tail.map_or(0, |tail| log.lines().count().saturating_sub(tail));
    for line in log.lines().skip(skipped) {
        say!("{line}");
    }
    Ok(())
}
