//! `swarmlab submit`: updates the answer sheet from the work done in the lab, and packs it.

use std::path::PathBuf;
use std::process::ExitCode;

use lab_learner::progress_file::ProgressFile;
use lab_learner::submit::{Options, submit};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder::ASSIGNMENT;

/// Arguments of `swarmlab submit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this command in your handout folder. It fills in sheet.md with the commands that you typed and the files that you \
edited in the lab, but keeps any answers that you edited by hand. It then runs the answers in sheet.md, just as your \
teacher will, shows the result, and creates the .zip that you hand in.")]
pub struct Args {
    /// Handout folder [default: the current folder, or else that of the last exercise]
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
    /// Also replay the answers that haven't changed since their last replay
    #[arg(long, conflicts_with = "no_replay")]
    replay_all: bool,
    /// Pack the answers without asking for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Describe the result in this file, for `swarmlab serve`; the format is internal
    #[arg(long, value_name = "FILE", hide = true)]
    report: Option<PathBuf>,
}

fn default_handout() -> PathBuf {
    let last = ProgressFile::load().ok().and_then(|progress_file| progress_file.last()?.labs.clone());
    let here = PathBuf::from(".");
    last.filter(|last| Content::is_handout(last) && !here.join(ASSIGNMENT).exists()).unwrap_or(here)
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let options = Options {
        handout: args.folder.unwrap_or_else(default_handout),
        student: args.student,
        overwrite: args.anew,
        attempts: args.attempt,
        replay: !args.no_replay,
        reuse: !args.replay_all,
        confirm: !args.yes,
        report: args.report,
    };
    submit(&options).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}
