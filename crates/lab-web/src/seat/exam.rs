//! Starts and stops an exam's clusters without the student's asking.

use std::ffi::OsString;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;

use crate::message::Target;
use crate::requests::error::{RequestError, Result};
use crate::requests::labs;
use crate::requests::subcommand::{self, swarmlab};
use crate::seat_state::Exam;
use crate::state::{AppState, lock};
use lab_learner::hosted::exam::Record;
use lab_learner::hosted::{Clock, HANDOUT};
use lab_runner::error::CliError;

impl Exam {
    /// Does what is due: sets up the first task, resumes the open one after a crash, and judges it.
    pub fn follow(&self, app: &Arc<AppState>, clock: Clock) -> Result {
        let has_ended = self.has_ended(Some(clock));
        if has_ended {
            app.terminals.clear();
        }

        let _lifecycle = lock(&app.lifecycle);
        let Record { open, is_prepared, .. } = lock(&self.record).clone();
        let first = self.edition.exercises.first().map(|exercise| exercise.id.clone());
        let wanted = open.or(first.filter(|_| !is_prepared && !has_ended));
        match (labs::running(app), wanted) {
            (Some(_), _) if has_ended => labs::halt(app),
            (Some(active), _) => Ok(self.judge_if_solved(&active)?),
            // A restart could cure an incident before its student has seen it.
            (None, Some(exercise)) => self.start(app, &exercise, clock == Clock::Waiting),
            (None, None) => Ok(()),
        }
    }

    fn start(&self, app: &Arc<AppState>, exercise: &str, is_fresh: bool) -> Result {
        let homework = Some(app.library.assigned(exercise).ok_or(RequestError::Outdated)?);
        let target = Target { chapter: String::new(), homework, instead: true, yes: true };
        labs::start(app, &target, &Vec::from_iter(is_fresh.then(|| "--fresh".to_owned())))
    }
}

/// The entry point of `swarmlab seat EXERCISE NODE`, which resumes a task's cluster and opens a shell in it.
pub fn visit(exercise: &OsString, node: &OsString) -> ExitCode {
    let handout = lab_sandbox::seat::Seat::current().map(|seat| seat.dir.join(HANDOUT)).unwrap_or_default();
    if let Err(error) = subcommand::run(swarmlab("start").arg("--labs").arg(handout).arg("--").arg(exercise), |_| {}) {
        return CliError::other(error).report();
    }

    let mut shell = swarmlab("shell");
    shell.arg(node).stdin(Stdio::inherit()).stdout(Stdio::inherit()).stderr(Stdio::inherit());
    shell.status().map_or(ExitCode::FAILURE, |_| ExitCode::SUCCESS)
}
