//! Small checksummed state files that are replaced atomically.
//!
//! A file is a checksum line followed by JSON. It is written to a temporary file and renamed into place. There is no
//! locking, because each file has a single writer (the daemon or a shim).

use std::fs;
use std::io::Write;
use std::path::Path;

use atomic_file::AtomicFile;
use serde::{Serialize, de::DeserializeOwned};
use sha2::{Digest, Sha256};

use crate::error::{Context, Error, Kind, Result};
use crate::id::hex;

/// The maximum file size. Real state files are far smaller, so a larger one is treated as corrupt.
const MAX_BYTES: u64 = 64 << 20;

/// Writes `value` atomically, so that a process crash leaves either the old or the new content.
///
/// The file isn't synced to disk, because that would double a container's startup time. A power failure can therefore
/// corrupt the file, and [`read`] detects such corruption. The risk is acceptable because container state is useless
/// once the machine has stopped.
pub fn write<T: Serialize>(path: &Path, value: &T) -> Result<()> {
    replace(path, value, false)
}

/// Like `write`, but syncs to disk, so that the new content survives a power failure.
pub(crate) fn write_synced<T: Serialize>(path: &Path, value: &T) -> Result<()> {
    replace(path, value, true)
}

fn replace<T: Serialize>(path: &Path, value: &T, sync: bool) -> Result<()> {
    let body =
        serde_json::to_vec(value).map_err(|e| Error::internal(format!("failed to encode {}: {e}", path.display())))?;
    write_checksummed(path, &body, sync).context(|| format!("failed to write {}", path.display()))
}

fn write_checksummed(path: &Path, body: &[u8], sync: bool) -> std::io::Result<()> {
    let mut file = AtomicFile::create_via(path, path.with_extension("tmp"), atomic_file::ORDINARY)?;
    let checksum = hex(&Sha256::digest(body));
    file.write_all(&[checksum.as_bytes(), b"\n", body].concat())?;
    if sync { file.commit_synced() } else { file.commit() }
}

/// Reads and verifies a state file. Returns `None` if it doesn't exist.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let corrupt = |why: String| Error::new(Kind::Corrupt, format!("{} is damaged: {why}", path.display()));
    match fs::metadata(path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e).context(|| format!("failed to read {}", path.display())),
        Ok(m) if m.len() > MAX_BYTES => return Err(corrupt(format!("{} bytes long", m.len()))),
        Ok(_) => {}
    }

    let bytes = fs::read(path).context(|| format!("failed to read {}", path.display()))?;
    let Some(split) = bytes.iter().position(|b| *b == b'\n') else {
        return Err(corrupt("the file has no checksum line".into()));
    };
    let sum = &bytes[..split];
    let body = &bytes[split + 1..];

    if !checksum_matches(sum, body) {
        return Err(corrupt("the checksum does not match".into()));
    }
    serde_json::from_slice(body).map(Some).map_err(|e| corrupt(e.to_string()))
}

fn checksum_matches(sum: &[u8], body: &[u8]) -> bool {
    // Earlier versions of swarmlab used a CRC-32 checksum for network files and for the separate files that held
    // container metadata.
    let expected = match sum.len() {
        8 => format!("{:08x}", crc32fast::hash(body)),
        _ => hex(&Sha256::digest(body)),
    };
    sum == expected.as_bytes()
}

/// Returns the system time in nanoseconds since the Unix epoch.
pub fn now_nanos() -> i64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |d| d.as_nanos() as i64)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_byte_is_detected_and_a_missing_file_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.state");
        assert_eq!(read::<Vec<u32>>(&path).unwrap(), None);
        write(&path, &vec![1u32, 2, 3]).unwrap();
        assert_eq!(read::<Vec<u32>>(&path).unwrap(), Some(vec![1, 2, 3]));
        let mut bytes = fs::read(&path).unwrap();
        let last = bytes.len() - 2;
        bytes[last] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert_eq!(read::<Vec<u32>>(&path).unwrap_err().kind, Kind::Corrupt);
    }

    #[test]
    fn reads_legacy_crc32_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.network");
        // The checksum comes from `printf '[1,2,3]' | gzip -c | tail -c 8 | od -t x4`.
        fs::write(&path, "fd6db3e9\n[1,2,3]").unwrap();
        assert_eq!(read::<Vec<u32>>(&path).unwrap(), Some(vec![1, 2, 3]));
        fs::write(&path, "fd6db3e9\n[1,2,4]").unwrap();
        assert_eq!(read::<Vec<u32>>(&path).unwrap_err().kind, Kind::Corrupt);
    }
}
