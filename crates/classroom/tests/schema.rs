//! Tests that the published JSON schemas match the parser's input and the reports' output.
#![allow(clippy::unwrap_used)]

use crate::class;

use std::collections::BTreeSet;

use classroom::assignment::{self, keys};
use classroom::limits;
use classroom::report::{self, ClassGrades};
use serde_json::Value;

fn same(schema: &Value, keys: &[&str]) {
    let published: BTreeSet<&str> = schema["properties"].as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(published, keys.iter().copied().collect());
    assert_eq!(schema["additionalProperties"], false);
}

#[test]
fn the_schema_of_assignments_has_the_keys_and_limits_of_the_parser() {
    let schema: Value = serde_json::from_str(assignment::SCHEMA).unwrap();
    let top = &schema["properties"];
    same(&schema, keys::TOP);
    same(&top["late"], keys::LATE);
    same(&schema["$defs"]["exercise"], keys::EXERCISE);
    same(&schema["$defs"]["number"], keys::NUMBER);
    assert_eq!(
        top["format_version"]["enum"],
        serde_json::json!([assignment::FORMAT_VERSION, assignment::Book::HANDOUT_VERSION])
    );
    assert_eq!(top["exercise"]["maxItems"], limits::EXERCISES);
    assert_eq!(top["attempts"]["maximum"], limits::ATTEMPTS);
    assert_eq!(schema["$defs"]["exercise"]["properties"]["points"]["maximum"], lab::limits::POINTS);
    let weights = &schema["$defs"]["exercise"]["properties"]["weights"];
    assert_eq!(weights["items"]["maximum"], limits::WEIGHT);
}

/// Validates a value against a small subset of JSON Schema. Unlike a real validator, it rejects keys that the schema
/// omits.
fn check(schema: &Value, root: &Value, value: &Value, path: &str, errors: &mut Vec<String>) {
    if let Some(name) = schema["$ref"].as_str() {
        return check(&root["$defs"][name.rsplit('/').next().unwrap()], root, value, path, errors);
    }
    if let Some(any) = schema["anyOf"].as_array() {
        if !any.iter().any(|alternative| is_valid(alternative, root, value)) {
            errors.push(format!("{path}: fits nothing"));
        }
        return;
    }

    let is_in_enum = schema["enum"].as_array().is_none_or(|all| all.contains(value));
    let equals_const = schema.get("const").is_none_or(|only| only == value);
    let is_allowed = has_allowed_type(schema, value) && is_in_enum && equals_const;
    if !is_allowed {
        errors.push(format!("{path}: {value}"));
    }

    // Check what it contains.
    for (n, item) in value.as_array().into_iter().flatten().enumerate() {
        check(&schema["items"], root, item, &format!("{path}/{n}"), errors);
    }
    if let Some(object) = value.as_object() {
        let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        errors.extend(required.filter(|key| !object.contains_key(*key)).map(|key| format!("{path}: no {key}")));
        for (key, item) in object {
            match schema["properties"].get(key) {
                Some(schema) => check(schema, root, item, &format!("{path}/{key}"), errors),
                None => errors.push(format!("{path}: {key} is not published")),
            }
        }
    }
}

/// Returns whether `value` has one of the schema's types, or the schema names none.
fn has_allowed_type(schema: &Value, value: &Value) -> bool {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let kinds: Vec<&str> = match &schema["type"] {
        Value::Array(all) => all.iter().filter_map(Value::as_str).collect(),
        one => one.as_str().into_iter().collect(),
    };
    kinds.is_empty() || kinds.contains(&kind) || (kind == "integer" && kinds.contains(&"number"))
}

fn is_valid(schema: &Value, root: &Value, value: &Value) -> bool {
    let mut errors = Vec::new();
    check(schema, root, value, "", &mut errors);
    errors.is_empty()
}

#[test]
fn the_schema_of_grades_fits_what_is_written() {
    let schema: Value = serde_json::from_str(report::SCHEMA).unwrap();
    let class: ClassGrades = class::made_up::graded_class();
    let json: Value = serde_json::from_str(&class.json()).unwrap();
    let mut errors = Vec::new();
    check(&schema, &schema, &json, "", &mut errors);
    assert_eq!(errors, [""; 0]);
    assert!(!class.alike.is_empty() && !class.stuck.is_empty());
}
