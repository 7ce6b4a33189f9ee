//! A directory of extracted layers that several image stores use without copying them.
//!
//! ```text
//! <24 hex>/files/       the layer's files
//! <24 hex>/framing      see `framing`
//! <24 hex>/layer.json   the layer's diff ID and size
//! <24 hex>/copy-only    present if the file system couldn't store the layer's deletions in `files`
//! ```
//!
//! A layer appears with a single rename and never changes, so any number of processes may add and read layers. Layers are
//! extracted for overlayfs in a user namespace.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::import::StagedLayer;
use super::{Archive, ArchivedImage, ImageImport, Layer, Limits, check_digest, layer_dir, load, save};
use crate::error::{Context, Error, Result};
use crate::privilege::Privilege;

const FILES: &str = "files";
const FRAMING: &str = "framing";
const COPY_ONLY: &str = "copy-only";
const RECORD: &str = "layer.json";
/// The name of the file in an image archive that holds the caller's own data. Docker ignores it.
const ATTACHMENT: &str = "swarmlab.json";

/// A directory of extracted layers.
#[derive(Debug, Clone)]
pub struct SharedLayers {
    dir: PathBuf,
}

impl SharedLayers {
    /// Opens the layers below `parent` whose files keep their owners, or those whose files all belong to root. The
    /// latter are for user namespaces with a single user.
    pub fn new(parent: &Path, keeps_owners: bool) -> Self {
        Self { dir: parent.join(if keeps_owners { "owners" } else { "root" }) }
    }

    /// Opens the layers below `parent` that suit this process's user namespace.
    pub fn for_this_process(parent: &Path) -> Self {
        Self::new(parent, Self::keeps_owners())
    }

    /// Returns whether this process is root in a user namespace that has the user IDs that images use.
    pub fn keeps_owners() -> bool {
        Privilege::current().has_users()
    }

    /// Returns the directory of a layer, whether or not it exists.
    ///
    /// # Errors
    /// Fails if `diff_id` isn't a `sha256:` digest.
    pub fn path(&self, diff_id: &str) -> Result<PathBuf> {
        Ok(self.dir.join(layer_dir(diff_id)?))
    }

    /// Returns the layer with this diff ID, if it is there.
    pub fn get(&self, diff_id: &str) -> Option<Layer> {
        read_record(&self.path(diff_id).ok()?).filter(|layer| layer.diff_id == diff_id)
    }

    /// Lists the layers.
    pub fn list(&self) -> Vec<Layer> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let layers = entries.filter_map(|entry| Some((read_record(&entry.path())?, entry.file_name())));
        layers.filter(|(layer, name)| *name == *layer.dir).map(|(layer, _)| layer).collect()
    }

    /// Extracts a layer's archive, which may be compressed. `scratch` is a directory on the same file system.
    ///
    /// # Errors
    /// Fails if the archive is invalid, exceeds the limits or has another diff ID, or if the disk is full.
    pub fn add(&self, archive: impl Read, diff_id: &str, scratch: &Path, limits: &Limits) -> Result<()> {
        let mut import = begin_import(scratch, limits)?;
        let actual = import.layer(archive)?.diff_id;
        if actual != diff_id {
            return Err(Error::invalid(format!("its uncompressed digest is {actual}, expected {diff_id}")));
        }
        self.commit(&import)
    }

    /// Extracts the layers of a `docker save` or OCI archive. Returns its images, and the attachment that
    /// [`save`](Self::save) put in it.
    ///
    /// # Errors
    /// As for [`Store::load`](super::Store::load).
    pub fn load(
        &self,
        archive: impl Read,
        scratch: &Path,
        limits: &Limits,
    ) -> Result<(Vec<ArchivedImage>, Option<Vec<u8>>)> {
        let mut import = begin_import(scratch, limits)?;
        let contents = load::read(archive, &mut import, limits, &|diff_id| self.get(diff_id).is_some())?;
        let attachment = contents.has(ATTACHMENT).then(|| contents.json(ATTACHMENT)).transpose()?;
        self.commit(&import)?;

        let mut images = Vec::new();
        for (image, names) in std::mem::take(&mut import.images) {
            images.push(ArchivedImage { config_json: image.config_json, names: names.into_iter().collect() });
        }
        Ok((images, attachment))
    }

    /// Writes an archive that `docker load` accepts, with `attachment` as an additional file.
    ///
    /// # Errors
    /// Fails if a layer is missing or has changed on disk, or if `out` fails.
    pub fn save(&self, images: &[ArchivedImage], attachment: &[u8], out: impl Write) -> Result<()> {
        save::write(out, images, &|diff_id| self.archive(diff_id), Some((ATTACHMENT, attachment)))
    }

    /// Reconstructs a layer's uncompressed archive, as [`Store::layer_archive`](super::Store::layer_archive) does.
    ///
    /// # Errors
    /// Fails if the layer isn't there.
    pub fn archive(&self, diff_id: &str) -> Result<Archive> {
        let dir = self.path(diff_id)?;
        let what = || format!("failed to read layer {diff_id}");
        let files = File::open(dir.join(FILES)).context(what)?;
        Archive::open(&dir.join(FRAMING), files.into(), Some(check_digest(diff_id)?)).context(what)
    }

    fn commit(&self, import: &ImageImport) -> Result<()> {
        for staged in &import.layers {
            let diff_id = &staged.layer.diff_id;
            if self.get(diff_id).is_some() {
                continue;
            }
            // A failure doesn't matter if another process has added the same layer in the meantime.
            if let Err(error) = self.store(staged, import.dir())
                && self.get(diff_id).is_none()
            {
                return Err(error).context(|| format!("failed to store layer {diff_id}"));
            }
        }
        Ok(())
    }

    /// Assembles a layer's directory in `scratch`, and renames it into place.
    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    fn store(&self, staged: &StagedLayer, scratch: &Path) -> std::io::Result<()> {
        let StagedLayer { layer, files, framing, lacks_deletions } = staged;
        let assembled = scratch.join(&layer.dir);
        fs::create_dir(&assembled)?;
        fs::rename(files, assembled.join(FILES))?;
        fs::rename(framing, assembled.join(FRAMING))?;
        fs::write(assembled.join(RECORD), serde_json::to_vec(layer)?)?;
        if *lacks_deletions {
            File::create(assembled.join(COPY_ONLY))?;
        }

        let to = self.dir.join(&layer.dir);
        fs::create_dir_all(&self.dir)?;
        if to.exists() && self.get(&layer.diff_id).is_none() {
            fs::rename(&to, assembled.with_extension("damaged"))?;
        }
        fs::rename(&assembled, &to)
    }
}

impl ImageImport {
    /// Stages links to a shared layer instead of a copy. Returns `false` if `shared` doesn't have the layer, or has it in a form
    /// that can't be mounted.
    ///
    /// # Errors
    /// Fails if the links can't be created.
    pub fn link(&mut self, shared: &SharedLayers, diff_id: &str) -> Result<bool> {
        let Some(layer) = shared.get(diff_id) else { return Ok(false) };
        let target = shared.path(diff_id)?;
        if target.join(COPY_ONLY).exists() {
            return Ok(false);
        }

        let [files, framing] = [FILES, FRAMING].map(|name| self.dir().join(format!("{}.{name}", layer.dir)));
        symlink(target.join(FILES), &files)
            .and_then(|()| symlink(target.join(FRAMING), &framing))
            .context(|| format!("failed to link to layer {diff_id}"))?;
        self.layers.push(StagedLayer { layer, files, framing, lacks_deletions: false });
        Ok(true)
    }
}

fn begin_import(scratch: &Path, limits: &Limits) -> Result<ImageImport> {
    let privilege = if SharedLayers::keeps_owners() { Privilege::Namespace } else { Privilege::Alone };
    let mut import = ImageImport::new(scratch, privilege, limits.clone())?;
    import.is_for_cache = true;
    Ok(import)
}

fn read_record(dir: &Path) -> Option<Layer> {
    serde_json::from_slice(&fs::read(dir.join(RECORD)).ok()?).ok()
}
