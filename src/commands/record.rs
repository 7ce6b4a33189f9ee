//! `swarmlab record`: runs a chapter, writes the output of its commands into its Markdown, and records the state in
//! which each step starts.

use std::path::Path;
use std::process::ExitCode;

use lab::report::Report;
use lab::{Lab, Status};

use lab_cluster::engine;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::{Event, Options, run_chapter_with};
use lab_runner::recordings;
use lab_runner::report::{self, Format, Live};
use lab_runner::states::{States, trace_chapter};

use super::args::LabsDir;

/// Arguments of `swarmlab record`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`)
    chapter: String,
    /// Engine that runs the cluster: embedded, docker or dockerd
    #[arg(long, default_value = "embedded")]
    engine: String,
    /// Draw the figures that the lab's picture.toml declares, instead of recording output and states
    #[arg(long)]
    figures: bool,
    #[command(flatten)]
    labs: LabsDir,
}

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
    if args.figures {
        return draw_figures(&content, folder, &lab, &*engine, &options);
    }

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

fn draw_figures(
    content: &Content,
    folder: &Path,
    lab: &Lab,
    engine: &dyn engine::Engine,
    options: &Options,
) -> Result<ExitCode, CliError> {
    let Some(mut figures) = lab_web::Figures::of(content, lab)? else {
        return Err(CliError::usage(format!("labs/{}/picture.toml declares no `[[figure]]`", lab.id)));
    };

    let mut live = Live::new(Format::Pretty);
    let report = run_chapter_with(lab, engine, options, &mut |event| live.event(&event), &mut |cluster, event| {
        if let Event::StepDone(step) = event
            && step.status == Status::Pass
        {
            figures.step_passed(cluster, &step.id);
        }
    });
    live.summary(&report);

    let mut code = report::exit_code(report.status);
    for (step, svg) in figures.finish() {
        match svg {
            Ok(svg) => say!("{}: drawn", recordings::update_figure(folder, &lab.id, step, svg)?.display()),
            Err(error) => code = error.report(),
        }
    }
    Ok(code)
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
