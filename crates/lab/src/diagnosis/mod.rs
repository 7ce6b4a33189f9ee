//! Looks in the swarm for the cause of a failed exercise.
//!
//! A check reports a symptom, and an author's advice is a guess from that symptom. The findings here come from the objects
//! themselves, so they need no author, and they state only what was seen. They never change a verdict.

mod advice;
mod members;
mod mounts;
mod names;
mod networks;
mod placement;
mod ports;
mod refusal;
mod settings;
mod stacks;
mod tasks;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use crate::object::service::describe;
use crate::object::snapshot::{Responses, distinct, name};
use crate::object_kind::{ObjectKind, Property};
use crate::report::CheckReport;
use crate::{Check, Location, Predicate, Probe, Status, Step};
use advice::{advice_of, set_advice};
pub use advice::{diagnosis, leading_failure};
pub use refusal::Refusal;

/// What a diagnosis may look at.
pub struct Scene<'a> {
    /// The JSON bodies of [`Self::SOURCES`], in that order.
    pub responses: &'a [Arc<Value>],
    /// The names that the lab's other steps use. An object with such a name isn't a misspelling of the learner's.
    pub known_names: &'a BTreeSet<&'a str>,
    /// For what the managers' lists don't show.
    pub machines: &'a dyn Machines,
}

/// Questions that take requests of their own, so a diagnosis asks them only if it has a reason. A machine that doesn't
/// answer counts as having nothing to report.
pub trait Machines {
    /// Returns the machine that has a standalone container with this name.
    fn find_container(&self, name: &str) -> Option<String>;
    /// Returns the last line that the task with this ID has printed.
    fn last_log_line(&self, task: &str) -> Option<String>;
    /// Returns the name of each machine, and its node ID if it's in any swarm.
    fn node_ids(&self) -> Vec<(String, Option<String>)>;
    /// Returns whether a service is known to differ from the one that the step began with.
    fn differs_from_start(&self, service: &str) -> bool;
}

/// An explanation of a failure, in a sentence or two. The more specific kinds come first.
enum Finding {
    /// The mistake itself. It replaces the author's advice.
    Cause(String),
    /// A fact that contradicts the exercise. The author's advice on a setting is better, but a guess from a symptom isn't.
    Fact(String),
    /// An observation on the way to the mistake. Any advice of the author's is better.
    Clue(String),
}

impl Finding {
    fn rank(&self) -> u8 {
        match self {
            Self::Cause(_) => 0,
            Self::Fact(_) => 1,
            Self::Clue(_) => 2,
        }
    }
}

impl Scene<'_> {
    /// The Engine API paths that a diagnosis reads.
    pub const SOURCES: &'static [&'static str] =
        &["/services", "/nodes", "/tasks", "/networks", "/secrets", "/configs"];

    /// Makes the most specific finding the only advice in the `reports` of a step's checks. Without one, they stay as they are.
    pub fn diagnose(&self, step: &Step, reports: &mut [CheckReport]) {
        let has_failed = |index: &usize| reports.get(*index).is_some_and(|report| report.status == Status::Fail);
        let failed: Vec<usize> =
            (0..step.checks.len()).filter(has_failed).filter(|at| !step.checks[*at].riddle).collect();
        let Some(&first) = failed.first() else { return };

        let snapshot = Responses::new(Self::SOURCES, self.responses);
        let mut findings = Vec::new();
        for &index in &failed {
            let found = self.examine_check(&snapshot, step, &step.checks[index], &reports[index].seen);
            findings.extend(found.into_iter().map(|finding| (index, finding)));
        }

        // A service whose settings are as asked may still be why a check fails.
        for service in self.subjects(&snapshot, step) {
            let about_it = failed.iter().find(|at| is_about(&step.checks[**at], service));
            let found = self.examine_service(&snapshot, step, service);
            findings.extend(found.into_iter().map(|finding| (*about_it.unwrap_or(&first), finding)));
        }

        // Among equals the first wins, so a wrong setting comes before the failure that it causes.
        let best = findings.iter().min_by_key(|(_, finding)| finding.rank());
        let mut advised = step.checks.iter().zip(&*reports).filter(|(_, report)| advice_of(report).is_some());
        let (shown_at, text) = match best {
            Some((at, Finding::Cause(text))) => (*at, text),
            Some((at, Finding::Fact(text))) if !advised.any(|(check, _)| check.reads_api()) => (*at, text),
            Some((at, Finding::Clue(text))) if advised.next().is_none() => (*at, text),
            _ => return,
        };

        // The text quotes the learner's own names, and advice is one line.
        let text = text.replace(char::is_control, " ");
        for (index, report) in reports.iter_mut().enumerate() {
            set_advice(report, (index == shown_at).then_some(&text));
        }
    }

    /// Compares what a failed check asks for with what is there.
    fn examine_check(&self, snapshot: &Responses<'_>, step: &Step, check: &Check, seen: &str) -> Vec<Finding> {
        let object = match check.probe() {
            Probe::Object(object) => object,
            Probe::Http { url, from: Location::Node, .. } => {
                let closed = |service| ports::closed(snapshot, service, url, seen);
                return self.subjects(snapshot, step).filter_map(closed).collect();
            }
            _ => return Vec::new(),
        };
        if object.kind == ObjectKind::Swarm {
            return Vec::from_iter(members::explain(self.machines, snapshot, check));
        }

        let service = snapshot.service(object.name).filter(|_| object.kind == ObjectKind::Service);
        let Some((service, properties)) = service.zip(describe(snapshot, object.name)) else {
            let is_service = object.kind == ObjectKind::Service;
            let in_stack = is_service.then(|| stacks::missing_service(self, snapshot, object.name, check)).flatten();
            return Vec::from_iter(in_stack.or_else(|| names::misnamed(self, snapshot, object)));
        };
        // What held at the start can only have been broken by the learner, perhaps through another service.
        if self.is_riddle(step, service) && check.always.is_none() {
            return Vec::from_iter(settings::wrong(&properties, object.name, check).map(Finding::Clue));
        }

        let with_rollback =
            |fact| tasks::rolled_back(snapshot, service).into_iter().chain([fact]).collect::<Vec<_>>().join(" ");
        let findings = [
            ports::mixed_up(&properties, object.name, check),
            placement::mistaken(snapshot, service, &properties, check),
            networks::open_route(&properties, object.name, check),
            networks::wrong_peer(snapshot, service, &properties, check),
            mounts::path_as_volume(service, &properties, check),
            settings::wrong_mode(&properties, object.name, check),
            settings::wrong(&properties, object.name, check).map(with_rollback).map(Finding::Fact),
        ];
        findings.into_iter().flatten().collect()
    }

    /// Looks for what keeps a service from working, whatever the exercise asks.
    fn examine_service(&self, snapshot: &Responses<'_>, step: &Step, service: &Value) -> Vec<Finding> {
        // Reading the log is the point of an exercise that begins with a service.
        let read_log = |task: &str| (!began_with(step, service)).then(|| self.machines.last_log_line(task)).flatten();
        let findings = [
            tasks::misplaced_option(service),
            placement::impossible(snapshot, service),
            tasks::failing(snapshot, service, &read_log),
            mounts::all_removed(service),
            settings::set_for_rollbacks(service),
            settings::set_after_release(service),
        ];
        findings.into_iter().flatten().collect()
    }

    /// Returns the services that the exercise's checks are about, and whose faults may be named.
    fn subjects<'r>(&self, snapshot: &Responses<'r>, step: &Step) -> impl Iterator<Item = &'r Value> {
        let is_subject = |service: &&Value| step.checks.iter().any(|check| is_about(check, service));
        snapshot.all("/services").filter(is_subject).filter(|service| !self.is_riddle(step, service))
    }

    /// Returns whether the exercise began with this service, and the learner hasn't changed it. Its fault is theirs to find.
    fn is_riddle(&self, step: &Step, service: &Value) -> bool {
        let is_changed = || service["PreviousSpec"].is_object() || self.machines.differs_from_start(name(service));
        began_with(step, service) && !is_changed()
    }
}

fn is_about(check: &Check, service: &Value) -> bool {
    match check.probe() {
        Probe::Object(object) => object.kind == ObjectKind::Service && object.name == name(service),
        _ => check.words.contains(&format!("`{}`", name(service))),
    }
}

/// Returns the properties that `check` tests, and that an object with these `properties` gets wrong.
fn mismatches<'c>(check: &'c Check, properties: &'c Value) -> impl Iterator<Item = (&'static Property, &'c Predicate)> {
    let tested = check.expect.iter().flat_map(Predicate::properties);
    tested.filter(|(property, wanted)| !wanted.test(properties.get(property.key)))
}

fn began_with(step: &Step, service: &Value) -> bool {
    let quoted = format!("`{}`", name(service));
    // A condition that an empty list meets says what isn't there yet.
    let is_absence = |given: &Check| given.expect.iter().any(|wanted| wanted.test(Some(&Value::Array(Vec::new()))));
    step.given.iter().any(|given| given.words.contains(&quoted) && !is_absence(given))
}

/// Lists the first few distinct values.
fn listed(values: impl Iterator<Item = String>) -> String {
    const MAX_LISTED: usize = 8;
    let quoted: Vec<String> = distinct(values).iter().take(MAX_LISTED).map(|value| format!("`{value}`")).collect();
    if quoted.is_empty() { "none".to_owned() } else { quoted.join(", ") }
}
