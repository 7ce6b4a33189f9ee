//! Reads the Engine API's responses without failing on missing fields.

use serde_json::Value;

/// Returns the elements of a JSON array, or none if the value isn't an array.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> + Clone {
    value.as_array().into_iter().flatten()
}

/// Returns the string at a JSON pointer, or an empty string if there is none.
pub fn text<'v>(value: &'v Value, pointer: &str) -> &'v str {
    // `Value::pointer` allocates for each segment, to replace escapes that none of our pointers has.
    let child = |parent: &'v Value, key: &str| parent.get(key).or_else(|| parent.get(key.parse::<usize>().ok()?));
    pointer.split('/').skip(1).try_fold(value, child).and_then(Value::as_str).unwrap_or_default()
}
