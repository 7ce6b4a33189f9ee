//! Describes a check's expected and observed values in plain language, such as `8 running tasks` or `5 running, 1
//! pending`.
//!
//! This works for checks on a list of objects, such as the nodes in `docker node ls` or the tasks in `docker service
//! ps`. Most checks are of that kind. For the others, the predicate's own description is used.

use serde_json::Value;

use crate::model::{Check, RecordKind};
use crate::predicate::{Condition, Predicate, counts, show};
use crate::{Pointer, Probe};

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
    Number,
    /// All objects are in this state.
    State(&'c str),
    /// At least one object is in this state.
    Some(&'c str),
    /// The number of different nodes that the objects run on satisfies this predicate.
    Nodes(&'c Predicate),
}

impl<'c> ListExpectation<'c> {
    fn from_check(check: &'c Check) -> Option<Self> {
        let (noun, field) = match check.probe() {
            Probe::Api { path, select, .. } => (listed_noun(path)?, select.last()),
            Probe::Dns { record: RecordKind::Ptr, .. } => ("name", None),
            Probe::Dns { .. } => ("address", None),
            _ => return None,
        };

        let (mut count, mut shape) = (None, Shape::Number);
        for condition in check.expect.as_ref()?.conditions() {
            match (condition, field) {
                (Condition::Count(number), _) => count = Some(number),
                (Condition::All(all), Some(last)) if STATES.contains(&last) => match all.conditions() {
                    [Condition::Eq(Value::String(state))] => shape = Shape::State(state),
                    _ => return None,
                },
                (Condition::Any(any), Some(last)) if STATES.contains(&last) => match any.conditions() {
                    [Condition::Eq(Value::String(state))] => shape = Shape::Some(state),
                    _ => return None,
                },
                (Condition::Distinct(number), Some("NodeID")) => shape = Shape::Nodes(number),
                (Condition::Share(_), Some("NodeID")) => {}
                _ => return None,
            }
        }
        (count.is_some() || !matches!(shape, Shape::Number)).then_some(Self { noun, count, shape })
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

fn plural(noun: &str) -> String {
    if noun.ends_with('s') { format!("{noun}es") } else { format!("{noun}s") }
}

/// Describes the expected value, or returns `None` if the check isn't a recognised list check.
pub fn wanted(check: &Check) -> Option<String> {
    let expectation = ListExpectation::from_check(check)?;
    let number = expectation.count.map(Predicate::words);
    if let (Shape::Some(state), None) = (&expectation.shape, &number) {
        return Some(format!("at least 1 {state} {}", expectation.noun));
    }
    let state = if let Shape::State(state) = expectation.shape { format!("{state} ") } else { String::new() };
    let phrase = format!(
        "{state}{}",
        if number.as_deref() == Some("1") { expectation.noun.to_owned() } else { plural(expectation.noun) }
    );
    let phrase = match number.as_deref() {
        None if state.is_empty() => phrase,
        None => format!("only {phrase}"),
        Some("0") => format!("no {phrase}"),
        Some(number) => format!("{number} {phrase}"),
    };
    Some(match expectation.shape {
        Shape::Nodes(number) => format!("{phrase} on {} different nodes", number.words()),
        Shape::Some(state) => format!("{phrase}, at least 1 of them {state}"),
        _ => phrase,
    })
}

/// Describes the observed value, or returns `None` if the check isn't a recognised list check.
pub fn actual(check: &Check, value: Option<&Value>) -> Option<String> {
    let expectation = ListExpectation::from_check(check)?;
    let all = value?.as_array()?;
    if all.is_empty() {
        return Some("none".to_owned());
    }
    let phrase = format!(
        "{} {}",
        all.len(),
        if all.len() == 1 { expectation.noun.to_owned() } else { plural(expectation.noun) }
    );
    let each = counts(all);
    Some(match expectation.shape {
        Shape::Number => phrase,
        Shape::Nodes(_) => format!("{phrase} on {} node{}", each.len(), if each.len() == 1 { "" } else { "s" }),
        Shape::State(_) | Shape::Some(_) => {
            let word = |value: &Value| value.as_str().map_or_else(|| show(value), str::to_owned);
            each.iter().map(|(value, count)| format!("{count} {}", word(value))).collect::<Vec<_>>().join(", ")
        }
    })
}

/// Names the field that a pointer selects, such as `replicas` for `/Spec/Mode/Replicated/Replicas`.
pub fn subject(select: &Pointer) -> String {
    let Some(last) = select.last() else { return select.words() };
    let mut words = String::new();
    for (at, c) in last.char_indices() {
        let begins = c.is_ascii_uppercase() && at > 0 && !last.as_bytes()[at - 1].is_ascii_uppercase();
        words.extend(begins.then_some(' ').into_iter().chain([c.to_ascii_lowercase()]));
    }
    words
}

/// Summarizes a response with an unexpected status: the first sentence of Docker's error, without the gRPC prefix. The
/// body is never shown in full.
pub fn summarize_error(wanted: u16, status: u16, body: &str) -> String {
    let message = serde_json::from_str::<Value>(body).ok().and_then(|v| Some(v.get("message")?.as_str()?.to_owned()));
    let Some(message) = message else {
        return match (wanted, status) {
            (404, ..400) => "it exists".to_owned(),
            (_, ..400) => "an answer".to_owned(),
            _ => format!("status {status}"),
        };
    };
    let message = message.rsplit_once(" desc = ").map_or(message.as_str(), |(_, message)| message);
    let first = message.split_once(". ").map_or(message, |(first, _)| first);
    first.lines().next().unwrap_or_default().trim_end_matches('.').to_owned()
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
        let tasks = |states: &[&str]| states.iter().map(|s| json!({"Status": {"State": s}})).collect::<Vec<_>>().into();
        let on = |nodes: &[&str]| nodes.iter().map(|node| json!({ "NodeID": node })).collect::<Vec<_>>().into();
        let state = "/*/Status/State";
        for (path, select, expect, value, wanted, actual) in [
            ("/tasks", state, "{ count = 8, all = 'running' }", tasks(&["running"; 5]), "8 running tasks", "5 running"),
            (
                "/tasks",
                state,
                "{ count = { ge = 2 }, all = 'running' }",
                tasks(&["running", "pending", "running"]),
                "at least 2 running tasks",
                "1 pending, 2 running",
            ),
            ("/nodes", state, "{ any = 'ready' }", tasks(&["down"]), "at least 1 ready node", "1 down"),
            (
                "/nodes",
                state,
                "{ count = 2, any = 'down' }",
                tasks(&["ready"; 2]),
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
                on(&["a", "b", "a", "b"]),
                "4 tasks on 4 different nodes",
                "4 tasks on 2 nodes",
            ),
        ] {
            assert_eq!(describe(path, select, expect, value), (wanted.to_owned(), actual.to_owned()));
        }
    }

    #[test]
    fn an_error_is_summarized_without_the_response_body() {
        let no_leader =
            r#"{"message": "rpc error: code = Unknown desc = The swarm does not have a leader. It's possible"}"#;
        assert_eq!(summarize_error(200, 500, no_leader), "The swarm does not have a leader");
        assert_eq!(summarize_error(200, 404, r#"{"message": "No such container: shop"}"#), "No such container: shop");
        assert_eq!(summarize_error(404, 200, r#"[{"ID": "x"}]"#), "it exists");
        assert_eq!(summarize_error(503, 200, r#"[{"ID": "x"}]"#), "an answer");
        assert_eq!(summarize_error(200, 502, "<html>"), "status 502");
    }
}
