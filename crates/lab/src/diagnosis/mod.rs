//! Looks in the swarm for the cause of a failed exercise.
//!
//! A check reports a symptom, and an author's advice is a guess from that symptom. The findings here come from the objects
//! themselves, so they need no author, and they state only what was seen. They never change a verdict.

mod advice;
mod names;
mod placement;
mod ports;
mod tasks;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use crate::object::service::describe;
use crate::object::snapshot::Snapshot;
use crate::object_kind::ObjectKind;
use crate::predicate::feedback::Feedback;
use crate::report::CheckReport;
use crate::{Check, Predicate, Probe, Status, Step};
use advice::{advice_of, set_advice};
pub use advice::{diagnosis, leading_failure};

/// What a diagnosis may look at.
pub struct Scene<'a> {
    /// The JSON bodies of [`Self::SOURCES`], in that order.
    pub responses: &'a [Arc<Value>],
    /// The names that the lab's other steps use. An object with such a name isn't a misspelling of the learner's.
    pub known_names: &'a BTreeSet<&'a str>,
    /// Returns the node that has a standalone container with this name.
    pub find_container: &'a dyn Fn(&str) -> Option<String>,
}

/// An explanation of a failure, in a sentence or two. The more specific kinds come first.
enum Finding {
    /// The mistake itself. It replaces the author's advice.
    Cause(String),
    /// A setting that differs from the exercise's. The author's advice on a setting is better.
    Setting(String),
    /// An observation on the way to the mistake. Any advice of the author's is better.
    Clue(String),
}

impl Finding {
    fn rank(&self) -> u8 {
        match self {
            Self::Cause(_) => 0,
            Self::Setting(_) => 1,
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

        let snapshot = Snapshot::new(Self::SOURCES, self.responses);
        let mut findings = Vec::new();
        for (index, check) in step.checks.iter().enumerate() {
            // A service whose settings are as asked may still be why another check fails.
            let shown_at = if failed.contains(&index) { index } else { first };
            let found = self.examine(&snapshot, step, check, failed.contains(&index));
            findings.extend(found.into_iter().map(|finding| (shown_at, finding)));
        }

        let best = findings.iter().min_by_key(|(at, finding)| (finding.rank(), *at));
        let mut advised = step.checks.iter().zip(&*reports).filter(|(_, report)| advice_of(report).is_some());
        let (shown_at, text) = match best {
            Some((at, Finding::Cause(text))) => (*at, text),
            Some((at, Finding::Setting(text))) if !advised.any(|(check, report)| is_specific(check, report)) => {
                (*at, text)
            }
            Some((at, Finding::Clue(text))) if advised.next().is_none() => (*at, text),
            _ => return,
        };

        // The text quotes the learner's own names, and advice is one line.
        let text = text.replace(char::is_control, " ");
        for (index, report) in reports.iter_mut().enumerate() {
            set_advice(report, (index == shown_at).then_some(&text));
        }
    }

    fn examine(&self, snapshot: &Snapshot<'_>, step: &Step, check: &Check, has_failed: bool) -> Vec<Finding> {
        let Probe::Object(object) = check.probe() else { return Vec::new() };
        let service = snapshot.service(object.name).filter(|_| object.kind == ObjectKind::Service);
        let Some(service) = service else {
            return Vec::from_iter(has_failed.then(|| names::misnamed(self, snapshot, object)).flatten());
        };
        if is_riddle(step, object.name, service) {
            return Vec::new();
        }

        let properties = describe(snapshot, object.name).filter(|_| has_failed);
        let findings = [
            tasks::misplaced_option(service),
            placement::impossible(snapshot, service),
            properties.as_ref().and_then(|properties| ports::mixed_up(properties, object.name, check)),
            properties.as_ref().and_then(|properties| wrong_setting(properties, object.name, check)),
            tasks::failing(snapshot, service),
        ];
        findings.into_iter().flatten().collect()
    }
}

fn wrong_setting(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    let mut properties = check.expect.iter().flat_map(Predicate::properties);
    let (wrong, _) =
        properties.find(|(property, wanted)| property.is_declared && !wanted.test(service.get(property.key)))?;

    let value = Feedback::default().value(service.get(wrong.key));
    Some(Finding::Setting(format!("`{name}` isn't declared as the exercise asks ({}: {value}).", wrong.label)))
}

/// Returns whether the author's advice is about a setting, or about what the check saw. Other advice is a guess from a symptom.
fn is_specific(check: &Check, report: &CheckReport) -> bool {
    let mut advice = check.expect.iter().flat_map(|predicate| &predicate.feedback.advice);
    check.reads_api() || advice.any(|advice| !advice.when.is_empty() && Some(&*advice.say) == advice_of(report))
}

/// Returns whether the exercise began with this service, and the learner hasn't changed it. Its fault is theirs to find.
fn is_riddle(step: &Step, name: &str, service: &Value) -> bool {
    let quoted = format!("`{name}`");
    // A condition that an empty list meets says what isn't there yet.
    let is_absence = |given: &Check| given.expect.iter().any(|wanted| wanted.test(Some(&Value::Array(Vec::new()))));
    let was_there = step.given.iter().any(|given| given.words.contains(&quoted) && !is_absence(given));
    was_there && !service["PreviousSpec"].is_object()
}
