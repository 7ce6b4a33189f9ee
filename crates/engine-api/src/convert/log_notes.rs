//! The released path of [`container_engine::logging::attributes`].

use std::collections::BTreeMap;

use container_runtime::Inspect;
use serde_json::Value;

/// Returns the attributes of a container's log lines, by name. `options` are the log driver's options.
#[deprecated(since = "0.2.0", note = "moved to `container_engine::logging::attributes`")]
pub fn notes(options: &Value, container: &Inspect) -> BTreeMap<String, String> {
    container_engine::logging::attributes(options, container.into())
}
