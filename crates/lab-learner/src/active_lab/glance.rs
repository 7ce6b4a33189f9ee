//! Non-blocking queries about the open lab, which the front ends repeat while the learner works.

use std::time::Duration;

use lab::report::CheckReport;
use lab::{Check, ProgressEvent, Round, Standing, Step, StepJudge};

use super::{Lesson, TOKEN};
use crate::session::Session;
use lab_cluster::engine::Cluster;
use lab_cluster::host_http::as_reached;
use lab_runner::error::Failure;
use lab_runner::executor::Executor;
use lab_runner::executor::convergence;

/// Rewrites the published ports in a check's hint to the ports that they are mapped to on the host.
pub(super) fn localized(cluster: &dyn Cluster, check: CheckReport) -> CheckReport {
    CheckReport { hint: check.hint.map(|hint| as_reached(cluster, &hint)), ..check }
}

impl Lesson {
    /// Reloads the progress file, which other processes may have changed.
    pub fn refresh(&mut self) -> Result<(), Failure> {
        self.session = Session::load()?;
        Ok(())
    }

    /// Runs one round of a step's checks. Returns the step's standing, the check results and what the swarm is working
    /// on.
    pub fn observe(
        &self,
        cluster: &dyn Cluster,
        step: &Step,
        judge: &mut StepJudge,
        at: Duration,
    ) -> (Standing, Vec<CheckReport>, Option<String>) {
        let lacks = |feature: &str| self.lacks(feature);
        let executor = Executor::for_learner(cluster, &lacks);
        let round = Round { at, ..executor.round(judge, step) };
        let activity = round.activity.clone();
        let standing = judge.observe(round);
        let checks = executor.reports(&step.checks, judge.results()).into_iter();
        (standing, checks.map(|check| localized(cluster, check)).collect(), activity)
    }

    /// Evaluates a check once.
    pub fn look(&self, cluster: &dyn Cluster, check: &Check) -> CheckReport {
        let lacks = |feature: &str| self.lacks(feature);
        let executor = Executor::for_learner(cluster, &lacks);
        localized(cluster, executor.reports(std::slice::from_ref(check), vec![executor.look(check)]).remove(0))
    }

    /// Describes the work in progress in the swarm that affects this step.
    pub fn under_way(&self, cluster: &dyn Cluster, step: &Step) -> Option<String> {
        convergence::under_way(cluster, step)
    }

    /// Records a hint request, and returns how many of the author's hints to show. If hints cost points, the first
    /// request is free and shows none, so that the student learns the price first.
    pub fn next_hint(&mut self, step: &Step) -> Result<usize, Failure> {
        let costs = self.homework(step)?.is_some_and(|homework| homework.class.assignment.hint_costs > 0);
        self.report(ProgressEvent::HintRequested { step, costs })?;
        Ok(self.progress().step(step).hints - 1)
    }

    /// Returns a demo's commands with this cluster's join tokens and ports in place of the recorded ones.
    pub fn with_tokens(&self, cluster: &dyn Cluster, step: &Step) -> Vec<String> {
        let lacks = |feature: &str| self.lacks(feature);
        let mut executor = Executor::new(cluster, &lacks);
        if step.commands.iter().any(|command| command.line.contains(TOKEN)) {
            executor.know_tokens(&self.lab, step);
        }
        step.commands.iter().map(|command| as_reached(cluster, &executor.as_now(&command.line))).collect()
    }
}
