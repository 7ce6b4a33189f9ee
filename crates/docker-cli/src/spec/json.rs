//! Helpers for JSON objects that follow Go's convention of omitting empty fields.

pub use go_template::is_empty;
use serde_json::{Map, Value, json};

/// Sets a field, or removes it if the value is empty.
pub fn set(object: &mut Value, key: &str, value: Value) {
    let map = object_mut(object);
    if is_empty(&value) {
        map.shift_remove(key);
    } else {
        map.insert(key.to_owned(), value);
    }
}

/// Copies each of the given values into `object`, except for nulls, which stand for flags that weren't given. Returns
/// `true` if any field was set.
pub fn set_given<const N: usize>(object: &mut Value, fields: [(&str, Value); N]) -> bool {
    let mut any_given = false;
    for (key, value) in fields {
        if !value.is_null() {
            object_mut(object).insert(key.to_owned(), value);
            any_given = true;
        }
    }
    any_given
}

/// Returns `value` as a JSON object. If `value` has any other type, it is first replaced with an empty object.
pub fn object_mut(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("the value was replaced with an object above"),
    }
}

/// Returns the JSON object in the field `key`. If the field is missing or has another type, it is first set to an empty
/// object.
pub fn child<'a>(object: &'a mut Value, key: &str) -> &'a mut Value {
    let slot = object_mut(object).entry(key.to_owned()).or_insert_with(|| json!({}));
    if !slot.is_object() {
        *slot = json!({});
    }
    slot
}

/// Returns the strings in an array field, or an empty list if it is missing.
pub fn strings(object: &Value, key: &str) -> Vec<String> {
    array(object, key).iter().filter_map(|v| v.as_str().map(str::to_owned)).collect()
}

/// Returns the elements of an array field, or an empty slice if it is missing.
pub fn array<'a>(object: &'a Value, key: &str) -> &'a [Value] {
    object.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the string at a dotted path, or an empty string if it is missing.
pub fn text<'a>(value: &'a Value, path: &str) -> &'a str {
    at(value, path).and_then(Value::as_str).unwrap_or("")
}

/// Returns the integer at a dotted path, or 0 if it is missing.
pub fn int(value: &Value, path: &str) -> i64 {
    let found = at(value, path);
    found
        .and_then(|v| v.as_i64().or_else(|| v.as_u64().map(|n| n as i64)).or_else(|| v.as_f64().map(|f| f as i64)))
        .unwrap_or(0)
}

/// Returns the boolean at a dotted path, or `false` if it is missing.
pub fn truth(value: &Value, path: &str) -> bool {
    at(value, path).and_then(Value::as_bool).unwrap_or(false)
}

/// Returns the value at a dotted path such as `A.B.C`. Null counts as missing.
pub fn at<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(value, |value, key| value.get(key)).filter(|value| !value.is_null())
}

/// Encodes bytes as standard base64, which is how Go represents them in JSON.
pub fn base64(bytes: &[u8]) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

/// Decodes standard base64.
pub fn from_base64(text: &str) -> Option<Vec<u8>> {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.decode(text).ok()
}
