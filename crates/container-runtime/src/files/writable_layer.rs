//! Converts a container's writable layer into an image layer.

use std::fs::File;
use std::io::{BufWriter, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::libc;

use super::changes;
use super::pack::Packer;
use crate::daemon::{ContainerMetadata, Runtime};
use crate::error::{Context, Result};
use crate::id::ContainerId;
use crate::image::{ImageImport, Layer};

impl<K: ContainerMetadata> Runtime<K> {
    /// Adds a container's changes to a pending image import as a layer. No layer is added if nothing changed.
    ///
    /// Modification times are clamped to `latest` (seconds since the Unix epoch), so that identical files produce
    /// identical layers regardless of when they were written.
    ///
    /// # Errors
    /// Fails if a file name isn't UTF-8 or the disk is full.
    pub async fn add_layer(
        &self,
        id: &ContainerId,
        mut import: ImageImport,
        latest: Option<i64>,
    ) -> Result<(ImageImport, Option<Layer>)> {
        self.with_writable_layer(id, move |upper, changes| {
            if changes.is_empty() {
                return Ok((import, None));
            }

            let mut packer = Packer::new(BufWriter::new(scratch(import.dir())?));
            packer.latest = latest;
            changes::pack(upper, &changes, &mut packer)?;
            let flushed = packer.finish()?.into_inner().map_err(std::io::IntoInnerError::into_error);
            let mut file = flushed.context(|| "failed to write the layer".into())?;

            file.rewind().context(|| "failed to rewind the layer archive".into())?;
            let layer = import.layer(file)?;
            Ok((import, Some(layer)))
        })
        .await
    }
}

/// Creates an anonymous temporary file, which is deleted when it is closed.
pub(super) fn scratch(folder: &Path) -> Result<File> {
    let mut options = File::options();
    options.read(true).write(true).custom_flags(libc::O_TMPFILE).mode(0o600);
    options.open(folder).context(|| format!("failed to write to {}", folder.display()))
}
