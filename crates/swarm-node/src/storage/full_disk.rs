//! Lets a test fill a node's disk at a chosen write.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use super::StorageError;

/// The number of writes that still succeed, by directory.
static WRITES_LEFT: Mutex<BTreeMap<PathBuf, u64>> = Mutex::new(BTreeMap::new());

/// Lets `writes` more writes below `dir` succeed, and fails all later ones.
pub fn allow(dir: &Path, writes: u64) {
    WRITES_LEFT.lock().unwrap().insert(dir.to_owned(), writes);
}

/// Counts a write to `path`.
pub(super) fn check(path: &Path) -> Result<(), StorageError> {
    let mut disks = WRITES_LEFT.lock().unwrap();
    let Some((_, left)) = disks.iter_mut().find(|(dir, _)| path.starts_with(dir)) else { return Ok(()) };
    *left = left.checked_sub(1).ok_or_else(|| StorageError::io("write", path)(nix::errno::Errno::ENOSPC.into()))?;
    Ok(())
}
