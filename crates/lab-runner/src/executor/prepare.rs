//! Brings a fresh cluster to the starting state of a step, for learners (`start --at`, `reset`, `solve`) and for the
//! grader.

use std::time::{Duration, Instant};

use lab::report::{CheckReport, CommandReport};
use lab::{LAB_NODE, Status, Step, StepKind, WaitPolicy};

use super::{Executor, answer, convergence};
use lab_cluster::engine::EngineError;

/// How long to wait for a step's starting state after the earlier steps have run.
const STARTING_STATE_TIMEOUT: Duration = Duration::from_secs(20);
const START_WAIT: WaitPolicy =
    WaitPolicy::WhileConverging { grace: STARTING_STATE_TIMEOUT, limit: STARTING_STATE_TIMEOUT.saturating_mul(3) };
/// The upper limit on how long an earlier step's checks must keep passing (`stable_for`). The full period only matters
/// to a reader who is watching that step, and the next step's starting state is checked afterwards anyway.
const MAX_STABLE_FOR: Duration = Duration::from_secs(1);
/// The interval for polling the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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

impl From<&CheckReport> for StepFailure {
    fn from(check: &CheckReport) -> Self {
        Self::Check(Box::new(check.clone()))
    }
}

impl Executor<'_> {
    /// Runs the steps in `before`. If `step` is set, it then waits for that step's starting state. `started` is called
    /// as each step starts.
    ///
    /// In a learner's lab, steps that the engine can't run are skipped. When grading, such a step is an error.
    pub fn prepare(
        &mut self,
        before: &[&Step],
        step: Option<&Step>,
        started: &mut dyn FnMut(&Step),
    ) -> Result<(), StartError> {
        let mut steps = before.iter().copied().chain(step);
        if let Some(reason) =
            steps.find_map(|earlier| self.skip_reason(&earlier.skip, &earlier.requires)).filter(|_| self.grades)
        {
            return Err(StartError::Unsupported(reason));
        }
        self.saved.extend(answer::monitor_env());
        // Shorten the heartbeat only when grading, because a learner would see the change in `docker info`.
        let mut loses_nodes = self.grades
            && before.iter().flat_map(|earlier| earlier.commands_to_run()).any(|command| command.node == LAB_NODE);
        for earlier in before {
            started(earlier);
            loses_nodes = loses_nodes && !self.shorten_heartbeat();
            if self.skip_reason(&earlier.skip, &earlier.requires).is_none() {
                self.redo(earlier)?.map_err(|cause| StartError::EarlierStep { step: earlier.id.clone(), cause })?;
            }
        }
        step.map_or(Ok(()), |step| self.await_start(step))
    }

    /// Waits until a restored cluster passes the checks of `last`, the step before the snapshot, and the step `next`
    /// can start.
    pub(super) fn await_between(&self, last: Option<&Step>, next: Option<&Step>) -> Result<(), StepFailure> {
        if let Some(last) = last.filter(|last| self.skip_reason(&last.skip, &last.requires).is_none()) {
            self.await_checks(&brief(last))?;
        }
        next.and_then(|step| self.await_given(step, START_WAIT)).map_or(Ok(()), |missing| Err((&missing).into()))
    }

    /// Runs an earlier step and waits for its checks. The inner error says why it failed.
    fn redo(&mut self, step: &Step) -> Result<Result<(), StepFailure>, EngineError> {
        let brief = brief(step);
        // Compare the output with the chapter's recorded output only if nothing else shows that the step has taken
        // effect.
        if step.checks.is_empty() || step.settle.is_some() || step.continue_on_error {
            let report = self.step(&brief, &mut |_| {});
            let failed = report.checks.iter().find(|check| check.status != Status::Pass && check.kind != "recording");
            return Ok(if report.holds() {
                Ok(())
            } else {
                Err(match (&report.reason, failed) {
                    (None, Some(check)) => check.into(),
                    (reason, _) => StepFailure::Aborted(reason.clone().unwrap_or_default()),
                })
            });
        }
        if let Err(done) = self.commands(step.commands_to_run(), step.timeout)? {
            return Ok(Err(StepFailure::Command(done.into())));
        }
        Ok(self.await_checks(&brief))
    }

    fn await_checks(&self, step: &Step) -> Result<(), StepFailure> {
        self.judge(step, WaitPolicy::Timeouts, &mut |_| {}).failure().map_or(Ok(()), |check| Err(check.into()))
    }

    fn await_start(&self, step: &Step) -> Result<(), StartError> {
        let mut missing = self.await_given(step, START_WAIT).map(|check| check.words);
        // Wait for promotions and demotions to finish, as they would have by the time a reader got to the exercise.
        let deadline = Instant::now() + STARTING_STATE_TIMEOUT;
        while missing.is_none() && step.kind == StepKind::Exercise {
            let Some(activity) = convergence::node_activity(self.cluster) else { break };
            missing = (Instant::now() > deadline).then_some(activity);
            std::thread::sleep(POLL_INTERVAL);
        }
        missing.map_or(Ok(()), |missing| Err(StartError::NotReached(missing)))
    }
}

/// Returns a copy of an earlier step that runs quickly: it's a demo, even if the step is an exercise, and its checks
/// only have to keep passing briefly.
fn brief(step: &Step) -> Step {
    let mut brief = Step { kind: StepKind::Demo, commands: step.commands_to_run().to_vec(), ..step.clone() };
    for rule in brief.checks.iter_mut().filter_map(|check| check.eventually.as_mut()) {
        rule.stable_for = rule.stable_for.min(MAX_STABLE_FOR);
    }
    brief
}
