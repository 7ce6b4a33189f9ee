//! Runs a step's solution for the learner, after bringing the lab to that step if necessary.

use std::time::Duration;

use lab::report::{CheckReport, StepReport};
use lab::{ProgressEvent, Status, Step, WaitPolicy};

use crate::active_lab::{ActiveLab, heading, restore};
use crate::consent::Consent;
use lab_runner::error::CliError;
use lab_runner::executor::{Event, Executor};
use lab_runner::report::{Format, Live};
use lab_runner::say;

/// How long to wait for a converging swarm to reach an exercise's starting state.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the solution of `step`, and prints its commands and check results. If the checks pass, the step is marked as
/// skipped, because the learner didn't solve it. The caller must hold [`restore::lock_lab`].
pub fn solve(active: &mut ActiveLab, step: &Step, consent: Consent) -> Result<StepReport, CliError> {
    if step.commands_to_run().is_empty() {
        return Err(CliError::usage(
            "`swarmlab solve` isn't available for the exercises of an assignment; try `swarmlab hint`",
        ));
    }

    // The watcher may see the checks pass before this command does.
    if active.is_incident() {
        active.report(ProgressEvent::SolutionOpened(step))?;
    }

    restore::start_down_nodes(active, step)?;
    if let Some(missing) = missing_after_convergence(active, step)? {
        say!("{} isn't set up. It needs this starting state:\n  {}", heading(step), missing.words);
        say!("The lab has to be reset to this step's starting state.");
        restore::go_to(active, step, consent)?;
    } else if let Some(before) = active.open_prerequisite(step) {
        say!("{} depends on {}, which isn't done yet.", heading(step), heading(before));
        say!("swarmlab has to rebuild the lab and run the earlier steps first.");
        restore::go_to(active, step, consent)?;
    }

    say!("{}", heading(step));
    let mut report = attempt(active, step)?;
    if report.status == Status::Fail {
        // The learner's half-finished attempt may have caused the failure, so retry from the step's starting state.
        say!("\nThe solution didn't work from the lab's current state.");
        restore::reset_step(active, step, consent)?;
        report = attempt(active, step)?;
    }

    if matches!(report.status, Status::Pass | Status::Skip) {
        active.report(ProgressEvent::Solved(step))?;
        active.report_typed(&*active.cluster()?)?;
    }
    Ok(report)
}

/// Waits for the swarm to converge, then returns the exercise's first unmet precondition. The swarm may still be
/// applying the previous step's changes, and waiting is faster than rebuilding the lab.
fn missing_after_convergence(active: &ActiveLab, step: &Step) -> Result<Option<CheckReport>, CliError> {
    let cluster = active.cluster()?;
    // Whether a secret start is still there shows only when the solution is tried.
    if step.has_secret_start() || active.failing_precondition(&*cluster, step).is_none() {
        return Ok(None);
    }
    let busy = active.in_progress(&*cluster, step).inspect(|what| say!("Waiting for the swarm: {what}."));
    let limit = if busy.is_some() { CONVERGENCE_TIMEOUT } else { Duration::ZERO };
    let lacks = |feature: &str| active.lacks(feature);
    Ok(Executor::new(&*cluster, &lacks)
        .await_given(step, WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit }))
}

/// Runs the step's commands and checks.
fn attempt(active: &ActiveLab, step: &Step) -> Result<StepReport, CliError> {
    let cluster = active.cluster()?;
    let lacks = |feature: &str| active.lacks(feature);
    let mut live = Live::new(Format::Pretty).brief();
    let mut executor = Executor::new(&*cluster, &lacks).fail_fast();
    executor.bind_join_tokens(&active.lab, step);

    // The output on a learner's cluster may differ from the output printed in the book, so only the cluster's state
    // counts.
    let run = || {
        executor.step(step, &mut |event| {
            if !matches!(event, Event::CheckDone(check) if check.kind == "recording") {
                live.event(&event);
            }
        })
    };
    let (mut report, notes) = active.keeping_files(&*cluster, step.commands_to_run(), run)?;
    drop(executor);
    live.end();
    crate::own_files::announce(&notes);

    report.checks.retain(|c| c.kind != "recording");
    if report.reason.is_none() {
        report.status = Status::of_all(report.checks.iter().map(|c| c.status));
    }
    Ok(report)
}
