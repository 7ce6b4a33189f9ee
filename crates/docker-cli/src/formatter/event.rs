//! Formats events for `docker events`.

use crate::spec::json::{at, int, text};
use docker_api::time::{UnixTime, format_fixed};
use serde_json::Value;
use std::collections::BTreeMap;

/// Formats an event as one line: `2024-05-01T10:00:00.123456789Z service create ID (name=web)`.
pub fn line(event: &Value) -> String {
    let nanos = int(event, "timeNano");
    let time = match nanos {
        0 => UnixTime::new(int(event, "time"), 0),
        nanos => UnixTime::from_nanos(nanos.into()),
    };
    let mut out =
        format!("{} {} {} {}", format_fixed(time), text(event, "Type"), text(event, "Action"), text(event, "Actor.ID"));

    let attributes: BTreeMap<&String, &Value> =
        at(event, "Actor.Attributes").and_then(Value::as_object).map_or(BTreeMap::new(), |map| map.iter().collect());
    if !attributes.is_empty() {
        let pairs: Vec<String> =
            attributes.iter().map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or(""))).collect();
        out.push_str(&format!(" ({})", pairs.join(", ")));
    }
    out
}

/// Makes an event's fields available under the Go names that Docker's templates use, such as `.Time` for the JSON key
/// `time`.
///
/// Only names that appear in `format` are added, so that `{{json .}}` prints the event unchanged.
pub fn with_go_names(mut event: Value, format: &str) -> Value {
    for (field, key) in [("Time", "time"), ("TimeNano", "timeNano"), ("Scope", "scope")] {
        if let Some(fields) = event.as_object_mut().filter(|_| format.contains(&format!(".{field}"))) {
            fields.insert(field.to_owned(), fields.get(key).cloned().unwrap_or_default());
        }
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_sorted() {
        let event = serde_json::json!({
            "Type": "container", "Action": "start", "Actor": {"ID": "abc", "Attributes": {"name": "web", "image": "i"}},
            "time": 1, "timeNano": 1_500_000_000i64,
        });
        assert_eq!(line(&event), "1970-01-01T00:00:01.500000000Z container start abc (image=i, name=web)");
        assert_eq!(with_go_names(event.clone(), "{{.TimeNano}}")["TimeNano"], 1_500_000_000i64);
        assert_eq!(with_go_names(event.clone(), "{{json .}}"), event);
    }
}
