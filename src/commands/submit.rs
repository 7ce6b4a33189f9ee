//! `swarmlab submit`: updates the answer sheet from the work done in the lab, and packs it.

use std::path::PathBuf;
use std::process::ExitCode;

use lab_learner::submit::{Options, submit};
use lab_runner::error::CliError;

/// Arguments of `swarmlab submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this command in your handout folder. It fills in sheet.md with the commands that you typed and the files that you
edited in the lab, but keeps any answers that you edited by hand. It then runs the answers in sheet.md, just as your
teacher will, shows the result, and creates the .zip that you hand in.")]
pub struct Args {
    /// Handout folder [default: the current folder]
    folder: Option<PathBuf>,
    /// Your student id, if the sheet doesn't contain it; for group work, all ids with commas between them
    #[arg(long, value_name = "ID")]
    student: Option<String>,
    /// Replace answers that you edited by hand with what you typed in the lab
    #[arg(long)]
    anew: bool,
    /// Hand in this attempt at an exercise that you started more than once
    #[arg(long, value_name = "EXERCISE=N")]
    attempt: Vec<String>,
    /// Don't replay the answers before packing them
    #[arg(long)]
    no_replay: bool,
    /// Pack the answers without asking for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Describe the result in this file, for `swarmlab serve`; the format is internal
    #[arg(long, value_name = "FILE", hide = true)]
    report: Option<PathBuf>,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let options = Options {
        handout: args.folder.unwrap_or_else(|| ".".into()),
        student: args.student,
        overwrite: args.anew,
        attempts: args.attempt,
        replay: !args.no_replay,
        confirm: !args.yes,
        report: args.report,
    };
    submit(&options).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}
