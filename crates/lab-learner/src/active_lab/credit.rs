//! Gathers evidence that a passing step is the learner's own work. [`lab::Progress`] decides whether the step counts as
//! done.

use classroom::sheet::facts::Claim;
use lab::{Evidence, ProgressEvent, Step, StepKind, StepState};

use super::ActiveLab;
use super::typed::Histories;
use lab_cluster::engine::Cluster;
use lab_cluster::host_command::HostCommand;
use lab_runner::error::CliError;
use lab_runner::states::Stage;

/// Whether a step that passed counts as the learner's work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credit {
    /// The step counts as done.
    Given,
    /// There is no evidence that the learner ran this demo.
    NotRun,
    /// The exercise was never set up. The string describes the precondition that isn't met.
    NotStarted(String),
}

impl ActiveLab {
    /// Returns the step that was just completed in the background, if the learner hasn't been told about it yet.
    ///
    /// A learner who types a step's command and then runs `check` expects a report on that step. If the step was
    /// already marked as done in the background, `check` would otherwise report on the next step, which the learner
    /// hasn't started.
    pub fn take_unannounced_step(&mut self, cluster: &dyn Cluster, step: &Step) -> Result<Option<Step>, CliError> {
        if self.progress().prepared_step(&self.lab).is_some() {
            return Ok(None);
        }

        let unannounced = self.progress().unannounced.and_then(|id| self.lab.step(&id).cloned());
        self.report(ProgressEvent::Announced)?;
        let Some(done) = unannounced else { return Ok(None) };

        // Ignore a read-only step here, because its checks pass even before the learner has run its commands.
        if step.is_observable() && self.passes_now(cluster, step) {
            return Ok(None);
        }

        let still_passes = !done.is_observable() || self.passes_now(cluster, &done);
        Ok(still_passes.then_some(done))
    }

    /// Decides whether a step that has just passed counts as the learner's work. Also returns `evidence`, updated with
    /// whether the step's preconditions were met and whether its commands are in the shell histories.
    pub fn assess(&self, cluster: &dyn Cluster, step: &Step, mut evidence: Evidence) -> (Credit, Evidence) {
        let progress = self.progress();
        let is_open = self.is_pending(step);
        let missing = if is_open { self.unmet_precondition(cluster, step) } else { None };
        evidence.started = missing.is_none();
        // A learner who is asked to write a command may get the same result with another.
        evidence.claimed |= step.is_observable() && step.is_to_write(self.chapter());

        if step.kind == StepKind::Demo && !progress.credits(step, evidence) {
            evidence.typed = Histories::of(cluster).typed(&self.lab, &progress, step);
        }

        let credit = match missing {
            _ if progress.credits(step, evidence) => Credit::Given,
            Some(check) => Credit::NotStarted(check.words.clone()),
            None => Credit::NotRun,
        };
        (credit, evidence)
    }

    /// Records in the learner's progress that a step has just passed, and returns whether it counts as their work.
    pub fn credit(&mut self, cluster: &dyn Cluster, step: &Step, evidence: Evidence) -> Result<Credit, CliError> {
        // Reload the progress file, because the lab daemon may have just recorded that the exercise reached its
        // starting state.
        self.refresh()?;

        let (credit, evidence) = self.assess(cluster, step, evidence);
        if credit == Credit::Given {
            self.record_verdict(Claim::new(u32::try_from(step.checks.len()).unwrap_or(u32::MAX), 0));
            let is_new_solution = step.kind == StepKind::Exercise && self.is_pending(step);
            self.report(ProgressEvent::Passed(step, evidence))?;
            if is_new_solution {
                self.accept_differences(cluster, step, Stage::After)?;
            }
            self.report_typed(cluster)?;
        }
        Ok(credit)
    }

    /// Records which demos the learner actually ran before moving on, by searching the shell histories for the demos'
    /// commands.
    pub fn report_typed(&mut self, cluster: &dyn Cluster) -> Result<(), CliError> {
        let lab = self.lab.clone();
        let progress = self.progress();
        let mut histories = Histories::of(cluster);

        let passed_by = lab.steps.iter().filter(|step| progress.step(step).state == StepState::PassedBy);
        let events: Vec<_> =
            passed_by.map(|step| ProgressEvent::Typed(step, histories.typed(&lab, &progress, step))).collect();

        self.edit(|progress_file, _| {
            for event in events {
                progress_file.apply(&lab, event);
            }
        })
    }

    /// Credits a `fault` or `backup` command to the step that calls for it, if there is one.
    pub fn report_fault(&mut self, command: &HostCommand) -> Result<(), CliError> {
        let lab = self.lab.clone();
        // Choose the step under the file's lock, because the watcher may finish one at any moment.
        self.edit(|progress_file, _| {
            let step = progress_file.progress(&lab).step_of_fault(&lab, |wanted| command.compare(wanted));
            if let Some(step) = step {
                progress_file.apply(&lab, ProgressEvent::Injected(step));
            }
        })
    }
}
