//! `swarmlab learn`: shows a chapter as an interactive workbook in one terminal.

use std::io::IsTerminal;
use std::process::ExitCode;

use crate::commands::args::{LabsDir, Listen};
use lab_learner::class::join::Join;
use lab_learner::consent::Consent;
use lab_learner::lifecycle::{self, OpenRequest};
use lab_runner::error::CliError;
use lab_tui::{self, plain, workbook};

/// Arguments of `swarmlab learn`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`) [default: the most recent chapter]
    chapter: Option<String>,
    /// Discard your progress in the chapter and start over
    #[arg(long)]
    fresh: bool,
    /// Print plain text instead of a full-screen interface, for screen readers
    #[arg(long)]
    plain: bool,
    #[command(flatten)]
    join: Join,
    #[command(flatten)]
    listen: Listen,
    #[command(flatten)]
    labs: LabsDir,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: Args) -> Result<(), CliError> {
    if std::env::var_os(lab_learner::terminal::host_shell::INSIDE).is_some() {
        return Err(CliError::usage(
            "this shell is already running inside `swarmlab learn`; quit with Ctrl-G q before you start it again",
        ));
    }

    let (active, _) = lifecycle::open(&OpenRequest {
        chapter: args.chapter.as_deref(),
        at: None,
        fresh: args.fresh,
        engine: None,
        consent: Consent::default(),
        join: &args.join,
        listen: args.listen.address()?,
        labs: args.labs.path(),
    })?;
    let text = active.content.source(&active.lab.id)?.chapter;
    let step_index = active.current().or(active.lab.steps.last()).map_or(0, |step| step.number - 1);
    let id = active.lab.id.clone();

    let supports_tui = std::io::stdin().is_terminal()
        && std::io::stdout().is_terminal()
        && std::env::var_os("TERM").is_some_and(|term| !term.is_empty() && term != "dumb");
    if supports_tui && !args.plain {
        workbook::run(active, &text, step_index)?;
    } else {
        plain::run(active, &text, step_index)?;
    }

    say!("{id} is still running. Run `swarmlab learn` to return to it, or `swarmlab stop` to shut it down.");
    Ok(())
}
