//! `swarmlab run`: boots a cluster for each chapter, runs its steps and checks them.

mod ending;

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use lab::report::{Report, Reports};
use lab::{Lab, Source, Status};

use crate::commands::args::{LabsDir, Listen};
use lab_cluster::engine::{self, Engine, EngineError};
use lab_learner::progress_file::{Open, ProgressFile, cluster_name};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::{Event, Options, not_run, run_chapter};
use lab_runner::report::{self, Format, Live, Pretty};
use lab_runner::steps::find_step;

/// Arguments of `swarmlab run`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`), or `all`
    chapter: String,
    /// Run only this step and its prerequisites
    #[arg(long, value_name = "ID")]
    step: Option<String>,
    /// Engine that runs the cluster: embedded, docker, dockerd, or remote (the swarm that `docker` connects to)
    #[arg(long, default_value = "embedded")]
    engine: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Pretty)]
    format: Format,
    /// In the default format, show all output, and what each check expected and saw
    #[arg(short, long)]
    verbose: bool,
    /// Leave the cluster running, for use with `swarmlab shell` and `swarmlab stop`
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    listen: Listen,
    #[command(flatten)]
    labs: LabsDir,
}

/// Prints a chapter's progress in the chosen format.
enum Printer {
    Pretty(Box<Pretty>),
    Lines(Live),
}

impl Printer {
    fn new(args: &Args, steps: usize) -> Self {
        match args.format {
            Format::Pretty => Self::Pretty(Box::new(Pretty::new(steps, args.verbose))),
            format => Self::Lines(Live::new(format)),
        }
    }

    fn event(&mut self, event: &Event<'_>) {
        match self {
            Self::Pretty(pretty) => pretty.event(event),
            Self::Lines(live) => live.event(event),
        }
    }

    fn summary(&mut self, report: &Report) {
        match self {
            Self::Pretty(pretty) => pretty.summary(report),
            Self::Lines(live) => live.summary(report),
        }
    }
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let content = Content::find(args.labs.path())?;
    let labs = select_labs(args, &content)?;
    let engine = engine::by_name(&args.engine)?;
    let listen = args.listen.address()?;

    lab_cluster::interrupt::watch();
    let chapters = run_labs(args, &content, &labs, &*engine, listen)?;
    // A kept cluster has its own advice.
    if args.format == Format::Pretty && !args.keep {
        ending::print(args, &chapters, &content.ids()?);
    }

    let reports = Reports::new(engine.name(), chapters);
    let status = if reports.chapters.is_empty() { Status::Skip } else { reports.status };
    let all = args.chapter == "all";
    report::document(args.format, reports, all).map_err(CliError::io("cannot write to standard output"))?;
    Ok(report::exit_code(status))
}

/// Loads the labs to run, and checks that the other arguments fit them.
fn select_labs(args: &Args, content: &Content) -> Result<Vec<(Source, Lab)>, CliError> {
    let all = args.chapter == "all";
    if all && args.step.is_some() {
        return Err(CliError::usage("--step requires a single chapter, not `all`"));
    }
    if all && args.keep {
        return Err(CliError::usage("--keep requires a single chapter, not `all`"));
    }

    let labs = if all { content.all()? } else { vec![content.lab(&args.chapter)?] };
    if let (Some(step), Some((_, lab))) = (&args.step, labs.first()) {
        find_step(lab, step)?;
    }
    Ok(labs)
}

/// Runs the labs one after another, and prints their progress.
fn run_labs(
    args: &Args,
    content: &Content,
    labs: &[(Source, Lab)],
    engine: &dyn Engine,
    listen: Option<IpAddr>,
) -> Result<Vec<Report>, CliError> {
    let mut chapters = Vec::new();
    // The chapter that showed that this machine can't boot any cluster.
    let mut unbootable = None;
    for (source, lab) in labs {
        if let Some(failed) = unbootable {
            chapters.push(not_run(lab, engine.name(), failed));
            continue;
        }

        let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
        let fixtures = fixtures(content, source, scratch.path(), args.keep)?;
        let keep = args.keep.then(|| cluster_name(&lab.id));
        let show_placement = args.format == Format::Pretty;
        let options = Options { step: args.step.clone(), keep, listen, fixtures, show_placement };

        let mut printer = Printer::new(args, options.steps(lab).len());
        let report = run_chapter(lab, engine, &options, &mut |event| {
            // If an earlier cluster did boot, the machine works, and the next chapter is worth trying.
            if chapters.is_empty() && matches!(event, Event::BootFailed(error) if prevents_any_boot(error)) {
                unbootable = Some(lab.id.as_str());
            }
            printer.event(&event);
        });
        printer.summary(&report);

        if args.keep && report.trouble.is_none() {
            open_kept_lab(content, lab, &args.engine)?;
        }
        chapters.push(report);
    }

    if unbootable.is_some() && labs.len() > 1 {
        eprintln!(
            "The other chapters weren't run, because this machine couldn't boot a cluster. Run `swarmlab doctor`."
        );
    }
    Ok(chapters)
}

/// Returns whether a boot error means that other chapters would fail too.
fn prevents_any_boot(error: &EngineError) -> bool {
    use EngineError::{Api, Host, Remote, RemoteCleanup, Spec};
    !matches!(error, Spec(_) | Api { .. } | Host { .. } | Remote(_) | RemoteCleanup(_))
}

/// Returns the directory for the lab's fixture files. This is normally the temporary directory `scratch`. With `keep`,
/// the cluster outlives this process, so a persistent directory is used instead.
fn fixtures(
    content: &Content,
    source: &Source,
    scratch: &std::path::Path,
    keep: bool,
) -> Result<Option<PathBuf>, CliError> {
    let into = if keep { ProgressFile::fixtures_dir(&source.id)? } else { scratch.to_owned() };
    Ok(content.fixtures(&source.id, &into)?)
}

fn open_kept_lab(content: &Content, lab: &Lab, engine: &str) -> Result<(), CliError> {
    ProgressFile::edit(|progress_file| progress_file.enter(Open::of(content, lab, engine)))?;
    let name = cluster_name(&lab.id);
    lab_learner::daemon_startup::start(&name)?;
    eprintln!(
        "The cluster `{name}` is still running. Run `swarmlab shell` to use it, or `swarmlab stop` to shut it down."
    );
    Ok(())
}
