//! Evaluates the step that a front end is showing, by running its checks once per poll.

use std::time::{Duration, Instant};

use lab::{Evidence, Standing, Step, StepJudge, StepKind, WaitPolicy};

use super::event::WatchEvent;
use super::pace::{MAX_INTERVAL_WITH_EVENTS, MAX_INTERVAL_WITHOUT_EVENTS, max_interval_for};
use crate::active_lab::ActiveLab;
use crate::active_lab::credit::Credit;
use crate::active_lab::mismatch::Explanation;
use crate::active_lab::typed::Histories;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use lab_runner::states::Stage;

/// A comparison asks every node, so it's done less often than the step's checks.
const MIN_COMPARISON_INTERVAL: Duration = Duration::from_secs(3);

/// The evaluation state of the step that is on screen, kept from one poll to the next.
pub struct Focus {
    step: Step,
    judge: StepJudge,
    since: Instant,
    standing: Standing,
    saw_failing: bool,
    /// Whether the step passes and there is nothing more to report about it.
    settled: bool,
    /// When the lab was last compared with the start of the step, and the result.
    compared: Option<(Instant, Option<Explanation>)>,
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
            compared: None,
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
    pub fn max_interval(&self, notices_commands: bool) -> Duration {
        match self.step.kind {
            _ if self.settled => MAX_INTERVAL_WITH_EVENTS,
            StepKind::Exercise => max_interval_for(&self.step.checks),
            StepKind::Demo if notices_commands => MAX_INTERVAL_WITH_EVENTS,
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
        if !active.is_pending(&self.step) && !self.saw_failing {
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
            Credit::NotRun | Credit::NotStarted(_) => None,
        })
    }

    /// Compares the lab with the start of the step, and reports the result if it's new.
    pub fn compare(&mut self, active: &ActiveLab, cluster: &dyn Cluster) -> Option<WatchEvent> {
        if self.compared.as_ref().is_some_and(|(at, _)| at.elapsed() < MIN_COMPARISON_INTERVAL) {
            return None;
        }

        let step = &self.step;
        let explanation = match (active.is_pending(step), self.standing) {
            _ if Histories::of(cluster).has_failed(&active.lab, step) => {
                Some(active.mismatch(cluster, step, Stage::During).explain_failed_demo())
            }
            (true, _) => active.missing(cluster, step).explain(),
            (false, Standing::Waiting) => active.mismatch(cluster, step, Stage::During).explain(),
            (false, _) => None,
        };

        let before = self.compared.replace((Instant::now(), explanation.clone())).and_then(|(_, before)| before);
        (before != explanation).then(|| WatchEvent::Mismatch(self.index(), explanation))
    }
}
