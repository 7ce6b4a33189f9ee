//! The Check and Hint buttons. They do what `swarmlab check` and `swarmlab hint` do, in words that suit the page.

use std::sync::Arc;

use lab::ProgressEvent;
use serde::Serialize;
use serde_json::Value;

use super::error::{RequestError, Result};
use super::labs;
use crate::latest::Latest;
use crate::message::StepAddress;
use crate::state::AppState;
use crate::watchers::checks_view;
use lab_learner::active_lab::outcome::Outcome;
use lab_learner::progress_file::ProgressFile;
use lab_runner::steps::find_step;

/// The reply to a check.
#[derive(Serialize)]
pub struct Verdict {
    is: Standing,
    text: String,
    checks: Vec<Value>,
}

#[derive(Serialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum Standing {
    Solved,
    Unsolved,
    NeedsSetUp,
}

/// Checks an exercise, and credits it if it's solved.
pub fn check(app: &Arc<AppState>, address: &StepAddress) -> Result<Verdict> {
    let mut active = labs::ensure_running(app, &address.target)?;
    let step = active.step(Some(&address.step))?.clone();
    if active.rules.is_graded && step.checks.is_empty() {
        return Err(RequestError::TurnedOff("checking"));
    }
    if active.progress().is_optional(&step) {
        let text = "This machine can't run this exercise.".to_owned();
        return Ok(Verdict { is: Standing::Unsolved, text, checks: Vec::new() });
    }

    let cluster = active.cluster()?;
    active.report(ProgressEvent::Selected(&step))?;
    let mut judged = active.judge(&*cluster, &step, active.wait_policy(&step), &mut |_| {});
    let outcome = active.conclude(&*cluster, &step, &judged)?;
    Latest { mismatch: outcome.mismatch(), ..Latest::default() }.publish(app, &active.lab.id, &step.id);
    let (standing, mut text) = describe(outcome, lab::diagnosis(&judged.checks));
    app.record_action();

    if standing != Standing::Solved && judged.failure().is_some() {
        for down in active.unexpected_down_nodes(&*cluster, &step) {
            text += &format!(" {} is down, and Start here switches it on.", down.name);
        }
    } else {
        judged.checks.clear();
    }
    Ok(Verdict { is: standing, text, checks: checks_view(&judged.checks) })
}

fn describe(outcome: Outcome, cause: Option<&str>) -> (Standing, String) {
    match outcome {
        Outcome::Solved => (Standing::Solved, "Solved. All these checks pass.".into()),
        Outcome::NotRun => (Standing::Unsolved, "The checks pass, but you haven't run this step's commands.".into()),
        Outcome::Failed(_) => {
            (Standing::Unsolved, format!("Not yet. {}", cause.unwrap_or("The list below shows what's missing.")))
        }
        Outcome::Converging(activity) => {
            let cause = cause.map(|cause| format!(" {cause}")).unwrap_or_default();
            (Standing::Unsolved, format!("Not yet, but the swarm is still converging: {activity}.{cause}"))
        }
        Outcome::CannotRun => (Standing::Unsolved, "The checks can't run right now.".into()),
        Outcome::WrongState(_) | Outcome::PassesWithoutSetUp(_) => (Standing::NeedsSetUp, String::new()),
    }
}

/// Records that the learner has taken `count` hints. Repeating the request costs nothing more.
pub fn hint(app: &AppState, address: &StepAddress, count: usize) -> Result {
    if let Some(assigned) = &address.target.homework
        && !app.library.open(&assigned.handout)?.class.assignment.hints
    {
        return Err(RequestError::TurnedOff("hints"));
    }

    let lab = labs::definition(app, &address.target)?;
    let step = find_step(&lab, &address.step)?;
    ProgressFile::edit(|progress_file| {
        for _ in progress_file.hints_taken(&lab.id, &step.id)..count.min(step.hints.len()) {
            // The page has already stated the cost.
            progress_file.apply(&lab, ProgressEvent::HintRequested { step, costs: false });
        }
    })?;

    app.wake();
    Ok(())
}

/// Records that the learner has opened an exercise's solution.
pub fn open_solution(app: &AppState, address: &StepAddress) -> Result {
    let lab = labs::definition(app, &address.target)?;
    let step = find_step(&lab, &address.step)?;
    ProgressFile::edit(|progress_file| progress_file.apply(&lab, ProgressEvent::SolutionOpened(step)))?;

    app.wake();
    Ok(())
}
