//! Brings a fresh cluster to the starting state of a step, for learners (`start --at`, `reset`, `solve`) and for the
//! grader.

use std::time::{Duration, Instant};

use lab::report::{CheckReport, CommandReport, StepReport};
use lab::{Eventually, LAB_NODE, Status, Step, StepKind, WaitPolicy};

use super::{Executor, Stopwatch, answer, convergence, stretched};
use crate::compat;
use lab_cluster::engine::EngineError;

/// How long to wait for a step's starting state after the earlier steps have run.
const STARTING_STATE_TIMEOUT: Duration = Duration::from_secs(20);
const START_WAIT: WaitPolicy =
    WaitPolicy::WhileConverging { grace: STARTING_STATE_TIMEOUT, limit: STARTING_STATE_TIMEOUT.saturating_mul(3) };
/// The upper limit on `stable_for` (how long a check must keep passing) when a step runs only to prepare a later step.
/// A short period is enough, because the later step's starting state is checked afterwards anyway.
const MAX_STABLE_FOR: Duration = Duration::from_secs(1);
/// The interval for polling the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long the swarm may take to finish a prerequisite's change. Some changes are meant to go on for longer.
const GAP_WAIT: Eventually =
    Eventually { timeout: Duration::from_secs(5), interval: POLL_INTERVAL, stable_for: Duration::ZERO };

/// The reason why a step can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The engine or machine lacks a feature that the step needs. The text is the reason for skipping the step.
    #[error("{0}")]
    Unsupported(String),
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The files that nodes see in `/lab` can't be written.
    #[error("cannot write the files that the lab provides in /lab: {0}")]
    Fixtures(std::io::Error),
    /// An earlier step failed.
    #[error("the earlier step `{step}` failed: {cause}")]
    EarlierStep {
        /// The step's id.
        step: String,
        /// How it failed.
        cause: StepFailure,
    },
    /// The earlier steps passed, but this part of the starting state didn't appear in time.
    #[error("the cluster didn't reach the step's starting state: {0}")]
    NotReached(String),
}

/// How a step that should have passed failed.
#[derive(Debug, thiserror::Error)]
pub enum StepFailure {
    /// A command exited with an error.
    #[error("{}$ {}: {}", .0.node, .0.command, .0.output.trim())]
    Command(Box<CommandReport>),
    /// A check didn't pass.
    #[error("{} Wanted: {}; now: {}", .0.words, .0.expected, .0.seen)]
    Check(Box<CheckReport>),
    /// The step stopped early, for the reason in its report.
    #[error("{0}")]
    Aborted(String),
}

impl StepFailure {
    /// Returns why later steps can't build on this one. Output that differs from the chapter's is no reason, whatever its cause.
    fn of_report(report: &StepReport) -> Option<Self> {
        let mut checks = report.checks.iter().filter(|check| check.kind != "recording");
        let failed = checks.find(|check| matches!(check.status, Status::Fail | Status::Error));
        report.reason.clone().map(Self::Aborted).or_else(|| failed.map(Self::from))
    }
}

impl From<&CheckReport> for StepFailure {
    fn from(check: &CheckReport) -> Self {
        Self::Check(Box::new(check.clone()))
    }
}

impl Executor<'_> {
    /// Runs the steps in `before`, and then waits for the starting state of `step`, if one is given. `started` is
    /// called as each step starts.
    ///
    /// If the engine can't run a step, a learner's lab skips it and the steps that depend on it, but grading fails.
    pub fn prepare(
        &mut self,
        before: &[&Step],
        step: Option<&Step>,
        started: &mut dyn FnMut(&Step),
    ) -> Result<(), StartError> {
        let mut steps = before.iter().copied().chain(step);
        if self.is_grading()
            && let Some(reason) = steps.find_map(|step| self.skip_reason(&step.skip, &step.requires))
        {
            return Err(StartError::Unsupported(reason));
        }

        if self.is_grading() {
            self.seed_faults(before);
        }
        self.saved.extend([answer::monitor_env()]);
        // Shorten the heartbeat only when grading, because a learner would see the change in `docker info`.
        let mut must_shorten_heartbeat = self.is_grading()
            && before.iter().flat_map(|earlier| earlier.commands_to_run()).any(|command| command.node == LAB_NODE);

        let unavailable = self.capabilities().unavailable(before.iter().copied());
        for (index, earlier) in before.iter().enumerate() {
            started(earlier);
            // This can only succeed once a step has created the swarm.
            if must_shorten_heartbeat && self.shorten_heartbeat() {
                must_shorten_heartbeat = false;
            }
            if !unavailable.contains_key(&earlier.id) {
                self.redo(earlier)?.map_err(|cause| StartError::EarlierStep { step: earlier.id.clone(), cause })?;
            }

            // The steps that are left out may be the ones that wait for the swarm.
            let is_before_gap = before.get(index + 1).is_none_or(|next| next.number > earlier.number + 1);
            if is_before_gap && !self.is_grading() {
                self.await_convergence(earlier, GAP_WAIT, &mut |_| {});
            }
        }

        step.map_or(Ok(()), |step| self.await_start(step))
    }

    /// Derives the faults' random choices from the demos of a set-up, which have the student's own values. The student's lab
    /// and every replay then make the same choices. The first call counts.
    pub(super) fn seed_faults(&mut self, set_up: &[&Step]) {
        let lines =
            Vec::from_iter(set_up.iter().flat_map(|step| &step.commands).map(|command| command.line.as_bytes()));
        let digest = crate::digest::key(&lines);
        self.seed = self.seed.or(digest.get(..12).and_then(|digits| u64::from_str_radix(digits, 16).ok()));
    }

    /// Waits until a cluster that was restored from a snapshot is ready, by the checks of `last` (the step before the
    /// snapshot) and the starting state of `next`.
    pub(super) fn await_between(&self, last: Option<&Step>, next: Option<&Step>) -> Result<(), StepFailure> {
        if let Some(last) = last.filter(|last| self.skip_reason(&last.skip, &last.requires).is_none()) {
            // A replayed answer starts immediately, but a person has to read and type first.
            match next {
                _ if self.is_grading() => self.await_checks(&brief(last, MAX_STABLE_FOR))?,
                Some(next) if !next.given.is_empty() => {}
                _ => self.await_checks(&brief(last, Duration::ZERO))?,
            }
        }

        match next.and_then(|step| self.await_given(step, START_WAIT)) {
            Some(missing) => Err(StepFailure::from(&missing)),
            None => Ok(()),
        }
    }

    /// Runs a prerequisite step and waits for its checks to pass. The inner `Result` says whether the step failed, and
    /// why.
    fn redo(&mut self, step: &Step) -> Result<Result<(), StepFailure>, EngineError> {
        // The grader's set-ups must stay as they were when the assignment was verified.
        let brief = brief(step, if self.is_grading() { MAX_STABLE_FOR } else { Duration::ZERO });

        // The step's checks normally show that it has taken effect. If they aren't enough, run the step in full,
        // including the comparison with the output that the chapter shows.
        if step.checks.is_empty() || step.settle.is_some() || step.continue_on_error {
            let began = Stopwatch::start();
            let report = self.run_and_check(&brief, &mut |_| {});
            let Some(failure) = StepFailure::of_report(&report) else { return Ok(Ok(())) };
            return Ok(Err(began.stall().map_or(failure, |stall| StepFailure::Aborted(stall.to_string()))));
        }

        if let Err(done) = self.commands(step.commands_to_run(), step.timeout)? {
            return Ok(Err(StepFailure::Command(done.into())));
        }
        Ok(self.await_checks(&brief))
    }

    pub(super) fn await_checks(&self, step: &Step) -> Result<(), StepFailure> {
        self.judge(step, WaitPolicy::Timeouts, &mut |_| {}).failure().map_or(Ok(()), |check| Err(check.into()))
    }

    fn await_start(&self, step: &Step) -> Result<(), StartError> {
        if let Some(missing) = self.await_given(step, START_WAIT) {
            return Err(StartError::NotReached(missing.words));
        }
        if step.kind != StepKind::Exercise {
            return Ok(());
        }

        // Wait for promotions and demotions to finish. A person works slowly enough that they would be finished before
        // the exercise starts.
        let deadline = Instant::now() + stretched(STARTING_STATE_TIMEOUT);
        while let Some(activity) = convergence::node_activity(self.cluster) {
            if Instant::now() > deadline {
                return Err(StartError::NotReached(activity));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

/// Returns a faster copy of a prerequisite step. The copy is always a demo, with an exercise's solution as its
/// commands, and its checks only have to keep passing briefly.
fn brief(step: &Step, max_stable_for: Duration) -> Step {
    let mut brief = Step { kind: StepKind::Demo, commands: step.commands_to_run().to_vec(), ..step.clone() };
    for rule in brief.checks.iter_mut().filter_map(|check| check.eventually.as_mut()) {
        rule.stable_for = rule.stable_for.min(max_stable_for);
    }

    compat::skip_wait_for_pull_error(&mut brief);
    brief
}
