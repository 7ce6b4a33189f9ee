//! Merges Compose files. Values in a later file override those in an earlier file. Lists in a service definition are
//! concatenated, but if two entries have the same identifying field, the later entry replaces the earlier entry.

use super::File;
use serde_json::{Map, Value};

/// Pairs of a list in a service definition and the field that identifies the list's entries. During a merge, an entry
/// replaces an earlier entry that has the same value in that field.
const KEYED: [(&str, &str); 4] =
    [("ports", "published"), ("volumes", "target"), ("secrets", "source"), ("configs", "source")];
/// The lists that are replaced rather than concatenated.
const REPLACED: [&str; 2] = ["command", "entrypoint"];

impl File {
    /// Merges `over` into this file.
    pub(super) fn merge(&mut self, over: File) {
        for (name, service) in over.services {
            match self.services.get_mut(&name) {
                Some(Value::Object(base)) => add(base, service),
                _ => drop(self.services.insert(name, service)),
            }
        }
        self.services.sort_keys();
        for (base, over) in [
            (&mut self.networks, over.networks),
            (&mut self.volumes, over.volumes),
            (&mut self.secrets, over.secrets),
            (&mut self.configs, over.configs),
        ] {
            for (name, value) in over {
                replace(base.entry(name).or_insert(Value::Null), value);
            }
        }
        for note in over.notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
    }
}

fn add(base: &mut Map<String, Value>, over: Value) {
    let Value::Object(over) = over else { return };
    for (name, value) in over {
        let key = KEYED.iter().find(|(list, _)| *list == name).map(|(_, key)| *key);
        match (base.get_mut(&name), value) {
            (Some(Value::Object(base)), value @ Value::Object(_)) => {
                // If the later file selects a different log driver, the earlier file's logging options no longer apply.
                if name == "logging" && base.get("driver") != value.get("driver") && value.get("driver").is_some() {
                    base.clear();
                }
                add(base, value);
            }
            (Some(Value::Array(base)), Value::Array(more)) if !REPLACED.contains(&name.as_str()) => {
                if let Some(key) = key {
                    base.retain(|entry| !more.iter().any(|other| other[key] == entry[key]));
                }
                base.extend(more);
                if let Some(key) = key {
                    base.sort_by(|a, b| order(&a[key]).cmp(&order(&b[key])));
                }
            }
            (_, Value::Null) => {}
            (_, value) => drop(base.insert(name, value)),
        }
    }
}

fn order(key: &Value) -> (u64, &str) {
    (key.as_u64().unwrap_or(0), key.as_str().unwrap_or(""))
}

fn replace(base: &mut Value, over: Value) {
    match (base, over) {
        (Value::Object(base), Value::Object(over)) => {
            for (name, value) in over {
                replace(base.entry(name).or_insert(Value::Null), value);
            }
        }
        (_, Value::Null) => {}
        (base, over) => *base = over,
    }
}
