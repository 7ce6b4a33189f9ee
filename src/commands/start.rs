//! `swarmlab start`: starts or resumes a chapter's lab.

use std::process::ExitCode;

use lab::Step;

use crate::commands::args::{LabsDir, Listen};
use crate::commands::ports::print_forwards;
use lab_learner::active_lab::ActiveLab;
use lab_learner::active_lab::homework::{Homework, Notes};
use lab_learner::class::join::Join;
use lab_learner::consent::Consent;
use lab_learner::lifecycle::{self, OpenRequest};
use lab_learner::progress_file::student::now;
use lab_runner::error::{CliError, PARENT_ASKS};

/// Arguments of `swarmlab start`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`), a sitting (`3.2`), or an exercise if run in an assignment folder
    /// [default: the most recent one]
    chapter: Option<String>,
    /// Engine that runs the cluster: embedded, docker or dockerd [default: the lab's own, or embedded]
    #[arg(long)]
    engine: Option<String>,
    /// Discard your progress in the chapter and start over; a copy of your files is kept
    #[arg(long)]
    fresh: bool,
    /// Put the lab at this step, as `swarmlab goto` does
    #[arg(long, value_name = "STEP")]
    at: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    join: Join,
    #[command(flatten)]
    listen: Listen,
    #[command(flatten)]
    labs: LabsDir,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let (active, at) = lifecycle::open(&OpenRequest {
        chapter: args.chapter.as_deref(),
        at: args.at.as_deref(),
        fresh: args.fresh,
        engine: args.engine.as_deref(),
        consent: args.consent,
        join: &args.join,
        listen: args.listen.address()?,
        labs: args.labs.path(),
    })?;
    print_overview(&active, at.as_ref())?;

    // The page makes this comparison itself.
    if at.is_none()
        && std::env::var_os(PARENT_ASKS).is_none()
        && let Some(step) = active.progress().upcoming(&active.lab)
        && let Some(explanation) = active.missing_after_resume(&*active.cluster()?, step).explain()
    {
        super::step::print_mismatch(step, &explanation);
    }
    Ok(())
}

fn print_overview(active: &ActiveLab, at: Option<&Step>) -> Result<(), CliError> {
    let lab = &active.lab;
    if active.is_incident() {
        return super::practice::print_ticket(active);
    }
    if let Some(homework) = active.homework() {
        return print_assignment(active, homework, at);
    }

    say!("\n{}: {}", lab.id, lab.title);
    say!("  nodes           {}", lab.cluster.nodes().join(", "));
    say!("  open a shell    swarmlab shell {}", lab.cluster.nodes().first().map_or("manager1", String::as_str));
    say!("  check a step    swarmlab check");
    say!("  get help        swarmlab hint, or as a last resort: swarmlab solve");
    print_class_hint(active);
    say!("  see progress    swarmlab status");
    say!("  stop for now    swarmlab stop");
    print_forwards(&*active.cluster()?)?;

    match at {
        Some(step) => super::step::print(active, step),
        None => super::step::print_next(active),
    }
    Ok(())
}

fn print_class_hint(active: &ActiveLab) {
    if active.progress_file.student(now()).is_some() {
        say!("  raise a hand    swarmlab hand");
    }
}

fn print_assignment(active: &ActiveLab, homework: &Homework, at: Option<&Step>) -> Result<(), CliError> {
    let assignment = &homework.class.assignment;
    let notes = Notes::read(&homework.folder)?;
    say!("\n{}", assignment.title);
    if at.is_some() && !assignment.text.is_empty() {
        say!("{}", lab_runner::text::wrap_to_terminal(&assignment.text));
    }
    super::step::print_exercises(homework, &active.progress_file)?;

    let attempts = notes.attempts(active.name()).len();
    if at.is_some() && attempts > 1 {
        say!(
            "\nYou're starting this exercise again on a new cluster. Your earlier work is saved, and \
             `swarmlab submit` can still use it."
        );
    }

    say!("\n  nodes           {}", active.lab.cluster.nodes().join(", "));
    say!("  open a shell    swarmlab shell {}", active.lab.cluster.nodes().first().map_or("manager1", String::as_str));
    if assignment.show_checks {
        say!("  check a step    swarmlab check");
    }
    if assignment.hints {
        let costs = assignment.hint_costs;
        let costs =
            if costs > 0 { format!(" (each hint costs {costs}% of the exercise's points)") } else { String::new() };
        say!("  get help        swarmlab hint{costs}");
    }
    print_class_hint(active);
    say!("  next exercise   swarmlab start EXERCISE");
    say!("  hand in work    swarmlab submit (saves your commands in sheet.md)");
    print_forwards(&*active.cluster()?)?;

    if let Some(step) = active.current() {
        super::step::print(active, step);
    }
    Ok(())
}
