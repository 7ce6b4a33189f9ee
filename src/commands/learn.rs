//! `swarmlab learn`: shows a chapter as an interactive workbook in one terminal.

use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use crate::commands::args::{LabsDir, Listen};
use lab_learner::class::join::Join;
use lab_learner::consent::Consent;
use lab_learner::lifecycle::{self, OpenRequest};
use lab_runner::error::CliError;
use lab_tui::{self, plain, workbook};

/// Arguments of `swarmlab learn`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`), a sitting (`3.2`), or an exercise if run in an assignment folder
    /// [default: the most recent one]
    chapter: Option<String>,
    /// Discard your progress in the chapter and start over; a copy of your files is kept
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
            "this shell is already running inside `swarmlab learn` or the book's page; use a terminal of your own, or \
             quit `learn` with Ctrl-G q first",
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
    let text = match active.homework() {
        Some(homework) => homework.text(),
        None => active.content.source(&active.lab.id)?.chapter,
    };
    let step_index = active.current().or(active.lab.steps.last()).map_or(0, |step| step.number - 1);

    let supports_tui = std::io::stdin().is_terminal()
        && std::io::stdout().is_terminal()
        && std::env::var_os("TERM").is_some_and(|term| !term.is_empty() && term != "dumb");
    let workbook = if supports_tui && !args.plain { workbook::run } else { plain::run };
    let other_exercise = workbook(active.clone(), &text, step_index)?;

    if let Some((homework, index)) = active.homework().zip(other_exercise) {
        // The other exercise has other nodes. A new process is rid of this workbook's shells and threads.
        let mut again = Command::new(std::env::current_exe().map_err(CliError::io("cannot find swarmlab"))?);
        again.arg0("swarmlab").args(["learn", &active.lab.steps[index].id, "--labs"]).arg(&homework.folder);
        again
            .args(args.plain.then_some("--plain"))
            .args(args.listen.address()?.map(|address| format!("--listen={address}")));
        return Err(CliError::caused_by("cannot open the other exercise", again.exec()));
    }

    say!(
        "{} is still running. Run `swarmlab learn` to return to it, or `swarmlab stop` to shut it down.",
        active.name()
    );
    if active.rules.is_graded {
        say!("Run `swarmlab submit` to hand in your work.");
    }
    Ok(())
}
