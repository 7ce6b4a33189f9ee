//! Normalizes requests so that equivalent requests compare equal. Two differences are removed: the Docker CLI sends
//! most empty fields that this crate's CLI omits, and the Docker CLI sends some lists in random order because it builds
//! them from Go maps.

use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Fields for which a zero value differs from an absent value, because they are pointers in Go.
const POINTERS: &[&str] = &[
    "Init",
    "Replicas",
    "StopGracePeriod",
    "EnableIPv4",
    "EnableIPv6",
    "StopTimeout",
    "TotalCompletions",
    "MaxConcurrent",
    "MaxAttempts",
    "Window",
    "Delay",
    "Parallelism",
    "TaskHistoryRetentionLimit",
    "Global",
    "GlobalJob",
    "Replicated",
    "ReplicatedJob",
];

/// Maps in which every key is significant, even if its value is empty.
const MAPS: &[&str] = &[
    "Labels",
    "Options",
    "DriverOpts",
    "Sysctls",
    "Annotations",
    "Tmpfs",
    "AuxiliaryAddresses",
    "EndpointsConfig",
    "ExposedPorts",
    "PortBindings",
    "Volumes",
];

/// Lists whose order doesn't matter.
const SETS: &[&str] = &["Ports", "Config", "Binds"];

/// Returns the request with its insignificant fields removed.
pub fn normalise(request: &Value) -> Value {
    let mut out = request.clone();
    if let Some(body) = out.get_mut("body") {
        *body = prune(body);
    }
    out
}

fn prune(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let mut keys: Vec<&String> = map.keys().collect();
            keys.sort();
            let mut out = Map::new();
            for key in keys {
                let mut value = prune(&map[key]);
                if MAPS.contains(&key.as_str())
                    && let Value::Object(entries) = &map[key]
                {
                    let entries: BTreeMap<&String, Value> = entries.iter().map(|(k, v)| (k, prune(v))).collect();
                    value = Value::Object(entries.into_iter().map(|(k, v)| (k.clone(), v)).collect());
                }
                if SETS.contains(&key.as_str())
                    && let Value::Array(items) = &mut value
                {
                    items.sort_by_key(Value::to_string);
                }
                // The Docker CLI sends -1 for a `MemorySwappiness` that isn't set.
                let is_default = key == "MemorySwappiness" && value == -1;
                // `ConsoleSize` is dropped because it depends on the terminal that runs the tests.
                let counts = !is_zero(&value) || POINTERS.contains(&key.as_str()) && !value.is_null();
                if counts && key != "ConsoleSize" && !is_default {
                    out.insert(key.clone(), value);
                }
            }
            Value::Object(out)
        }
        Value::Array(items) => Value::Array(items.iter().map(prune).collect()),
        other => other.clone(),
    }
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(truth) => !truth,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}
