//! Merges Compose files as `docker stack` does, which differs from `docker compose`.
//!
//! Within a service, a later value replaces an earlier one unless it is empty, zero or `false`, and lists are
//! concatenated. A network, volume, secret or config is replaced as a whole.

use std::collections::BTreeMap;

use super::File;
use super::schema::{self, Fields, Shape, Shape::*};
use serde_json::{Map, Value};

/// The numbers that a later zero does replace.
const COUNTS: [&str; 4] = ["replicas", "parallelism", "retries", "max_attempts"];

impl File {
    /// Merges `over` into this file.
    pub(super) fn merge(&mut self, over: File) {
        for (name, service) in over.services {
            match self.services.get_mut(&name) {
                Some(base) => merge_fields(schema::SERVICE, base, service),
                None => drop(self.services.insert(name, service)),
            }
        }
        self.services.sort_keys();

        for (base, over) in [
            (&mut self.networks, over.networks),
            (&mut self.volumes, over.volumes),
            (&mut self.secrets, over.secrets),
            (&mut self.configs, over.configs),
        ] {
            base.extend(over);
            base.sort_keys();
        }

        for note in over.notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
    }
}

fn merge_fields(fields: Fields, base: &mut Value, mut over: Value) {
    let mut merged = Map::new();
    for (name, shape) in fields {
        let mut value = base.get_mut(name).map(Value::take).unwrap_or_default();
        let over = over.get_mut(name).map(Value::take).unwrap_or_default();
        match *name {
            _ if value.is_null() => value = over,
            "logging" => merge_logging(&mut value, over),
            _ if COUNTS.contains(name) && !over.is_null() => value = over,
            _ => merge(*shape, &mut value, over),
        }
        if !value.is_null() {
            merged.insert((*name).to_owned(), value);
        }
    }
    *base = merged.into();
}

/// Merges the later value `over` into `base`, by the rule for their shape.
fn merge(shape: Shape, base: &mut Value, over: Value) {
    match (shape, over) {
        (Since(_, shape) | Optional(shape) | Distinct(shape), over) => merge(*shape, base, over),

        // Lists in which a later entry replaces the one with the same key.
        (Ports, over) => merge_by("published", base, over),
        (Volumes, over) => merge_by("target", base, over),
        (References, over) => merge_by("source", base, over),

        (_, over) if is_zero(shape, &over) => {}
        (Fields(fields), over) => merge_fields(fields, base, over),
        (Build, over) => merge_fields(schema::BUILD, base, over),
        (Words, over) => *base = over,

        // Other lists are concatenated, and other mappings are merged entry by entry.
        (_, Value::Array(more)) => {
            if let Some(list) = base.as_array_mut() {
                list.extend(more);
            }
        }
        (_, Value::Object(entries)) => {
            for (name, entry) in entries {
                merge_entry(shape, &mut base[name], entry);
            }
            if let Some(map) = base.as_object_mut() {
                map.sort_keys();
            }
        }
        (_, over) => *base = over,
    }
}

fn is_zero(shape: Shape, value: &Value) -> bool {
    match (shape, value) {
        (Duration, _) if value == "0s" => true,
        (Bytes, _) if value == "0" => true,
        (_, Value::Array(list)) => list.is_empty(),
        _ => value.is_null() || value == "" || value == false || value.as_f64() == Some(0.0),
    }
}

/// Merges one entry of a mapping whose keys the user chooses.
fn merge_entry(shape: Shape, base: &mut Value, over: Value) {
    match shape {
        Networks if base.is_object() && over.is_object() => {
            for name in ["ipv4_address", "ipv6_address"].into_iter().filter(|name| !is_zero(Text, &over[name])) {
                base[name] = over[name].clone();
            }
            base["aliases"] = over["aliases"].clone();
            if let Some(fields) = base.as_object_mut() {
                fields.retain(|_, value| !value.is_null());
            }
        }
        Pairs(true) if over == "" && base.is_string() => {}
        _ => *base = over,
    }
}

/// Options are merged only for the same driver, and only if the earlier file has some.
fn merge_logging(base: &mut Value, over: Value) {
    let has_driver = |logging: &Value| !is_zero(Text, &logging["driver"]);
    if has_driver(base) && has_driver(&over) && base["driver"] != over["driver"] {
        *base = over;
        return;
    }
    if has_driver(&over) {
        base["driver"] = over["driver"].clone();
    }
    if let Some(options) = base.get_mut("options") {
        merge(Options(true), options, over["options"].clone());
    }
}

/// Keeps the last entry for each value of the field `key`, in the order of those values.
fn merge_by(key: &str, base: &mut Value, over: Value) {
    let entries = [&*base, &over].into_iter().filter_map(Value::as_array).flatten();
    let order = |entry: &Value| (entry[key].as_u64().unwrap_or(0), entry[key].as_str().unwrap_or("").to_owned());
    let merged: BTreeMap<_, _> = entries.map(|entry| (order(entry), entry.clone())).collect();
    *base = merged.into_values().collect();
}
