//! Snapshot files. Each is written to a temporary file, synced and renamed, so a file with its final name is always
//! complete.

use std::fs;
use std::path::{Path, PathBuf};

use swarm_manager::consensus::PersistedSnapshot;

use super::file::{check, refuse_newer, write_new};
use super::{SealKey, StorageError};

/// The magic bytes that older releases wrote instead of the header line. A CRC-32 of the rest follows them.
const LEGACY_MAGIC: &[u8; 8] = b"SWLABSN1";

/// Writes a snapshot and syncs it to disk.
pub(super) fn write(dir: &Path, key: &SealKey, snapshot: &PersistedSnapshot) -> Result<(), StorageError> {
    let path = path_of(dir, snapshot.index);
    let io = |action| StorageError::io(action, &path);
    let content = rmp_serde::to_vec(snapshot).map_err(|error| io("encode")(std::io::Error::other(error)))?;
    let mut sealed = Vec::new();
    key.seal(&label(snapshot.index), &content, &mut sealed).map_err(io("encrypt"))?;
    let temporary = dir.join("snapshot.new");
    write_new(&path, &temporary, &sealed)?.commit_synced().map_err(io("sync"))
}

/// Reads a snapshot. Returns `None` if it is corrupt.
pub(super) fn read(dir: &Path, key: &SealKey, index: u64) -> Result<Option<PersistedSnapshot>, StorageError> {
    let path = path_of(dir, index);
    let bytes = fs::read(&path).map_err(StorageError::io("read", &path))?;
    refuse_newer(&path, &bytes)?;

    let sealed = match bytes.strip_prefix(LEGACY_MAGIC).and_then(|rest| rest.split_first_chunk()) {
        Some((sum, sealed)) => (crc32fast::hash(sealed).to_le_bytes() == *sum).then_some(sealed),
        None => check(&bytes).ok(),
    };
    let Some(sealed) = sealed else { return Ok(None) };

    let Some(content) = key.open(&label(index), sealed) else {
        return Err(StorageError::wrong_key(path));
    };
    rmp_serde::from_slice(&content).map(Some).map_err(|error| {
        let reason = format!("cannot be read by this version of the program: {error}");
        StorageError::Unusable { path, reason }
    })
}

/// Returns the indexes of the snapshots in `dir`, in ascending order.
pub(super) fn list(dir: &Path) -> Result<Vec<u64>, StorageError> {
    super::list_numbered(dir, "snapshot-")
}

/// Returns the path of a snapshot.
pub(super) fn path_of(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("snapshot-{index:016x}"))
}

/// Returns the associated data for encrypting a snapshot. It prevents one snapshot from being substituted for another.
fn label(index: u64) -> [u8; 16] {
    let mut label = *b"snapshot\0\0\0\0\0\0\0\0";
    label[8..].copy_from_slice(&index.to_le_bytes());
    label
}
