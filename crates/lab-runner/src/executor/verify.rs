//! Verifies a chapter's checks: each must fail before its step, pass after it, and pass again when repeated.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use lab::report::{CheckReport, CommandReport};
use lab::{Check, Lab, Status, Step, StepKind, WaitPolicy};

use super::chapter::{boot, cluster_spec, unique_name};
use super::{Event, Executor, Listener, Options};
use lab_cluster::engine::{Engine, EngineError, Lifetime};

/// The verification results for one check.
#[derive(Debug, Clone)]
pub struct Proof {
    /// The step's id.
    pub step: String,
    /// The check's description.
    pub check: String,
    /// The status before the step, which should be a failure.
    pub before: Status,
    /// The status after the step, which should be a pass.
    pub after: Status,
    /// The status when the check is repeated, which should be a pass.
    pub again: Status,
    /// The status after the step's reset commands have run, which should be a failure. `None` if the step has no reset
    /// commands.
    pub reset: Option<Status>,
    /// The author's reason why the check may pass before the step.
    pub always: Option<String>,
    /// The problem that was found, if any.
    pub wrong: Option<String>,
}

/// How long to wait for a check to fail after a reset.
const RESET_WAIT: Duration = Duration::from_secs(30);

/// The interval for polling a check until it fails.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Verifies every step of a chapter. Fails only on infrastructure errors.
pub fn verify_chapter(
    lab: &Lab,
    engine: &dyn Engine,
    options: &Options,
    listen: &mut Listener<'_>,
) -> Result<Vec<Proof>, EngineError> {
    listen(Event::Chapter(lab));
    let mut spec = cluster_spec(lab, unique_name(lab), Lifetime::Foreground, options.fixtures.clone());
    spec.images.source = lab_cluster::engine::ImageSource::Cache;
    let cluster = boot(engine, &spec, listen)?;
    let _guard = lab_cluster::interrupt::end_on_signal(&cluster, false);

    let lacks = |feature: &str| engine.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    let mut proofs = Vec::new();
    let mut detector = EarlyPassDetector::default();
    for step in &lab.steps {
        listen(Event::Step(step));
        proofs.extend(detector.before(&executor, lab, step));
        proofs.extend(verify_step(&mut executor, step, listen));
    }

    drop(executor);
    cluster.shutdown()?;
    Ok(proofs)
}

/// Detects exercises that would count as solved before anyone has worked on them.
///
/// As in `swarmlab check`, an exercise counts as solved if its starting state was seen and its checks pass.
#[derive(Default)]
struct EarlyPassDetector {
    begun: BTreeSet<String>,
    reported: BTreeSet<String>,
}

impl EarlyPassDetector {
    /// Examines every remaining exercise just before the step `current` starts.
    fn before(&mut self, executor: &Executor<'_>, lab: &Lab, current: &Step) -> Vec<Proof> {
        let mut proofs = Vec::new();
        for step in lab.steps.iter().filter(|s| s.number >= current.number && s.kind == StepKind::Exercise) {
            if let Some(reason) = self.problem(executor, step, current) {
                self.reported.insert(step.id.clone());
                proofs.push(problem_row(step, "the exercise starts out unsolved", Status::Fail, reason));
            }
        }
        proofs
    }

    /// Describes what is wrong with the exercise `step` just before `current` starts.
    fn problem(&mut self, executor: &Executor<'_>, step: &Step, current: &Step) -> Option<String> {
        // An exercise can only count as solved once its starting state has been seen.
        if !self.begun.contains(&step.id) {
            if step.id == current.id {
                // Wait for the starting state, which may take time to appear. For example, the managers may still have
                // to mark a node as down.
                if executor.await_given(step, WaitPolicy::Timeouts).is_some() {
                    return Some("the exercise's starting state wasn't reached: a [[step.given]] check fails".into());
                }
            } else if executor.first_failing(&step.given).is_some() {
                // This is a later exercise, whose starting state isn't due yet.
                return None;
            }
            self.begun.insert(step.id.clone());
        }

        if self.reported.contains(&step.id) || !passes(executor, step) {
            return None;
        }

        let when = if current.number == 1 {
            "as soon as the lab starts".to_owned()
        } else {
            format!("before step `{}`", current.id)
        };
        Some(format!("the exercise's checks already pass {when}; describe the starting state in [[step.given]]"))
    }
}

/// Returns whether the step passes. API checks run first, because they are cheap and usually decisive.
fn passes(executor: &Executor<'_>, step: &Step) -> bool {
    let cheap = step.checks.iter().filter(|check| check.reads_api());
    executor.first_failing(cheap).is_none() && executor.passes_now(step)
}

/// Verifies one step. The cluster must be in the step's starting state.
pub fn verify_step(executor: &mut Executor<'_>, step: &Step, listen: &mut Listener<'_>) -> Vec<Proof> {
    // Observe each check for its whole `stable_for` period, because a single observation could catch a crash-looping
    // task while it's running.
    let stable_for = |check: &Check| check.eventually.map(|eventually| eventually.stable_for).unwrap_or_default();
    let before: Vec<Status> = step.checks.iter().map(|c| until_it_fails(executor, c, stable_for(c))).collect();

    let report = executor.step(step, listen);
    let repeated: Vec<Status> =
        executor.judge(step, WaitPolicy::Timeouts, &mut |_| {}).checks.iter().map(|c| c.status).collect();

    let mut proofs = check_rows(step, &before, &report.checks, &repeated);
    if step.checks.is_empty() || report.status != Status::Pass {
        proofs.push(step_summary_row(step, &report));
    }
    // A learner's `reset` rebuilds a secret start, because the commands would give it away.
    if !step.reset.is_empty()
        && !step.has_secret_start()
        && report.status == Status::Pass
        && let Err(reason) = undo_and_redo(executor, step, &mut proofs)
    {
        proofs.push(problem_row(step, "reset", report.status, reason.to_string()));
    }

    // List the commands that were retried, during the step and then during its reset.
    for check in report.checks.iter().filter(|check| check.kind == "retry") {
        proofs.push(retry_row(step, &check.command, &check.seen));
    }
    for retry in executor.retries.drain(..) {
        proofs.push(retry_row(step, &retry.asked, &retry.seen));
    }

    for proof in proofs.iter_mut().filter(|proof| proof.wrong.is_none()) {
        proof.wrong = find_problem(proof);
    }
    listen(Event::StepDone(&report));
    proofs
}

/// Returns a row for each of the step's checks. `before` and `repeated` are in the order of the checks.
fn check_rows(step: &Step, before: &[Status], reports: &[CheckReport], repeated: &[Status]) -> Vec<Proof> {
    let mut proofs: Vec<Proof> = Vec::new();
    for (index, check) in step.checks.iter().enumerate() {
        let after = reports.iter().find(|r| r.id == check.id).map_or(Status::Skip, |r| r.status);
        proofs.push(Proof {
            step: step.id.clone(),
            check: check.words.clone(),
            before: before.get(index).copied().unwrap_or(Status::Skip),
            after,
            again: repeated.get(index).copied().unwrap_or(Status::Skip),
            reset: None,
            always: check.always.clone(),
            wrong: None,
        });
    }

    proofs
}

/// Returns a row for the `verify` table that says whether the step's commands had the expected exit codes and output.
/// The row is used if the step failed or has no checks.
fn step_summary_row(step: &Step, report: &lab::report::StepReport) -> Proof {
    let failed = report.checks.iter().find(|c| !matches!(c.status, Status::Pass | Status::Skip));
    let wrong = match (report.status, failed) {
        (Status::Pass | Status::Skip, _) => None,
        (_, Some(check)) => Some(format!("{}: expected {}, got {}", check.command, check.expected, check.seen)),
        (_, None) => Some(report.reason.clone().unwrap_or_else(|| "the step failed".to_owned())),
    };
    Proof { wrong, ..problem_row(step, "the step's commands and their output", report.status, String::new()) }
}

fn retry_row(step: &Step, command: &str, refusal: &str) -> Proof {
    let what = format!("retried `{command}` after: {refusal}");
    Proof { wrong: None, ..problem_row(step, &what, Status::Skip, String::new()) }
}

fn problem_row(step: &Step, what: &str, status: Status, reason: String) -> Proof {
    Proof {
        step: step.id.clone(),
        check: what.to_owned(),
        before: Status::Skip,
        after: status,
        again: status,
        reset: None,
        always: Some(String::new()),
        wrong: Some(reason),
    }
}

/// The reason why resetting a step, or running it again afterwards, failed. The first field says which commands were
/// running.
#[derive(Debug, thiserror::Error)]
enum ResetError {
    #[error("the {} failed: {}$ {}: exit code {}: {}", .0, .1.node, .1.command, .1.exit, .1.output.trim())]
    Command(&'static str, Box<CommandReport>),
    #[error("the {0} failed: {1}")]
    Engine(&'static str, EngineError),
    #[error("a check fails after the step was reset and run again: expected {}, got {}", .0.expected, .0.seen)]
    Check(Box<CheckReport>),
}

/// Resets the step, waits until every check fails, and then runs the step again because later steps depend on it.
fn undo_and_redo(executor: &mut Executor<'_>, step: &Step, proofs: &mut [Proof]) -> Result<(), ResetError> {
    let run = |executor: &mut Executor<'_>, commands: &[lab::Command], what| {
        let ran = executor.commands(commands, step.timeout).map_err(|error| ResetError::Engine(what, error))?;
        ran.map_err(|done| ResetError::Command(what, done.into()))
    };
    run(executor, &step.reset, "reset")?;

    for (check, proof) in step.checks.iter().zip(proofs.iter_mut()) {
        if check.always.is_none() {
            proof.reset = Some(until_it_fails(executor, check, RESET_WAIT));
        }
    }

    let what = if step.kind == StepKind::Exercise {
        "rerun of the solution after the reset"
    } else {
        "rerun of the commands after the reset"
    };
    run(executor, step.commands_to_run(), what)?;
    match executor.judge(step, WaitPolicy::Timeouts, &mut |_| {}).failure() {
        None => Ok(()),
        Some(check) => Err(ResetError::Check(Box::new(check.clone()))),
    }
}

/// Polls a check until it stops passing or `timeout` has elapsed, and returns its last status.
fn until_it_fails(executor: &Executor<'_>, check: &Check, timeout: Duration) -> Status {
    let began = Instant::now();
    loop {
        let status = executor.observe_once(check).status;
        if status != Status::Pass || began.elapsed() >= timeout {
            return status;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn find_problem(proof: &Proof) -> Option<String> {
    if [proof.before, proof.after, proof.again].contains(&Status::Error) || proof.reset == Some(Status::Error) {
        return Some("the check could not be run".to_owned());
    }
    if proof.after == Status::Skip {
        return None;
    }

    if proof.after != Status::Pass {
        return Some("the check doesn't pass after the step".to_owned());
    }
    if proof.again != Status::Pass {
        return Some("the check passed after the step, but didn't pass when it was run a second time".to_owned());
    }

    if proof.before == Status::Pass && proof.always.is_none() {
        return Some(
            "the check already passes before the step; if that's intended, add `always = \"REASON\"`".to_owned(),
        );
    }
    if proof.reset == Some(Status::Pass) {
        return Some("the check still passes after the step is reset".to_owned());
    }
    None
}
