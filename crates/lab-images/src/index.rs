//! The cache's index: which images it has, and what their names are.

use std::collections::BTreeMap;

use image_reference::ImageReference;
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

pub(crate) const FORMAT: FileFormat = FileFormat { name: "the image cache's index", version: 1, max_bytes: 16 << 20 };

/// How long a registry's answer about a tag is reused, in seconds. It lets all nodes of a lab share one request.
const TAG_LIFETIME: u64 = 10;

/// The contents of `index.json`. Names are normalized, and times are in seconds since the Unix epoch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Index {
    format_version: u32,
    /// The images, by `REPOSITORY@DIGEST`.
    pub images: BTreeMap<String, Entry>,
    /// The digest of the cached image for each `REPOSITORY:TAG`.
    pub tags: BTreeMap<String, String>,
    /// The registry's latest answer for each `REPOSITORY:TAG`, and its time. That image may not be cached yet.
    pub answers: BTreeMap<String, (String, u64)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub id: String,
    /// The diff IDs of the layers.
    pub layers: Vec<String>,
    pub last_used: u64,
    /// Whether the image came from an archive. Such an image is never evicted, and a node never replaces it with a
    /// registry's image of the same name.
    pub loaded: bool,
}

impl Default for Index {
    fn default() -> Self {
        Self {
            format_version: FORMAT.version,
            images: BTreeMap::new(),
            tags: BTreeMap::new(),
            answers: BTreeMap::new(),
        }
    }
}

/// Returns `REPOSITORY@DIGEST`.
pub(crate) fn key(image: &ImageReference, digest: &str) -> String {
    format!("{}@{digest}", image.repository())
}

/// Returns `REPOSITORY:TAG`, if the name has a tag.
fn tag_of(image: &ImageReference) -> Option<String> {
    Some(format!("{}:{}", image.repository(), image.tag.as_ref()?))
}

impl Index {
    /// Returns the digest and entry of a cached image. A digest in the name takes precedence over a tag.
    pub fn find<'a>(&'a self, image: &'a ImageReference) -> Option<(&'a str, &'a Entry)> {
        let digest = image.digest.as_ref().or_else(|| self.tags.get(&tag_of(image)?))?;
        Some((digest, self.images.get(&key(image, digest))?))
    }

    /// Returns whether any image has this layer.
    pub fn has_layer(&self, diff_id: &str) -> bool {
        self.images.values().flat_map(|entry| &entry.layers).any(|layer| layer == diff_id)
    }

    /// Returns the digest that the registry has just given for the image's tag.
    pub fn recent_answer(&self, image: &ImageReference, now: u64) -> Option<&str> {
        let (digest, time) = self.answers.get(&tag_of(image)?)?;
        (now.abs_diff(*time) < TAG_LIFETIME).then_some(digest)
    }

    /// Records the digest that the registry gave for the image's tag.
    pub fn answered(&mut self, image: &ImageReference, digest: &str, now: u64) {
        if let Some(tag) = tag_of(image) {
            self.answers.insert(tag, (digest.to_owned(), now));
        }
    }

    /// Adds an image whose layers are all cached, or marks it as used.
    ///
    /// A name with both a tag and a digest moves the tag only if the registry has confirmed the pair. Otherwise one lab
    /// could decide what the tag means in all others.
    pub fn add(&mut self, image: &ImageReference, digest: &str, entry: Entry) {
        let key = key(image, digest);
        let loaded = entry.loaded || self.images.get(&key).is_some_and(|known| known.loaded);
        let is_confirmed = |tag: &String| self.answers.get(tag).is_some_and(|(answer, _)| answer == digest);
        if let Some(tag) = tag_of(image).filter(|tag| image.digest.is_none() || is_confirmed(tag)) {
            if entry.loaded {
                self.answers.remove(&tag);
            }
            self.tags.insert(tag, digest.to_owned());
        }
        self.images.insert(key, Entry { loaded, ..entry });
    }

    /// Returns the tags of the image with this key.
    pub fn tags_of<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a String> {
        let (repository, digest) = key.split_once('@').unwrap_or_default();
        let is_of_it = move |tag: &str| tag.rsplit_once(':').is_some_and(|(name, _)| name == repository);
        self.tags.iter().filter(move |(tag, target)| *target == digest && is_of_it(tag)).map(|(tag, _)| tag)
    }

    /// Removes a name. The image goes with its last tag, or if it is named by digest. Returns `false` if it isn't cached.
    pub fn remove_name(&mut self, image: &ImageReference) -> bool {
        let Some(key) = self.find(image).map(|(digest, _)| key(image, digest)) else { return false };
        if image.digest.is_none()
            && let Some(tag) = tag_of(image)
        {
            self.tags.remove(&tag);
            self.answers.remove(&tag);
        }
        if image.digest.is_some() || self.tags_of(&key).next().is_none() {
            self.remove_image(&key);
        }
        true
    }

    /// Removes an image and its tags.
    pub fn remove_image(&mut self, key: &str) {
        for tag in self.tags_of(key).cloned().collect::<Vec<_>>() {
            self.tags.remove(&tag);
            self.answers.remove(&tag);
        }
        self.images.remove(key);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn name(text: &str) -> ImageReference {
        ImageReference::tagged(text).unwrap()
    }

    fn entry() -> Entry {
        Entry { id: "id".into(), layers: Vec::new(), last_used: 0, loaded: false }
    }

    #[test]
    fn only_the_registry_can_move_a_tag_to_a_digest() {
        let [old, new] = ["a", "b"].map(|digit| format!("sha256:{}", digit.repeat(64)));
        let mut index = Index::default();
        let tagged = name("web:1");
        let pinned = name(&format!("web:1@{new}"));

        index.add(&tagged, &old, entry());
        index.add(&pinned, &new, entry());
        assert_eq!(index.find(&tagged).unwrap().0, old);

        index.answered(&tagged, &new, 100);
        assert_eq!((index.recent_answer(&tagged, 109), index.recent_answer(&tagged, 110)), (Some(&*new), None));
        assert_eq!(index.find(&tagged).unwrap().0, old, "an answer alone caches nothing");
        index.add(&pinned, &new, entry());
        assert_eq!(index.find(&tagged).unwrap().0, new);
    }

    #[test]
    fn an_image_is_removed_with_its_last_tag() {
        let mut index = Index::default();
        for tag in ["reg:5000/web:1", "reg:5000/web:2", "reg:5000/webs:1"] {
            index.add(&name(tag), "sha256:a", entry());
        }
        assert!(index.remove_name(&name("reg:5000/web:1")) && !index.remove_name(&name("reg:5000/web:1")));
        assert_eq!(index.images.len(), 2);
        assert!(index.remove_name(&name("reg:5000/web:2")));
        assert_eq!(index.images.keys().collect::<Vec<_>>(), ["reg:5000/webs@sha256:a"]);
    }
}
