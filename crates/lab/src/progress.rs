//! A learner's progress through one chapter, as a state machine. CLI commands, the background watcher and the web page
//! all report [`ProgressEvent`]s, and [`Progress::apply`] is the only place where a step becomes done.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Check, Command, Evidence, Known, Lab, Step, StepKind, Tracker, Typed, Unmet};

/// The learner's progress on a step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StepState {
    /// Not done yet.
    #[default]
    Open,
    /// The learner did the step.
    Done,
    /// swarmlab did the step for the learner, so it earns no points.
    Skipped,
    /// The learner moved on, and there is no evidence that they did the step.
    #[serde(rename = "passed by")]
    PassedBy,
}

impl StepState {
    /// Returns `open`, `done`, `skipped` or `passed by`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Done => "done",
            Self::Skipped => "skipped",
            Self::PassedBy => "passed by",
        }
    }
}

/// The recorded state of one step, as stored in the progress file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StepProgress {
    /// Whether and how the step was finished.
    pub state: StepState,
    /// 0 if the learner hasn't asked for a hint yet. Otherwise, one more than the number of hints shown.
    pub hints: usize,
    /// The number of times that `swarmlab check` failed for this step.
    #[serde(skip_serializing_if = "is_default")]
    pub tries: u32,
    /// The exercise's starting state has been seen.
    #[serde(skip_serializing_if = "is_default")]
    pub begun: bool,
    /// The learner has injected the fault that this demo calls for, such as powering off a node.
    #[serde(skip_serializing_if = "is_default")]
    pub struck: bool,
    /// The demo's checks were seen to fail in this cluster while the learner had no exercise left to solve before the
    /// demo. If the checks pass later, that can't be a side effect of solving an earlier exercise.
    #[serde(skip_serializing_if = "is_default")]
    pub seen_failing: bool,
    /// The step was finished on an earlier cluster, and its result isn't in this one. It keeps its points.
    #[serde(skip_serializing_if = "is_default")]
    pub undone: bool,
    /// swarmlab ran the step to prepare this cluster, so its commands aren't in the shell histories.
    #[serde(skip_serializing_if = "is_default")]
    pub replayed: bool,
    /// The learner saw the exercise's solution before they had solved it. A reset doesn't undo that.
    #[serde(skip_serializing_if = "is_default")]
    pub helped: bool,
}

impl StepProgress {
    /// Returns whether the step is still to be done on this cluster.
    pub fn is_pending(&self) -> bool {
        self.state == StepState::Open || self.undone
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns whether a hint can be pasted in place of the solution.
fn spells_out_solution(step: &Step, hint: &str) -> bool {
    let is_quoted = |line: &str| hint.contains(&line.replace(" --detach", "")) || hint.contains(line);
    !step.solution.is_empty() && step.solution.iter().all(|command| is_quoted(&command.line))
}

/// Something that the learner did, or that was observed in their lab.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum ProgressEvent<'a> {
    /// The learner asked about a step.
    Selected(&'a Step),
    /// The learner asked for a hint. If hints cost points, the first request only tells the learner about the cost and
    /// shows no hint.
    HintRequested {
        /// The step.
        step: &'a Step,
        /// Whether hints cost points.
        costs: bool,
    },
    /// The learner moved on to the next step.
    MovedPast(&'a Step),
    /// Like [`Injected`](Self::Injected), for the step that has a fault with these arguments, such as `kill worker1`.
    Fault(&'a str),
    /// The starting state of an exercise was observed.
    Started(&'a Step),
    /// A step's checks were observed to fail.
    Failing(&'a Step),
    /// The learner asked for the step to be checked, and it failed.
    CheckFailed(&'a Step),
    /// The learner's current step passes, according to a [`StepJudge`](crate::StepJudge).
    Passed(&'a Step, Evidence),
    /// A [`StepJudge`](crate::StepJudge) found that a demo passes, although the learner didn't ask for it to be
    /// checked.
    Noticed(&'a Step, Evidence),
    /// The shell history was searched for a demo's commands. If the learner has already moved past the demo, finding
    /// the commands is enough to give credit, because later steps may have undone the demo's effects.
    Typed(&'a Step, Typed),
    /// `swarmlab solve` did a step for the learner.
    Solved(&'a Step),
    /// swarmlab ran a step to prepare a new cluster.
    Replayed(&'a Step),
    /// The cluster was brought to this step's starting state. `None` means the point where the learner left off.
    Prepared(Option<&'a Step>),
    /// The learner wants to try a step again, and the cluster has been prepared for that.
    Reset(&'a Step),
    /// The learner has been told that the demo in [`Progress::unannounced`] is done.
    Announced,
    /// The cluster was replaced. A [`Replayed`](Self::Replayed) event follows for each step that the new one has.
    Rebuilt,
    /// The learner opened an exercise's solution.
    SolutionOpened(&'a Step),
    /// The learner injected a fault of this step, which [`Progress::step_of_fault`] finds. Only its first fault counts.
    Injected(&'a Step),
}

/// How closely an injected fault resembles one that a step calls for. A closer match is greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultMatch {
    /// It's another kind of fault.
    Different,
    /// It's the same kind, such as a power cut, with other arguments.
    SameKind,
    /// It's the same fault.
    Exact,
}

impl<'a> ProgressEvent<'a> {
    /// Returns the step whose state the event may change.
    fn subject(self) -> Option<&'a Step> {
        match self {
            Self::Selected(step)
            | Self::HintRequested { step, .. }
            | Self::MovedPast(step)
            | Self::Started(step)
            | Self::Failing(step)
            | Self::CheckFailed(step)
            | Self::Passed(step, _)
            | Self::Noticed(step, _)
            | Self::Typed(step, _)
            | Self::Solved(step)
            | Self::SolutionOpened(step)
            | Self::Injected(step)
            | Self::Replayed(step)
            | Self::Reset(step) => Some(step),
            Self::Fault(_) | Self::Prepared(_) | Self::Announced | Self::Rebuilt => None,
        }
    }
}

/// A learner's progress through one chapter. Steps are identified by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The steps that have recorded state.
    pub steps: BTreeMap<String, StepProgress>,
    /// The step that the learner worked on last.
    pub last: Option<String>,
    /// The step that swarmlab prepared the cluster for. This step stays the current one until the learner finishes it,
    /// even if they have finished it before.
    pub prepared_for: Option<String>,
    /// A demo that was marked as done automatically, and that the learner hasn't been told about yet.
    pub unannounced: Option<String>,
    /// The steps that this machine can't run, from [`Capabilities::unavailable`](crate::Capabilities::unavailable).
    /// They never become the current step, and no event changes their state. This isn't stored, because a step stops
    /// being optional as soon as its requirements are met.
    pub optional: BTreeMap<String, Vec<Unmet>>,
}

impl Progress {
    /// Returns the recorded state of a step.
    pub fn step(&self, step: &Step) -> StepProgress {
        self.steps.get(&step.id).cloned().unwrap_or_default()
    }

    /// Returns the state of the step `id` in the form that [`Tracker::asks`](crate::Tracker::asks) needs.
    pub fn known(&self, id: &str) -> Known {
        let progress = self.steps.get(id).cloned().unwrap_or_default();
        Known { done: !progress.is_pending(), begun: progress.begun, struck: progress.struck }
    }

    /// Returns the default step for commands that don't name one: the step that the cluster was prepared for, or else
    /// the next unfinished step.
    pub fn current<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        let next_pending = || self.required(self.remaining_steps(lab)).find(|step| self.is_open(step));
        let never_finished = || self.required(&lab.steps).find(|step| self.step(step).state == StepState::Open);
        self.prepared_step(lab).or_else(next_pending).or_else(never_finished)
    }

    /// Returns the current step, or `None` if the learner has reached the end of the chapter. Earlier steps may then
    /// still be unfinished.
    pub fn upcoming<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        let last = self.last_step(lab).map_or(0, |step| step.number);
        self.prepared_step(lab).or_else(|| self.current(lab).filter(|step| step.number >= last))
    }

    /// Returns whether this machine can't run a step.
    pub fn is_optional(&self, step: &Step) -> bool {
        self.optional.contains_key(&step.id)
    }

    /// Returns the steps to poll, like [`Tracker::asks`], but as if the optional steps weren't in the chapter.
    pub fn watched<'l>(&self, lab: &'l Lab) -> Vec<(&'l Step, Vec<&'l Check>)> {
        let steps: Vec<&Step> = self.required(&lab.steps).collect();
        Tracker::asks_among(&steps, &|id| self.known(id))
    }

    /// Returns the step that the cluster was prepared for, unless it has been finished since.
    pub fn prepared_step<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        lab.step(self.prepared_for.as_ref()?).filter(|step| !self.is_optional(step))
    }

    /// Returns the step that the learner worked on last.
    pub fn last_step<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        lab.step(self.last.as_ref()?)
    }

    /// Returns whether a passing step counts as the learner's work, given this evidence and the recorded state.
    pub fn credits(&self, step: &Step, mut evidence: Evidence) -> bool {
        let recorded = self.step(step);
        evidence.saw_failing |= recorded.seen_failing;
        evidence.started |= recorded.begun;
        // Count a demo as typed if it consists only of fault commands and its fault was injected. Those commands run on
        // the learner's own machine, so they never appear in the nodes' shell histories.
        if recorded.struck && step.fault_commands().count() == step.commands.len() {
            evidence.typed = Typed::Exact;
        }
        evidence.credits(step)
    }

    /// Returns the next step that calls for a fault that the learner has injected. `compare` matches that fault against one of
    /// [`Step::fault_commands`]. A step's first fault needs only the same kind; a further one must match exactly.
    pub fn step_of_fault<'l>(&self, lab: &'l Lab, compare: impl Fn(&Command) -> FaultMatch) -> Option<&'l Step> {
        self.required(self.remaining_steps(lab)).find(|step| {
            let closest = step.fault_commands().map(&compare).max();
            if self.step(step).struck {
                return step.fault_commands().count() > 1 && closest == Some(FaultMatch::Exact);
            }
            closest >= Some(FaultMatch::SameKind)
        })
    }

    /// Applies an event about a step of `lab`.
    pub fn apply(&mut self, lab: &Lab, event: ProgressEvent<'_>) {
        if event.subject().is_some_and(|step| self.is_optional(step)) {
            return;
        }

        match event {
            ProgressEvent::Selected(step) => {
                if self.prepared_step(lab).is_some_and(|prepared| step.number > prepared.number) {
                    self.prepared_for = None;
                }
                self.last = Some(step.id.clone());
            }
            ProgressEvent::HintRequested { step, costs } => {
                let progress = self.step_mut(step);
                // `hints` counts the warning about the cost, and then each hint shown. Free hints skip the warning.
                let requests_so_far = if costs { progress.hints } else { progress.hints.max(1) };
                progress.hints = requests_so_far.min(step.hints.len()) + 1;

                let shown = &step.hints[..progress.hints - 1];
                if shown.iter().any(|hint| spells_out_solution(step, hint)) {
                    self.show_solution(step);
                }
            }
            ProgressEvent::MovedPast(step) => self.finish(lab, step, StepState::PassedBy),

            ProgressEvent::Fault(arguments) => self.apply_fault_arguments(lab, arguments),
            ProgressEvent::Injected(step) => self.injected(lab, step),
            ProgressEvent::Started(step) => self.step_mut(step).begun = true,
            ProgressEvent::Failing(step) => self.failing(lab, step),
            ProgressEvent::CheckFailed(step) => {
                self.failing(lab, step);
                self.step_mut(step).tries = self.step(step).tries.saturating_add(1);
            }

            ProgressEvent::Passed(step, evidence) if self.credits(step, evidence) => {
                self.finish(lab, step, StepState::Done);
            }
            // Ignore this event if the step is already finished. While the background check was running, the learner
            // may have checked the step themselves and moved on.
            ProgressEvent::Noticed(step, evidence)
                if step.kind == StepKind::Demo && self.is_open(step) && self.credits(step, evidence) =>
            {
                self.skip_demos(self.demos_before(lab, step));
                self.finish(lab, step, StepState::Done);
                self.unannounced = Some(step.id.clone());
            }
            ProgressEvent::Typed(step, typed)
                if step.kind == StepKind::Demo
                    && self.step(step).state == StepState::PassedBy
                    && self.credits(step, Evidence { typed, ..Evidence::default() }) =>
            {
                self.step_mut(step).state = StepState::Done;
            }
            ProgressEvent::Passed(..) | ProgressEvent::Noticed(..) | ProgressEvent::Typed(..) => {}

            ProgressEvent::SolutionOpened(step) => self.show_solution(step),
            ProgressEvent::Solved(step) => {
                self.show_solution(step);
                self.finish(lab, step, StepState::Skipped);
            }
            ProgressEvent::Replayed(step) => {
                let progress = self.step_mut(step);
                progress.begun = true;
                progress.undone = false;
                progress.replayed = true;
                self.close(step, StepState::Skipped);
            }
            ProgressEvent::Rebuilt => {
                for progress in self.steps.values_mut() {
                    let StepProgress { state, hints, tries, helped, .. } = *progress;
                    let undone = state != StepState::Open;
                    *progress = StepProgress { state, hints, tries, undone, helped, ..StepProgress::default() };
                }
            }
            ProgressEvent::Prepared(step) => self.prepared(step),
            ProgressEvent::Reset(step) => {
                self.prepared(Some(step));
                // Keep the hint count, because hints may cost points.
                let StepProgress { hints, helped, .. } = self.step(step);
                *self.step_mut(step) = StepProgress { begun: true, hints, helped, ..StepProgress::default() };
            }
            ProgressEvent::Announced => self.unannounced = None,
        }
    }

    fn show_solution(&mut self, step: &Step) {
        // Comparing one's own solution with the book's is no help.
        if step.kind == StepKind::Exercise && self.step(step).state != StepState::Done {
            self.step_mut(step).helped = true;
        }
    }

    fn step_mut(&mut self, step: &Step) -> &mut StepProgress {
        self.steps.entry(step.id.clone()).or_default()
    }

    fn required<'l>(&self, steps: &'l [Step]) -> impl DoubleEndedIterator<Item = &'l Step> {
        steps.iter().filter(|step| !self.is_optional(step))
    }

    fn is_open(&self, step: &Step) -> bool {
        self.step(step).is_pending()
    }

    /// Returns the step that the learner worked on last, and all steps after it.
    fn remaining_steps<'l>(&self, lab: &'l Lab) -> &'l [Step] {
        &lab.steps[self.last_step(lab).map_or(0, |step| step.number - 1)..]
    }

    fn prepared(&mut self, step: Option<&Step>) {
        // Forget earlier observations, because they were of a cluster that no longer exists.
        self.unannounced = None;
        self.steps.values_mut().for_each(|progress| progress.seen_failing = false);
        self.prepared_for = step.filter(|step| !self.is_optional(step)).map(|step| step.id.clone());
        self.last = step.map(|step| step.id.clone()).or(self.last.take());
    }

    fn failing(&mut self, lab: &Lab, step: &Step) {
        let follows_open_exercise = self
            .required(&lab.steps[..step.number - 1])
            .rev()
            .take_while(|before| self.is_open(before))
            .any(|before| before.kind == StepKind::Exercise);
        if step.kind == StepKind::Demo && !follows_open_exercise {
            self.step_mut(step).seen_failing = true;
        }
    }

    fn injected(&mut self, lab: &Lab, step: &Step) {
        if self.step(step).struck {
            return;
        }

        self.step_mut(step).struck = true;
        if step.checks.is_empty() {
            self.apply(lab, ProgressEvent::Noticed(step, Evidence::default()));
        }

        if self.is_open(step) && !step.is_observable() {
            // The background watcher can't detect when this demo is done, so make it the default step for the next
            // `swarmlab check`.
            self.skip_demos(self.demos_before(lab, step));
            self.last = Some(step.id.clone());
        }
    }

    fn finish(&mut self, lab: &Lab, step: &Step, state: StepState) {
        // Mark the unfinished demos before this step as `PassedBy`, but only if none of them changes the cluster.
        let before = self.demos_before(lab, step);
        if before.iter().all(|demo| !demo.is_observable() && !demo.has_faults()) {
            self.skip_demos(before);
        }

        let was_prepared = self.prepared_for.take_if(|id| *id == step.id).is_some();
        let was_undone = std::mem::take(&mut self.step_mut(step).undone);
        if (was_prepared || was_undone) && state == StepState::Done {
            // Credit the learner with this step, even if swarmlab did it for them earlier.
            self.step_mut(step).state = state;
        }
        self.close(step, state);
        self.last = Some(step.id.clone());
    }

    /// Returns the unfinished demos before `step`. The search goes backwards, and stops at a finished demo or at the
    /// step that the cluster was prepared for.
    fn demos_before<'l>(&self, lab: &'l Lab, step: &Step) -> Vec<&'l Step> {
        let before = self.required(&lab.steps[..step.number - 1]).rev();
        let before = before.take_while(|step| self.prepared_for.as_ref() != Some(&step.id));
        let since = before.take_while(|step| step.kind == StepKind::Exercise || self.is_open(step));
        since.filter(|step| step.kind == StepKind::Demo).collect()
    }

    fn skip_demos(&mut self, demos: Vec<&Step>) {
        demos.into_iter().for_each(|demo| self.close(demo, StepState::PassedBy));
    }

    fn close(&mut self, step: &Step, state: StepState) {
        let progress = self.step_mut(step);
        if matches!(progress.state, StepState::Open | StepState::PassedBy) {
            progress.state = state;
        }
    }
}
