//! An image under construction: its settings, history and layers so far, and the configuration file built from them.

use container_runtime::image::{Image, architecture};
use container_runtime::{hex, now_nanos};
use dockerfile::Settings;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use swarm_types::Timestamp;

/// An image under construction. After each step, it describes a valid image.
#[derive(Debug, Clone, Default)]
pub(super) struct Draft {
    /// The default settings for containers.
    pub settings: Settings,
    /// The image's author.
    pub author: String,
    /// The time of the last step, in RFC 3339 format.
    pub created: String,
    /// The history entries, as they appear in the configuration file.
    pub history: Vec<Value>,
    /// The diff IDs of the layers, base layer first.
    pub layers: Vec<String>,
    /// The ID of the base image while the draft is still identical to it, or `None` once a step has changed the draft.
    pub same_as: Option<String>,
}

/// Returns the current time in the format that image configurations use.
pub(super) fn now() -> String {
    Timestamp::from_nanos(now_nanos()).to_string()
}

impl Draft {
    /// Starts a draft on top of an existing image.
    pub fn based_on(image: &Image) -> Self {
        let file: Value = serde_json::from_str(&image.config_json).unwrap_or_default();
        Self {
            settings: Settings::new(file["config"].clone()),
            author: image.config.author.clone(),
            created: image.config.created.clone(),
            history: file["history"].as_array().cloned().unwrap_or_default(),
            layers: image.config.diff_ids.clone(),
            same_as: Some(image.id.clone()),
        }
    }

    /// Returns whether the draft is the empty image, `scratch`.
    pub fn is_scratch(&self) -> bool {
        self.history.is_empty() && self.layers.is_empty()
    }

    /// Appends a step. `extra` is a non-standard field for the history entry.
    pub fn step(
        &mut self,
        created: String,
        by: &str,
        comment: &str,
        layer: Option<String>,
        extra: Option<(&str, Value)>,
    ) {
        let mut entry = json!({ "created": created });
        for (key, text) in [("created_by", by), ("comment", comment)] {
            if !text.is_empty() {
                entry[key] = json!(text);
            }
        }
        if layer.is_none() {
            entry["empty_layer"] = json!(true);
        }
        if let Some((key, value)) = extra {
            entry[key] = value;
        }

        self.history.push(entry);
        self.same_as = None;
        self.layers.extend(layer);
        self.created = created;
    }

    /// Serializes the image's configuration file.
    pub fn file(&self) -> Vec<u8> {
        let mut file = json!({
            "architecture": architecture(),
            "os": "linux",
            "created": self.created,
            "config": self.settings.config(),
            "rootfs": {"type": "layers", "diff_ids": self.layers},
            "history": self.history,
        });
        if !self.author.is_empty() {
            file["author"] = json!(self.author);
        }
        file.to_string().into_bytes()
    }

    /// Returns the ID of the image that this draft describes.
    pub fn id(&self) -> String {
        if let Some(id) = &self.same_as {
            return id.clone();
        }
        format!("sha256:{}", hex(&Sha256::digest(self.file())))
    }
}
