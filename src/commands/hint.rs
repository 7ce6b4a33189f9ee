//! `swarmlab hint`: what differs right now and the author's hints, one more at each call.

use std::process::ExitCode;

use lab_cluster::host_command::down_words;
use lab_learner::active_lab::{Lesson, heading};
use lab_runner::error::Failure;
use lab_runner::text::fold;

pub use crate::commands::args::StepArgs as Args;

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), Failure> {
    let mut lesson = Lesson::open(args.labs.path())?;
    let step = lesson.turn_to(args.step.as_deref())?;
    let homework = lesson.homework(&step)?;
    if homework.as_ref().is_some_and(|homework| !homework.class.assignment.hints) {
        return Err(Failure::usage("this assignment has no hints; the chapter that the exercise is from helps"));
    }
    let cluster = lesson.cluster()?;
    say!("{}", heading(&step));
    for down in lesson.forgotten(&*cluster, &step) {
        say!("\n{}.", down_words(&down));
    }
    if let Some(missing) = lesson.never_begun(&*cluster, &step) {
        say!("\nThe exercise begins when this is so:\n  {}", missing.words);
        say!("`swarmlab reset {}` does the steps that lead there.", step.number);
        return Ok(());
    }
    if lesson.swarm_is_gone(&*cluster, &step) {
        say!("\n{}", super::step::no_swarm(&step));
        return Ok(());
    }
    let wrong = step.checks.iter().find_map(|check| lesson.look(&*cluster, check).hint);
    match wrong {
        Some(wrong) => say!("\n{wrong}"),
        None => say!("\nAll that is checked holds right now: `swarmlab check {}`.", step.number),
    }
    if step.hints.is_empty() {
        if step.kind == lab::StepKind::Demo {
            say!("\nThe chapter shows the commands:");
            for line in lesson.lines(&step) {
                say!("  {line}");
            }
        }
        return Ok(());
    }
    let shown = lesson.next_hint(&step)?;
    for (at, hint) in step.hints.iter().take(shown).enumerate() {
        say!("\n{}", fold(&format!("Hint {} of {}: {hint}", at + 1, step.hints.len())));
    }
    let costs = homework.as_ref().map_or(0, |homework| homework.class.assignment.hint_costs);
    if shown < step.hints.len() {
        let costs = if costs > 0 { format!("; that costs {costs} % of the exercise") } else { String::new() };
        say!("\n`swarmlab hint` again tells more{costs}.");
    } else if homework.is_none() {
        say!("\n`swarmlab solve` does it for you; the step then counts as skipped.");
    }
    Ok(())
}
