//! Adapters for the released API.
//!
//! [`CheckKind`] was released without a variant for swarm objects, and [`Check`] has no private field. An object is
//! therefore stored as an API path that no daemon serves. Only this module knows that; other code sees a [`Probe`].

use crate::object_kind::ObjectKind;
use crate::table::Sink;
use crate::{
    Check, CheckKind, Command, FaultMatch, Lab, Object, Pointer, Probe, Progress, ProgressEvent, Step, StepKind,
    Tracker,
};

/// An object is stored as this prefix, followed by `KIND/NAME`.
const OBJECT_PREFIX: &str = "/swarmlab/";

impl Check {
    /// Returns how the check observes the lab.
    pub fn probe(&self) -> Probe<'_> {
        match &self.kind {
            CheckKind::Api { path, status, select, filter } => match Object::of(self) {
                Some(object) => Probe::Object(object),
                None => Probe::Api { path, status: *status, select, filter },
            },
            CheckKind::Command { run, exit, stream, parse, select, timeout, times } => Probe::Command {
                run,
                exit: *exit,
                stream: *stream,
                parse: *parse,
                select,
                timeout: *timeout,
                times: *times,
            },
            CheckKind::Http { from, url, requests, part, select } => {
                Probe::Http { from, url, requests: *requests, part: *part, select }
            }
            CheckKind::File { source, path } => Probe::File { source, path },
            CheckKind::Dns { container, name, record } => Probe::Dns { container, name, record: *record },
        }
    }
}

impl<'c> Object<'c> {
    /// Returns the check's object, or `None` if it isn't an object check.
    pub fn of(check: &'c Check) -> Option<Self> {
        let CheckKind::Api { path, .. } = &check.kind else { return None };
        let (kind, name) = path.strip_prefix(OBJECT_PREFIX)?.split_once('/')?;
        let (_, kind) = ObjectKind::ALL.into_iter().find(|(known, _)| *known == kind)?;
        Some(Self { kind, name })
    }
}

impl Probe<'_> {
    /// Returns the form in which a [`Check`] stores the probe. [`Check::probe`] reverses this.
    pub(crate) fn stored(self) -> CheckKind {
        match self {
            Self::Object(object) => {
                let path = format!("{OBJECT_PREFIX}{}/{}", object.kind.name(), object.name);
                CheckKind::Api { path, status: 200, select: Pointer::default(), filter: Vec::new() }
            }
            Self::Api { path, status, select, filter } => {
                CheckKind::Api { path: path.to_owned(), status, select: select.clone(), filter: filter.to_vec() }
            }
            Self::Command { run, exit, stream, parse, select, timeout, times } => {
                CheckKind::Command { run: run.to_owned(), exit, stream, parse, select: select.clone(), timeout, times }
            }
            Self::Http { from, url, requests, part, select } => {
                CheckKind::Http { from: from.clone(), url: url.to_owned(), requests, part, select: select.clone() }
            }
            Self::File { source, path } => CheckKind::File { source: source.clone(), path: path.to_owned() },
            Self::Dns { container, name, record } => {
                CheckKind::Dns { container: container.to_owned(), name: name.to_owned(), record }
            }
        }
    }
}

impl Progress {
    /// Applies a [`ProgressEvent::Fault`].
    pub(crate) fn apply_fault_arguments(&mut self, lab: &Lab, arguments: &str) {
        let compare = |command: &Command| match fault_arguments(command) {
            Some(wanted) if wanted == arguments => FaultMatch::Exact,
            Some(wanted) if wanted.split(' ').next() == arguments.split(' ').next() => FaultMatch::SameKind,
            _ => FaultMatch::Different,
        };
        if let Some(step) = self.step_of_fault(lab, compare) {
            self.apply(lab, ProgressEvent::Injected(step));
        }
    }
}

fn fault_arguments(command: &Command) -> Option<&str> {
    Some(command.line.strip_prefix("swarmlab ")?.trim().split_once(' ')?.1.trim())
}

impl Step {
    /// Returns the arguments of the step's [fault commands](Self::fault_commands), such as `kill worker1`.
    pub fn faults(&self) -> impl Iterator<Item = &str> {
        self.fault_commands().filter_map(fault_arguments)
    }

    /// The former name of [`Step::commands_to_run`].
    #[deprecated(since = "0.2.0", note = "renamed to `commands_to_run`")]
    pub fn way(&self) -> &[Command] {
        self.commands_to_run()
    }

    /// The former name of [`Step::is_observable`].
    #[deprecated(since = "0.2.0", note = "renamed to `is_observable`")]
    pub fn tells(&self) -> bool {
        self.is_observable()
    }

    /// Returns whether the exercise has a check that requires something to stay unchanged. Such a check already passes
    /// before the exercise, so its result only means something after the learner's commands have taken effect.
    #[deprecated(note = "use `StepJudge` instead, which waits for an exercise's commands to take effect")]
    pub fn denies(&self) -> bool {
        self.kind == StepKind::Exercise && self.checks.iter().any(|check| check.always.is_some())
    }
}

impl Sink<'_> {
    /// Reports an error.
    #[deprecated(since = "0.2.0", note = "renamed to `report`")]
    pub fn say(&mut self, line: usize, found: impl Into<String>, expected: impl Into<String>) {
        self.report(line, found, expected);
    }
}

/// The progress that an observation revealed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// This demo is done, and so are the ones before it.
    Done(String),
    /// This exercise's starting state was observed.
    Begun(String),
}

impl Tracker {
    /// Records whether all the polled checks of a step currently pass.
    #[deprecated(note = "report a `ProgressEvent` to `Progress`")]
    pub fn observe(&mut self, step: &Step, holds: bool) -> Option<Found> {
        match (step.kind, holds) {
            (StepKind::Exercise, true) => Some(Found::Begun(step.id.clone())),
            (StepKind::Exercise, false) => None,
            (StepKind::Demo, true) => self.failed.remove(&step.id).then(|| Found::Done(step.id.clone())),
            (StepKind::Demo, false) => {
                self.failed.insert(step.id.clone());
                None
            }
        }
    }
}

impl Pointer {
    /// Parses a pointer. The error describes the expected syntax.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::from_text(text).map_err(|error| error.to_string())
    }
}
