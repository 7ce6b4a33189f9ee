//! Derives a cache key by hashing everything that the cache entry depends on.

use classroom::Files;
use sha2::{Digest, Sha256};

/// Returns a hash of `parts` as 32 hex digits.
pub fn key(parts: &[&[u8]]) -> String {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    hex::encode(digest.finalize()).chars().take(32).collect()
}

/// Returns the [`key`] of a folder's paths and contents. A missing folder counts as empty.
pub fn of_files(files: Option<&Files>) -> String {
    let parts = files.into_iter().flat_map(Files::iter).flat_map(|(path, content)| [path.as_bytes(), content]);
    key(&parts.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_depends_on_the_boundaries_between_parts() {
        assert_ne!(key(&[b"ab", b"c"]), key(&[b"a", b"bc"]));
    }
}
