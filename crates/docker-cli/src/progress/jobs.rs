//! Progress of jobs, which are services whose tasks run to completion.

use super::{MAX_BARS, Message, desired, observed, rank, task_message};
use crate::spec::json::{at, int, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The number of task states up to and including `complete`.
const STEPS: u64 = 10;

/// The progress of a replicated or global job.
#[derive(Debug, Clone)]
pub struct Job {
    iteration: i64,
    /// For a global job, the nodes that had a task at the first poll.
    nodes: Option<BTreeSet<String>>,
    global: bool,
    total: u64,
    concurrent: u64,
    started: bool,
}

impl Job {
    pub fn new(service: &Value) -> Self {
        let count = |key: &str| int(service, &format!("Spec.Mode.ReplicatedJob.{key}")).max(0) as u64;
        Self {
            iteration: int(service, "JobStatus.JobIteration.Index"),
            nodes: None,
            global: at(service, "Spec.Mode.GlobalJob").is_some(),
            total: count("TotalCompletions"),
            concurrent: count("MaxConcurrent"),
            started: false,
        }
    }

    /// Returns the progress lines for the job's current run, and whether all its tasks have completed.
    pub fn update(&mut self, _: &Value, tasks: &[Value]) -> (Vec<Message>, bool) {
        let current: Vec<&Value> =
            tasks.iter().filter(|task| int(task, "JobIteration.Index") == self.iteration).collect();
        let mut out = Vec::new();
        if !self.started {
            if self.global && tasks.is_empty() {
                return (vec![Message::new("job progress", "waiting for tasks")], false);
            }
            self.start(&current, &mut out);
        }

        let mut running = 0;
        let mut complete = 0;
        for ((slot, node), task) in &self.choose(&current) {
            if self.total <= MAX_BARS {
                let id = if self.global { (*node).to_owned() } else { format!("{}/{}", slot + 1, self.total) };
                let skip_terminal = false;
                out.extend(task_message(id, task, STEPS, skip_terminal));
            }
            let is_unfinished = observed(task) < rank("complete");
            if is_unfinished {
                running += 1;
            }
            if text(task, "Status.State") == "complete" {
                complete += 1;
            }
        }

        self.overall(running, complete, &mut out);
        (out, complete == self.total)
    }

    /// Lays out the progress lines. For a global job, the first tasks determine how many have to complete.
    fn start(&mut self, current: &[&Value], out: &mut Vec<Message>) {
        if self.global {
            let nodes: BTreeSet<String> = current.iter().map(|task| text(task, "NodeID").to_owned()).collect();
            self.total = nodes.len() as u64;
            self.nodes = Some(nodes);
        }

        self.overall(0, 0, out);
        if !self.global && self.total <= MAX_BARS {
            out.extend((1..=self.total).map(|slot| Message::new(format!("{slot}/{}", self.total), " ")));
        }
        self.started = true;
    }

    /// Picks the task in the earliest state for each slot, or for each node of a global job.
    fn choose<'a>(&self, current: &[&'a Value]) -> BTreeMap<(i64, &'a str), &'a Value> {
        let mut chosen: BTreeMap<(i64, &str), &Value> = BTreeMap::new();
        for &task in current {
            let node = text(task, "NodeID");
            let known = self.nodes.as_ref().is_none_or(|nodes| nodes.contains(node));
            if !known || desired(task) == 0 || observed(task) == 0 {
                continue;
            }
            let key = if self.global { (0, node) } else { (int(task, "Slot"), "") };
            if chosen.get(&key).is_none_or(|other| observed(other) > observed(task)) {
                chosen.insert(key, task);
            }
        }
        chosen
    }

    fn overall(&self, running: u64, complete: u64, out: &mut Vec<Message>) {
        let width = self.total.to_string().len();
        let text = format!("{complete:width$} out of {} complete", self.total);
        let bar = (self.total > 0).then_some((complete, self.total));
        out.push(Message { bar, ..Message::new("job progress", text) });
        if !self.global {
            let width = self.concurrent.to_string().len();
            let max = self.concurrent.min(self.total.saturating_sub(complete));
            out.push(Message::new("active tasks", format!("{running:width$} out of {max:width$} tasks")));
        }
    }
}
