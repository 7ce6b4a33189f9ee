//! Computes the digest of a stream while it is read.

use std::io::Read;

use sha2::{Digest, Sha256};

/// A reader that hashes its input and enforces a size limit.
pub(super) struct Hashing<R> {
    inner: R,
    hash: Sha256,
    left: u64,
}

impl<R> Hashing<R> {
    pub(super) fn new(inner: R, max_bytes: u64) -> Self {
        Hashing { inner, hash: Sha256::new(), left: max_bytes }
    }

    /// Returns the `sha256:` digest of the data read so far.
    pub(super) fn digest(self) -> String {
        format!("sha256:{}", crate::id::hex(&self.hash.finalize()))
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buf: &mut [u8]) -> std::io::Result<usize> {
        let n = self.inner.read(buf)?;
        self.left = self
            .left
            .checked_sub(n as u64)
            .ok_or_else(|| std::io::Error::other("the layer is too large when unpacked"))?;
        self.hash.update(&buf[..n]);
        Ok(n)
    }
}
