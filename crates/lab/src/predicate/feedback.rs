//! Formats a check's expected and observed values for the learner. It uses the check's `wanted`, `unit` and `values`
//! keys, the labels of object properties, and the lab author's advice for common mistakes.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Condition, Predicate, counts};
use crate::humanize::amount;
use crate::object_kind::Property;

/// The author's settings for a check's messages.
#[derive(Debug, Clone, Default)]
pub(crate) struct Feedback {
    /// The author's description of the expected value, which replaces the generated description.
    pub(crate) wanted: Option<String>,
    /// The unit of a number, or the noun for a list's elements.
    pub(crate) unit: Option<String>,
    /// Text to show in place of particular values, keyed by value. The key `""` also applies to a missing value, and
    /// the key `"*"` applies to all values that aren't listed.
    pub(crate) values: BTreeMap<String, String>,
    /// Advice for common mistakes.
    pub(crate) advice: Vec<Advice>,
}

/// A sentence for a learner who has made a particular mistake.
#[derive(Debug, Clone)]
pub(crate) struct Advice {
    /// The advice applies if the observed value contains this text.
    pub(crate) when: String,
    pub(crate) say: String,
}

/// What a learner is shown of a wrong answer to a riddle, if the author has no advice for it.
pub(crate) const CONCEALED: &str = "no answer yet, or a wrong one";

/// Units of time, largest first, in nanoseconds.
const TIME: [(&str, f64); 5] =
    [("day", 86_400e9), ("hour", 3_600e9), ("minute", 60e9), ("second", 1e9), ("millisecond", 1e6)];
/// Units of size, largest first, in bytes.
const SIZE: [(&str, f64); 3] = [("GiB", 1_073_741_824.0), ("MiB", 1_048_576.0), ("KiB", 1024.0)];
/// The `unit` values that are units of measurement. Any other `unit` is a noun for the things being counted.
const MEASURES: [&str; 4] = ["nanoseconds", "bytes", "nanocpus", "mode"];

/// Expresses a number in the largest of `units` that divides it.
fn in_largest_unit(number: f64, units: &[(&'static str, f64)]) -> Option<(f64, &'static str)> {
    let (name, size) = units.iter().find(|(_, size)| number >= *size && number % size == 0.0)?;
    Some((number / size, name))
}

fn bare(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl Feedback {
    /// Returns whether the author set `unit` or `values`.
    pub(crate) fn formats_values(&self) -> bool {
        self.unit.is_some() || !self.values.is_empty()
    }

    /// Returns the unit if it's a countable noun rather than a measure.
    fn noun(&self) -> Option<&str> {
        self.unit.as_deref().filter(|unit| !MEASURES.contains(unit))
    }

    /// Returns the settings for a list's elements. A noun such as "task" describes the list's length, not each element.
    fn for_elements(&self) -> Self {
        let unit = if self.noun().is_some() { None } else { self.unit.clone() };
        Self { unit, ..self.clone() }
    }

    fn number(&self, number: f64) -> String {
        match self.unit.as_deref() {
            None => number.to_string(),
            Some("nanoseconds") => {
                let (number, unit) = in_largest_unit(number, &TIME).unwrap_or((number / 1e9, "second"));
                amount(number, unit)
            }
            Some("bytes") => match in_largest_unit(number, &SIZE) {
                Some((number, unit)) => format!("{number} {unit}"),
                None => amount(number, "byte"),
            },
            Some("nanocpus") => amount(number / 1e9, "CPU"),
            Some("mode") => format!("{:04o}", number as u64),
            Some(noun) => amount(number, noun),
        }
    }

    /// Formats an observed or expected value.
    pub(crate) fn value(&self, value: Option<&Value>) -> String {
        let nothing = |default: &str| self.values.get("").map_or_else(|| default.to_owned(), Clone::clone);
        match value {
            None | Some(Value::Null) => nothing("none"),
            Some(Value::String(text)) if text.is_empty() => nothing("none"),
            Some(Value::Array(list)) if list.is_empty() => nothing("none"),
            Some(Value::Array(list)) => self.list(list),
            Some(Value::Object(_)) => self.values.get("*").map_or_else(|| "it exists".to_owned(), Clone::clone),
            Some(value) => self.scalar(value),
        }
    }

    fn scalar(&self, value: &Value) -> String {
        if let Some(words) = self.values.get(&bare(value)) {
            return words.clone();
        }

        let number = value.as_f64().or_else(|| bare(value).parse().ok().filter(|_| self.unit.is_some()));
        let shown = match (value, number) {
            (_, Some(number)) => self.number(number),
            (Value::Bool(flag), _) => if *flag { "yes" } else { "no" }.to_owned(),
            _ => bare(value),
        };
        self.values.get("*").map_or_else(|| shown.clone(), |words| words.replace("{}", &shown))
    }

    fn list(&self, list: &[Value]) -> String {
        let inner = self.for_elements();
        let each = counts(list).into_iter().map(|(value, count)| match count {
            1 => inner.value(Some(value)),
            _ => format!("{count} × {}", inner.value(Some(value))),
        });
        let each = each.collect::<Vec<_>>().join(", ");

        match self.noun() {
            Some(noun) if list.iter().any(Value::is_object) => amount(list.len(), noun),
            Some(noun) => format!("{}: {each}", amount(list.len(), noun)),
            None => each,
        }
    }

    /// Describes what a predicate expects.
    pub(crate) fn expectation(&self, predicate: &Predicate) -> String {
        predicate.conditions().iter().map(|condition| self.condition(condition)).collect::<Vec<_>>().join(", and ")
    }

    fn condition(&self, condition: &Condition) -> String {
        // The unit applies either to a list's elements or to its length. Other numbers have none.
        let plain = Self::default();
        let element = self.for_elements();
        let count = Self { unit: self.noun().map(str::to_owned), ..Self::default() };

        match condition {
            Condition::Eq(value) => self.value(Some(value)),
            Condition::Ne(value) => format!("anything but {}", self.value(Some(value))),
            Condition::Gt(number) => format!("more than {}", self.number(*number)),
            Condition::Ge(number) => format!("at least {}", self.number(*number)),
            Condition::Lt(number) => format!("less than {}", self.number(*number)),
            Condition::Le(number) => format!("at most {}", self.number(*number)),
            Condition::Contains(value) => format!("includes {}", element.value(Some(value))),
            Condition::Lacks(value) => format!("doesn't include {}", element.value(Some(value))),
            Condition::Matches(pattern) => format!("text that matches /{pattern}/"),
            Condition::OneOf(values) => values.iter().map(|v| self.value(Some(v))).collect::<Vec<_>>().join(" or "),
            Condition::Exists(true) => "any".to_owned(),
            Condition::Exists(false) => self.value(None),
            Condition::Count(inner) if self.noun().is_some() => count.expectation(inner),
            Condition::Count(inner) if matches!(inner.conditions(), [Condition::Eq(zero)] if *zero == 0) => {
                self.value(None)
            }
            Condition::Count(inner) => format!("{} in all", plain.expectation(inner)),
            Condition::Distinct(inner) => format!("{} different ones", plain.expectation(inner)),
            Condition::Share(_) => "evenly spread".to_owned(),
            Condition::All(inner) => format!("only {}", element.expectation(inner)),
            Condition::Any(inner) => format!("includes {}", element.expectation(inner)),
            Condition::None(inner) => format!("doesn't include {}", element.expectation(inner)),
            Condition::Property(property, inner) => format!("{}: {}", property.label, plain.expectation(inner)),
        }
    }

    /// Like [`advice`](Self::advice), but the value may already have been replaced with its advice or [`CONCEALED`].
    pub(crate) fn riddle_advice(&self, seen: &str) -> Option<&str> {
        let kept = self.advice.iter().map(|advice| advice.say.as_str()).find(|say| *say == seen);
        kept.or_else(|| self.advice(seen).filter(|_| seen != CONCEALED))
    }

    /// Returns the advice that applies to this observed value.
    pub(crate) fn advice(&self, seen: &str) -> Option<&str> {
        self.advice.iter().find(|advice| seen.contains(&advice.when)).map(|advice| advice.say.as_str())
    }
}

/// Returns the properties to report: those with wrong values or, if all are right, every property that was checked.
fn relevant<'p>(predicate: &'p Predicate, object: Option<&Value>) -> Vec<(&'static Property, &'p Predicate)> {
    let all: Vec<_> = predicate.properties().collect();
    let is_wrong = |(property, inner): &(&Property, &Predicate)| !inner.test(object.and_then(|o| o.get(property.key)));
    if object.is_some() && all.iter().any(is_wrong) { all.into_iter().filter(is_wrong).collect() } else { all }
}

/// Describes the expected properties of an object. `object` is `None` if it doesn't exist.
pub(crate) fn expected_properties(predicate: &Predicate, object: Option<&Value>) -> String {
    let plain = Feedback::default();
    let each = relevant(predicate, object).into_iter();
    each.map(|(property, inner)| format!("{}: {}", property.label, plain.expectation(inner)))
        .collect::<Vec<_>>()
        .join("; ")
}

/// Describes the object's actual values for the same properties as [`expected_properties`].
pub(crate) fn seen_properties(predicate: &Predicate, object: &Value) -> String {
    let each = relevant(predicate, Some(object)).into_iter();
    let value = |property: &Property| predicate.feedback.value(object.get(property.key));
    each.map(|(property, _)| format!("{}: {}", property.label, value(property))).collect::<Vec<_>>().join("; ")
}
