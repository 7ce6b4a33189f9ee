//! `swarmlab record`: runs a chapter, writes the output of its commands into its Markdown, and records the state in
//! which each step starts.

use std::process::ExitCode;

use lab::Status;
use lab::report::Report;

use lab_cluster::engine;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::Options;
use lab_runner::recordings;
use lab_runner::report::{self, Format, Live};
use lab_runner::states::{States, trace_chapter};

pub use crate::commands::args::ChapterArgs as Args;

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let content = Content::find(args.labs.path())?;
    let Some(folder) = content.folder() else {
        return Err(CliError::usage(
            "cannot record into the built-in book; run this in a checkout, or pass --labs DIR",
        ));
    };
    let (source, lab) = content.lab(&args.chapter)?;

    let engine = engine::by_name(&args.engine)?;
    lab_cluster::interrupt::watch();
    let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
    let options = Options { fixtures: content.fixtures(&lab.id, scratch.path())?, ..Options::default() };
    let mut live = Live::new(Format::Pretty);
    let (report, first) = trace_chapter(&lab, &*engine, &options, &mut |event| live.event(&event));
    live.summary(&report);
    if report.trouble.is_some() {
        return Ok(report::exit_code(report.status));
    }

    let path = folder.join(content.chapter_file(&lab.id));
    if recordings::update(folder, &source, &lab, &report)? {
        say!("{}: updated the recordings; review the diff before you commit it", path.display());
    } else {
        say!("{}: all recordings are up to date", path.display());
    }

    if status(&report) != Status::Pass || matches!(content, Content::Assignment(_)) {
        return Ok(report::exit_code(status(&report)));
    }

    eprintln!("Running the chapter again, to find out what varies in its states ...");
    let (_, lab) = content.lab(&lab.id)?;
    let (report, second) = trace_chapter(&lab, &*engine, &options, &mut |_| {});
    if status(&report) != Status::Pass {
        live.summary(&report);
    } else if recordings::update_states(folder, &lab.id, &[first, second])? {
        say!("{}: recorded the steps' starting states", folder.join(States::path(&lab.id)).display());
    }
    Ok(report::exit_code(status(&report)))
}

/// Output that differed from its recording is no failure, because it has just been recorded.
fn status(report: &Report) -> Status {
    let mut checks = report.steps.iter().flat_map(|step| &step.checks);
    let other_check_failed = checks.any(|check| check.kind != "recording" && check.status == Status::Fail);
    match report.status {
        Status::Fail if !other_check_failed => Status::Pass,
        status => status,
    }
}
