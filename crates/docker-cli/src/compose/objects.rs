//! Converts a stack's networks, secrets and configs to Engine API specs.

use super::{File, is_external, labels, scoped};
use crate::spec::json::{base64, set};
use serde_json::{Value, json};

pub use crate::compat::contents;

/// The name of the network that a service joins if it lists no networks.
pub(super) const DEFAULT: &str = "default";

/// Returns the networks that the stack's services use, in two groups: the external networks (names only), and the
/// networks that must be created (names and specs).
pub fn networks(stack: &str, file: &File) -> (Vec<String>, Vec<(String, Value)>) {
    let mut external = Vec::new();
    let mut created = Vec::new();
    for name in used_networks(file) {
        let definition = file.networks.get(name).unwrap_or(&Value::Null);
        let scoped_name = scoped(stack, name, definition);
        if is_external(definition) {
            external.push(scoped_name);
        } else {
            let network = network_spec(stack, &scoped_name, definition);
            created.push((scoped_name, network));
        }
    }
    (external, created)
}

/// Returns the sorted names of the networks that at least one service joins.
fn used_networks(file: &File) -> Vec<&str> {
    let mut used: Vec<&str> = Vec::new();
    for service in file.services.values() {
        match service["networks"].as_object().filter(|map| !map.is_empty()) {
            Some(map) => used.extend(map.keys().map(String::as_str)),
            None => used.push(DEFAULT),
        }
    }
    used.sort_unstable();
    used.dedup();
    used
}

fn network_spec(stack: &str, scoped_name: &str, definition: &Value) -> Value {
    let mut network = json!({ "Name": scoped_name, "Driver": "overlay", "Labels": labels(stack, definition) });
    set(&mut network, "Internal", definition["internal"].clone());
    set(&mut network, "Attachable", definition["attachable"].clone());
    set(&mut network, "Options", definition["driver_opts"].clone());
    if let Some(driver) = definition["driver"].as_str().filter(|driver| !driver.is_empty()) {
        network["Driver"] = driver.into();
    }

    let ipam = &definition["ipam"];
    if ipam.is_object() {
        let pools = ipam["config"].as_array().into_iter().flatten();
        let mut ipam_spec = json!({});
        set(&mut ipam_spec, "Driver", ipam["driver"].clone());
        set(&mut ipam_spec, "Config", pools.map(|pool| json!({ "Subnet": pool["subnet"] })).collect());
        set(&mut network, "IPAM", ipam_spec);
    }
    network
}

/// Returns the names and specs of the secrets or configs to create. `open` reads their contents.
pub(crate) fn content_specs<E>(
    stack: &str,
    definitions: &serde_json::Map<String, Value>,
    open: impl Fn(&str) -> Result<Vec<u8>, E>,
) -> Result<Vec<(String, Value)>, E> {
    let mut created = Vec::new();
    for (name, definition) in definitions.iter().filter(|(_, definition)| !is_external(definition)) {
        let scoped_name = scoped(stack, name, definition);
        let mut spec = json!({ "Name": scoped_name, "Labels": labels(stack, definition) });

        match definition["driver"].as_str().filter(|driver| !driver.is_empty()) {
            Some(driver) => {
                spec["Driver"] = json!({ "Name": driver });
                set(&mut spec["Driver"], "Options", definition["driver_opts"].clone());
            }
            None => {
                let path = definition["file"].as_str().unwrap_or("");
                set(&mut spec, "Data", base64(&open(path)?).into());
            }
        }

        if let Some(driver) = definition["template_driver"].as_str().filter(|driver| !driver.is_empty()) {
            spec["Templating"] = json!({ "Name": driver });
        }
        created.push((scoped_name, spec));
    }
    Ok(created)
}
