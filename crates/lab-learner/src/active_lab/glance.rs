//! Non-blocking queries about the open lab, which the front ends repeat while the learner works.

use std::time::Duration;

use lab::report::CheckReport;
use lab::{ProgressEvent, Round, Standing, Step, StepJudge};

use super::{ActiveLab, TOKEN};
use crate::progress_file::ProgressFile;
use lab_cluster::engine::Cluster;
use lab_cluster::host_http::with_local_ports;
use lab_runner::error::CliError;
use lab_runner::executor::Executor;
use lab_runner::executor::convergence;

impl ActiveLab {
    /// Reloads the progress file, which other processes may have changed.
    pub fn refresh(&mut self) -> Result<(), CliError> {
        self.progress_file = ProgressFile::load()?;
        Ok(())
    }

    /// Evaluates a step's checks once. Returns the step's [`Standing`], the check results, and a description of any
    /// work in progress in the swarm.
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
        let mut checks = executor.reports(&step.checks, judge.results());
        self.explain(cluster, step, &mut checks);
        (standing, checks, activity)
    }

    /// Evaluates a step's checks once, without judging the step.
    pub fn observe_once(&self, cluster: &dyn Cluster, step: &Step) -> Vec<CheckReport> {
        let lacks = |feature: &str| self.lacks(feature);
        let executor = Executor::for_learner(cluster, &lacks);
        let results = executor.observe_all(&step.checks);

        let mut checks = executor.reports(&step.checks, results);
        self.explain(cluster, step, &mut checks);
        checks
    }

    /// Describes the work in progress in the swarm that affects this step.
    pub fn in_progress(&self, cluster: &dyn Cluster, step: &Step) -> Option<String> {
        convergence::in_progress(cluster, step)
    }

    /// Records a hint request, and returns how many of the author's hints to show. If hints cost points, the first
    /// request shows no hint and costs nothing, so that the student can be told the price first.
    pub fn next_hint(&mut self, step: &Step) -> Result<usize, CliError> {
        let costs = self.rules.hint_cost > 0;
        self.report(ProgressEvent::HintRequested { step, costs })?;
        Ok(self.progress().step(step).hints - 1)
    }

    /// Returns a demo's commands with this cluster's join tokens and ports in place of the ones printed in the book.
    pub fn with_tokens(&self, cluster: &dyn Cluster, step: &Step) -> Vec<String> {
        let lacks = |feature: &str| self.lacks(feature);
        let mut executor = Executor::new(cluster, &lacks);
        if step.commands.iter().any(|command| command.line.contains(TOKEN)) {
            executor.bind_join_tokens(&self.lab, step);
        }

        // On a node, `localhost` is that node, whose ports aren't remapped.
        let lines = step.commands.iter().map(|command| (&command.node, executor.substitute_bindings(&command.line)));
        lines.map(|(node, line)| if node == lab::LAB_NODE { with_local_ports(cluster, &line) } else { line }).collect()
    }
}
