//! Describes a check's expected and observed values in plain language, such as `8 running tasks` or `5 running, 1
//! pending`.
//!
//! This works for checks on a list of objects, such as the nodes in `docker node ls` or the tasks in `docker service
//! ps`. Most checks are of that kind. For the others, the predicate's own description is used.

use serde_json::Value;

use crate::Probe;
use crate::humanize::{amount, count, plural};
use crate::model::{Check, RecordKind};
use crate::predicate::{Condition, Predicate, counts, show};

/// The fields whose value reads as an adjective, as in `3 ready nodes`.
const STATES: [&str; 4] = ["State", "Reachability", "Availability", "Role"];

/// The expectation for a list of objects.
struct ListExpectation<'c> {
    noun: &'static str,
    count: Option<&'c Predicate>,
    shape: Shape<'c>,
}

enum Shape<'c> {
    /// Only the count matters.
    CountOnly,
    /// All objects are in this state.
    AllInState(&'c str),
    /// At least one object is in this state.
    AnyInState(&'c str),
    /// The number of different nodes that the objects run on satisfies this predicate.
    Nodes(&'c Predicate),
}

impl<'c> ListExpectation<'c> {
    /// Recognizes a check on the number, states or placement of listed objects. Returns `None` for any other check.
    fn from_check(check: &'c Check) -> Option<Self> {
        let (noun, field) = match check.probe() {
            Probe::Api { path, select, .. } => (listed_noun(path)?, select.last()),
            Probe::Dns { record: RecordKind::Ptr, .. } => ("name", None),
            Probe::Dns { .. } => ("address", None),
            _ => return None,
        };

        let mut count = None;
        let mut shape = Shape::CountOnly;
        for condition in check.expect.as_ref()?.conditions() {
            match (condition, field) {
                (Condition::Count(number), _) => count = Some(number),
                (Condition::All(all), Some(field)) if STATES.contains(&field) => match all.conditions() {
                    [Condition::Eq(Value::String(state))] => shape = Shape::AllInState(state),
                    _ => return None,
                },
                (Condition::Any(any), Some(field)) if STATES.contains(&field) => match any.conditions() {
                    [Condition::Eq(Value::String(state))] => shape = Shape::AnyInState(state),
                    _ => return None,
                },
                (Condition::Distinct(number), Some("NodeID")) => shape = Shape::Nodes(number),
                (Condition::Share(_), Some("NodeID")) => {}
                _ => return None,
            }
        }

        match (count, &shape) {
            (None, Shape::CountOnly) => None,
            _ => Some(Self { noun, count, shape }),
        }
    }
}

/// Returns the noun for the objects that an API path lists.
fn listed_noun(path: &str) -> Option<&'static str> {
    Some(match path.split('?').next()? {
        "/tasks" => "task",
        "/nodes" => "node",
        "/services" => "service",
        "/containers/json" => "container",
        "/secrets" => "secret",
        "/configs" => "config",
        "/networks" => "network",
        _ => return None,
    })
}

/// Describes the expected value, or returns `None` if the check isn't a recognised list check.
pub fn wanted(check: &Check) -> Option<String> {
    let ListExpectation { noun, count, shape } = ListExpectation::from_check(check)?;
    Some(match shape {
        Shape::CountOnly => with_count(count, noun),
        Shape::AllInState(state) if count.is_none() => format!("only {}", plural(&format!("{state} {noun}"))),
        Shape::AllInState(state) => with_count(count, &format!("{state} {noun}")),
        Shape::AnyInState(state) if count.is_none() => format!("at least 1 {state} {noun}"),
        Shape::AnyInState(state) => format!("{}, at least 1 of them {state}", with_count(count, noun)),
        Shape::Nodes(number) => format!("{} on {} different nodes", with_count(count, noun), number.words()),
    })
}

/// Returns a phrase such as `tasks`, `no tasks` or `at least 2 tasks`.
fn with_count(expected: Option<&Predicate>, noun: &str) -> String {
    match expected.map(Predicate::words).as_deref() {
        None => plural(noun),
        Some("0") => format!("no {}", plural(noun)),
        Some(number) => amount(number, noun),
    }
}

/// Describes the observed value, or returns `None` if the check isn't a recognised list check.
pub fn actual(check: &Check, value: Option<&Value>) -> Option<String> {
    let expectation = ListExpectation::from_check(check)?;
    let all = value?.as_array()?;
    if all.is_empty() {
        return Some("none".to_owned());
    }

    let phrase = count(all.len(), expectation.noun);
    let each = counts(all);
    Some(match expectation.shape {
        Shape::CountOnly => phrase,
        Shape::Nodes(_) => format!("{phrase} on {}", count(each.len(), "node")),
        Shape::AllInState(_) | Shape::AnyInState(_) => {
            let word = |value: &Value| value.as_str().map_or_else(|| show(value), str::to_owned);
            each.iter().map(|(value, count)| format!("{count} {}", word(value))).collect::<Vec<_>>().join(", ")
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn describe(path: &str, select: &str, expect: &str, value: Value) -> (String, String) {
        let chapter = "# T\n```exercise {step=a}\nDo it.\n```\n";
        let text = format!(
            "format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\n[[step]]\nid = \"a\"\nkind = \"exercise\"\n\
             hints = [\"h\"]\nsolution = \"s\"\nreset = \"r\"\n[[step.check]]\nkind = \"api\"\npath = \"{path}\"\n\
             select = \"{select}\"\nexpect = {expect}\nwords = \"w\"\n"
        );
        let lab = crate::parse("c.md", chapter, "labs/t/lab.toml", &text).unwrap_or_else(|found| panic!("{found:?}"));
        let observed = crate::Observation::Response { status: 200, body: value.to_string() };
        let result = crate::judge(&lab.steps[0].checks[0], &observed);
        (result.expected, result.seen)
    }

    #[test]
    fn lists_are_described_as_counts() {
        let in_states =
            |states: &[&str]| states.iter().map(|s| json!({"Status": {"State": s}})).collect::<Vec<_>>().into();
        let on_nodes = |nodes: &[&str]| nodes.iter().map(|node| json!({ "NodeID": node })).collect::<Vec<_>>().into();
        let state = "/*/Status/State";

        // A case has a check's `path`, `select` and `expect`, the API's response, and the two descriptions of them.
        for (path, select, expect, value, wanted, actual) in [
            (
                "/tasks",
                state,
                "{ count = 8, all = 'running' }",
                in_states(&["running"; 5]),
                "8 running tasks",
                "5 running",
            ),
            (
                "/tasks",
                state,
                "{ count = { ge = 2 }, all = 'running' }",
                in_states(&["running", "pending", "running"]),
                "at least 2 running tasks",
                "1 pending, 2 running",
            ),
            ("/nodes", state, "{ any = 'ready' }", in_states(&["down"]), "at least 1 ready node", "1 down"),
            (
                "/nodes",
                state,
                "{ count = 2, any = 'down' }",
                in_states(&["ready"; 2]),
                "2 nodes, at least 1 of them down",
                "2 ready",
            ),
            ("/services/web", "/Spec/Mode/Replicated/Replicas", "5", json!({}), "replicas: 5", "nothing there"),
            ("/services", "", "{ count = 0 }", json!([{"ID": "x"}]), "no services", "1 service"),
            ("/nodes", "", "{ count = 1 }", json!([]), "1 node", "none"),
            (
                "/tasks",
                "/*/NodeID",
                "{ count = 4, distinct = 4 }",
                on_nodes(&["a", "b", "a", "b"]),
                "4 tasks on 4 different nodes",
                "4 tasks on 2 nodes",
            ),
        ] {
            assert_eq!(describe(path, select, expect, value), (wanted.to_owned(), actual.to_owned()));
        }
    }
}
