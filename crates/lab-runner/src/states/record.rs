//! Derives a lab's states from two runs. What differs between them, such as a random name, isn't required of a learner's lab.

use std::collections::BTreeSet;
use std::time::Duration;

use lab::report::Report;
use lab::{Lab, Status, Step, WaitPolicy};

use super::fact::{Facts, VARIES, value};
use super::observe::Survey;
use super::{FORMAT_VERSION, Recorded, States};
use crate::digest;
use crate::executor::{Event, Executor, Listener, Options, run_chapter_with};
use lab_cluster::engine::{Cluster, Engine};

/// How long the previous step's effects may take to show in a step's starting state.
const START_WAIT: WaitPolicy = WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit: Duration::from_secs(30) };

/// What was observed during one run.
#[derive(Debug, Default)]
pub struct Trace {
    pub(super) start: Facts,
    pub(super) steps: Vec<Traced>,
}

#[derive(Debug)]
pub(super) struct Traced {
    pub id: String,
    pub holds: Vec<String>,
    /// All facts after the step.
    pub facts: Facts,
}

/// Runs a chapter, and observes its cluster around each step.
pub fn trace_chapter(lab: &Lab, engine: &dyn Engine, options: &Options, listen: &mut Listener<'_>) -> (Report, Trace) {
    let lacks = |feature: &str| engine.lacks(feature);
    let unavailable = lab::Capabilities::new(engine.name(), &lacks).unavailable(&lab.steps);
    let mut trace = Trace::default();
    let mut held_before = Vec::new();

    let report = run_chapter_with(lab, engine, options, listen, &mut |cluster, event| {
        let executor = Executor::new(cluster, &lacks);
        match event {
            Event::Step(step) if !unavailable.contains_key(&step.id) => {
                if trace.steps.is_empty() {
                    trace.start = Survey::of(cluster, None).facts;
                }
                executor.await_given(step, START_WAIT);
                held_before = passing_conditions(&executor, step);
            }
            Event::StepDone(report) if report.status != Status::Skip => {
                let mut holds =
                    lab.step(&report.id).map(|step| passing_conditions(&executor, step)).unwrap_or_default();
                holds.retain(|words| held_before.contains(words));
                trace.push(cluster, &report.id, holds);
            }
            _ => {}
        }
    });
    (report, trace)
}

fn passing_conditions(executor: &Executor<'_>, step: &Step) -> Vec<String> {
    let conditions = step.given.iter().chain(step.checks.iter().filter(|check| check.always.is_some()));
    let passing = conditions.filter(|check| executor.observe_once(check).status == Status::Pass);
    passing.map(|check| check.words.clone()).collect()
}

impl Trace {
    fn push(&mut self, cluster: &dyn Cluster, id: &str, holds: Vec<String>) {
        let seen = Survey::of(cluster, None);

        // What can't be seen, such as the files of a node that is off, is presumed unchanged.
        let mut facts = self.steps.last().map_or(&self.start, |last| &last.facts).clone();
        facts.retain(|key, _| !seen.covers(key));
        facts.extend(seen.facts);
        self.steps.push(Traced { id: id.to_owned(), holds, facts });
    }

    fn objects(&self) -> BTreeSet<&str> {
        let keys = self.start.keys().chain(self.steps.iter().flat_map(|step| step.facts.keys()));
        keys.map(|key| super::Key::of(key).object).collect()
    }
}

impl States {
    /// Returns the states of two complete runs of `lab`. Only the author's `ignore` list is kept from `self`.
    pub fn recorded_again(&self, lab: &Lab, [first, second]: &[Trace; 2]) -> Self {
        let objects = &first.objects() & &second.objects();
        let common = |one: &Facts, other: &Facts| -> Facts {
            let keys = one.keys().chain(other.keys());
            let keys = keys.filter(|key| objects.contains(super::Key::of(key).object) && !self.is_ignored(key));
            let agreed =
                |key: &str| if value(one, key) == value(other, key) { value(one, key) } else { VARIES }.to_owned();
            keys.map(|key| (key.clone(), agreed(key))).collect()
        };

        let start = common(&first.start, &second.start);
        let mut before = start.clone();
        let mut steps = Vec::new();
        for (one, other) in first.steps.iter().zip(&second.steps) {
            let after = common(&one.facts, &other.facts);
            let changed = before.keys().chain(after.keys()).filter(|key| value(&before, key) != value(&after, key));
            steps.push(Recorded {
                id: one.id.clone(),
                holds: one.holds.iter().filter(|words| other.holds.contains(words)).cloned().collect(),
                changes: changed.map(|key| (key.clone(), value(&after, key).to_owned())).collect(),
            });
            before = after;
        }

        Self {
            format_version: FORMAT_VERSION,
            commands: digest_of_commands(lab),
            ignore: self.ignore.clone(),
            start,
            steps,
            sittings: Vec::new(),
        }
    }
}

pub(super) fn digest_of_commands(lab: &Lab) -> String {
    let nodes = lab.cluster.nodes().join(" ");
    let mut parts = vec![nodes.as_bytes()];
    for step in &lab.steps {
        parts.push(step.id.as_bytes());
        parts.extend(
            step.commands_to_run().iter().flat_map(|command| [command.node.as_bytes(), command.line.as_bytes()]),
        );
    }
    digest::key(&parts)
}
