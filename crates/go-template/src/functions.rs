//! Template functions: Go's built-ins and those that Docker adds (`json`, `split`, `join`, `title`, `lower`, `upper`,
//! `pad`, `truncate`).

use super::Language;
use super::error::FunctionError;
use super::print::{Maybe, go_json, go_type, listed, print, sprintf};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::cmp::Ordering;

/// Go's built-in functions.
const GO: &[&str] = &[
    "and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "len", "index", "slice", "print", "printf", "println",
    "html", "js", "urlquery",
];
/// The functions that Docker adds for `--format`.
const DOCKER: &[&str] = &["json", "split", "join", "title", "lower", "upper", "pad", "truncate"];

/// The maximum padding that `pad` adds on each side.
const MAX_PAD: i64 = 10_000;

pub fn exists(name: &str, language: &Language<'_>) -> bool {
    GO.contains(&name) || language.docker && DOCKER.contains(&name) || language.arity(name).is_some()
}

/// Returns whether Go treats a value as true. Zero, empty and missing values are false.
pub fn is_true(value: &Maybe) -> bool {
    value.as_ref().is_some_and(|value| !crate::is_empty(value))
}

/// Calls a built-in function. In a table `header`, functions that transform strings return them unchanged.
pub fn call(name: &str, values: &[Maybe], header: bool) -> Result<Value, FunctionError> {
    let args = Args(values);
    if header && matches!(name, "json" | "title" | "lower" | "upper" | "truncate") {
        return Ok(args.value(0));
    }
    check_count(name, values.len())?;

    Ok(match name {
        "not" => (!is_true(&values[0])).into(),
        "eq" => equals_any(&args)?.into(),
        "ne" => (!equal(&args.value(0), &args.value(1))?).into(),
        "lt" => compare(&args.value(0), &args.value(1))?.is_lt().into(),
        "le" => compare(&args.value(0), &args.value(1))?.is_le().into(),
        "gt" => compare(&args.value(0), &args.value(1))?.is_gt().into(),
        "ge" => compare(&args.value(0), &args.value(1))?.is_ge().into(),

        "len" => length(listed(args.value(0)))?.into(),
        "index" => index(listed(args.value(0)), &values[1..])?,
        "slice" => slice(listed(args.value(0)), &values[1..])?,

        "print" => print_all(values, false).into(),
        "println" => print_all(values, true).into(),
        "printf" => sprintf(&args.text(0)?, &values[1..]).into(),
        "html" => escape_html(&print_all(values, false)).into(),
        "js" => print_all(values, false).replace('\\', "\\\\").replace('\'', "\\'").replace('"', "\\\"").into(),
        "urlquery" => escape_query(&print_all(values, false)).into(),

        "json" => go_json(&args.value(0)).into(),
        "split" => split(&args.text(0)?, &args.text(1)?),
        "join" => join(&args, header)?,
        "title" => title(&args.text(0)?).into(),
        "lower" => args.text(0)?.to_lowercase().into(),
        "upper" => args.text(0)?.to_uppercase().into(),
        "pad" => pad(&args.text(0)?, args.int(1)?, args.int(2)?).into(),
        "truncate" => truncate(&args.text(0)?, args.int(1)?).into(),
        _ => return Err(FunctionError::Undefined { name: name.to_owned() }),
    })
}

fn check_count(name: &str, got: usize) -> Result<(), FunctionError> {
    enum Count {
        Exactly(usize),
        AtLeast(usize),
    }

    let count = match name {
        "not" | "len" | "json" | "title" | "lower" | "upper" => Count::Exactly(1),
        "ne" | "lt" | "le" | "gt" | "ge" | "split" | "join" | "truncate" => Count::Exactly(2),
        "pad" => Count::Exactly(3),
        "index" | "slice" | "printf" => Count::AtLeast(1),
        "eq" => Count::AtLeast(2),
        _ => Count::AtLeast(0),
    };

    match count {
        Count::Exactly(want) if got != want => Err(FunctionError::ArgumentCount { name: name.to_owned(), want, got }),
        Count::AtLeast(want) if got < want => Err(FunctionError::TooFewArguments { name: name.to_owned(), want, got }),
        _ => Ok(()),
    }
}

/// The arguments of a call. One without a value reads as null.
struct Args<'a>(&'a [Maybe]);

impl Args<'_> {
    fn value(&self, at: usize) -> Value {
        self.0.get(at).cloned().flatten().unwrap_or(Value::Null)
    }

    fn text(&self, at: usize) -> Result<String, FunctionError> {
        match self.value(at) {
            Value::String(text) => Ok(text),
            other => Err(FunctionError::ArgumentType { want: "string", got: go_type(&other) }),
        }
    }

    fn int(&self, at: usize) -> Result<i64, FunctionError> {
        let value = self.value(at);
        value.as_i64().ok_or_else(|| FunctionError::ArgumentType { want: "int", got: go_type(&value) })
    }
}

/// Compares the first argument with each of the others, all of which must be comparable with it.
fn equals_any(args: &Args<'_>) -> Result<bool, FunctionError> {
    let first = args.value(0);
    let mut any = false;
    for at in 1..args.0.len() {
        any |= equal(&first, &args.value(at))?;
    }
    Ok(any)
}

fn length(value: Value) -> Result<usize, FunctionError> {
    match value {
        Value::String(text) => Ok(text.len()),
        Value::Array(items) => Ok(items.len()),
        Value::Object(map) => Ok(map.len()),
        Value::Null => Err(FunctionError::LengthOfNil),
        other => Err(FunctionError::NoLength { type_name: go_type(&other) }),
    }
}

fn split(text: &str, separator: &str) -> Value {
    if separator.is_empty() { text.chars().map(String::from).collect() } else { text.split(separator).collect() }
}

fn join(args: &Args<'_>, header: bool) -> Result<Value, FunctionError> {
    match args.value(0) {
        Value::Array(items) => Ok(items.iter().map(print).collect::<Vec<_>>().join(&args.text(1)?).into()),
        Value::Null => Ok("".into()),
        other if header => Ok(other),
        other => Err(FunctionError::ArgumentType { want: "[]string", got: go_type(&other) }),
    }
}

fn title(text: &str) -> String {
    let mut out = String::new();
    let mut starts_word = true;
    for c in text.chars() {
        if starts_word {
            out.extend(c.to_uppercase());
        } else {
            out.push(c);
        }
        starts_word = !c.is_alphanumeric() && c != '_' && c != '\'';
    }
    out
}

fn pad(text: &str, before: i64, after: i64) -> String {
    if text.is_empty() {
        return String::new();
    }
    let spaces = |n: i64| " ".repeat(n.clamp(0, MAX_PAD) as usize);
    format!("{}{text}{}", spaces(before), spaces(after))
}

fn truncate(text: &str, length: i64) -> String {
    text.chars().take(length.max(0) as usize).collect()
}

/// Looks up each key in turn. A key that a map lacks gives an empty string.
fn index(mut value: Value, keys: &[Maybe]) -> Result<Value, FunctionError> {
    for key in keys {
        let key = key.clone().unwrap_or(Value::Null);
        value = match (value, &key) {
            (Value::Object(mut map), Value::String(key)) => match map.shift_remove(key) {
                Some(value) => value,
                None => return Ok(Value::from("")),
            },
            (Value::Array(mut items), Value::Number(n)) => match n.as_u64() {
                Some(at) if (at as usize) < items.len() => items.swap_remove(at as usize),
                _ => return Err(FunctionError::OutOfRange { index: n.to_string() }),
            },
            (Value::String(text), Value::Number(n)) => {
                match n.as_u64().and_then(|at| text.as_bytes().get(at as usize)) {
                    Some(byte) => Value::from(*byte),
                    None => return Err(FunctionError::OutOfRange { index: n.to_string() }),
                }
            }

            (Value::Null, _) => return Err(FunctionError::IndexOfNil),
            (Value::Array(_), key) => return Err(FunctionError::ListKey { type_name: go_type(key) }),
            (Value::Object(_), key) => return Err(FunctionError::MapKey { type_name: go_type(key) }),
            (other, _) => return Err(FunctionError::NotIndexable { type_name: go_type(&other) }),
        };
    }
    Ok(value)
}

fn slice(value: Value, bounds: &[Maybe]) -> Result<Value, FunctionError> {
    let length = match &value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.len(),
        other => return Err(FunctionError::NotSliceable { type_name: go_type(other) }),
    };

    let from = slice_bound(bounds.first(), length)?.unwrap_or(0);
    let to = slice_bound(bounds.get(1), length)?.unwrap_or(length);
    if from > to {
        return Err(FunctionError::ReversedSlice { from, to });
    }

    Ok(match value {
        Value::Array(items) => Value::from(items[from..to].to_vec()),
        Value::String(text) => Value::from(String::from_utf8_lossy(&text.as_bytes()[from..to]).into_owned()),
        other => other,
    })
}

fn slice_bound(bound: Option<&Maybe>, length: usize) -> Result<Option<usize>, FunctionError> {
    let Some(bound) = bound else { return Ok(None) };
    let bound = bound.as_ref().unwrap_or(&Value::Null);
    match bound.as_u64() {
        Some(n) if n as usize <= length => Ok(Some(n as usize)),
        _ => Err(FunctionError::OutOfRange { index: print(bound) }),
    }
}

fn equal(a: &Value, b: &Value) -> Result<bool, FunctionError> {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => Ok(a.as_f64() == b.as_f64()),
        (Value::Array(_) | Value::Object(_), _) | (_, Value::Array(_) | Value::Object(_)) => {
            Err(FunctionError::NotComparable)
        }
        (Value::Null, _) | (_, Value::Null) => Ok(a == b),
        _ if std::mem::discriminant(a) == std::mem::discriminant(b) => Ok(a == b),
        _ => Err(FunctionError::Incompatible),
    }
}

fn compare(a: &Value, b: &Value) -> Result<Ordering, FunctionError> {
    match (a, b) {
        (Value::Number(x), Value::Number(y)) => {
            let x = x.as_f64().unwrap_or(0.0);
            let y = y.as_f64().unwrap_or(0.0);
            Ok(x.partial_cmp(&y).unwrap_or(Ordering::Equal))
        }
        (Value::String(x), Value::String(y)) => Ok(x.cmp(y)),
        _ if std::mem::discriminant(a) == std::mem::discriminant(b) => Err(FunctionError::NotOrdered),
        _ => Err(FunctionError::Incompatible),
    }
}

/// Implements Go's `Sprint` and `Sprintln`. `Sprint` adds a space between two operands only if neither is a string,
/// while `Sprintln` always adds one.
fn print_all(args: &[Maybe], line: bool) -> String {
    let mut out = String::new();
    let is_text = |value: &Maybe| matches!(value, Some(Value::String(_)));
    for (at, value) in args.iter().enumerate() {
        if at > 0 && (line || (!is_text(value) && !is_text(&args[at - 1]))) {
            out.push(' ');
        }
        out.push_str(&value.as_ref().map_or_else(|| "<nil>".to_owned(), print));
    }
    if line {
        out.push('\n');
    }
    out
}

/// Go's `url.QueryEscape`.
fn escape_query(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');
    utf8_percent_encode(text, RESERVED).to_string().replace(' ', "+")
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&#34;").replace('\'', "&#39;")
}
