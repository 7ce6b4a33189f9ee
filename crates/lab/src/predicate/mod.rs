//! Predicates on observed values, such as `expect = 3` or `expect = { count = 5, all = "ready" }`.

pub(crate) mod feedback;

use std::collections::BTreeMap;

use feedback::Feedback;
use regex::{Regex, RegexBuilder};
use serde_json::{Map, Number, Value};
use toml::Spanned;
use toml::de::DeValue;

use crate::diagnostic::Diagnostic;
use crate::object_kind::{ObjectKind, Property};
use crate::table::{Sink, Table, cut, describe, list};
use crate::{limits, table};

/// If a list has duplicates and at least this many elements, messages show how often each value occurs instead of the
/// whole list. Counts are easier to read than, say, sixty separate HTTP responses.
const COUNTED_FROM: usize = 6;

/// The condition names that a predicate accepts.
pub const PREDICATE_KEYS: &[&str] = &[
    "eq", "ne", "gt", "ge", "lt", "le", "contains", "lacks", "matches", "one_of", "exists", "count", "distinct",
    "share", "all", "any", "none",
];

/// A set of conditions that must all be true.
#[derive(Debug, Clone)]
pub struct Predicate {
    conditions: Vec<Condition>,
    /// The author's settings for how the check's result is described to the learner.
    pub(crate) feedback: Feedback,
    /// The check's `prohibition` key. It's stored here because the fields of [`crate::Check`] are public and released.
    pub(crate) is_prohibition: bool,
    /// The check's `discreet` key, likewise.
    pub(crate) is_discreet: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum Condition {
    Eq(Value),
    Ne(Value),
    Gt(f64),
    Ge(f64),
    Lt(f64),
    Le(f64),
    Contains(Value),
    Lacks(Value),
    Matches(Regex),
    OneOf(Vec<Value>),
    Exists(bool),
    Count(Predicate),
    Distinct(Predicate),
    Share(Predicate),
    All(Predicate),
    Any(Predicate),
    None(Predicate),
    /// A condition on one property of an object.
    Property(&'static Property, Predicate),
}

impl Table<'_, '_> {
    pub(crate) fn predicate(&self, key: &str, sink: &mut Sink<'_>) -> Option<Predicate> {
        Predicate::read(self.raw(key)?, &format!("`{key}` in {}", self.name), 0, sink)
    }
}

impl Predicate {
    /// Creates a predicate that tests for equality with `value`.
    pub fn equals(value: Value) -> Self {
        Self::from_conditions(vec![Condition::Eq(value)])
    }

    fn from_conditions(conditions: Vec<Condition>) -> Self {
        Self { conditions, feedback: Feedback::default(), is_prohibition: false, is_discreet: false }
    }

    /// Creates a predicate that accepts any value. A check without `expect` uses it to hold the settings for its
    /// messages.
    pub(crate) fn anything() -> Self {
        Self::from_conditions(Vec::new())
    }

    /// Reads the `expect` of an object check, which has a predicate for each property.
    pub(crate) fn read_properties(table: &Table<'_, '_>, kind: ObjectKind, sink: &mut Sink<'_>) -> Self {
        let known = kind.properties();
        table.only(&known.iter().map(|property| property.key).collect::<Vec<_>>(), sink);

        let mut conditions = Vec::new();
        for property in known {
            let Some(mut predicate) = table.predicate(property.key, sink) else { continue };
            predicate.sort_lists();
            conditions.push(Condition::Property(property, predicate));
        }
        Self::from_conditions(conditions)
    }

    /// Sorts the expected lists. The observed lists are sorted too, so authors can write a list's elements in any
    /// order.
    fn sort_lists(&mut self) {
        let values = self.conditions.iter_mut().flat_map(|condition| match condition {
            Condition::Eq(value) | Condition::Ne(value) => core::slice::from_mut(value),
            Condition::OneOf(values) => values.as_mut_slice(),
            _ => &mut [],
        });
        for list in values.filter_map(Value::as_array_mut) {
            list.sort_by_key(|value| (value.as_u64(), value.as_str().map(str::to_owned)));
        }
    }

    /// Iterates over the property conditions.
    pub(crate) fn properties(&self) -> impl Iterator<Item = (&'static Property, &Predicate)> {
        self.conditions.iter().filter_map(|condition| match condition {
            Condition::Property(property, inner) => Some((*property, inner)),
            _ => None,
        })
    }

    /// Returns whether `value` satisfies the predicate. `None` represents a missing value.
    ///
    /// An empty or missing list satisfies neither `all` nor `any`. "Every task is running" must be false when there are
    /// no tasks, or the check would pass before the learner has done anything.
    pub fn test(&self, value: Option<&Value>) -> bool {
        self.conditions.iter().all(|c| c.test(value))
    }

    pub(crate) fn conditions(&self) -> &[Condition] {
        &self.conditions
    }

    /// Describes the predicate in a phrase that can follow "expected".
    pub fn words(&self) -> String {
        self.conditions.iter().map(Condition::words).collect::<Vec<_>>().join(" and ")
    }

    /// Reads a plain value, which tests for equality, or a table of conditions. `what` names it in diagnostics.
    pub(crate) fn read(value: &Spanned<DeValue<'_>>, what: &str, depth: usize, sink: &mut Sink<'_>) -> Option<Self> {
        let line = sink.lines.at(value.span().start);
        let Some(map) = value.get_ref().as_table() else {
            return json(value, what, sink).map(Self::equals);
        };

        if depth >= limits::PREDICATE_DEPTH {
            sink.report(
                line,
                format!("{what} is nested too deeply"),
                format!("at most {} levels", limits::PREDICATE_DEPTH),
            );
            return None;
        }
        if map.is_empty() {
            sink.report(
                line,
                format!("{what} is empty"),
                format!("a value to compare with, or at least one of these conditions: {}", list(PREDICATE_KEYS)),
            );
            return None;
        }

        let mut conditions = Vec::new();
        for (key, entry) in map.iter() {
            let name: &str = key.get_ref();
            if !PREDICATE_KEYS.contains(&name) {
                let line = sink.lines.at(key.span().start);
                let found = format!("unknown condition `{}` in {what}", cut(name));
                let expected = format!("one of {}", list(PREDICATE_KEYS));
                let diagnostic = Diagnostic::new(sink.file, line, found, expected);
                sink.found.push(diagnostic.did_you_mean(name, PREDICATE_KEYS.iter().copied()));
                continue;
            }
            conditions.extend(Condition::read(name, entry, what, depth, sink));
        }
        (!conditions.is_empty()).then(|| Self::from_conditions(conditions))
    }
}

impl Condition {
    /// Reads the condition `name`, which must be one of [`PREDICATE_KEYS`].
    fn read(name: &str, entry: &Spanned<DeValue<'_>>, what: &str, depth: usize, sink: &mut Sink<'_>) -> Option<Self> {
        let nested = |sink: &mut Sink<'_>| Predicate::read(entry, &format!("`{name}` of {what}"), depth + 1, sink);
        let line = sink.lines.at(entry.span().start);
        let found = format!("`{name}` of {what} is {}", describe(entry.get_ref()));

        Some(match name {
            "eq" => Self::Eq(json(entry, what, sink)?),
            "ne" => Self::Ne(json(entry, what, sink)?),
            "contains" => Self::Contains(json(entry, what, sink)?),
            "lacks" => Self::Lacks(json(entry, what, sink)?),
            "gt" | "ge" | "lt" | "le" => {
                let Some(number) = json(entry, what, sink)?.as_f64() else {
                    sink.report(line, found, "a number");
                    return None;
                };
                match name {
                    "gt" => Self::Gt(number),
                    "ge" => Self::Ge(number),
                    "lt" => Self::Lt(number),
                    _ => Self::Le(number),
                }
            }
            "matches" => {
                let Some(text) = entry.get_ref().as_str() else {
                    sink.report(line, found, "a regular expression in quotes");
                    return None;
                };
                match RegexBuilder::new(text).size_limit(limits::PATTERN_BYTES).multi_line(true).build() {
                    Ok(pattern) => Self::Matches(pattern),
                    Err(error) => {
                        let message = error.to_string();
                        let last = message.lines().last().unwrap_or_default().trim();
                        sink.report(line, found, format!("a valid regular expression ({last})"));
                        return None;
                    }
                }
            }
            "one_of" => match json(entry, what, sink)? {
                Value::Array(values) if !values.is_empty() => Self::OneOf(values),
                _ => {
                    sink.report(line, found, "a list of values");
                    return None;
                }
            },
            "exists" => {
                let Some(flag) = entry.get_ref().as_bool() else {
                    sink.report(line, found, "`true` or `false`");
                    return None;
                };
                Self::Exists(flag)
            }
            "count" => Self::Count(nested(sink)?),
            "distinct" => Self::Distinct(nested(sink)?),
            "share" => Self::Share(nested(sink)?),
            "all" => Self::All(nested(sink)?),
            "any" => Self::Any(nested(sink)?),
            _ => Self::None(nested(sink)?),
        })
    }

    fn test(&self, value: Option<&Value>) -> bool {
        let number = |test: &dyn Fn(f64) -> bool| value.and_then(Value::as_f64).is_some_and(test);

        match self {
            Self::Eq(want) => value.is_some_and(|v| same(v, want)),
            Self::Ne(want) => value.is_some_and(|v| !same(v, want)),
            Self::Gt(want) => number(&|n| n > *want),
            Self::Ge(want) => number(&|n| n >= *want),
            Self::Lt(want) => number(&|n| n < *want),
            Self::Le(want) => number(&|n| n <= *want),
            Self::Contains(want) => value.is_some_and(|v| contains(v, want)),
            Self::Lacks(want) => value.is_some_and(|v| !contains(v, want)),
            Self::Matches(pattern) => value.and_then(Value::as_str).is_some_and(|t| pattern.is_match(t)),
            Self::OneOf(values) => value.is_some_and(|v| values.iter().any(|want| same(v, want))),
            Self::Exists(want) => value.is_some_and(|v| !v.is_null()) == *want,
            Self::Count(inner) => inner.test(Some(&Value::from(size(value)))),
            Self::Distinct(inner) => inner.test(Some(&Value::from(shares(value).len()))),
            Self::Share(inner) => {
                let shares = shares(value);
                !shares.is_empty() && shares.into_iter().all(|share| inner.test(Some(&Value::from(share))))
            }
            Self::All(inner) => {
                let all = elements(value);
                !all.is_empty() && all.into_iter().all(|v| inner.test(Some(v)))
            }
            Self::Any(inner) => elements(value).into_iter().any(|v| inner.test(Some(v))),
            Self::None(inner) => !elements(value).into_iter().any(|v| inner.test(Some(v))),
            Self::Property(property, inner) => inner.test(value.and_then(|object| object.get(property.key))),
        }
    }

    fn words(&self) -> String {
        match self {
            Self::Eq(want) => show(want),
            Self::Ne(want) => format!("not {}", show(want)),
            Self::Gt(n) => format!("more than {n}"),
            Self::Ge(n) => format!("at least {n}"),
            Self::Lt(n) => format!("less than {n}"),
            Self::Le(n) => format!("at most {n}"),
            Self::Contains(want) => format!("something that contains {}", show(want)),
            Self::Lacks(want) => format!("nothing that contains {}", show(want)),
            Self::Matches(pattern) => format!("something that matches /{pattern}/"),
            Self::OneOf(values) => format!("one of {}", values.iter().map(show).collect::<Vec<_>>().join(", ")),
            Self::Exists(true) => "something there".to_owned(),
            Self::Exists(false) => "nothing there".to_owned(),
            Self::Count(inner) => format!("{} of them", inner.words()),
            Self::Distinct(inner) => format!("{} different ones", inner.words()),
            Self::Share(inner) => format!("each distinct value's share {}", inner.words()),
            Self::All(inner) => format!("each {}", inner.words()),
            Self::Any(inner) => format!("at least one {}", inner.words()),
            Self::None(inner) => format!("none {}", inner.words()),
            Self::Property(property, inner) => format!("{}: {}", property.label, inner.words()),
        }
    }
}

/// An integer equals its digits, because a numeric placeholder becomes a number even where the observed value is text.
fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b)),
        _ => a == b || as_text(a).is_some_and(|a| Some(a) == as_text(b)),
    }
}

fn as_text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned).or_else(|| value.as_i64().map(|number| number.to_string()))
}

fn contains(value: &Value, want: &Value) -> bool {
    match value {
        Value::String(text) => as_text(want).is_some_and(|want| text.contains(&want)),
        Value::Array(list) => list.iter().any(|v| same(v, want)),
        Value::Object(map) => as_text(want).is_some_and(|want| map.contains_key(&want)),
        _ => false,
    }
}

fn elements(value: Option<&Value>) -> Vec<&Value> {
    match value {
        Some(Value::Array(list)) => list.iter().collect(),
        Some(Value::Object(map)) => map.values().collect(),
        _ => Vec::new(),
    }
}

/// Returns each distinct element with its number of occurrences, sorted by JSON text.
pub(crate) fn counts<'v>(all: impl IntoIterator<Item = &'v Value>) -> Vec<(&'v Value, usize)> {
    let mut seen: BTreeMap<String, (&Value, usize)> = BTreeMap::new();
    for element in all {
        seen.entry(element.to_string()).or_insert((element, 0)).1 += 1;
    }
    seen.into_values().collect()
}

/// Returns the fraction of all elements that each distinct value accounts for, from 0 to 1.
fn shares(value: Option<&Value>) -> Vec<f64> {
    let all = elements(value);
    let total = all.len() as f64;
    counts(all).into_iter().map(|(_, count)| count as f64 / total).collect()
}

fn size(value: Option<&Value>) -> usize {
    match value {
        Some(Value::String(text)) => text.lines().count(),
        other => elements(other).len(),
    }
}

/// Formats a value for messages.
pub(crate) fn show(value: &Value) -> String {
    match value {
        Value::String(text) => format!("\"{text}\""),
        Value::Null => "nothing".to_owned(),
        Value::Array(list) if list.is_empty() => "none".to_owned(),
        Value::Array(list) if list.iter().all(|v| !v.is_array() && !v.is_object()) => {
            let counts = counts(list);
            if list.len() > COUNTED_FROM && counts.len() < list.len() {
                let count = |(value, count): (&Value, usize)| format!("{} ({count} of {})", show(value), list.len());
                return counts.into_iter().map(count).collect::<Vec<_>>().join(", ");
            }
            list.iter().map(show).collect::<Vec<_>>().join(", ")
        }
        Value::Array(list) => format!("a list of {}", list.len()),
        Value::Object(_) => "it exists".to_owned(),
        other => other.to_string(),
    }
}

/// Converts a TOML value to JSON, and reports what JSON can't hold.
fn json(value: &Spanned<DeValue<'_>>, what: &str, sink: &mut Sink<'_>) -> Option<Value> {
    let line = sink.lines.at(value.span().start);
    Some(match value.get_ref() {
        DeValue::String(text) => Value::String(text.to_string()),
        DeValue::Boolean(flag) => Value::Bool(*flag),
        DeValue::Integer(_) => match table::integer(value.get_ref()) {
            Some(number) => Value::from(number),
            None => {
                sink.report(line, format!("{what} contains {}", describe(value.get_ref())), "a 64-bit integer");
                return None;
            }
        },
        DeValue::Float(number) => match number.as_str().replace('_', "").parse().ok().and_then(Number::from_f64) {
            Some(number) => Value::Number(number),
            None => {
                sink.report(line, format!("{what} contains {}", describe(value.get_ref())), "a finite number");
                return None;
            }
        },
        DeValue::Datetime(_) => {
            sink.report(
                line,
                format!("{what} contains a date"),
                "a string, a number, `true`, `false` or a list of those",
            );
            return None;
        }
        DeValue::Array(list) => Value::Array(list.iter().map(|v| json(v, what, sink)).collect::<Option<Vec<_>>>()?),
        DeValue::Table(map) => {
            let mut object = Map::new();
            for (key, entry) in map.iter() {
                object.insert(key.get_ref().to_string(), json(entry, what, sink)?);
            }
            Value::Object(object)
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::diagnostic::Lines;
    use serde_json::json;

    fn predicate(text: &str) -> Result<Predicate, Vec<Diagnostic>> {
        let value = DeValue::parse(text).unwrap();
        let mut found = Vec::new();
        let mut sink = Sink { file: "lab.toml", lines: Lines::new(text), found: &mut found };
        let read = Predicate::read(&value, "`expect`", 0, &mut sink);
        read.filter(|_| found.is_empty()).ok_or(found)
    }

    #[test]
    fn an_integer_matches_its_digits() {
        for (text, right, wrong) in [
            ("12340", json!("12340"), json!("012340")),
            ("'3'", json!(3), json!(4)),
            ("[1, 2]", json!(["1", "2"]), json!(["1"])),
            ("{ one_of = [1, 2] }", json!("2"), json!("3")),
            ("{ contains = 8100 }", json!("port 8100"), json!("port 8101")),
            ("{ lacks = 8100 }", json!("port 8101"), json!("port 8100")),
        ] {
            let predicate = predicate(text).unwrap();
            assert!(predicate.test(Some(&right)) && !predicate.test(Some(&wrong)), "{text}");
        }
    }

    #[test]
    fn every_condition_accepts_and_rejects_the_right_values() {
        let cases = [
            ("3", json!(3), json!(4)),
            ("\"a\"", json!("a"), json!(["a"])),
            ("{ne = 1}", json!(2), json!(1)),
            ("{gt = 1, le = 3}", json!(3), json!(4)),
            ("{ge = 1, lt = 3}", json!(1), json!(3)),
            ("{contains = 'web'}", json!("a web"), json!("a")),
            ("{contains = 'x'}", json!(["x"]), json!(["xy"])),
            ("{lacks = 'web'}", json!("a"), json!("a web")),
            ("{matches = '^v[0-9]+$'}", json!("no\nv12"), json!("v")),
            ("{one_of = [1, 'a']}", json!("a"), json!(2)),
            ("{exists = false}", json!(null), json!(0)),
            ("{count = 2}", json!([1, 2]), json!([1])),
            ("{count = {ge = 2}}", json!("a\nb"), json!("a")),
            ("{distinct = 2}", json!([1, 2, 1]), json!([1, 1])),
            ("{share = {ge = 0.25, le = 0.5}}", json!(["a", "b", "c", "a"]), json!(["a", "b", "a", "a"])),
            ("{share = {ge = 0.2}}", json!(["a"]), json!([])),
            ("{all = 'ready'}", json!(["ready"]), json!(["ready", "down"])),
            ("{any = {gt = 3}}", json!([1, 4]), json!([1])),
            ("{none = 'x'}", json!(["y"]), json!(["x"])),
        ];

        for (text, good, bad) in cases {
            let predicate = predicate(text).unwrap();
            assert!(predicate.test(Some(&good)), "{text} on {good}");
            assert!(!predicate.test(Some(&bad)), "{text} on {bad}");
            assert!(!predicate.words().is_empty());
        }
    }

    #[test]
    fn all_fails_on_an_empty_or_missing_list() {
        let all = predicate("{all = 'running'}").unwrap();
        assert!(!all.test(Some(&json!([]))));
        assert!(!all.test(None));
        assert!(predicate("{exists = false}").unwrap().test(None));
        assert!(predicate("{count = 0}").unwrap().test(None));
    }

    #[test]
    fn a_misspelt_condition_names_the_nearest() {
        let found = predicate("{contain = 'a'}").unwrap_err();
        assert_eq!(found[0].help.as_deref(), Some("did you mean `contains` or `count`?"));
        assert!(predicate("{matches = '('}").is_err());
        assert!(predicate("{all={all={all={all={eq=1}}}}}").is_err());
        assert!(predicate("{}").is_err());
    }
}
