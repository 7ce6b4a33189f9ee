//! Chooses the steps whose checks are followed, and publishes their results.
//!
//! A learner scrolls away from an exercise to look things up, so the exercises that they may be working on are followed
//! besides the step on screen. Following every exercise would credit those that a later demo happens to solve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Lab, Step, StepKind, StepState};
use serde_json::{Value, json};

use crate::message::Look;
use crate::state::AppState;
use lab_learner::active_lab::ActiveLab;
use lab_learner::watcher::Watcher;
use lab_learner::watcher::event::{WatchEvent, is_unseen};

/// The maximum number of exercises that are followed because they were on screen.
const MAX_SEEN: usize = 3;

/// The watchers of the running lab. Steps are identified by their indexes.
pub struct Watchers {
    lab: Arc<Lab>,
    /// Changes its step as the reader scrolls.
    on_screen: Watcher,
    exercises: BTreeMap<usize, Watcher>,
    /// The unsolved exercises that were on screen since the learner last finished a step, oldest first.
    seen: Vec<usize>,
    finished: usize,
    /// The step of `on_screen`, and the number of actions on the lab, at the last update.
    requested: (Option<usize>, usize),
}

impl Watchers {
    pub fn new(app: &Arc<AppState>, active: &ActiveLab) -> Self {
        app.forget("checks:");
        Self {
            lab: Arc::clone(&active.lab),
            on_screen: subscribe(app, active, None),
            exercises: BTreeMap::new(),
            seen: Vec::new(),
            finished: 0,
            requested: (None, 0),
        }
    }

    /// Returns whether these are the watchers of this lab.
    pub fn follow(&self, active: &ActiveLab) -> bool {
        Arc::ptr_eq(&self.lab, &active.lab)
    }

    /// Follows the steps that matter now. A new number of `actions` makes the watchers poll.
    pub fn update(&mut self, app: &Arc<AppState>, active: &ActiveLab, look: &Look, actions: usize) {
        let (on_screen, exercises) = match active.rules.shares_cluster {
            true => self.steps_of_book(active, look),
            false => (None, active.current().map(|step| step.number - 1).into_iter().collect()),
        };
        let (previous_on_screen, previous_actions) = self.requested;
        let has_new_action = actions != previous_actions;

        self.exercises.retain(|index, _| exercises.contains(index));
        for index in exercises {
            let watcher = self.exercises.entry(index).or_insert_with(|| subscribe(app, active, Some(index)));
            if has_new_action {
                watcher.watch_step_soon(Some(index));
            }
        }

        self.requested = (on_screen, actions);
        if has_new_action || on_screen != previous_on_screen {
            self.on_screen.watch_step_soon(on_screen);
        }
    }

    /// Returns the demo that the reader is at, and the exercises that the learner may be working on.
    fn steps_of_book(&mut self, active: &ActiveLab, look: &Look) -> (Option<usize>, BTreeSet<usize>) {
        let lab = &active.lab;
        let finished = lab.steps.iter().filter(|step| !active.is_pending(step)).count();
        if finished != self.finished {
            self.finished = finished;
            self.seen.clear();
        }

        let index_of = |step: &Step| step.number - 1;
        let on_screen = step_on_screen(active, look);
        if let Some(step) = on_screen
            && can_be_solved(active, step)
        {
            // The most recently seen exercise goes last.
            self.seen.retain(|index| *index != index_of(step));
            self.seen.push(index_of(step));
        }

        let mut exercises: BTreeSet<usize> = self.seen.iter().rev().take(MAX_SEEN).copied().collect();
        exercises.extend(next_exercise(active).map(index_of));

        // An exercise counts as on screen as soon as it can be read, when the reader may still be at the demo before it.
        let is_reading = look.chapter.as_ref() == Some(&lab.id);
        let next_demo = active.progress().upcoming(lab).filter(|step| is_reading && step.kind == StepKind::Demo);
        let on_screen = on_screen.filter(|step| step.kind == StepKind::Demo).or(next_demo);
        (on_screen.map(index_of), exercises)
    }
}

/// Returns the exercise that the learner comes to next, once the steps that it needs are done.
fn next_exercise(active: &ActiveLab) -> Option<&Step> {
    let upcoming = active.progress().upcoming(&active.lab)?;
    let next = active.lab.steps[upcoming.number - 1..].iter().find(|step| step.kind == StepKind::Exercise)?;
    has_prerequisites(active, next).then_some(next)
}

/// Returns whether a step is an unsolved exercise whose starting state has been reached.
fn can_be_solved(active: &ActiveLab, step: &Step) -> bool {
    let progress = active.progress_file.step(&active.lab.id, &step.id);
    let is_set_up = progress.begun || has_prerequisites(active, step);
    step.kind == StepKind::Exercise && progress.is_pending() && is_set_up
}

fn has_prerequisites(active: &ActiveLab, step: &Step) -> bool {
    active.lab.prerequisites(&step.id).into_iter().all(|before| !before.is_observable() || active.is_completed(before))
}

fn subscribe(app: &Arc<AppState>, active: &ActiveLab, step: Option<usize>) -> Watcher {
    let app = Arc::clone(app);
    let lab = Arc::clone(&active.lab);
    Watcher::subscribe(active.clone(), step, move |event| publish(&app, &lab, event))
}

fn publish(app: &AppState, lab: &Lab, event: WatchEvent) {
    match event {
        // The poller reads the new progress and publishes it.
        WatchEvent::Progress(_) | WatchEvent::Done(_) => app.wake(),
        // A read-only demo's checks pass before it has run, which would say nothing.
        WatchEvent::Checks(index, reports, busy) if !is_unseen(&lab.steps[index], StepState::Open) => {
            let checks = checks_view(&reports);
            app.show(&format!("checks:{}/{}", lab.id, lab.steps[index].id), json!({ "checks": checks, "busy": busy }));
        }
        _ => {}
    }
}

/// Returns what a page shows of a step's results. It explains one failure, because the others usually have the same cause.
pub fn checks_view(reports: &[CheckReport]) -> Vec<Value> {
    let leading = lab::leading_failure(reports);
    let view = |(index, report): (usize, &CheckReport)| {
        // A hint starts with the check's own words, which the page already shows.
        let details =
            report.hint.as_deref().filter(|_| Some(index) == leading).and_then(|hint| hint.split_once("\n  "));
        let status = if report.is_untried() { json!("untried") } else { json!(report.status) };
        json!({ "status": status, "why": details.map(|(_, details)| details) })
    };
    reports.iter().enumerate().map(view).collect()
}

/// Returns the active lab's step that is on screen, unless it's done. The page shows no results for such a step.
fn step_on_screen<'a>(active: &'a ActiveLab, look: &Look) -> Option<&'a Step> {
    if look.chapter.as_ref() != Some(&active.lab.id) {
        return None;
    }
    let step = active.lab.step(look.step.as_ref()?)?;
    (active.is_pending(step) || active.state(&step.id) != StepState::Done).then_some(step)
}
