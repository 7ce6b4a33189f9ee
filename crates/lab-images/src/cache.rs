//! The cache's directory.
//!
//! ```text
//! index.json         see `index`
//! manifests/<hex>    each image's documents, named after the digest of the first
//! layers/            the extracted layers; see `SharedLayers`
//! labs/<hex>         symlinks to the disks of labs whose nodes may link to layers
//! tmp/<name>/        downloads and extractions in progress
//! locks              see `lock`
//! ```

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use container_engine::registry::Description;
use container_runtime::image::SharedLayers;
use container_runtime::{Error, Kind, Result};
use image_reference::{ImageReference, familiar};
use serde::Serialize;

use crate::index::{self, Entry, Index};
use crate::lock::Locks;
use crate::{helper, io_error, now};

/// The user's image cache.
#[derive(Debug, Clone)]
pub struct Cache {
    pub(crate) dir: PathBuf,
    keeps_owners: Arc<OnceLock<bool>>,
}

/// A cached image.
#[derive(Debug, Clone, Serialize)]
pub struct CachedImage {
    /// The repository, in the short form that Docker shows.
    pub repository: String,
    /// The tags, without the repository. It is empty for an image that is known only by its digest.
    pub tags: Vec<String>,
    /// The digest of the image's manifest or multi-platform index.
    pub digest: String,
    /// The image ID.
    pub id: String,
    /// The size of the extracted files in bytes, including layers that other images share.
    pub size: u64,
    /// When a node or command last asked for the image, in seconds since the Unix epoch.
    pub last_used: u64,
}

/// A temporary directory in the cache. If its process is killed, the next cleanup removes it.
pub(crate) struct Scratch {
    pub path: PathBuf,
    _lock: Locks,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = lab_sandbox::state::remove(&self.path);
    }
}

impl Cache {
    /// Opens the cache in the user's cache directory, creating it if necessary.
    ///
    /// # Errors
    /// Fails if there is no writable cache directory.
    pub fn open() -> Result<Self> {
        let why = "there is no writable directory for the image cache: set XDG_CACHE_HOME to one";
        let parent = lab_sandbox::cache_dir().ok_or_else(|| Error::new(Kind::Unsupported, why))?;

        // `sudo` may keep the user's HOME, and root must not put its files in that user's cache.
        let uid = nix::unistd::geteuid().as_raw();
        let is_mine = |path: &Path| fs::symlink_metadata(path).is_ok_and(|found| found.uid() == uid);
        let dir = parent.join(if is_mine(&parent) { "images".to_owned() } else { format!("images-{uid}") });

        // Images contain set-user-ID programs, so nobody else may enter.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(io_error("create", &dir))?;
        if !is_mine(&dir) {
            return Err(Error::new(Kind::Forbidden, format!("{} belongs to another user: remove it", dir.display())));
        }

        for part in ["manifests", "layers", "labs", "tmp"].map(|name| dir.join(name)) {
            fs::create_dir_all(&part).map_err(io_error("create", &part))?;
        }
        Ok(Self { dir, keeps_owners: Arc::default() })
    }

    /// Returns the directory that nodes mount to get the extracted layers.
    pub fn layers_dir(&self) -> PathBuf {
        self.dir.join("layers")
    }

    /// Returns the layers that suit this user's labs.
    pub(crate) fn layers(&self) -> Result<SharedLayers> {
        let keeps_owners = match self.keeps_owners.get() {
            Some(known) => *known,
            None => helper::keeps_owners()?,
        };
        Ok(SharedLayers::new(&self.layers_dir(), *self.keeps_owners.get_or_init(|| keeps_owners)))
    }

    /// Returns the layers for both kinds of user namespace.
    pub(crate) fn all_layers(&self) -> [SharedLayers; 2] {
        [true, false].map(|keeps_owners| SharedLayers::new(&self.layers_dir(), keeps_owners))
    }

    pub(crate) fn index(&self) -> Result<Index> {
        let remedy = "run `swarmlab image prune --all` to empty the cache";
        let read = index::FORMAT.read(&self.dir.join("index.json"));
        Ok(read.map_err(|error| Error::new(Kind::Corrupt, error.with_remedy(remedy)))?.unwrap_or_default())
    }

    /// Changes the index while holding its lock.
    pub(crate) fn edit<T>(&self, change: impl FnOnce(&mut Index) -> Result<T>) -> Result<T> {
        let path = self.dir.join("index.json");
        let lock = Locks::new(&self.dir)?;
        lock.take("index")?;

        let before = self.index()?;
        let mut index = before.clone();
        let result = change(&mut index)?;
        if index != before {
            versioned_file::write(&path, &index).map_err(io_error("write", &path))?;
        }
        Ok(result)
    }

    fn manifest_path(&self, digest: &str) -> Option<PathBuf> {
        let hex = digest.strip_prefix("sha256:").filter(|hex| hex.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
        Some(self.dir.join("manifests").join(hex))
    }

    /// Returns the stored documents for a digest. Damaged ones count as missing, so that a pull replaces them.
    pub(crate) fn description(&self, digest: &str) -> Option<Description> {
        let documents = serde_json::from_slice(&fs::read(self.manifest_path(digest)?).ok()?).ok()?;
        Description::new(documents).ok().filter(|description| description.manifest.digest == digest)
    }

    pub(crate) fn store_description(&self, description: &Description) -> Result<()> {
        let Some(path) = self.manifest_path(&description.manifest.digest) else { return Ok(()) };
        versioned_file::write(&path, &description.documents()).map_err(io_error("write", &path))
    }

    /// Adds an image whose documents and layers are stored.
    pub(crate) fn add(&self, image: &ImageReference, description: &Description, loaded: bool) -> Result<()> {
        let layers = description.layers.iter().map(|(_, diff_id)| diff_id.clone()).collect();
        let entry = Entry { id: description.id.clone(), layers, last_used: now(), loaded };
        self.edit(|index| {
            index.add(image, &description.manifest.digest, entry);
            Ok(())
        })
    }

    /// Lists the images by repository.
    ///
    /// # Errors
    /// Fails if the index is damaged.
    pub fn list(&self) -> Result<Vec<CachedImage>> {
        let index = self.index()?;
        let all = self.all_layers();
        let size = |diff_id: &String| all.iter().find_map(|layers| layers.get(diff_id)).map_or(0, |layer| layer.size);

        let mut images = Vec::new();
        for (key, entry) in &index.images {
            let name = familiar(key);
            let (repository, digest) = name.split_once('@').unwrap_or_default();
            images.push(CachedImage {
                repository: repository.to_owned(),
                tags: index.tags_of(key).filter_map(|tag| tag.rsplit(':').next()).map(str::to_owned).collect(),
                digest: digest.to_owned(),
                id: entry.id.clone(),
                size: entry.layers.iter().map(size).sum(),
                last_used: entry.last_used,
            });
        }
        Ok(images)
    }

    /// Records that the nodes with disks in `disks` may link to layers, which protects those layers from removal.
    pub(crate) fn register_lab(&self, disks: &Path) -> Result<()> {
        let digest = registry_client::digest_of(disks.as_os_str().as_encoded_bytes());
        let link = self.dir.join("labs").join(&digest[digest.len() - 16..]);
        match symlink(disks, &link) {
            Err(error) if !link.is_symlink() => Err(io_error("create", &link)(error)),
            _ => Ok(()),
        }
    }

    pub(crate) fn scratch(&self) -> Result<Scratch> {
        let lock = Locks::new(&self.dir)?;
        let name = container_runtime::random_id()?;
        lock.take(&name)?;
        let path = self.dir.join("tmp").join(name);
        fs::create_dir(&path).map_err(io_error("create", &path))?;
        Ok(Scratch { path, _lock: lock })
    }
}

/// Returns those of the names that aren't in the user's cache.
///
/// # Errors
/// Fails if there are names and the cache can't be read.
pub fn uncached(names: &[String]) -> Result<Vec<&str>> {
    let index = if names.is_empty() { Index::default() } else { Cache::open()?.index()? };
    let is_cached = |name: &&str| ImageReference::tagged(name).is_ok_and(|image| index.find(&image).is_some());
    Ok(names.iter().map(String::as_str).filter(|name| !is_cached(name)).collect())
}

/// Returns the error for a name that isn't cached.
pub(crate) fn not_cached(image: &ImageReference) -> Error {
    let why = format!("{} isn't in the image cache; `swarmlab image ls` lists what is", image.familiar());
    Error::new(Kind::NotFound, why)
}
