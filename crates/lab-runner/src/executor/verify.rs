//! Proves the checks of a chapter both ways: a check that cannot fail proves nothing, one that does not hold twice
//! proves luck.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use lab::{Check, Lab, Status, Step, StepKind, WaitPolicy};

use super::chapter::{boot, cluster_spec, own_name};
use super::{Event, Executor, Listener, Options};
use lab_cluster::engine::{Engine, EngineError, Lifetime};

/// What was seen of one check.
#[derive(Debug, Clone)]
pub struct Proof {
    /// The step.
    pub step: String,
    /// The check.
    pub check: String,
    /// Before the step: it should fail.
    pub before: Status,
    /// After it: it should pass.
    pub after: Status,
    /// Asked again: it should pass.
    pub again: Status,
    /// After the step's reset, where it has one: it should fail.
    pub reset: Option<Status>,
    /// Why it may pass before the step.
    pub always: Option<String>,
    /// What went otherwise than it should.
    pub wrong: Option<String>,
}

/// How long to wait after a reset for a check to stop holding.
const RESET_WAIT: Duration = Duration::from_secs(30);

/// Between two looks at what must stay as it is.
const BETWEEN: Duration = Duration::from_millis(100);

/// Goes through a chapter; the error is trouble with the machinery or a step that did not work at all.
pub fn verify_chapter(
    lab: &Lab,
    engine: &dyn Engine,
    options: &Options,
    listen: &mut Listener<'_>,
) -> Result<Vec<Proof>, EngineError> {
    listen(Event::Chapter(lab));
    let spec = cluster_spec(lab, own_name(lab), Lifetime::Foreground, options.fixtures.clone());
    let cluster = boot(engine, &spec, listen)?;
    let _guard = lab_cluster::interrupt::end_on_signal(&cluster, false);
    let lacks = |feature: &str| engine.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    let mut proofs = Vec::new();
    let mut credit = Credit::default();
    for step in &lab.steps {
        listen(Event::Step(step));
        proofs.extend(credit.before(&executor, lab, step));
        proofs.extend(verify_step(&mut executor, step, listen));
    }
    drop(executor);
    cluster.shutdown()?;
    Ok(proofs)
}

/// Whether an exercise could be had for nothing: before its turn, on a lab where nobody has worked on it yet, it must not
/// count. What counts is what a learner's `check` goes by: its starting situation was there, and its checks hold.
#[derive(Default)]
struct Credit {
    begun: BTreeSet<String>,
    told: BTreeSet<String>,
}

impl Credit {
    /// Looks at every exercise that is still to come, when `now` is about to begin.
    fn before(&mut self, executor: &Executor<'_>, lab: &Lab, now: &Step) -> Vec<Proof> {
        let mut proofs = Vec::new();
        for step in lab.steps.iter().filter(|s| s.number >= now.number && s.kind == StepKind::Exercise) {
            let is_there = || match step.id == now.id {
                // It may take time, such as the time that managers need to mark a node as down.
                true => executor.await_given(step, WaitPolicy::Timeouts).is_none(),
                false => executor.first_failing(&step.given).is_none(),
            };
            if !self.begun.contains(&step.id) && is_there() {
                self.begun.insert(step.id.clone());
            }
            let why = if !self.begun.contains(&step.id) {
                (step.id == now.id).then(|| "its starting situation (`given`) is not there when it begins".to_owned())
            } else if !self.told.contains(&step.id) && holds(executor, step) {
                let done = if now.number == 1 { "on a fresh lab".to_owned() } else { format!("before `{}`", now.id) };
                Some(format!(
                    "it counts as solved {done}, though nobody did anything for it: say what it begins with in [[step.given]]"
                ))
            } else {
                None
            };
            if let Some(why) = why {
                self.told.insert(step.id.clone());
                proofs.push(only_wrong(step, "no credit for nothing", Status::Fail, why));
            }
        }
        proofs
    }
}

/// Whether the step passes. Its API checks are asked first, because they cost little and usually settle the question.
fn holds(executor: &Executor<'_>, step: &Step) -> bool {
    let cheap = step.checks.iter().filter(|check| matches!(check.kind, lab::CheckKind::Api { .. }));
    executor.first_failing(cheap).is_none() && executor.passes_now(step)
}

/// Goes through one step, whose starting situation is there.
pub fn verify_step(executor: &mut Executor<'_>, step: &Step, listen: &mut Listener<'_>) -> Vec<Proof> {
    // one look could meet a task that crashes again and again while it runs
    let stable_for = |check: &Check| check.eventually.map(|eventually| eventually.stable_for).unwrap_or_default();
    let before: Vec<Status> = step.checks.iter().map(|c| until_it_fails(executor, c, stable_for(c))).collect();
    let report = executor.step(step, listen);
    let again: Vec<Status> =
        executor.judge(step, WaitPolicy::Timeouts, &mut |_| {}).checks.iter().map(|c| c.status).collect();
    let mut proofs: Vec<Proof> = Vec::new();
    for (at, check) in step.checks.iter().enumerate() {
        let after = report.checks.iter().find(|r| r.id == check.id).map_or(Status::Skip, |r| r.status);
        proofs.push(Proof {
            step: step.id.clone(),
            check: check.words.clone(),
            before: before.get(at).copied().unwrap_or(Status::Skip),
            after,
            again: again.get(at).copied().unwrap_or(Status::Skip),
            reset: None,
            always: check.always.clone(),
            wrong: None,
        });
    }
    if step.checks.is_empty() || report.status != Status::Pass {
        proofs.extend(whole_step(step, &report));
    }
    if !step.reset.is_empty()
        && report.status == Status::Pass
        && let Err(why) = undo_and_redo(executor, step, &mut proofs)
    {
        proofs.push(only_wrong(step, "reset", report.status, why));
    }
    let retried = report
        .checks
        .iter()
        .filter(|check| check.kind == "retry")
        .map(|check| (check.command.clone(), check.seen.clone()));
    for (command, refusal) in retried.chain(executor.retries.drain(..).map(|retry| (retry.asked, retry.seen))) {
        let what = format!("retried `{command}` after: {refusal}");
        proofs.push(Proof { wrong: None, ..only_wrong(step, &what, Status::Skip, String::new()) });
    }
    for proof in &mut proofs {
        proof.wrong = proof.wrong.take().or_else(|| objection(proof));
    }
    listen(Event::StepDone(&report));
    proofs
}

/// A step without checks of its own, or one that did not work: its exit codes and recordings in one line.
fn whole_step(step: &Step, report: &lab::report::StepReport) -> Option<Proof> {
    let failed = report.checks.iter().find(|c| !matches!(c.status, Status::Pass | Status::Skip));
    let wrong = match (report.status, failed) {
        (Status::Pass | Status::Skip, _) => None,
        (_, Some(check)) => Some(format!("{}: expected {}, seen {}", check.command, check.expected, check.seen)),
        (_, None) => Some(report.reason.clone().unwrap_or_else(|| "it did not work".to_owned())),
    };
    let mut proof = only_wrong(step, "its commands and their output", report.status, String::new());
    proof.wrong = wrong;
    Some(proof)
}

fn only_wrong(step: &Step, what: &str, status: Status, why: String) -> Proof {
    Proof {
        step: step.id.clone(),
        check: what.to_owned(),
        before: Status::Skip,
        after: status,
        again: status,
        reset: None,
        always: Some(String::new()),
        wrong: Some(why),
    }
}

/// Resets the step, waits until every check fails, and does the step once more for those that follow.
fn undo_and_redo(executor: &mut Executor<'_>, step: &Step, proofs: &mut [Proof]) -> Result<(), String> {
    let run = |executor: &mut Executor<'_>, commands: &[lab::Command], what: &str| match executor
        .commands(commands, step.timeout)
    {
        Ok(Ok(())) => Ok(()),
        Ok(Err(done)) => Err(format!(
            "the {what} failed: {}$ {}: exit code {}: {}",
            done.node,
            done.command,
            done.exit,
            done.output.trim()
        )),
        Err(error) => Err(format!("the {what} failed: {error}")),
    };
    run(executor, &step.reset, "reset")?;
    for (check, proof) in step.checks.iter().zip(proofs.iter_mut()) {
        if check.always.is_none() {
            proof.reset = Some(until_it_fails(executor, check, RESET_WAIT));
        }
    }
    let what = if step.kind == StepKind::Exercise {
        "solution, run again after the reset,"
    } else {
        "commands, run again after the reset,"
    };
    run(executor, step.way(), what)?;
    match executor.judge(step, WaitPolicy::Timeouts, &mut |_| {}).failure() {
        None => Ok(()),
        Some(result) => {
            Err(format!("solved again after the reset: expected {}, seen {}", result.expected, result.seen))
        }
    }
}

/// Looks again and again, for so long at most; what it saw last.
fn until_it_fails(executor: &Executor<'_>, check: &Check, longest: Duration) -> Status {
    let began = Instant::now();
    loop {
        let status = executor.look(check).status;
        if status != Status::Pass || began.elapsed() >= longest {
            return status;
        }
        std::thread::sleep(BETWEEN);
    }
}

fn objection(proof: &Proof) -> Option<String> {
    if [proof.before, proof.after, proof.again].contains(&Status::Error) || proof.reset == Some(Status::Error) {
        return Some("the check could not be made".to_owned());
    }
    if proof.after == Status::Skip {
        return None;
    }
    if proof.after != Status::Pass {
        return Some("it does not hold after the step".to_owned());
    }
    if proof.again != Status::Pass {
        return Some("asked twice, it held only once".to_owned());
    }
    if proof.before == Status::Pass && proof.always.is_none() {
        return Some("it holds before the step too (if it must, say why: always = \"...\")".to_owned());
    }
    if proof.reset == Some(Status::Pass) {
        return Some("it still holds after the reset".to_owned());
    }
    None
}
