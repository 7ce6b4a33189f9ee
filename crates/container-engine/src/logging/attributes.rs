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

/// What a log's attributes are taken from.
#[derive(Debug, Clone, Copy, Default)]
pub struct Origin<'a> {
    /// The container's full ID.
    pub id: &'a str,
    /// The container's name.
    pub name: &'a str,
    /// The image, as the container names it.
    pub image: &'a str,
    /// The image's ID.
    pub image_id: &'a str,
    /// The environment, as `NAME=VALUE`.
    pub env: &'a [String],
    /// The labels.
    pub labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> From<&'a Inspect> for Origin<'a> {
    fn from(container: &'a Inspect) -> Self {
        let Inspect { id, name, config, image_id, env, labels, .. } = container;
        Self { id: id.as_str(), name, image: &config.image, image_id, env, labels: Some(labels) }
    }
}

/// Returns the attributes by name. `options` are the log driver's options.
pub fn attributes(options: &Value, container: Origin<'_>) -> BTreeMap<String, String> {
    let option = |name: &str| options.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let env = container.env.iter().filter_map(|entry| entry.split_once('='));
    let labels = container.labels.into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str()));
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
        let image_id = container.image_id;
        let short = |id: &str| id.trim_start_matches("sha256:").chars().take(12).collect::<String>();
        let fields = json!({
            "ID": short(container.id), "FullID": container.id, "Name": container.name,
            "ImageID": short(image_id), "ImageFullID": image_id, "ImageName": container.image,
            "DaemonName": "docker",
        });
        let filled = Template::parse(tag).and_then(|tag| tag.execute(&fields, Absent::Error("loggerutils.Info")));
        notes.insert("tag".into(), filled.unwrap_or_else(|_| tag.to_owned()));
    }
    notes
}
