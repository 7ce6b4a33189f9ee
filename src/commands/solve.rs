//! `swarmlab solve`: does a step for the learner, command by command, and counts it as skipped.

use std::process::ExitCode;
use std::time::Duration;

use lab::report::{CheckReport, StepReport};
use lab::{ProgressEvent, Status, Step, WaitPolicy};

use super::step;
use lab_learner::active_lab::{Lesson, heading, restore};
use lab_runner::error::Failure;
use lab_runner::executor::{Event, Executor};
use lab_runner::report::{self, Format, Live};

pub use crate::commands::args::RedoArgs as Args;

/// The longest wait for a busy swarm to reach an exercise's starting situation by itself.
const SETTLING: Duration = Duration::from_secs(30);

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(Failure::report)
}

fn execute(args: &Args) -> Result<ExitCode, Failure> {
    let _alone = restore::alone()?;
    let mut lesson = Lesson::open(args.labs.path())?;
    let step = lesson.turn_to(args.step.as_deref())?;
    if lesson.homework(&step)?.is_some() {
        return Err(Failure::usage(
            "this exercise is yours to solve: it belongs to an assignment; `swarmlab hint` may help",
        ));
    }
    restore::wake(&lesson, &step)?;
    if let Some(missing) = missing_at_rest(&lesson, &step)? {
        say!("{} begins when this is so, and now it is not:\n  {}", heading(&step), missing.words);
        say!("So the lab has to go back to just before this step.");
        restore::set_back(&mut lesson, &step, args.consent)?;
    } else if let Some(before) = lesson.not_done_before(&step) {
        say!("{} builds on {}, which is not done.", heading(&step), heading(before));
        say!("So the lab is brought to just before this step.");
        restore::set_back(&mut lesson, &step, args.consent)?;
    }
    say!("{}", heading(&step));
    let mut report = attempt(&lesson, &step)?;
    if report.status == Status::Fail {
        // a half-done attempt may be in the way: the same once more, from where the step begins
        say!("\nThat did not work from here.");
        restore::begin_anew(&mut lesson, &step, args.consent)?;
        report = attempt(&lesson, &step)?;
    }
    if let Some(reason) = &report.reason {
        say!("    {reason}");
    }
    if matches!(report.status, Status::Pass | Status::Skip) {
        lesson.report(ProgressEvent::Solved(&step))?;
        lesson.report_typed(&*lesson.cluster()?)?;
        step::tell_next(&lesson);
    }
    Ok(report::exit_code(report.status))
}

/// What of an exercise's starting situation is not there once the swarm has done what it is busy with. The step before may be only
/// seconds old, and to wait for it is quicker than to set the lab back.
fn missing_at_rest(lesson: &Lesson, step: &Step) -> Result<Option<CheckReport>, Failure> {
    let cluster = lesson.cluster()?;
    if lesson.missing(&*cluster, step).is_none() {
        return Ok(None);
    }
    let busy = lesson.under_way(&*cluster, step).inspect(|what| say!("One moment: {what}."));
    let limit = if busy.is_some() { SETTLING } else { Duration::ZERO };
    let lacks = |feature: &str| lesson.lacks(feature);
    Ok(Executor::new(&*cluster, &lacks)
        .await_given(step, WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit }))
}

/// Does the step's commands and makes its checks.
fn attempt(lesson: &Lesson, step: &Step) -> Result<StepReport, Failure> {
    let cluster = lesson.cluster()?;
    let mut live = Live::new(Format::Pretty).brief();
    let mut report = {
        let lacks = |feature: &str| lesson.lacks(feature);
        let mut listen = |event: Event<'_>| {
            // A learner's cluster is not the recorded one: outputs may differ, what counts is the state.
            if !matches!(event, Event::CheckDone(check) if check.kind == "recording") {
                live.event(&event);
            }
        };
        let mut executor = Executor::new(&*cluster, &lacks).in_a_hurry();
        executor.know_tokens(&lesson.lab, step);
        executor.step(step, &mut listen)
    };
    live.end();
    report.checks.retain(|c| c.kind != "recording");
    if report.reason.is_none() {
        report.status = Status::of_all(report.checks.iter().map(|c| c.status));
    }
    Ok(report)
}
