//! Measures disk usage.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The maximum number of files to visit, so that a huge directory tree can't stall the daemon. If a tree has more
/// files, its size is underreported.
const MAX_FILES: usize = 1_000_000;

/// Returns the total apparent size of all files under a directory. Hard-linked files count once, and unreadable entries
/// are skipped.
pub fn bytes_below(folder: &Path) -> u64 {
    let mut folders = vec![folder.to_owned()];
    let mut bytes = 0_u64;
    let mut hard_linked = BTreeSet::new();
    let mut visited = 0;

    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            visited += 1;
            let Ok(found) = entry.metadata() else { continue };
            if found.is_dir() {
                folders.push(entry.path());
            } else if found.nlink() == 1 || hard_linked.insert((found.dev(), found.ino())) {
                bytes = bytes.saturating_add(found.len());
            }
            if visited == MAX_FILES {
                return bytes;
            }
        }
    }
    bytes
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once_and_symlinks_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("a/b")).unwrap();
        fs::write(at("a/b/one"), [0; 100]).unwrap();
        fs::hard_link(at("a/b/one"), at("again")).unwrap();
        std::os::unix::fs::symlink("/etc", at("a/etc")).unwrap();
        assert_eq!(bytes_below(dir.path()), 104);
        assert_eq!(bytes_below(&at("missing")), 0);
    }
}
