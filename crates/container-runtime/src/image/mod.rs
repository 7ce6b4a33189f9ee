//! The content-addressed image store. Images are looked up by name, digest or ID. Registry access is implemented
//! elsewhere.
//!
//! ```text
//! <state>/images/
//!   index.state           images and tags; index.state.prev is the previous version
//!   layers/<24 hex>/      a layer's files, named after its diff ID (shortened to fit in mount options)
//!   layers/empty/         the empty layer below every image
//!   archives/<24 hex>     the framing needed to reconstruct the layer's archive; see `framing`
//!   tmp/                  imports in progress; cleared at startup
//! ```
//!
//! A layer's two entries may be symlinks into a directory of [`SharedLayers`].

mod archive;
mod blobs;
pub mod builtin;
mod framing;
mod hashing;
mod image_config;
mod import;
mod layer;
mod lenient;
mod load;
mod platform;
mod remove;
mod save;
mod shared;
mod sparse;
mod zstd;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use image_reference::{ImageReference, familiar};
use serde::{Deserialize, Serialize};

pub use archive::Limits;
pub(crate) use archive::decompress;
pub use blobs::Blob;
pub use framing::Archive;
pub use image_config::ImageConfig;
pub use import::{ImageImport, Loaded};
pub(crate) use layer::{ExtractOptions, Subject, unpack_files};
pub use load::ChannelReader;
pub use platform::architecture;
pub use remove::Removed;
pub use save::{ArchivedImage, Saving};
pub use shared::SharedLayers;

use crate::durable;
use crate::error::{Context, Error, Kind, Result};
use crate::lock;
use crate::privilege::Privilege;

/// The name of the empty directory that is stacked below every image's layers.
pub(crate) const EMPTY_LAYER: &str = "empty";

/// Deprecated alias for [`ImageImport`].
#[deprecated(since = "0.2.0", note = "renamed to `ImageImport`")]
pub type Parcel = ImageImport;

/// An image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Image {
    /// The image ID, which is the `sha256:` digest of its configuration.
    pub id: String,
    /// The original JSON of the configuration file.
    pub config_json: String,
    /// The parsed configuration.
    pub config: ImageConfig,
    /// The layers, base layer first.
    pub layers: Vec<Layer>,
    /// The normalised `repo@sha256:..` references of manifests that point to this image.
    pub digests: BTreeSet<String>,
    /// When the image was last tagged or loaded, in seconds since the Unix epoch.
    pub loaded_at: i64,
    /// Whether the image is based on a built-in image, and so runs with the machine's `/usr` bind-mounted.
    pub machine_userland: bool,
}

/// A layer of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    /// The `sha256:` digest of the uncompressed archive.
    pub diff_id: String,
    /// The name of the layer's directory under `layers/`.
    pub dir: String,
    /// The total size of the layer's files in bytes.
    pub size: u64,
}

impl Image {
    /// Returns the total size of the image's files in bytes.
    pub fn size(&self) -> u64 {
        self.layers.iter().map(|l| l.size).sum()
    }

    /// Returns whether this is one of the built-in images, and not merely based on one.
    pub fn is_built_in(&self) -> bool {
        self.machine_userland && builtin::images().is_ok_and(|all| all.iter().any(|(image, _)| image.id == self.id))
    }

    /// Returns the size to show to users, in bytes. For the built-in images it includes their program, which is this binary
    /// and so isn't in any layer.
    pub fn shown_size(&self) -> u64 {
        let program = || std::fs::metadata("/proc/self/exe").map_or(0, |file| file.len());
        self.size() + if self.machine_userland { program() } else { 0 }
    }
}

/// An image together with its names.
#[derive(Debug, Clone)]
pub struct ImageInfo {
    /// The image.
    pub image: Arc<Image>,
    /// The `repo:tag` names, in the short form that Docker shows.
    pub tags: Vec<String>,
    /// The `repo@sha256:..` names, in the short form that Docker shows.
    pub digests: Vec<String>,
}

/// An entry in an image's history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryEntry {
    /// The creation time in RFC 3339 format, or empty.
    pub created: String,
    /// The build step.
    pub created_by: String,
    /// A free-form comment.
    pub comment: String,
    /// Whether the step produced no layer.
    pub empty_layer: bool,
    /// The size of the step's layer in bytes.
    #[serde(skip)]
    pub size: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Index {
    images: BTreeMap<String, Arc<Image>>,
    /// Maps normalised references to image IDs.
    tags: BTreeMap<String, String>,
    /// The known registry blobs of each layer, by diff ID.
    #[serde(default)]
    blobs: BTreeMap<String, Vec<Blob>>,
}

/// The image store of one node.
pub struct Store {
    dir: PathBuf,
    privilege: Privilege,
    limits: Limits,
    index: Mutex<Index>,
    /// Held while layer files are added or removed, so that only one such change happens at a time.
    files: Mutex<()>,
}

impl Store {
    pub(crate) fn open(dir: &Path, privilege: Privilege) -> Result<Store> {
        let tmp = dir.join("tmp");
        let _ = std::fs::remove_dir_all(&tmp);
        for subdir in [tmp, dir.join("archives"), dir.join("layers").join(EMPTY_LAYER)] {
            std::fs::create_dir_all(&subdir).context(|| format!("failed to create {}", subdir.display()))?;
        }

        let mut index = match durable::read::<Index>(&dir.join("index.state")) {
            Ok(index) => index.unwrap_or_default(),
            Err(e) if e.kind == Kind::Corrupt => {
                tracing::error!("{e}; falling back to the previous image index");
                durable::read::<Index>(&dir.join("index.state.prev"))?.unwrap_or_default()
            }
            Err(e) => return Err(e),
        };
        for (image, name) in builtin::images()? {
            let name = ImageReference::tagged(name)?.to_string();
            index.tags.insert(name, image.id.clone());
            index.images.insert(image.id.clone(), Arc::new(image));
        }

        let store = Store {
            dir: dir.into(),
            privilege,
            limits: Limits::default(),
            index: Mutex::new(index),
            files: Mutex::default(),
        };
        store.add(store.skeleton()?)?;
        Ok(store)
    }

    /// Returns all images, newest first.
    pub fn list(&self) -> Vec<ImageInfo> {
        let index = lock(&self.index);
        let mut all: Vec<ImageInfo> = index.images.values().map(|i| info(&index, i)).collect();
        all.sort_by(|a, b| b.image.config.created.cmp(&a.image.config.created).then(a.tags.cmp(&b.tags)));
        all
    }

    /// Finds an image by name, digest, ID or unique ID prefix.
    pub fn resolve(&self, name: &str) -> Result<Arc<Image>> {
        find(&lock(&self.index), name)
    }

    /// Returns whether any of the image's [shared layers](SharedLayers) has been deleted. Pulling the image again
    /// restores them.
    pub fn has_lost_layers(&self, image: &Image) -> bool {
        let mut paths = image.layers.iter().map(|layer| self.dir.join("layers").join(&layer.dir));
        paths.any(|path| path.is_symlink() && !path.exists())
    }

    /// Like [`resolve`](Self::resolve), but also returns the image's names.
    pub fn inspect(&self, name: &str) -> Result<ImageInfo> {
        let index = lock(&self.index);
        find(&index, name).map(|i| info(&index, &i))
    }

    /// Returns an image's build history, newest step first.
    pub fn history(&self, name: &str) -> Result<Vec<HistoryEntry>> {
        let image = self.resolve(name)?;
        let mut layers = image.layers.iter();
        let mut steps = image.config.history.clone();
        for s in steps.iter_mut().filter(|s| !s.empty_layer) {
            s.size = layers.next().map_or(0, |l| l.size);
        }
        steps.reverse();
        Ok(steps)
    }

    /// Tags an image. If another image has the tag, the tag is moved.
    pub fn tag(&self, source: &str, target: &str) -> Result<()> {
        let reference = ImageReference::tagged(target)?;
        if reference.digest.is_some() {
            return Err(Error::invalid("refusing to create a tag with a digest reference"));
        }

        let mut index = lock(&self.index);
        let image = find(&index, source)?;
        let mut next = index.clone();
        next.tags.insert(reference.to_string(), image.id.clone());
        self.save(&next)?;
        *index = next;
        Ok(())
    }

    /// Loads a `docker save` or OCI archive atomically. This function blocks, so call it on a blocking thread.
    pub fn load(&self, archive: impl std::io::Read) -> Result<Vec<Loaded>> {
        let mut import = self.begin_import()?;
        load::read(archive, &mut import, &self.limits, &|diff_id| self.has_layer(diff_id))?;
        self.add(import)
    }

    fn save(&self, index: &Index) -> Result<()> {
        let path = self.dir.join("index.state");
        let prev = self.dir.join("index.state.prev");
        // Keep the previous index as a fallback in case the new one gets corrupted.
        let _ = std::fs::remove_file(&prev);
        let _ = std::fs::hard_link(&path, &prev);
        durable::write_synced(&path, index)
    }
}

/// Finds an image by its full ID, then by digest or tag, and finally by a unique prefix of its ID.
fn find(index: &Index, name: &str) -> Result<Arc<Image>> {
    let missing = || Error::not_found(format!("No such image: {}", familiar(name)));
    if let Some(image) = index.images.get(name) {
        return Ok(image.clone());
    }

    if let Ok(reference) = ImageReference::tagged(name) {
        if let Some(digest) = &reference.digest {
            return find_by_digest(index, &reference, digest).ok_or_else(missing);
        }
        if let Some(image) = index.tags.get(&reference.to_string()).and_then(|id| index.images.get(id)) {
            return Ok(image.clone());
        }
    }

    let hex = name.trim_prefix("sha256:");
    if hex.is_empty() || !hex.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(missing());
    }
    let prefix = format!("sha256:{hex}");
    let mut hits = index.images.range(prefix.clone()..).take_while(|(id, _)| id.starts_with(&prefix));
    match (hits.next(), hits.next()) {
        (Some((_, image)), None) => Ok(image.clone()),
        (Some(_), Some(_)) => Err(Error::invalid(format!("ambiguous image id prefix: {name}"))),
        _ => Err(missing()),
    }
}

fn find_by_digest(index: &Index, reference: &ImageReference, digest: &str) -> Option<Arc<Image>> {
    let name = format!("{}@{digest}", reference.repository());
    // Also accept the image ID as a digest, because an image that has never been in a registry has no other digest.
    let is_id = index.tags.iter().any(|(tag, id)| id == digest && same_repo(tag, reference));
    index.images.values().find(|image| image.digests.contains(&name) || (is_id && image.id == digest)).cloned()
}

fn same_repo(tag: &str, r: &ImageReference) -> bool {
    ImageReference::tagged(tag).is_ok_and(|t| t.domain == r.domain && t.path == r.path)
}

fn info(index: &Index, image: &Arc<Image>) -> ImageInfo {
    let tags = index.tags.iter().filter(|(_, id)| **id == image.id).map(|(t, _)| familiar(t)).collect();
    ImageInfo { tags, digests: image.digests.iter().map(|d| familiar(d)).collect(), image: image.clone() }
}

/// Validates a `sha256:` digest and returns its hexadecimal part.
pub(crate) fn check_digest(digest: &str) -> Result<&str> {
    match digest.strip_prefix("sha256:") {
        Some(hex) if hex.len() == 64 && hex.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) => Ok(hex),
        _ => Err(Error::invalid(format!("invalid digest {digest:?}: expected sha256:<64 hexadecimal digits>"))),
    }
}

/// Returns a layer's directory name, which is the first 96 bits of its digest. Names must be short because overlayfs's
/// mount options have to list up to 127 layers within one memory page.
pub(crate) fn layer_dir(diff_id: &str) -> Result<String> {
    Ok(check_digest(diff_id)?[..24].to_owned())
}

fn tempdir(parent: &Path) -> Result<PathBuf> {
    let dir = parent.join(&crate::id::random_id()?[..16]);
    std::fs::create_dir_all(&dir).context(|| format!("failed to create {}", dir.display()))?;
    Ok(dir)
}
