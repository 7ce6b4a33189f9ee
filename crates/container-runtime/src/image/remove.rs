//! Untags images, and deletes an image when its last name is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use image_reference::ImageReference;

use super::{Image, Index, Layer, Store, find};
use crate::error::{Error, Result};
use crate::lock;
use image_reference::familiar;

/// One effect of removing an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removed {
    /// This name was removed.
    Untagged(String),
    /// The image with this ID was deleted.
    Deleted(String),
}

impl Store {
    /// Removes a name from an image, and deletes the image if that was its last name.
    ///
    /// `used` lists the images that are in use, as a map from image ID to container. Deleting such an image fails
    /// unless `force` is set. With `force`, only the image's names are removed, and the containers keep their files.
    pub fn remove(&self, name: &str, force: bool, used: &BTreeMap<String, String>) -> Result<Vec<Removed>> {
        let _files = lock(&self.files);
        let mut index = lock(&self.index);
        let image = find(&index, name)?;

        let untagging = plan_untagging(&index, &image, name, force)?;
        if untagging.removes_all_names
            && !force
            && let Some(container) = used.get(&image.id)
        {
            return Err(Error::conflict(format!(
                "conflict: unable to remove repository reference \"{name}\" (must force) - container {container} is using \
                 its referenced image {}",
                short(&image.id)
            )));
        }

        let mut next = index.clone();
        let mut removed = Vec::new();
        for reference in untagging.tags.iter().chain(&untagging.digests) {
            next.tags.remove(reference);
            removed.push(Removed::Untagged(familiar(reference)));
        }

        // An image in use keeps its files and ID. Only its names are removed.
        let deletes_image = untagging.removes_all_names && !used.contains_key(&image.id);
        if deletes_image {
            forget_image(&mut next, &image.id);
            removed.push(Removed::Deleted(image.id.clone()));
        } else {
            forget_digests(&mut next, &image.id, &untagging.digests);
        }

        self.save(&next)?;
        *index = next;
        if deletes_image {
            self.delete_unused_layers(&index, &image.layers);
        }
        Ok(removed)
    }

    fn delete_unused_layers(&self, index: &Index, layers: &[Layer]) {
        let kept: BTreeSet<&str> = index.images.values().flat_map(|i| &i.layers).map(|l| l.dir.as_str()).collect();
        for l in layers.iter().filter(|l| !kept.contains(l.dir.as_str())) {
            if let Err(e) = std::fs::remove_dir_all(self.dir.join("layers").join(&l.dir)) {
                tracing::warn!(layer = l.dir, "failed to delete a layer: {e}");
            }
            let _ = std::fs::remove_file(self.framing_path(&l.dir));
        }
    }
}

/// The names that an image loses.
struct Untagging {
    tags: Vec<String>,
    digests: BTreeSet<String>,
    removes_all_names: bool,
}

/// Works out which of an image's names `name` stands for. An image ID stands for all of them.
fn plan_untagging(index: &Index, image: &Image, name: &str, force: bool) -> Result<Untagging> {
    let all_tags: Vec<String> = index.tags.iter().filter(|(_, id)| **id == image.id).map(|(t, _)| t.clone()).collect();
    let (tags, digests) = match reference_to_untag(name, &image.id, &all_tags) {
        Some(reference) => names_to_remove(&reference, &all_tags, &image.digests),
        None if all_tags.len() > 1 && !force => {
            return Err(Error::conflict(format!(
                "conflict: unable to delete {} (must be forced) - image is referenced in multiple repositories",
                short(&image.id)
            )));
        }
        None => (all_tags.clone(), image.digests.clone()),
    };
    let removes_all_names = tags.len() == all_tags.len() && digests.len() == image.digests.len();
    Ok(Untagging { tags, digests, removes_all_names })
}

/// Removes an image from the index, along with the registry blobs of layers that no other image has.
fn forget_image(index: &mut Index, id: &str) {
    index.images.remove(id);
    let remaining_layers: BTreeSet<&String> = index.images.values().flat_map(|one| &one.config.diff_ids).collect();
    index.blobs.retain(|layer, _| remaining_layers.contains(layer));
}

fn forget_digests(index: &mut Index, id: &str, digests: &BTreeSet<String>) {
    if !digests.is_empty()
        && let Some(image) = index.images.get_mut(id)
    {
        Arc::make_mut(image).digests.retain(|digest| !digests.contains(digest));
    }
}

/// Returns the reference to untag, or `None` if `name` is the image's ID.
fn reference_to_untag(name: &str, id: &str, tags: &[String]) -> Option<ImageReference> {
    let reference = ImageReference::tagged(name).ok()?;
    let is_id_prefix =
        id.strip_prefix("sha256:").is_some_and(|hex| hex.starts_with(name.trim_start_matches("sha256:")));
    (!is_id_prefix || tags.contains(&reference.to_string())).then_some(reference)
}

/// Returns the tags and digests to remove. As in Docker, removing a repository's last tag also removes its digests.
fn names_to_remove(
    name: &ImageReference,
    tags: &[String],
    digests: &BTreeSet<String>,
) -> (Vec<String>, BTreeSet<String>) {
    let repository = name.repository();
    if let Some(digest) = &name.digest {
        let named = format!("{repository}@{digest}");
        return (Vec::new(), digests.iter().filter(|known| **known == named).cloned().collect());
    }

    let (untagged, kept): (Vec<String>, Vec<String>) = tags.iter().cloned().partition(|tag| *tag == name.to_string());
    // A tag is `REPOSITORY:TAG`, and a digest is `REPOSITORY@DIGEST`.
    let in_repository = |reference: &String, separator: char| {
        reference.strip_prefix(&repository).is_some_and(|rest| rest.starts_with(separator))
    };
    let repository_keeps_a_tag = kept.iter().any(|tag| in_repository(tag, ':'));
    if repository_keeps_a_tag {
        return (untagged, BTreeSet::new());
    }
    (untagged, digests.iter().filter(|digest| in_repository(digest, '@')).cloned().collect())
}

fn short(id: &str) -> &str {
    id.strip_prefix("sha256:").and_then(|h| h.get(..12)).unwrap_or(id)
}
