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
                let value = prune_field(key, &map[key]);
                if is_significant(key, &value) {
                    out.insert(key.clone(), value);
                }
            }
            Value::Object(out)
        }
        Value::Array(items) => Value::Array(items.iter().map(prune).collect()),
        other => other.clone(),
    }
}

fn prune_field(key: &str, value: &Value) -> Value {
    if MAPS.contains(&key)
        && let Value::Object(entries) = value
    {
        let entries: BTreeMap<&String, Value> = entries.iter().map(|(k, v)| (k, prune(v))).collect();
        return Value::Object(entries.into_iter().map(|(k, v)| (k.clone(), v)).collect());
    }

    let mut value = prune(value);
    if SETS.contains(&key)
        && let Value::Array(items) = &mut value
    {
        items.sort_by_key(Value::to_string);
    }
    value
}

fn is_significant(key: &str, value: &Value) -> bool {
    match key {
        // The Docker CLI sends -1 for a `MemorySwappiness` that isn't set.
        "MemorySwappiness" if *value == -1 => false,
        // `ConsoleSize` is dropped because it depends on the terminal that runs the tests.
        "ConsoleSize" => false,
        _ if POINTERS.contains(&key) => !value.is_null(),
        _ => !is_zero(value),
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
