//! Tries one step as a learner who gives the book's answer, and takes the repair only if the lab offers it.

use std::time::Duration;

use lab::report::{CheckReport, StepReport};
use lab::{Eventually, Evidence, ProgressEvent, Status, Step, StepKind, Typed, WaitPolicy};

use super::tally::Tally;
use crate::active_lab::mismatch::Explanation;
use crate::active_lab::outcome::Outcome;
use crate::active_lab::{ActiveLab, restore};
use crate::consent::Consent;
use lab_runner::error::CliError;
use lab_runner::executor::{Executor, ExecutorState, LEARNER_WAIT};
use lab_runner::states::Stage;

/// How long a learner who has left the book's path waits for a command. Checks and repeats get half of it.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) struct Rehearsal {
    pub active: ActiveLab,
    pub tally: Tally,
    /// The IDs and tokens that the learner has seen on this cluster.
    seen: Option<ExecutorState>,
}

/// What counts as passing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standard {
    /// The exit codes, the checks and the output are the book's.
    Book,
    /// The output may differ, because it can list what other steps have left.
    Checks,
}

struct Failure {
    reason: String,
    offer: Option<Explanation>,
}

impl Rehearsal {
    pub fn new(active: ActiveLab) -> Self {
        Self { active, tally: Tally::default(), seen: None }
    }

    /// Puts the lab at a step, and returns whether that worked.
    pub fn begin_at(&mut self, step: &Step) -> bool {
        self.seen = None;
        let result = restore::go_to(&mut self.active, step, Consent::GIVEN);
        result.inspect_err(|error| self.tally.problems.push(format!("{}: {error}", step.id))).is_ok()
    }

    /// Gives the swarm the time that a person needs to read an exercise.
    pub fn await_start(&self, step: &Step) -> Result<(), CliError> {
        let lacks = |feature: &str| self.active.lacks(feature);
        Executor::new(&*self.active.cluster()?, &lacks).await_given(step, LEARNER_WAIT);
        Ok(())
    }

    /// Does a step that has to go exactly as in the book.
    pub fn do_as_in_book(&mut self, step: &Step) -> Result<(), CliError> {
        match self.attempt(step, Standard::Book)? {
            None => self.tally.at_once += 1,
            Some(failure) => self.tally.problems.push(format!("{}: {}", step.id, failure.reason)),
        }
        Ok(())
    }

    /// Does a step, if necessary after a repair. `situation` says what led to it.
    pub fn do_or_repair(&mut self, step: &Step, situation: &str) -> Result<(), CliError> {
        // A command that waits for something that is gone would use up its whole timeout.
        let is_off_path = !self.active.mismatch(&*self.active.cluster()?, step, Stage::Before).is_empty();
        let first_try = if is_off_path { impatient(step) } else { step.clone() };
        let Some(Failure { reason, offer }) = self.attempt(&first_try, Standard::Checks)? else {
            self.tally.at_once += 1;
            return Ok(());
        };
        eprintln!("{} failed: {reason}", step.id);

        // Without an offer, the repair only lets the rehearsal go on.
        self.seen = None;
        let (points, _) = self.active.points();
        let second_failure = match restore::go_to(&mut self.active, step, Consent::GIVEN) {
            Ok(()) if self.active.points().0 < points => Some("points were lost".to_owned()),
            Ok(()) => self.attempt(step, Standard::Checks)?.map(|failure| failure.reason),
            Err(error) => Some(error.to_string()),
        };

        let Tally { repaired, problems, .. } = &mut self.tally;
        let attempt = format!("{}, {situation}", step.id);
        match (offer, second_failure) {
            (None, _) => {
                problems.push(format!("{attempt}: fails, and no repair is offered; add a [[step.given]]: {reason}"))
            }
            (Some(_), Some(reason)) => problems.push(format!("{attempt}: fails after the repair: {reason}")),
            (Some(offer), None) => repaired
                .push(format!("{attempt}: {}", offer.differences.first().map_or(offer.headline, String::as_str))),
        }
        Ok(())
    }

    fn attempt(&mut self, step: &Step, standard: Standard) -> Result<Option<Failure>, CliError> {
        eprintln!("Trying {}", step.id);
        self.active.report(ProgressEvent::Selected(step))?;
        let ran = self.run_commands(step)?;

        let counts = |check: &&CheckReport| standard == Standard::Book || check.kind != "recording";
        let wrong = ran.checks.iter().filter(counts).find(|check| check.status != Status::Pass);
        let output = ran.commands.last().and_then(|command| command.output.lines().last()).unwrap_or_default();
        let reason = ran.reason.or_else(|| wrong.map(|check| format!("{}: {output}", describe(check))));

        match step.kind {
            StepKind::Demo => self.check_demo(step, reason),
            StepKind::Exercise => self.check_exercise(step),
        }
    }

    fn run_commands(&mut self, step: &Step) -> Result<StepReport, CliError> {
        let cluster = self.active.cluster()?;
        let lacks = |feature: &str| self.active.lacks(feature);
        let mut executor = Executor::new(&*cluster, &lacks);
        if let Some(seen) = self.seen.take() {
            executor.restore_state(seen);
        }
        executor.bind_join_tokens(&self.active.lab, step);

        // A person needs longer to read an exercise than the swarm needs to reach its starting state.
        let is_set_up = executor.await_given(step, LEARNER_WAIT).is_none();
        let commands = Step {
            kind: StepKind::Demo,
            commands: step.commands_to_run().to_vec(),
            checks: Vec::new(),
            ..step.clone()
        };
        let (report, _) =
            self.active.keeping_files(&*cluster, &commands.commands, || executor.step(&commands, &mut |_| {}))?;

        self.seen = Some(executor.state());
        drop(executor);
        if is_set_up {
            self.active.report(ProgressEvent::Started(step))?;
        }
        Ok(report)
    }

    /// Does what the page does after **Run**: it offers the repair for any demo that has failed.
    fn check_demo(&mut self, step: &Step, failed_command: Option<String>) -> Result<Option<Failure>, CliError> {
        let cluster = self.active.cluster()?;
        let failed_check =
            || self.active.judge(&*cluster, step, WaitPolicy::Timeouts, &mut |_| {}).failure().map(describe);
        if let Some(reason) = failed_command.or_else(failed_check) {
            let offer = self.active.mismatch(&*cluster, step, Stage::During).explain_failed_demo();
            return Ok(Some(Failure { reason, offer: Some(offer) }));
        }

        let mut evidence = Evidence::default();
        evidence.typed = Typed::Exact;
        self.active.credit(&*cluster, step, evidence)?;
        Ok(None)
    }

    /// Does what `swarmlab check --wait` does.
    fn check_exercise(&mut self, step: &Step) -> Result<Option<Failure>, CliError> {
        let cluster = self.active.cluster()?;
        let mut judged = self.active.judge(&*cluster, step, WaitPolicy::Timeouts, &mut |_| {});
        let mut outcome = self.active.conclude(&*cluster, step, &judged)?;

        // A learner who isn't offered a repair waits, and checks again.
        if outcome != Outcome::Solved && outcome.mismatch().is_none() {
            let patient = &self.active.lab.steps[step.number - 1];
            judged = self.active.judge(&*cluster, patient, WaitPolicy::Timeouts, &mut |_| {});
            outcome = self.active.conclude(&*cluster, step, &judged)?;
        }

        let reason = judged.failure().map_or_else(|| "it passes without its starting state".to_owned(), describe);
        let activity = (outcome != Outcome::Solved).then(|| self.active.in_progress(&*cluster, step)).flatten();
        let reason = activity.map_or(reason.clone(), |activity| format!("{reason}, while {activity}"));
        Ok((outcome != Outcome::Solved).then(|| Failure { reason, offer: outcome.mismatch() }))
    }
}

fn impatient(step: &Step) -> Step {
    let shortened = |rule: Eventually| Eventually { timeout: rule.timeout.min(PATIENCE / 2 + rule.stable_for), ..rule };
    let mut step = Step { timeout: step.timeout.min(PATIENCE), settle: step.settle.map(shortened), ..step.clone() };
    step.checks.iter_mut().for_each(|check| check.eventually = check.eventually.map(shortened));
    step
}

fn describe(check: &CheckReport) -> String {
    format!("{} Expected {}, got {}", check.words, check.expected, check.seen)
}
