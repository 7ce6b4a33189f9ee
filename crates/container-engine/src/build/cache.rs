//! The build cache, which finds reusable steps in the histories of local images.
//!
//! The history of a pulled or loaded image could falsely claim that any step produced its layers. Each history entry
//! therefore carries a seal: a keyed hash of the step and its layer, which only this node can compute. Docker likewise
//! only uses locally built images as its cache.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use container_runtime::image::Store;
use container_runtime::{Error, Kind, Result, hex, random_id};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::draft::Draft;

/// The name of the history entry field that holds the seal, a keyed hash which proves that this node built the step.
pub(super) const SEAL: &str = "cache";

/// The secret key with which this node authenticates its build cache entries. It is private to the node.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(String);

impl Secret {
    /// Loads the node's secret, or creates one if there is none. A new secret invalidates the whole cache.
    pub fn open(file: &Path) -> Result<Self> {
        const DIGITS: u64 = 64;
        let mut text = String::new();
        let read = File::open(file).and_then(|file| file.take(DIGITS + 1).read_to_string(&mut text));
        if read.is_ok() && text.len() as u64 == DIGITS {
            return Ok(Self(text));
        }

        let text = random_id()?;
        let _ = fs::remove_file(file);
        let written = File::options().write(true).create_new(true).mode(0o600).open(file);
        let written = written.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|error| Error::new(Kind::Internal, format!("failed to write {}: {error}", file.display())))?;
        Ok(Self(text))
    }
}

/// Computes a build step's cache key by hashing the step's inputs. The layers of earlier steps aren't part of the key.
pub(super) fn key_of(parts: &[&str]) -> String {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    hex(&digest.finalize())
}

/// The local images that are searched for cached steps.
pub(super) struct Cache {
    images: Vec<Draft>,
    secret: Secret,
}

impl Cache {
    pub fn of(images: &Store, secret: Secret, used: bool) -> Self {
        let all = if used { images.list() } else { Vec::new() };
        Self { images: all.iter().map(|one| Draft::based_on(&one.image)).collect(), secret }
    }

    /// Computes the seal of a build step. The seal is a keyed hash which proves that this node ran the step with cache
    /// key `key`, and that the result was `layer` (`None` if the step added no layer).
    pub fn seal(&self, key: &str, layer: Option<&str>) -> String {
        let inner = key_of(&[&self.secret.0, key, layer.unwrap_or_default()]);
        key_of(&[&self.secret.0, &inner])
    }

    /// Looks for a cached result of the next build step, whose cache key is `key`. A local image matches if it starts
    /// with the history and layers of `draft`, and continues with that step. Returns the step's creation time and
    /// layer, if any.
    pub fn find(&self, draft: &Draft, key: &str) -> Option<(String, Option<String>)> {
        let steps = draft.history.len();
        let layers = draft.layers.len();
        self.images.iter().find_map(|image| {
            let entry = image.history.get(steps)?;
            if image.history[..steps] != draft.history || image.layers.get(..layers) != Some(&draft.layers) {
                return None;
            }

            let layer = match entry["empty_layer"].as_bool() {
                Some(true) => None,
                _ => Some(image.layers.get(layers)?.clone()),
            };
            let sealed = entry.get(SEAL).and_then(Value::as_str) == Some(&self.seal(key, layer.as_deref()));
            let created = entry["created"].as_str()?;
            sealed.then(|| (created.to_owned(), layer))
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::json;

    fn step(draft: &mut Draft, cache: &Cache, created: &str, key: &str, layer: Option<&str>) {
        let seal = json!(cache.seal(key, layer));
        draft.step(created.into(), key, "", layer.map(str::to_owned), Some((SEAL, seal)));
    }

    #[test]
    fn cache_hit_requires_same_history_layers_and_seal() {
        let dir = tempfile::tempdir().unwrap();
        let secret = Secret::open(&dir.path().join("secret")).unwrap();
        assert!(secret == Secret::open(&dir.path().join("secret")).unwrap());

        // The cached image has the steps a, b and c, created at the times 1, 2 and 3. `base` has only step a.
        let mut cache = Cache { images: Vec::new(), secret };
        let mut base = Draft { layers: vec!["base".into()], ..Draft::default() };
        step(&mut base, &cache, "1", "a", None);
        let mut image = base.clone();
        step(&mut image, &cache, "2", "b", Some("layer"));
        step(&mut image, &cache, "3", "c", None);
        cache.images = vec![image.clone()];

        // A hit is the step's creation time and its layer.
        assert_eq!(cache.find(&base, "b"), Some(("2".into(), Some("layer".into()))));
        assert_eq!(cache.find(&base, "c"), None, "step b can't be skipped");
        let other_layers = Draft { layers: vec!["other".into()], ..base.clone() };
        assert_eq!(cache.find(&other_layers, "b"), None);
        let other_history = Draft { history: vec![json!({})], ..base.clone() };
        assert_eq!(cache.find(&other_history, "b"), None);
        assert_eq!(cache.find(&image, "d"), None, "step d was never built");

        // Replace the layer but keep the cache entry's keyed hash. The entry must no longer match.
        cache.images[0].layers[1] = "forged".into();
        assert_eq!(cache.find(&base, "b"), None);
    }
}
