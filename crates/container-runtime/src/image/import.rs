//! Imports images into the store from any source. Layers are extracted one by one into a staging directory, and then
//! everything is added atomically. The caller supplies the archives.
//!
//! ```ignore
//! let mut import = store.begin_import()?;
//! let layer = import.layer(archive)?;          // returns the layer ID for the configuration
//! import.image(config_json, names, digests)?;  // may refer to layers that the store already has
//! let loaded = store.add(import)?;             // dropping the import instead discards everything
//! ```

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::sync::Arc;

use image_reference::{ImageReference, familiar};
use sha2::{Digest, Sha256};

use super::archive::{Limits, decompress};
use super::framing::Recorder;
use super::hashing::Hashing;
use super::platform::architecture;
use super::{Archive, Image, ImageConfig, Layer, Store, layer, layer_dir, tempdir};
use crate::durable;
use crate::error::{Context, Error, Kind, Result};
use crate::image::builtin;
use crate::image::check_digest;
use crate::lock;
use crate::privilege::Privilege;

/// Images and layers that are staged for import into a store.
pub struct ImageImport {
    dir: PathBuf,
    privilege: Privilege,
    limits: Limits,
    /// Whether the layers are only stored, and mounted only if they turn out to be complete.
    pub(super) is_for_cache: bool,
    pub(super) layers: Vec<StagedLayer>,
    pub(super) images: Vec<(Image, Vec<String>)>,
}

/// A staged layer: its extracted files, and the headers and padding needed to reconstruct its archive.
pub(super) struct StagedLayer {
    pub layer: Layer,
    pub files: PathBuf,
    pub framing: PathBuf,
    /// Whether `files` lacks deletions that the file system couldn't store.
    pub lacks_deletions: bool,
}

/// An image that has been loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// The image ID.
    pub id: String,
    /// The names that were assigned to the image.
    pub names: Vec<String>,
}

impl Drop for ImageImport {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

impl ImageImport {
    /// Creates an empty import whose staging directory is in `parent`.
    pub(super) fn new(parent: &std::path::Path, privilege: Privilege, limits: Limits) -> Result<Self> {
        Ok(Self {
            dir: tempdir(parent)?,
            privilege,
            limits,
            is_for_cache: false,
            layers: Vec::new(),
            images: Vec::new(),
        })
    }

    /// Returns the staging directory, which callers may use for temporary files. It is removed when the import is
    /// dropped.
    pub fn dir(&self) -> &std::path::Path {
        &self.dir
    }

    /// Extracts a layer from a Docker-style tar archive, optionally compressed with gzip or zstd. This function blocks.
    ///
    /// The returned layer has the ID to list in the image's configuration (`rootfs.diff_ids`).
    ///
    /// # Errors
    /// Fails if the archive is corrupt, is too large or escapes its directory, or if the disk is full.
    pub fn layer(&mut self, archive: impl Read) -> Result<Layer> {
        let number = self.layers.len();
        let files = self.dir.join(format!("layer{number}"));
        let framing = self.dir.join(format!("layer{number}.gz"));
        let _ = std::fs::remove_dir_all(&files);
        std::fs::create_dir(&files).context(|| format!("failed to create {}", files.display()))?;
        let recorder = Recorder::create(&framing).context(|| format!("failed to write {}", framing.display()))?;

        // Some builders write an empty layer as zero bytes.
        let mut archive = BufReader::new(archive);
        let is_empty = archive.fill_buf().context(|| "failed to read the archive".into())?.is_empty();
        let plain = if is_empty { Box::new(archive) } else { decompress(archive)? };
        let mut plain = Hashing::new(plain, self.limits.layer_bytes);
        let deletions = layer::Deletions { are_optional: self.is_for_cache, ..Default::default() };
        let size = layer::unpack(&mut plain, &files, &recorder, &deletions, self.privilege, &self.limits)?;
        recorder.finish().context(|| format!("failed to write {}", framing.display()))?;

        let diff_id = plain.digest();
        let layer = Layer { dir: layer_dir(&diff_id)?, diff_id, size };
        if !self.has(&layer.diff_id) {
            self.layers.push(StagedLayer {
                layer: layer.clone(),
                files,
                framing,
                lacks_deletions: deletions.are_incomplete.get(),
            });
        }
        Ok(layer)
    }

    /// Returns whether this import contains the layer.
    pub fn has(&self, diff_id: &str) -> bool {
        self.layers.iter().any(|new| new.layer.diff_id == diff_id)
    }

    /// Stages an image from its configuration file and returns the image ID.
    ///
    /// Each layer must be in this import, or in the store by the time the import is added. `names` are the tags to
    /// assign. `digests` are the `repository@sha256:..` references of manifests that point to the image.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or is for another platform.
    pub fn image(
        &mut self,
        config_json: Vec<u8>,
        names: &[ImageReference],
        digests: BTreeSet<String>,
    ) -> Result<String> {
        let config = ImageConfig::parse(&config_json)?;
        if !config.architecture.is_empty() && config.architecture != architecture() {
            return Err(Error::invalid(format!(
                "the image is for {}, but this machine is {}",
                config.architecture,
                architecture()
            )));
        }
        if config.diff_ids.len() > self.limits.layers {
            return Err(Error::invalid(format!(
                "max depth exceeded: {} layers, at most {}",
                config.diff_ids.len(),
                self.limits.layers
            )));
        }

        let id = format!("sha256:{}", crate::id::hex(&Sha256::digest(&config_json)));
        let text =
            String::from_utf8(config_json).map_err(|_| Error::invalid("the image configuration is not UTF-8"))?;
        let image = Image {
            id: id.clone(),
            config_json: text,
            // An image needs the machine's `/usr` if it was built from a built-in image. Check the base layer to find
            // out, because an image's metadata could be forged.
            machine_userland: config.diff_ids.first().is_some_and(|lowest| builtin::is_skeleton(lowest)),
            config,
            layers: Vec::new(),
            digests,
            loaded_at: durable::now_nanos() / 1_000_000_000,
        };

        let names = names.iter().filter(|name| name.tag.is_some());
        let names = names.map(|name| ImageReference { digest: None, ..name.clone() }.to_string()).collect();
        self.images.push((image, names));
        Ok(id)
    }
}

impl Store {
    /// Starts an import. No lock is held while images and layers are being staged, so a slow transfer doesn't block the
    /// store.
    pub fn begin_import(&self) -> Result<ImageImport> {
        ImageImport::new(&self.dir.join("tmp"), self.privilege, self.limits.clone())
    }

    /// Stages the base layer of the built-in images, unless the store already has it.
    pub(super) fn skeleton(&self) -> Result<ImageImport> {
        let mut import = self.begin_import()?;
        let dir = layer_dir(builtin::skeleton_id())?;
        if !self.framing_path(&dir).exists() || !self.dir.join("layers").join(dir).exists() {
            import.layer(builtin::skeleton().as_slice())?;
            for new in &import.layers {
                builtin::add_machine_files(&new.files)
                    .context(|| "failed to create the built-in images' files".into())?;
            }
        }
        Ok(import)
    }

    /// Adds the staged images and layers to the store atomically. This function blocks.
    ///
    /// # Errors
    /// Fails if the disk is full, or if an image refers to a layer that is neither staged nor in the store. The layer
    /// may have been removed during the import.
    pub fn add(&self, mut import: ImageImport) -> Result<Vec<Loaded>> {
        let _files = lock(&self.files);
        let mut index = lock(&self.index);

        let mut next = index.clone();
        let mut loaded = Vec::new();
        for (mut image, names) in std::mem::take(&mut import.images) {
            image.layers = self.find_layers(&image, &import, &index)?;
            for name in &names {
                next.tags.insert(name.clone(), image.id.clone());
            }
            loaded.push(Loaded { id: image.id.clone(), names: names.iter().map(|n| familiar(n)).collect() });

            // If the store already has the image, it only gains the new digests.
            let existing = next.images.entry(image.id.clone()).or_insert_with(|| Arc::new(image.clone()));
            if !image.digests.is_subset(&existing.digests) {
                Arc::make_mut(existing).digests.extend(image.digests);
            }
        }

        // Store the layers before the index, so that a crash in between only leaves unreferenced files.
        for new in &import.layers {
            self.store_layer(new).context(|| format!("failed to store layer {}", new.layer.diff_id))?;
        }
        self.save(&next)?;
        *index = next;
        Ok(loaded)
    }

    /// Finds each layer of a staged image, either in its import or in the store.
    fn find_layers(&self, image: &Image, import: &ImageImport, index: &super::Index) -> Result<Vec<Layer>> {
        let mut layers = Vec::new();
        for diff_id in &image.config.diff_ids {
            if let Some(staged) = import.layers.iter().find(|staged| staged.layer.diff_id == *diff_id) {
                layers.push(staged.layer.clone());
            } else if let Some(stored) = self.layer_of(index, diff_id) {
                layers.push(stored);
            } else {
                return Err(Error::conflict(format!(
                    "layer {diff_id} of the image is no longer on this node: try again"
                )));
            }
        }
        Ok(layers)
    }

    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    fn store_layer(&self, staged: &StagedLayer) -> std::io::Result<()> {
        std::fs::rename(&staged.framing, self.framing_path(&staged.layer.dir))?;
        let to = self.dir.join("layers").join(&staged.layer.dir);
        if !to.exists() {
            // This may be a link to a shared layer that has been deleted.
            let _ = std::fs::remove_file(&to);
            std::fs::rename(&staged.files, &to)?;
        }
        Ok(())
    }

    /// Returns whether the store has this layer, in which case it doesn't need to be transferred.
    pub fn has_layer(&self, diff_id: &str) -> bool {
        self.layer_of(&lock(&self.index), diff_id).is_some()
    }

    /// Reconstructs a layer's original uncompressed tar archive, whose SHA-256 is `diff_id`.
    ///
    /// Reads block. The final read fails if the layer's files have changed on disk.
    ///
    /// # Errors
    /// Fails if no image in the store has this layer.
    pub fn layer_archive(&self, diff_id: &str) -> Result<Archive> {
        let layer = self.layer_of(&lock(&self.index), diff_id).ok_or_else(|| {
            Error::new(
                Kind::NotFound,
                format!("the archive of layer {diff_id} is not on this node: load or pull its image again"),
            )
        })?;
        let what = || format!("failed to read layer {diff_id}");
        let files = std::fs::File::open(self.dir.join("layers").join(&layer.dir)).context(what)?;
        Archive::open(&self.framing_path(&layer.dir), files.into(), Some(check_digest(diff_id)?)).context(what)
    }

    /// Finds a layer in the store. A layer without a framing file counts as missing, because its archive can't be
    /// reconstructed. Earlier versions of swarmlab didn't write framing files.
    fn layer_of(&self, index: &super::Index, diff_id: &str) -> Option<Layer> {
        let mut layers = index.images.values().flat_map(|image| &image.layers);
        layers.find(|layer| layer.diff_id == diff_id).filter(|layer| self.framing_path(&layer.dir).exists()).cloned()
    }

    pub(super) fn framing_path(&self, layer_dir: &str) -> PathBuf {
        self.dir.join("archives").join(layer_dir)
    }
}
