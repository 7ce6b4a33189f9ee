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

    let mut attributes = select(labels, option("labels"), option("labels-regex"));
    attributes.extend(select(env, option("env"), option("env-regex")));
    if let Some(template) = option("tag") {
        attributes.insert("tag".into(), render_tag(template, container));
    }
    attributes
}

/// Returns the pairs whose name is among the comma-separated `names` or matches `pattern`.
fn select<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
    names: Option<&str>,
    pattern: Option<&str>,
) -> BTreeMap<String, String> {
    let pattern = pattern.and_then(|pattern| Regex::new(pattern).ok());
    let mut selected = BTreeMap::new();
    for (name, value) in pairs {
        let is_listed = names.is_some_and(|names| names.split(',').any(|listed| listed == name));
        if is_listed || pattern.as_ref().is_some_and(|pattern| pattern.is_match(name)) {
            selected.insert(name.to_owned(), value.to_owned());
        }
    }
    selected
}

/// Fills in the Go template of the `tag` option. An invalid template is used as it is.
fn render_tag(template: &str, container: Origin<'_>) -> String {
    let short = |id: &str| id.trim_start_matches("sha256:").chars().take(12).collect::<String>();
    let fields = json!({
        "ID": short(container.id), "FullID": container.id, "Name": container.name,
        "ImageID": short(container.image_id), "ImageFullID": container.image_id, "ImageName": container.image,
        "DaemonName": "docker",
    });
    let filled = Template::parse(template).and_then(|tag| tag.execute(&fields, Absent::Error("loggerutils.Info")));
    filled.unwrap_or_else(|_| template.to_owned())
}
