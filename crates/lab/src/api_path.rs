//! JSON pointers with `*` wildcards, and percent-encoding for API queries that are written as plain JSON.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

/// A path into a JSON value, such as `/Spec/Name` or `/*/Status/State`. The empty pointer selects the whole value.
///
/// `*` matches every element of a list or every value of an object. The result is then a list with one entry per match,
/// which is `null` if the rest of the path doesn't exist. `~1` and `~0` escape `/` and `~`, as in RFC 6901.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Pointer {
    segments: Vec<Segment>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Segment {
    Key(String),
    Every,
}

impl Segment {
    fn parse(part: &str) -> Self {
        match part {
            "*" => Self::Every,
            key => Self::Key(key.replace("~1", "/").replace("~0", "~")),
        }
    }
}

/// Why text isn't a pointer. The message describes the expected syntax.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PointerError {
    #[error("a JSON pointer that starts with `/`, such as `/Spec/Name` or `/*/Status/State`")]
    Relative,
    #[error("a JSON pointer with at most three `*` wildcards")]
    TooManyWildcards,
}

impl Pointer {
    /// Returns whether this points into an object's `Spec`.
    pub(crate) fn is_in_spec(&self) -> bool {
        matches!(self.segments.first(), Some(Segment::Key(key)) if key == "Spec")
    }

    pub(crate) fn from_text(text: &str) -> Result<Self, PointerError> {
        if text.is_empty() {
            return Ok(Self::default());
        }

        let rest = text.strip_prefix('/').ok_or(PointerError::Relative)?;
        let segments: Vec<Segment> = rest.split('/').map(Segment::parse).collect();
        if segments.iter().filter(|segment| **segment == Segment::Every).count() > 3 {
            return Err(PointerError::TooManyWildcards);
        }
        Ok(Self { segments })
    }

    /// Returns the selected value, or `None` if the path doesn't exist.
    pub fn select(&self, value: &Value) -> Option<Value> {
        select(&self.segments, value)
    }

    /// Returns whether the pointer selects the whole value.
    pub fn is_whole(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the last segment if it's a key rather than `*`.
    pub(crate) fn last(&self) -> Option<&str> {
        match self.segments.last() {
            Some(Segment::Key(key)) => Some(key),
            _ => None,
        }
    }

    /// Formats the pointer for messages, such as `Spec.Name`. A leading `*` is omitted.
    pub fn words(&self) -> String {
        let keys: Vec<&str> =
            self.segments.iter().map(|s| if let Segment::Key(k) = s { k.as_str() } else { "*" }).collect();
        keys.join(".").trim_start_matches("*.").to_owned()
    }
}

fn select(segments: &[Segment], value: &Value) -> Option<Value> {
    let Some((first, rest)) = segments.split_first() else {
        return Some(value.clone());
    };
    match (first, value) {
        (Segment::Key(key), Value::Object(map)) => select(rest, map.get(key)?),
        (Segment::Key(key), Value::Array(list)) => select(rest, list.get(key.parse::<usize>().ok()?)?),
        (Segment::Every, Value::Array(list)) => Some(each(rest, list.iter())),
        (Segment::Every, Value::Object(map)) => Some(each(rest, map.values())),
        _ => None,
    }
}

fn each<'a>(rest: &[Segment], values: impl Iterator<Item = &'a Value>) -> Value {
    Value::Array(values.map(|v| select(rest, v).unwrap_or(Value::Null)).collect())
}

/// Percent-encodes the characters that are invalid in a request target, so that authors can write
/// `filters={"name":["web"]}` unescaped.
pub fn encode_query(path: &str) -> String {
    const UNRESERVED: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    const INVALID: &AsciiSet =
        &UNRESERVED.remove(b'/').remove(b'?').remove(b'&').remove(b'=').remove(b'%').remove(b'+');
    utf8_percent_encode(path, INVALID).to_string()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use serde_json::json;

    #[test]
    fn a_star_lists_every_element_and_null_for_what_is_missing() {
        let nodes = json!([{"Status": {"State": "ready"}}, {"Spec": {}}]);
        let states = Pointer::parse("/*/Status/State").unwrap().select(&nodes);
        assert_eq!(states, Some(json!(["ready", null])));
        assert_eq!(Pointer::parse("/0/Status/State").unwrap().select(&nodes), Some(json!("ready")));
        assert_eq!(Pointer::parse("/7").unwrap().select(&nodes), None);
        assert_eq!(Pointer::parse("").unwrap().select(&nodes), Some(nodes.clone()));
        assert!(Pointer::parse("Spec/Name").is_err());
    }

    #[test]
    fn a_plain_filter_is_encoded_and_an_encoded_one_left_alone() {
        assert_eq!(encode_query("/tasks?filters={\"a\":[\"b\"]}"), "/tasks?filters=%7B%22a%22%3A%5B%22b%22%5D%7D");
        assert_eq!(encode_query("/a?b=%7B"), "/a?b=%7B");
    }
}
