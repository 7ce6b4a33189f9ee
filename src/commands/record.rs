//! `swarmlab record`: runs a chapter and writes the output of its commands into its Markdown.

use std::io::Write;
use std::process::ExitCode;

use lab::{NewOutput, Status};

use lab_cluster::engine;
use lab_runner::content::{Content, ContentError};
use lab_runner::error::CliError;
use lab_runner::executor::{Options, run_chapter};
use lab_runner::report::{self, Format, Live};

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
    let options = Options { fixtures: content.fixtures(&lab.id, folder)?, ..Options::default() };
    let mut live = Live::new(Format::Pretty);
    let report = run_chapter(&lab, &*engine, &options, &mut |event| live.event(&event));
    live.summary(&report);
    if report.trouble.is_some() {
        return Ok(report::exit_code(report.status));
    }
    let mut outputs = Vec::new();
    for step in report.steps.iter().filter(|s| s.kind == "demo") {
        let new = |(command, done): (usize, &lab::report::CommandReport)| NewOutput {
            step: step.id.clone(),
            command,
            ran: done.command.clone(),
            output: done.output.clone(),
        };
        outputs.extend(step.commands.iter().enumerate().map(new));
    }
    let text = lab::rewrite(&source.chapter_path, &source.chapter, &lab, &outputs).map_err(ContentError::Malformed)?;
    let path = folder.join(format!("book/src/{}.md", lab.id));
    if text == source.chapter {
        say!("{}: all recordings are up to date", path.display());
    } else {
        let write = || -> std::io::Result<()> {
            let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(folder))?;
            file.write_all(text.as_bytes())?;
            file.as_file().set_permissions(std::fs::metadata(&path)?.permissions())?;
            file.persist(&path).map_err(|error| error.error)?;
            Ok(())
        };
        write().map_err(|why| ContentError::Io { path: path.clone(), why })?;
        say!("{}: updated the recordings; review the diff before you commit it", path.display());
    }
    let other = report.steps.iter().flat_map(|s| &s.checks).any(|c| c.kind != "recording" && c.status == Status::Fail);
    let status = match report.status {
        Status::Fail if !other => Status::Pass,
        status => status,
    };
    Ok(report::exit_code(status))
}
