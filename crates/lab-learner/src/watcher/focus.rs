//! Evaluates the step that a front end is showing, by running its checks once per poll.

use std::time::{Duration, Instant};

use lab::{Evidence, Standing, Step, StepJudge, StepKind, StepState, WaitPolicy};

use super::event::WatchEvent;
use super::pace::{MAX_INTERVAL_WITH_EVENTS, MAX_INTERVAL_WITHOUT_EVENTS, max_interval_for};
use crate::active_lab::ActiveLab;
use crate::active_lab::credit::Credit;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;

/// The evaluation state of the step that is on screen, kept from one poll to the next.
pub struct Focus {
    step: Step,
    judge: StepJudge,
    since: Instant,
    standing: Standing,
    saw_failing: bool,
    /// Whether the step passes and there is nothing more to report about it.
    settled: bool,
}

impl Focus {
    pub fn new(step: &Step) -> Self {
        Self {
            step: step.clone(),
            judge: StepJudge::new(step, WaitPolicy::Forever),
            since: Instant::now(),
            standing: Standing::Waiting,
            saw_failing: false,
            settled: false,
        }
    }

    /// Returns the step's index in its lab.
    pub fn index(&self) -> usize {
        self.step.number - 1
    }

    /// Returns whether all checks pass but haven't yet passed for long enough to complete the step.
    pub fn is_confirming(&self) -> bool {
        self.standing == Standing::Confirming
    }

    /// Returns the maximum delay before the next poll.
    pub fn max_interval(&self) -> Duration {
        match self.step.kind {
            _ if self.settled => MAX_INTERVAL_WITH_EVENTS,
            StepKind::Exercise => max_interval_for(&self.step.checks),
            // A demo counts as done once its commands are in the shell history, and writing the history produces no
            // Docker event.
            StepKind::Demo => MAX_INTERVAL_WITHOUT_EVENTS,
        }
    }

    /// Observes the step's checks once.
    pub fn poll(&mut self, active: &ActiveLab, cluster: &dyn Cluster) -> WatchEvent {
        let (standing, checks, busy) = active.observe(cluster, &self.step, &mut self.judge, self.since.elapsed());
        self.standing = standing;
        self.saw_failing |= standing == Standing::Waiting;
        self.settled &= standing == Standing::Passed;
        WatchEvent::Checks(self.index(), checks, busy)
    }

    /// Records the step in the learner's progress if it has just passed.
    pub fn credit(&mut self, active: &mut ActiveLab, cluster: &dyn Cluster) -> Result<Option<WatchEvent>, CliError> {
        if self.standing != Standing::Passed || self.settled {
            return Ok(None);
        }

        // A step that was already completed when it came on screen isn't news.
        active.refresh()?;
        if active.state(&self.step.id) != StepState::Open && !self.saw_failing {
            self.settled = true;
            return Ok(None);
        }

        let mut evidence = Evidence::default();
        evidence.saw_failing = self.saw_failing;
        Ok(match active.credit(cluster, &self.step, evidence)? {
            Credit::Given => {
                self.settled = true;
                Some(WatchEvent::Done(self.index()))
            }
            Credit::NotRun => None,
            Credit::NotStarted(missing) => Some(WatchEvent::NotSetUp(self.index(), missing)),
        })
    }
}
