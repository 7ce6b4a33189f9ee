//! The extra attributes on a container's log lines. They consist of a tag, plus the labels and environment variables
//! that the container's log options select.
//!
//! Docker stores these attributes with each line. This engine computes them on demand for `docker logs --details`,
//! which gives the same result because the attributes never change.

use std::collections::BTreeMap;

use container_runtime::Inspect;
use go_template::{Absent, Template};
use regex::Regex;
use serde_json::{Value, json};

/// Returns the attributes by name. `options` are the log driver's options.
pub fn notes(options: &Value, container: &Inspect) -> BTreeMap<String, String> {
    let option = |name: &str| options.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let env = container.env.iter().filter_map(|entry| entry.split_once('='));
    let labels = container.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let mut notes = BTreeMap::new();
    for (names, pattern, all) in [
        (option("labels"), option("labels-regex"), labels.collect::<Vec<_>>()),
        (option("env"), option("env-regex"), env.collect()),
    ] {
        let pattern = pattern.and_then(|pattern| Regex::new(pattern).ok());
        let chosen = |name: &str| {
            names.is_some_and(|names| names.split(',').any(|listed| listed == name))
                || pattern.as_ref().is_some_and(|pattern| pattern.is_match(name))
        };
        notes
            .extend(all.iter().filter(|(name, _)| chosen(name)).map(|(name, value)| ((*name).into(), (*value).into())));
    }
    if let Some(tag) = option("tag") {
        let image_id = container.image_id.as_str();
        let short = |id: &str| id.trim_start_matches("sha256:").chars().take(12).collect::<String>();
        let fields = json!({
            "ID": container.id.short(), "FullID": container.id.as_str(), "Name": container.name,
            "ImageID": short(image_id), "ImageFullID": image_id, "ImageName": container.config.image,
            "DaemonName": "docker",
        });
        let filled = Template::parse(tag).and_then(|tag| tag.execute(&fields, Absent::Error("loggerutils.Info")));
        notes.insert("tag".into(), filled.unwrap_or_else(|_| tag.to_owned()));
    }
    notes
}
