//! Removes images from the cache, on request or to stay within its size limit.
//!
//! A layer stays while an image in the index has it, a node of any lab links to it, or a pull holds its lock.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use container_engine::registry::Description;
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;

use crate::cache::{Cache, not_cached};
use crate::index::{Entry, Index};
use crate::lock::Locks;
use crate::settings::Settings;
use crate::{io_error, now};

/// The lock that `load` shares while its layers aren't in the index yet.
pub(crate) const LOADING: &str = "loading";
/// How long the documents of an image are kept if it was looked up but not pulled.
const UNPULLED_LIFETIME: Duration = Duration::from_hours(24);

/// The result of a cleanup, in bytes of extracted files.
#[derive(Debug, Default, Clone, Copy)]
pub struct Freed {
    /// What was deleted.
    pub deleted: u64,
    /// What belongs to no cached image, but was kept because a lab uses it.
    pub in_use: u64,
}

impl Cache {
    /// Removes names, and the images that have no other name.
    ///
    /// # Errors
    /// Fails without a change if one of the names isn't cached.
    pub fn remove(&self, images: &[ImageReference]) -> Result<Freed> {
        self.edit(|index| {
            if let Some(missing) = images.iter().find(|image| index.find(image).is_none()) {
                return Err(not_cached(missing));
            }
            for image in images {
                index.remove_name(image);
            }
            Ok(())
        })?;
        self.sweep()
    }

    /// Removes the images that no lab uses: those without a tag or, with `all`, every one. With `all`, a damaged index is
    /// replaced.
    ///
    /// # Errors
    /// Fails if files can't be deleted.
    pub fn prune(&self, all: bool) -> Result<Freed> {
        if all && self.index().is_err() {
            let path = self.dir.join("index.json");
            fs::remove_file(&path).map_err(io_error("remove", &path))?;
        }

        let linked = self.linked_layers();
        self.edit(|index| {
            let is_wanted = |key: &String| !all && index.tags_of(key).next().is_some();
            let unused = index.images.iter().filter(|(key, entry)| !is_wanted(key) && !is_linked(entry, &linked));
            let keys: Vec<String> = unused.map(|(key, _)| key.clone()).collect();
            for key in keys {
                index.remove_image(&key);
            }
            Ok(())
        })?;
        self.sweep()
    }

    /// Returns the total size of the extracted layers and its limit, in bytes.
    ///
    /// # Errors
    /// Fails if the settings are invalid.
    pub fn usage(&self) -> Result<(u64, u64)> {
        Ok((self.size(), Settings::read()?.max_size()))
    }

    fn size(&self) -> u64 {
        self.size_of(|_| true)
    }

    /// Returns the size of the layers whose diff IDs pass a test, in bytes.
    fn size_of(&self, counts: impl Fn(&String) -> bool) -> u64 {
        self.all_layers()
            .iter()
            .flat_map(|layers| layers.list())
            .filter(|layer| counts(&layer.diff_id))
            .map(|layer| layer.size)
            .sum()
    }

    /// Evicts the least recently used images until the layers fit within `limit` bytes. The caller must hold the locks of
    /// the layers of the `new` images, which aren't in the index yet.
    pub(crate) fn make_room<'a>(&self, limit: u64, new: impl IntoIterator<Item = &'a Description>) -> Result<()> {
        let needed: BTreeSet<&String> =
            new.into_iter().flat_map(|image| &image.layers).map(|(_, diff_id)| diff_id).collect();

        self.sweep()?;
        while self.size() > limit {
            let linked = self.linked_layers();
            self.edit(|index| {
                let key = self.next_to_evict(index, limit, &needed, &linked).ok_or_else(|| too_large(limit))?;
                index.remove_image(&key);
                Ok(())
            })?;
            self.sweep()?;
        }
        Ok(())
    }

    /// Returns the key of the least recently used image whose removal frees a layer. Returns `None` if evicting all such
    /// images wouldn't be enough. The `needed` and `linked` layers can't be freed.
    fn next_to_evict(
        &self,
        index: &Index,
        limit: u64,
        needed: &BTreeSet<&String>,
        linked: &BTreeSet<String>,
    ) -> Option<String> {
        let (evictable, kept): (Vec<_>, Vec<_>) =
            index.images.iter().partition(|(_, entry)| !entry.loaded && !is_linked(entry, linked));

        // A layer can be freed only if no kept image shares it.
        let mut freeable: BTreeSet<&String> = evictable.iter().flat_map(|(_, entry)| &entry.layers).collect();
        for diff_id in kept.iter().flat_map(|(_, entry)| &entry.layers) {
            freeable.remove(diff_id);
        }
        freeable.retain(|diff_id| !needed.contains(diff_id) && !is_layer_linked(diff_id, linked));
        let size_after_evicting_all = self.size_of(|diff_id| !freeable.contains(diff_id));
        if size_after_evicting_all > limit {
            return None;
        }

        evictable
            .into_iter()
            .filter(|(_, entry)| entry.layers.iter().any(|diff_id| freeable.contains(diff_id)))
            .min_by_key(|(_, entry)| entry.last_used)
            .map(|(key, _)| key.clone())
    }

    /// Deletes the files that nothing refers to.
    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    pub(crate) fn sweep(&self) -> Result<Freed> {
        let locks = Locks::new(&self.dir)?;
        let mut freed = Freed::default();

        // An unlocked temporary directory belongs to a process that has exited.
        for dir in entries(&self.dir.join("tmp")).filter(|dir| locks.try_take(&file_name(dir))) {
            lab_sandbox::state::remove(&dir).map_err(io_error("remove", &dir))?;
        }

        // While an archive is being loaded, it's unknown which layers it needs, so none may be deleted.
        if !locks.try_take(LOADING) {
            return Ok(freed);
        }

        // Lock the layers that the index doesn't list. Another process adds its layer to the index or links it to a node
        // before it releases the lock, so only a check under the lock is reliable.
        let index = self.index()?;
        let mut candidates = Vec::new();
        for layers in self.all_layers() {
            for layer in layers.list() {
                if !index.has_layer(&layer.diff_id) && locks.try_take(&layer.diff_id) {
                    candidates.push((layers.path(&layer.diff_id)?, layer));
                }
            }
        }

        // With the locks held, check again. The layers are deleted when `trash` is dropped.
        let index = self.index()?;
        let linked = self.linked_layers();
        let trash = self.scratch()?;
        for (number, (path, layer)) in candidates.iter().enumerate() {
            if linked.contains(&layer.dir) {
                freed.in_use += layer.size;
            } else if !index.has_layer(&layer.diff_id) {
                fs::rename(path, trash.path.join(number.to_string())).map_err(io_error("remove", path))?;
                freed.deleted += layer.size;
            }
        }

        drop(locks);
        self.forget_unpulled(&index)?;
        Ok(freed)
    }

    fn forget_unpulled(&self, index: &Index) -> Result<()> {
        for path in entries(&self.dir.join("manifests")) {
            let age = path.metadata().and_then(|file| file.modified()).ok().and_then(|time| time.elapsed().ok());
            if age > Some(UNPULLED_LIFETIME) && !index.images.keys().any(|key| key.ends_with(&file_name(&path))) {
                let _ = fs::remove_file(path);
            }
        }

        self.edit(|index| {
            index.answers.retain(|_, (_, time)| now().abs_diff(*time) < UNPULLED_LIFETIME.as_secs());
            Ok(())
        })
    }

    /// Returns the directory names of the layers that nodes link to, in running and in stopped labs.
    fn linked_layers(&self) -> BTreeSet<String> {
        let mut linked = BTreeSet::new();
        for lab in entries(&self.dir.join("labs")) {
            if !lab.exists() {
                let _ = fs::remove_file(&lab);
            }
            let layers = entries(&lab.join("nodes")).flat_map(|node| entries(&node.join("data/images/layers")));
            linked.extend(layers.filter(|layer| layer.is_symlink()).map(|layer| file_name(&layer)));
        }
        linked
    }
}

/// Returns the error for an image that doesn't fit within the cache's limit.
pub(crate) fn too_large(limit: u64) -> Error {
    let why = format!(
        "the image doesn't fit in the image cache, which is limited to {} MB: remove images with `swarmlab image rm`, or \
         raise `max_size` in {}",
        limit / 1_000_000,
        Settings::path().display()
    );
    Error::new(Kind::InvalidArgument, why)
}

/// Returns whether nodes link to all of an image's layers.
fn is_linked(entry: &Entry, linked: &BTreeSet<String>) -> bool {
    !entry.layers.is_empty() && entry.layers.iter().all(|diff_id| is_layer_linked(diff_id, linked))
}

fn is_layer_linked(diff_id: &str, linked: &BTreeSet<String>) -> bool {
    linked.iter().any(|dir| diff_id.trim_start_matches("sha256:").starts_with(dir))
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
