//! `swarmlab hint`: shows why a step currently fails. Each call also reveals one more of the author's hints.

use std::process::ExitCode;

use lab::{Step, StepKind};
use lab_cluster::host_command::describe_down_node;
use lab_learner::active_lab::{ActiveLab, heading};
use lab_runner::error::CliError;
use lab_runner::text::wrap_to_terminal;

pub use crate::commands::args::StepArgs as Args;

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let mut active = ActiveLab::open(args.labs.path())?;
    let Some(step) = super::step::select(&mut active, args.step.as_deref())? else { return Ok(()) };
    if !active.rules.has_hints {
        return Err(CliError::usage(
            "this assignment has no hints; for help, read the book chapter that this exercise is taken from",
        ));
    }

    let cluster = active.cluster()?;
    say!("{}", heading(&step));

    // Problems with the lab itself come before problems with the learner's work.
    for down in active.unexpected_down_nodes(&*cluster, &step) {
        say!("\n{}.", describe_down_node(&down));
    }
    if let Some(explanation) = active.missing(&*cluster, &step).explain() {
        super::step::print_mismatch(&step, &explanation);
        // What is missing may not matter, but an exercise that was never set up has nothing to hint at.
        if active.unmet_precondition(&*cluster, &step).is_some() {
            return Ok(());
        }
    }

    let checks = active.observe_once(&*cluster, &step);
    match lab::leading_failure(&checks).and_then(|index| checks[index].hint.as_ref()) {
        Some(failure) => say!("\n{failure}"),
        None if step.kind == StepKind::Exercise && step.checks.is_empty() => {}
        None => {
            say!("\nAll checks pass right now. Run `swarmlab check {}` to mark the step as done.", step.number)
        }
    }

    if !step.hints.is_empty() {
        return print_hints(&mut active, &step);
    }
    if step.kind == StepKind::Demo {
        say!("\nRun the commands from the chapter:");
        for line in active.lines(&step) {
            say!("  {line}");
        }
    }
    Ok(())
}

/// Reveals one more of the author's hints, and says how to get more help.
fn print_hints(active: &mut ActiveLab, step: &Step) -> Result<(), CliError> {
    let shown = active.next_hint(step)?;
    for (index, hint) in step.hints.iter().take(shown).enumerate() {
        say!("\n{}", wrap_to_terminal(&format!("Hint {} of {}: {hint}", index + 1, step.hints.len())));
    }

    let costs = active.rules.hint_cost;
    if shown < step.hints.len() {
        let costs =
            if costs > 0 { format!(" (each hint costs {costs}% of this exercise's points)") } else { String::new() };
        say!("\nRun `swarmlab hint` again for the next hint{costs}.");
    } else if active.rules.has_solutions {
        say!("\nRun `swarmlab solve` to have this step done for you. It then counts as skipped.");
    }
    Ok(())
}
