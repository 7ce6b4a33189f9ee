//! The observable result of a command line: its requests, output, errors and exit code.

use crate::normal::normalise;
use serde_json::{Value, json};

/// The observable result of a command line.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// Exit code.
    pub code: i64,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
    /// The normalized requests, in the order they were sent.
    pub requests: Vec<Value>,
}

impl Outcome {
    /// Creates an outcome, normalizing the raw requests.
    pub fn new(code: i64, out: String, err: String, requests: &[Value]) -> Self {
        let requests = requests.iter().map(normalise).collect();
        Self { code, out, err, requests }
    }

    /// Converts the outcome to an entry of `official.jsonl`.
    pub fn to_json(&self) -> Value {
        json!({ "code": self.code, "out": self.out, "err": self.err, "requests": self.requests })
    }

    /// Reads the outcome from an entry of `official.jsonl`.
    pub fn from_json(value: &Value) -> Self {
        let text = |key: &str| value[key].as_str().unwrap_or("").to_owned();
        Self {
            code: value["code"].as_i64().unwrap_or(-1),
            out: text("out"),
            err: text("err"),
            requests: value["requests"].as_array().cloned().unwrap_or_default(),
        }
    }

    /// Returns a report of the differences, or an empty string if the outcomes are equal.
    pub fn difference(line: &str, official: &Self, ours: &Self) -> String {
        if official == ours {
            return String::new();
        }

        let mut report = format!("== docker {line}\n");
        let mut show = |what: &str, official: String, ours: String| {
            if official != ours {
                report.push_str(&format!("{what}:\n  docker: {official}\n  ours:   {ours}\n"));
            }
        };
        show("exit code", official.code.to_string(), ours.code.to_string());
        show("output", format!("{:?}", official.out), format!("{:?}", ours.out));
        show("errors", format!("{:?}", official.err), format!("{:?}", ours.err));
        for at in 0..official.requests.len().max(ours.requests.len()) {
            let text = |side: &Self| side.requests.get(at).map_or("-".to_owned(), Value::to_string);
            show("request", text(official), text(ours));
        }
        report
    }
}
