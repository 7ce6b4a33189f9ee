//! Tracks the compressed blobs that registries store for each layer. A blob's digest differs from the digest of the
//! uncompressed layer. Remembering the blobs avoids redundant uploads, and lets a pulled image be pushed with the same
//! manifest.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Store;
use crate::error::{Context, Result};
use crate::lock;

/// The maximum number of repositories remembered per layer.
const MAX_REPOSITORIES: usize = 8;

/// A gzip-compressed layer in a registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The `sha256:` digest of the compressed archive.
    pub digest: String,
    /// The compressed size in bytes.
    pub size: u64,
    /// The name of the repository that has the blob. The name includes the registry's address.
    pub repository: String,
}

impl Store {
    /// Returns the known blobs of a layer, most recently seen first.
    pub fn blobs(&self, diff_id: &str) -> Vec<Blob> {
        lock(&self.index).blobs.get(diff_id).cloned().unwrap_or_default()
    }

    /// Records blobs that were seen in a registry, each paired with its layer's diff ID.
    pub fn saw_blobs(&self, seen: Vec<(String, Blob)>) -> Result<()> {
        let mut index = lock(&self.index);
        let mut next = index.clone();
        for (diff_id, blob) in seen {
            let known = next.blobs.entry(diff_id).or_default();
            known.retain(|one| *one != blob);
            known.insert(0, blob);
            known.truncate(MAX_REPOSITORIES);
        }
        if next.blobs != index.blobs {
            self.save(&next)?;
            *index = next;
        }
        Ok(())
    }

    /// Compresses a layer into a new file and returns its digest and size. The output is deterministic. This function
    /// blocks.
    pub fn pack(&self, diff_id: &str, to: &Path) -> Result<(String, u64)> {
        let mut archive = self.layer_archive(diff_id)?;
        let what = || format!("failed to compress layer {diff_id}");
        let file = BufWriter::new(File::create_new(to).context(what)?);
        let mut packed = GzEncoder::new(Measured { file, hash: Sha256::new(), bytes: 0 }, Compression::fast());
        io::copy(&mut archive, &mut packed).context(what)?;
        let mut out = packed.finish().context(what)?;
        out.flush().context(what)?;
        Ok((format!("sha256:{}", crate::id::hex(&out.hash.finalize())), out.bytes))
    }
}

struct Measured<W> {
    file: W,
    hash: Sha256,
    bytes: u64,
}

impl<W: Write> Write for Measured<W> {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        let count = self.file.write(buffer)?;
        self.hash.update(&buffer[..count]);
        self.bytes += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
