//! Image operations that need the `Runtime` and not just the image store, because they check containers, emit events or
//! take a long time.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};

use bytes::Bytes;
use tokio::sync::mpsc;

use super::events::EventKind;
use super::{ContainerMetadata, Runtime};
use crate::error::{Error, Result};
use crate::image::{Loaded, Removed};

impl<K: ContainerMetadata> Runtime<K> {
    /// Loads an image archive on a blocking thread. To load an HTTP upload, wrap it in a
    /// [`crate::image::ChannelReader`].
    pub async fn load_images(&self, archive: impl Read + Send + 'static) -> Result<Vec<Loaded>> {
        let this = self.clone();
        let loaded = tokio::task::spawn_blocking(move || this.inner.images.load(archive))
            .await
            .map_err(|e| Error::internal(format!("failed to load an image: {e}")))??;
        for l in &loaded {
            self.emit_image(&l.id, EventKind::ImageLoaded);
        }
        Ok(loaded)
    }

    /// Saves images to an archive and streams it in chunks. If writing fails, the last item is the error.
    ///
    /// # Errors
    /// Fails if one of the images doesn't exist.
    pub async fn save_images(&self, names: Vec<String>) -> Result<mpsc::Receiver<io::Result<Bytes>>> {
        for id in self.inner.images.saving(&names)?.ids() {
            self.emit_image(id, EventKind::ImageSaved);
        }

        let (send, pieces) = mpsc::channel(4);
        let this = self.clone();
        tokio::task::spawn_blocking(move || {
            let out = BufWriter::with_capacity(256 << 10, ChannelWriter(send.clone()));
            let saved = this.inner.images.saving(&names).and_then(|saving| saving.write(out));
            if let Err(error) = saved {
                tracing::debug!("failed to save images: {error}");
                let _ = send.blocking_send(Err(io::Error::other(error)));
            }
        });
        Ok(pieces)
    }

    /// Emits the event for an image that was pulled from or pushed to a registry.
    pub fn emit_transfer(&self, image: &str, pushed: bool) {
        self.emit_image(image, if pushed { EventKind::ImagePushed } else { EventKind::ImagePulled });
    }

    /// Adds a tag to an image.
    pub fn tag_image(&self, source: &str, target: &str) -> Result<()> {
        self.inner.images.tag(source, target)?;
        self.emit_image(target, EventKind::ImageTagged);
        Ok(())
    }

    /// Removes a tag or an image. Fails if a container uses the image, unless `force` is set.
    pub fn remove_image(&self, name: &str, force: bool) -> Result<Vec<Removed>> {
        let used: BTreeMap<String, String> = self
            .entries()
            .values()
            .map(|e| e.record().clone())
            .map(|r| (r.image_id.clone(), r.id.short().to_owned()))
            .collect();
        let removed = self.inner.images.remove(name, force, &used)?;

        for r in &removed {
            match r {
                Removed::Untagged(t) => self.emit_image(t, EventKind::ImageUntagged),
                Removed::Deleted(id) => self.emit_image(id, EventKind::ImageDeleted),
            }
        }
        Ok(removed)
    }
}

/// A writer that sends its data to a channel. Writes fail once the receiver is dropped.
struct ChannelWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for ChannelWriter {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(piece)));
        sent.map(|()| piece.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
