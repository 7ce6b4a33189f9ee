//! Reads and writes JSON by the rules of Go's `encoding/json`. All Engine API clients expect the engine to follow these
//! rules.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value};

/// An invalid field in a request. It results in status 400.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidField {
    /// The value has the wrong type. The error message matches the one from Go's JSON decoder.
    #[error("json: cannot unmarshal {found} into Go struct field {path} of type {expected}")]
    Type {
        /// The type found, such as `string`, `number` or `object`.
        found: String,
        /// The field's path, such as `ServiceSpec.TaskTemplate.ContainerSpec.Image`.
        path: String,
        /// The expected Go type.
        expected: &'static str,
    },
    /// The value isn't allowed for this field.
    #[error("{0}")]
    Value(String),
    /// This engine doesn't support the field.
    #[error("{path} is not supported by this engine{remedy}")]
    Unsupported {
        /// The field's path.
        path: String,
        /// A suggested alternative, or an empty string.
        remedy: &'static str,
    },
}

/// A JSON object and its path in the document.
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    map: &'a Map<String, Value>,
    path: String,
}

impl<'a> Fields<'a> {
    /// Wraps the top-level object of a JSON document. `name` is the first component of the field paths in error
    /// messages.
    pub fn new(value: &'a Value, name: &str) -> Result<Self, InvalidField> {
        match value {
            Value::Object(map) => Ok(Self { map, path: name.to_owned() }),
            other => Err(InvalidField::Type { found: kind(other), path: name.to_owned(), expected: "object" }),
        }
    }

    /// Returns the full path of a field.
    pub fn path(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }

    /// Looks up a field case-insensitively, preferring an exact match. `null` counts as absent.
    pub fn get(&self, key: &str) -> Option<&'a Value> {
        self.map
            .get(key)
            .or_else(|| self.map.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value))
            .filter(|value| !value.is_null())
    }

    /// Returns whether a field has a value other than `null`, `false`, 0 or empty.
    pub fn is_set(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| !is_empty(value))
    }

    /// Rejects an unsupported field if it is set.
    pub fn refuse(&self, key: &str, remedy: &'static str) -> Result<(), InvalidField> {
        if self.is_set(key) {
            return Err(InvalidField::Unsupported { path: self.path(key), remedy });
        }
        Ok(())
    }

    /// Returns an error for the first of `keys` that is set. Use this for fields that the engine doesn't support.
    pub fn refuse_all(&self, keys: &[&str]) -> Result<(), InvalidField> {
        keys.iter().try_for_each(|key| self.refuse(key, ""))
    }

    fn type_error<T>(&self, key: &str, value: &Value, expected: &'static str) -> Result<T, InvalidField> {
        Err(InvalidField::Type { found: kind(value), path: self.path(key), expected })
    }

    /// Reads an optional string.
    pub fn opt_string(&self, key: &str) -> Result<Option<String>, InvalidField> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(other) => self.type_error(key, other, "string"),
        }
    }

    /// Reads an optional string. An empty one counts as absent.
    pub(crate) fn non_empty(&self, key: &str) -> Result<Option<String>, InvalidField> {
        Ok(self.opt_string(key)?.filter(|text| !text.is_empty()))
    }

    /// Reads a string, which defaults to empty.
    pub fn string(&self, key: &str) -> Result<String, InvalidField> {
        Ok(self.opt_string(key)?.unwrap_or_default())
    }

    /// Reads an optional boolean.
    pub fn opt_bool(&self, key: &str) -> Result<Option<bool>, InvalidField> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Bool(set)) => Ok(Some(*set)),
            Some(other) => self.type_error(key, other, "bool"),
        }
    }

    /// Reads a boolean, which defaults to `false`.
    pub fn boolean(&self, key: &str) -> Result<bool, InvalidField> {
        Ok(self.opt_bool(key)?.unwrap_or_default())
    }

    /// Reads an optional integer, which must fit in `T`.
    pub fn opt_int<T: GoInt>(&self, key: &str) -> Result<Option<T>, InvalidField> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let number = value.as_i64().map(i128::from).or_else(|| value.as_u64().map(i128::from));
        match number {
            Some(number) => match T::try_from(number) {
                Ok(number) => Ok(Some(number)),
                Err(_) => {
                    Err(InvalidField::Type { found: format!("number {number}"), path: self.path(key), expected: T::GO })
                }
            },
            None if value.is_number() => {
                Err(InvalidField::Type { found: format!("number {value}"), path: self.path(key), expected: T::GO })
            }
            None => self.type_error(key, value, T::GO),
        }
    }

    /// Reads an integer, which defaults to 0.
    pub fn int<T: GoInt + Default>(&self, key: &str) -> Result<T, InvalidField> {
        Ok(self.opt_int(key)?.unwrap_or_default())
    }

    /// Reads a floating-point number, which defaults to 0.
    pub fn float(&self, key: &str) -> Result<f64, InvalidField> {
        match self.get(key) {
            None => Ok(0.0),
            Some(value) => value.as_f64().map_or_else(|| self.type_error(key, value, "float32"), Ok),
        }
    }

    /// Reads an optional duration in nanoseconds. Negative values are rejected.
    pub fn opt_duration(&self, key: &str) -> Result<Option<Duration>, InvalidField> {
        let Some(nanos) = self.opt_int::<i64>(key)? else { return Ok(None) };
        match u64::try_from(nanos) {
            Ok(nanos) => Ok(Some(Duration::from_nanos(nanos))),
            Err(_) => Err(InvalidField::Value(format!("{} cannot be negative: {nanos}", self.path(key)))),
        }
    }

    /// Reads a duration in nanoseconds, which defaults to zero.
    pub fn duration(&self, key: &str) -> Result<Duration, InvalidField> {
        Ok(self.opt_duration(key)?.unwrap_or_default())
    }

    /// Reads an optional list of strings. As in Go, a `null` element becomes an empty string.
    pub fn opt_strings(&self, key: &str) -> Result<Option<Vec<String>>, InvalidField> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Array(values)) => values
                .iter()
                .map(|value| match value {
                    Value::String(text) => Ok(text.clone()),
                    Value::Null => Ok(String::new()),
                    other => self.type_error(key, other, "string"),
                })
                .collect::<Result<_, _>>()
                .map(Some),
            Some(other) => self.type_error(key, other, "[]string"),
        }
    }

    /// Reads a list of strings, which defaults to empty.
    pub fn strings(&self, key: &str) -> Result<Vec<String>, InvalidField> {
        Ok(self.opt_strings(key)?.unwrap_or_default())
    }

    /// Reads a command, given as a list of strings or as a single string.
    pub fn command(&self, key: &str) -> Result<Option<Vec<String>>, InvalidField> {
        match self.get(key) {
            Some(Value::String(text)) => Ok(Some(vec![text.clone()])),
            _ => self.opt_strings(key),
        }
    }

    /// Reads a map of strings, which defaults to empty.
    pub fn map(&self, key: &str) -> Result<BTreeMap<String, String>, InvalidField> {
        match self.get(key) {
            None => Ok(BTreeMap::new()),
            Some(Value::Object(map)) => map
                .iter()
                .map(|(name, value)| match value {
                    Value::String(text) => Ok((name.clone(), text.clone())),
                    Value::Null => Ok((name.clone(), String::new())),
                    other => self.type_error(key, other, "string"),
                })
                .collect(),
            Some(other) => self.type_error(key, other, "map[string]string"),
        }
    }

    /// Reads the members of a set, which Go encodes as `{"80/tcp": {}}`.
    pub fn set(&self, key: &str) -> Result<Vec<String>, InvalidField> {
        match self.get(key) {
            None => Ok(Vec::new()),
            Some(Value::Object(map)) => Ok(map.keys().cloned().collect()),
            Some(other) => self.type_error(key, other, "map[string]struct {}"),
        }
    }

    /// Reads an optional nested object.
    pub fn object(&self, key: &str) -> Result<Option<Fields<'a>>, InvalidField> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Object(map)) => Ok(Some(Fields { map, path: self.path(key) })),
            Some(other) => self.type_error(key, other, "object"),
        }
    }

    /// Reads a list of objects, which defaults to empty.
    pub fn objects(&self, key: &str) -> Result<Vec<Fields<'a>>, InvalidField> {
        match self.get(key) {
            None => Ok(Vec::new()),
            Some(Value::Array(values)) => values
                .iter()
                .map(|value| match value {
                    Value::Object(map) => Ok(Fields { map, path: self.path(key) }),
                    other => self.type_error(key, other, "object"),
                })
                .collect(),
            Some(other) => self.type_error(key, other, "[]object"),
        }
    }

    /// Converts an optional nested object with `read`.
    pub(crate) fn nested<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Self) -> Result<T, InvalidField>,
    ) -> Result<Option<T>, InvalidField> {
        self.object(key)?.as_ref().map(read).transpose()
    }

    /// Converts each object in a list with `read`.
    pub(crate) fn list<T>(
        &self,
        key: &str,
        read: impl Fn(&Self) -> Result<T, InvalidField>,
    ) -> Result<Vec<T>, InvalidField> {
        self.objects(key)?.iter().map(read).collect()
    }

    /// Reads a map of objects, in document order.
    pub fn named_objects(&self, key: &str) -> Result<Vec<(String, Fields<'a>)>, InvalidField> {
        let Some(object) = self.object(key)? else { return Ok(Vec::new()) };
        let mut all = Vec::new();
        for (name, value) in object.map {
            match value {
                Value::Object(map) => all.push((name.clone(), Fields { map, path: object.path(name) })),
                Value::Null => {}
                other => return object.type_error(name, other, "object"),
            }
        }
        Ok(all)
    }
}

/// An integer type that has an equivalent in Go.
pub trait GoInt: TryFrom<i128> {
    /// The name of the Go type.
    const GO: &'static str;
}
macro_rules! go_ints { ($($rust:ty = $go:literal),*) => { $(impl GoInt for $rust { const GO: &'static str = $go; })* } }
go_ints!(i64 = "int64", u64 = "uint64", u32 = "uint32", i32 = "int32", u16 = "uint16");

/// Returns the name that Go's decoder uses for a value's type.
fn kind(value: &Value) -> String {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
    .into()
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(values) => values.is_empty(),
        Value::Object(map) => map.values().all(is_empty),
    }
}

/// Builds a JSON object whose fields are in insertion order.
#[derive(Debug, Clone, Default)]
pub struct Writer(Map<String, Value>);

impl Writer {
    /// Adds a field unconditionally.
    pub fn put(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.0.insert(key.to_owned(), value.into());
        self
    }

    /// Adds a field unless it is `None`.
    pub fn some<T: Into<Value>>(self, key: &str, value: Option<T>) -> Self {
        match value {
            Some(value) => self.put(key, value),
            None => self,
        }
    }

    /// Adds a string unless it is empty.
    pub fn text(self, key: &str, value: &str) -> Self {
        if value.is_empty() { self } else { self.put(key, value) }
    }

    /// Adds a number unless it is zero.
    pub fn number(self, key: &str, value: impl Into<i128>) -> Self {
        match i64::try_from(value.into()) {
            Ok(0) => self,
            Ok(number) => self.put(key, number),
            Err(_) => self.put(key, i64::MAX),
        }
    }

    /// Adds a boolean unless it is `false`.
    pub fn flag(self, key: &str, value: bool) -> Self {
        if value { self.put(key, true) } else { self }
    }

    /// Adds a list unless it is empty.
    pub fn list<T: Into<Value>>(self, key: &str, values: impl IntoIterator<Item = T>) -> Self {
        let values: Vec<Value> = values.into_iter().map(Into::into).collect();
        if values.is_empty() { self } else { self.put(key, values) }
    }

    /// Adds a map of strings unless it is empty.
    pub fn map(self, key: &str, values: &BTreeMap<String, String>) -> Self {
        if values.is_empty() { self } else { self.put(key, serde_json::json!(values)) }
    }

    /// Adds a duration in nanoseconds unless it is zero.
    pub fn duration(self, key: &str, value: Duration) -> Self {
        self.number(key, i128::from(nanos(value)))
    }

    /// Returns the finished object.
    pub fn build(self) -> Value {
        Value::Object(self.0)
    }
}

/// Converts a duration to Go's representation, in nanoseconds.
pub fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_are_case_insensitive_and_null_is_absent() {
        let value = json!({"healthCheck": {"Test": ["NONE"]}, "Name": null, "name": "x"});
        let fields = Fields::new(&value, "Spec").unwrap();
        assert_eq!(fields.object("Healthcheck").unwrap().unwrap().strings("Test").unwrap(), ["NONE"]);
        assert_eq!(fields.string("Name").unwrap(), "");
    }

    #[test]
    fn a_wrong_type_is_named_with_its_path() {
        let value = json!({"TaskTemplate": {"ContainerSpec": {"Image": 5}}, "N": -1, "F": 1.5});
        let fields = Fields::new(&value, "ServiceSpec").unwrap();
        let inner = fields.object("TaskTemplate").unwrap().unwrap().object("ContainerSpec").unwrap().unwrap();
        assert_eq!(
            inner.string("Image").unwrap_err().to_string(),
            "json: cannot unmarshal number into Go struct field ServiceSpec.TaskTemplate.ContainerSpec.Image of type string"
        );
        assert_eq!(
            fields.int::<u64>("N").unwrap_err().to_string(),
            "json: cannot unmarshal number -1 into Go struct field ServiceSpec.N of type uint64"
        );
        assert!(fields.int::<i64>("F").is_err());
    }

    #[test]
    fn empty_objects_and_zeros_count_as_unset() {
        let value = json!({"A": {"B": null, "C": 0}, "D": [1]});
        let fields = Fields::new(&value, "X").unwrap();
        assert!(fields.refuse("A", "").is_ok());
        assert_eq!(fields.refuse("D", "").unwrap_err().to_string(), "X.D is not supported by this engine");
    }
}
