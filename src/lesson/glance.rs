//! The open lab at a glance: what `learn` asks again and again while its learner works.

use lab::report::CheckReport;
use lab::{Check, Step};

use super::{Lesson, TOKEN};
use crate::engine::Cluster;
use crate::executor::Executor;
use crate::executor::motion;
use crate::own_client::as_reached;
use crate::session::Session;
use crate::support::Failure;

impl Lesson {
    /// Reads the progress again: others change it too.
    pub fn refresh(&mut self) -> Result<(), Failure> {
        self.session = Session::load()?;
        Ok(())
    }

    /// Makes a check once. Ids are told by their names.
    pub fn look(&self, cluster: &dyn Cluster, check: &Check) -> CheckReport {
        let lacks = |feature: &str| self.lacks(feature);
        let executor = Executor::for_learner(cluster, &lacks);
        let mut told = executor.reports(std::slice::from_ref(check), vec![executor.look(check)]).remove(0);
        told.hint = told.hint.map(|hint| as_reached(cluster, &hint));
        told
    }

    /// What the swarm is busy with that concerns this step.
    pub fn under_way(&self, cluster: &dyn Cluster, step: &Step) -> Option<String> {
        motion::under_way(cluster, step)
    }

    /// Notes that a hint was asked for; how many of the author's hints are to be told. At first none: what differs right
    /// now comes before them.
    pub fn next_hint(&mut self, step: &Step) -> Result<usize, Failure> {
        let most = step.hints.len();
        let mut told = 0;
        self.edit(|session, chapter| {
            let progress = session.step_mut(chapter, &step.id);
            told = progress.hints.min(most);
            progress.hints = (told + 1).min(most);
        })?;
        Ok(told)
    }

    /// A demo's commands with this cluster's join tokens and ports in place of those of the recorded run.
    pub fn with_tokens(&self, cluster: &dyn Cluster, step: &Step) -> Vec<String> {
        let lacks = |feature: &str| self.lacks(feature);
        let mut executor = Executor::new(cluster, &lacks);
        if step.commands.iter().any(|command| command.line.contains(TOKEN)) {
            executor.know_tokens(&self.lab, step);
        }
        step.commands.iter().map(|command| as_reached(cluster, &executor.as_now(&command.line))).collect()
    }
}
