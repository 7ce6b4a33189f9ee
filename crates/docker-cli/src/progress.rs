//! Turns snapshots of a service's tasks into progress messages while the service converges. This module does no I/O;
//! [`crate::commands::service::wait`] does the polling.

mod display;
mod jobs;

pub use display::Display;

use crate::formatter::short_id;
use crate::spec::json::{at, int, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// One line of progress output. On a terminal, a message overwrites the previous message that has the same `id`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// Identifies the line.
    pub id: String,
    /// The status text.
    pub text: String,
    /// The current and total values of the progress bar.
    pub bar: Option<(u64, u64)>,
    /// The text shown after the bar. May be empty.
    pub counts: String,
}

impl Message {
    /// Creates a message without a progress bar.
    pub fn new(id: impl Into<String>, text: impl Into<String>) -> Self {
        Self { id: id.into(), text: text.into(), bar: None, counts: String::new() }
    }

    /// Creates a message with a progress bar.
    pub fn with_bar(id: impl Into<String>, text: impl Into<String>, done: u64, all: u64) -> Self {
        Self { bar: Some((done, all)), ..Self::new(id, text) }
    }

    /// Creates a message with a progress bar followed by `done/all unit`.
    pub fn counted(id: &str, text: &str, done: u64, all: u64, unit: &str) -> Self {
        Self { counts: format!("{done}/{all} {unit}"), ..Self::with_bar(id, text, done, all) }
    }
}

/// The maximum number of per-task progress bars. Larger services show only overall progress.
const MAX_BARS: u64 = 20;
/// The number of task states up to and including `running`.
const STEPS: u64 = 9;
/// Width of the longest state, `preparing`.
const STATE_WIDTH: usize = 9;

/// Returns the 1-based position of a state in the task lifecycle, or 0 for a state that is ignored.
fn rank(state: &str) -> u64 {
    const ORDER: &[&str] = &[
        "new",
        "allocated",
        "pending",
        "assigned",
        "accepted",
        "preparing",
        "ready",
        "starting",
        "running",
        "complete",
        "shutdown",
        "failed",
        "rejected",
    ];
    ORDER.iter().position(|s| *s == state).map_or(0, |at| at as u64 + 1)
}

fn observed(task: &Value) -> u64 {
    rank(text(task, "Status.State"))
}

fn desired(task: &Value) -> u64 {
    rank(text(task, "DesiredState"))
}

/// Tracks a service's progress across polls.
#[derive(Debug, Clone)]
pub enum Watch {
    /// A replicated or global service.
    Tasks(Tasks),
    /// A job.
    Job(jobs::Job),
}

/// The progress of a replicated or global service.
#[derive(Debug, Clone, Default)]
pub struct Tasks {
    global: bool,
    /// The task slots (replica numbers), in the order in which they were first seen. The numbers may have gaps.
    slots: Vec<i64>,
    started: bool,
    done: bool,
}

impl Watch {
    /// Creates the tracker for the service's mode.
    pub fn new(service: &Value) -> Result<Self, String> {
        let mode = at(service, "Spec.Mode");
        let is = |key: &str| mode.is_some_and(|mode| at(mode, key).is_some());
        if is("Replicated") {
            Ok(Self::Tasks(Tasks::default()))
        } else if is("Global") {
            Ok(Self::Tasks(Tasks { global: true, ..Tasks::default() }))
        } else if is("ReplicatedJob") || is("GlobalJob") {
            Ok(Self::Job(jobs::Job::new(service)))
        } else {
            Err("unrecognized service mode".into())
        }
    }

    /// Updates the progress from the latest list of the service's tasks. Returns the messages to show and whether the
    /// service has converged.
    pub fn update(
        &mut self,
        service: &Value,
        tasks: &[Value],
        active: &BTreeSet<String>,
        rollback: bool,
    ) -> (Vec<Message>, bool) {
        match self {
            Self::Tasks(watch) => watch.update(service, tasks, active, rollback),
            Self::Job(watch) => watch.update(service, tasks),
        }
    }
}

impl Tasks {
    /// Returns the progress lines to redraw, and whether all the wanted tasks are running. `active` holds the IDs of
    /// the active nodes.
    fn update(
        &mut self,
        service: &Value,
        tasks: &[Value],
        active: &BTreeSet<String>,
        rollback: bool,
    ) -> (Vec<Message>, bool) {
        let mut out = Vec::new();
        // There is one chosen task per replica slot, or per node for a global service.
        let chosen = self.choose(tasks, active);
        let wanted =
            if self.global { chosen.len() as u64 } else { int(service, "Spec.Mode.Replicated.Replicas").max(0) as u64 };

        if !self.started {
            if self.global && wanted == 0 {
                return (vec![Message::new("overall progress", "waiting for new tasks")], false);
            }
            out = self.first_lines(wanted, rollback);
            self.started = true;
        }

        // Once the service has converged, the lines stay as they are until a task stops running.
        if chosen.values().any(|task| text(task, "Status.State") != "running") {
            self.done = false;
        }

        let mut running = 0;
        for task in chosen.values() {
            if self.global && !active.contains(text(task, "NodeID")) {
                continue;
            }
            let is_ending = desired(task) > rank("running");
            if !is_ending && text(task, "Status.State") == "running" {
                running += 1;
            }
            out.extend(self.task_line(task, wanted));
        }

        let is_converged = running == wanted;
        if !self.done {
            out.push(overall(running, wanted, rollback));
            self.done = is_converged;
        }
        (out, is_converged)
    }

    /// Returns the lines that the first poll lays out: the overall progress, and a blank line for each replica's bar.
    fn first_lines(&self, wanted: u64, rollback: bool) -> Vec<Message> {
        let mut lines = vec![overall(0, wanted, rollback)];
        if !self.global && wanted <= MAX_BARS {
            lines.extend((1..=wanted).map(|slot| Message::new(format!("{slot}/{wanted}"), " ")));
        }
        lines
    }

    /// Picks one task per replica slot, or one task per node for a global service. During a restart, a slot has both an
    /// old task and a new task. This picks the new task, recognizing it by its earlier lifecycle state.
    fn choose<'a>(&self, tasks: &'a [Value], active: &BTreeSet<String>) -> BTreeMap<(i64, &'a str), &'a Value> {
        let mut chosen: BTreeMap<(i64, &str), &Value> = BTreeMap::new();
        for task in tasks.iter().filter(|task| desired(task) != 0 && observed(task) != 0) {
            let node = text(task, "NodeID");
            let key = if self.global { (0, node) } else { (int(task, "Slot"), "") };
            if let Some(other) = chosen.get(&key)
                && (desired(other), observed(other)) <= (desired(task), observed(task))
            {
                continue;
            }
            if !self.global && !node.is_empty() && !active.contains(node) {
                continue;
            }
            chosen.insert(key, task);
        }
        chosen
    }

    fn task_line(&mut self, task: &Value, wanted: u64) -> Option<Message> {
        let id = if self.global {
            short_id(text(task, "NodeID"))
        } else {
            let index = self.slot_index(int(task, "Slot"));
            if index as u64 >= wanted {
                return None;
            }
            format!("{}/{wanted}", index + 1)
        };

        if self.done || wanted > MAX_BARS {
            return None;
        }
        task_message(id, task, STEPS, true)
    }

    /// Returns the position of a slot's progress line. A new slot gets the next line.
    fn slot_index(&mut self, slot: i64) -> usize {
        if let Some(index) = self.slots.iter().position(|known| *known == slot) {
            return index;
        }
        self.slots.push(slot);
        self.slots.len() - 1
    }
}

/// Returns a message with the task's error, or with its state and a progress bar.
fn task_message(id: String, task: &Value, steps: u64, skip_terminal: bool) -> Option<Message> {
    let error = text(task, "Status.Err");
    if !error.is_empty() {
        return Some(Message::new(id, truncate_error(error)));
    }
    if skip_terminal && (desired(task) > STEPS || observed(task) > STEPS) {
        return None;
    }
    let state = format!("{:STATE_WIDTH$}", text(task, "Status.State"));
    Some(Message::with_bar(id, state, observed(task), steps))
}

/// Flattens an error to one line and truncates it to fit a terminal.
fn truncate_error(error: &str) -> String {
    const MAX: usize = 75;
    let flat = error.replace('\n', " ");
    if flat.chars().count() > MAX { flat.chars().take(MAX - 1).collect::<String>() + "…" } else { flat }
}

fn overall(running: u64, wanted: u64, rollback: bool) -> Message {
    let what = if rollback { "rolling back update: " } else { "" };
    Message::new("overall progress", format!("{what}{running} out of {wanted} tasks"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task(slot: i64, state: &str) -> Value {
        json!({"Slot": slot, "NodeID": "n1", "DesiredState": "running", "Status": {"State": state}})
    }

    fn texts(messages: &[Message]) -> Vec<String> {
        messages.iter().map(|m| format!("{}: {}", m.id, m.text).trim_end().to_owned()).collect()
    }

    #[test]
    fn a_replicated_service_converges() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 2}}}});
        let active = BTreeSet::from(["n1".to_owned()]);
        let mut watch = Watch::new(&service).unwrap();
        let (messages, done) = watch.update(&service, &[], &active, false);
        assert_eq!(
            texts(&messages),
            ["overall progress: 0 out of 2 tasks", "1/2:", "2/2:", "overall progress: 0 out of 2 tasks"]
        );
        assert!(!done);

        let (messages, done) = watch.update(&service, &[task(1, "running"), task(2, "preparing")], &active, false);
        assert_eq!(texts(&messages), ["1/2: running", "2/2: preparing", "overall progress: 1 out of 2 tasks"]);
        assert!(!done);

        let (_, done) = watch.update(&service, &[task(1, "running"), task(2, "running")], &active, false);
        assert!(done);
    }

    #[test]
    fn task_errors_are_shown_and_down_nodes_are_not_counted() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 1}}}});
        let mut watch = Watch::new(&service).unwrap();
        let mut failing = task(1, "ready");
        failing["Status"]["Err"] = json!("no\nsuch image");
        let (messages, _) = watch.update(&service, &[failing], &BTreeSet::from(["n1".to_owned()]), false);
        assert!(texts(&messages).contains(&"1/1: no such image".to_owned()));
        let (messages, done) = watch.update(&service, &[task(1, "running")], &BTreeSet::new(), false);
        assert_eq!((texts(&messages), done), (vec!["overall progress: 0 out of 1 tasks".to_owned()], false));
    }

    /// If a service's tasks exit and aren't restarted (`--restart-condition none`), this CLI waits forever for the
    /// service to converge. The Docker 28.2 CLI does the same. Users should run one-off work as a job instead.
    #[test]
    fn a_completed_task_does_not_count_as_running() {
        let service = json!({"Spec": {"Mode": {"Replicated": {"Replicas": 1}}}});
        let active = BTreeSet::from(["n1".to_owned()]);
        let mut watch = Watch::new(&service).unwrap();
        let mut completed = task(1, "complete");
        completed["DesiredState"] = json!("shutdown");
        for _ in 0..3 {
            let (messages, done) = watch.update(&service, std::slice::from_ref(&completed), &active, false);
            assert_eq!(texts(&messages).last().unwrap(), "overall progress: 0 out of 1 tasks");
            assert!(!done);
        }
    }

    #[test]
    fn a_global_service_waits_for_tasks() {
        let service = json!({"Spec": {"Mode": {"Global": {}}}});
        let active = BTreeSet::from(["n1".to_owned()]);
        let mut watch = Watch::new(&service).unwrap();
        let (messages, done) = watch.update(&service, &[], &active, false);
        assert_eq!((texts(&messages), done), (vec!["overall progress: waiting for new tasks".to_owned()], false));
        let (messages, done) = watch.update(&service, &[task(0, "running")], &active, false);
        assert_eq!(
            texts(&messages),
            ["overall progress: 0 out of 1 tasks", "n1: running", "overall progress: 1 out of 1 tasks"]
        );
        assert!(done);
    }

    #[test]
    fn a_job_counts_completed_tasks() {
        let service = json!({"Spec": {"Mode": {"ReplicatedJob": {"TotalCompletions": 2, "MaxConcurrent": 1}}}, "JobStatus": {"JobIteration": {"Index": 7}}});
        let mut watch = Watch::new(&service).unwrap();
        let mut done_task = task(0, "complete");
        done_task["JobIteration"] = json!({"Index": 7});
        let (messages, done) = watch.update(&service, &[done_task], &BTreeSet::new(), false);
        assert!(texts(&messages).contains(&"job progress: 1 out of 2 complete".to_owned()), "{messages:?}");
        assert!(!done);
    }
}
