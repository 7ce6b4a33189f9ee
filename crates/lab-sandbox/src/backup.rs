//! Backs up and restores a node's `swarm` directory, as `tar` does on a real manager whose daemon is stopped.
//!
//! The sandbox's init process does this while the node is powered off. The directory holds the swarm's keys, so even
//! the node's root user can't access the directory or the archive. The archive is stored next to the lab's disks. This
//! module doesn't interpret the files.
//!
//! The archive starts with a manifest that holds the format version and each file's digest, because tar only has
//! checksums for its headers. Backups from swarmlab 0.1.0 have no manifest and count as version 1.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;

use digest_io::IoWrapper;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{SandboxError, io_error, state};
use versioned_file::{FileFormat, FormatError, Problem};

const MANIFEST: &str = "backup.json";
const FORMAT: FileFormat = FileFormat { name: "the backup", version: 1, max_bytes: 16 << 20 };
/// The maximum total size of the unpacked files in an archive. Limiting the archive's own size isn't enough, because a
/// sparse file can unpack to a far larger size.
const MAX_UNPACKED_BYTES: u64 = 4 << 30;

#[derive(Serialize, Deserialize)]
struct Manifest {
    format_version: u32,
    /// The SHA-256 digest of each regular file, by its path in the archive.
    files: BTreeMap<String, String>,
}

/// The name of the swarm directory in a daemon's data directory, as in Docker.
const SWARM: &str = "swarm";
/// The temporary directory that an archive is unpacked into.
const UNPACKING: &str = "swarm.restoring";

/// Archives the `swarm` directory in the daemon's data directory `data`. Symlinks are not followed.
///
/// # Errors
/// [`SandboxError::Refused`] if the node has no Raft log, which means that it isn't a manager.
pub fn pack(node: &str, data: &Path, archive: File) -> Result<(), SandboxError> {
    let swarm = data.join(SWARM);
    let has_log = fs::read_dir(swarm.join("raft")).is_ok_and(|mut files| files.next().is_some());
    if !has_log {
        let why =
            format!("{node} isn't a manager, and only managers store the swarm's state: back up a manager instead");
        return Err(SandboxError::Refused(why));
    }
    write_archive(data, archive).map_err(io_error(format!("back up the swarm state of {node}")))
}

fn write_archive(data: &Path, archive: File) -> io::Result<()> {
    let manifest = serde_json::to_vec(&Manifest { format_version: FORMAT.version, files: digests(data)? })?;
    let mut header = tar::Header::new_gnu();
    header.set_size(manifest.len() as u64);
    header.set_mode(0o600);

    let mut tar = tar::Builder::new(BufWriter::new(archive));
    tar.follow_symlinks(false);
    tar.append_data(&mut header, MANIFEST, manifest.as_slice())?;
    tar.append_dir_all(SWARM, data.join(SWARM))?;
    tar.into_inner()?.flush()
}

fn digests(data: &Path) -> io::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    let mut pending = vec![Path::new(SWARM).to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(data.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            let kind = entry.file_type()?;
            if kind.is_dir() {
                pending.push(path);
            } else if kind.is_file() {
                files.insert(path.to_string_lossy().into_owned(), digest(File::open(entry.path())?)?);
            }
        }
    }
    Ok(files)
}

fn digest(mut contents: impl Read) -> io::Result<String> {
    let mut digest = IoWrapper(Sha256::new());
    io::copy(&mut contents, &mut digest)?;
    Ok(hex::encode(digest.0.finalize()))
}

/// Opens a backup for [`unpack`].
///
/// # Errors
/// [`SandboxError::Refused`] if there is none, or if it is damaged or comes from a newer swarmlab.
pub fn open(path: &Path) -> Result<File, SandboxError> {
    let mut archive = File::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            SandboxError::Refused("this lab has no backup: create one with `swarmlab backup take MANAGER`".into())
        }
        _ => io_error(format!("open the backup {}", path.display()))(error),
    })?;
    verify(path, &archive).map_err(|error| refuse(&error))?;
    archive.rewind().map_err(io_error("read the backup"))?;
    Ok(archive)
}

/// Fails if the existing backup was written by a newer swarmlab, so that it isn't overwritten.
pub fn check_replaceable(path: &Path) -> Result<(), SandboxError> {
    match File::open(path).map(|archive| verify(path, &archive)) {
        Ok(Err(error)) if matches!(error.problem, Problem::Newer { .. }) => Err(refuse(&error)),
        _ => Ok(()),
    }
}

fn refuse(error: &FormatError) -> SandboxError {
    SandboxError::Refused(
        error.with_remedy("move the backup file somewhere else and run `swarmlab backup take MANAGER`"),
    )
}

/// Checks that a backup is complete, contains a Raft log, and matches the digests in its manifest.
fn verify(path: &Path, archive: &File) -> Result<(), FormatError> {
    let damaged = |error: io::Error| FORMAT.damaged(path, error);
    let mut tar = tar::Archive::new(BufReader::new(archive));

    let mut manifest: Option<Manifest> = None;
    let mut digests = BTreeMap::new();
    let mut bytes = 0u64;
    for entry in tar.entries().map_err(damaged)? {
        let entry = entry.map_err(damaged)?;
        bytes = bytes.saturating_add(entry.size());
        if bytes > MAX_UNPACKED_BYTES {
            return Err(
                FORMAT.damaged(path, format!("the archive unpacks to more than {} GiB", MAX_UNPACKED_BYTES >> 30))
            );
        }

        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let kind = entry.header().entry_type();
        if name == MANIFEST {
            manifest = Some(FORMAT.parse(path, entry)?);
        } else if kind.is_file() || kind.is_gnu_sparse() {
            digests.insert(name, digest(entry).map_err(damaged)?);
        }
    }

    // Detect a truncated archive. A complete tar archive ends with two blocks of zeros, and the tar reader consumes
    // only the first. The reader doesn't report missing blocks, so check that the second block is there.
    if tar.into_inner().read_exact(&mut [0; 512]).is_err() {
        return Err(FORMAT.damaged(path, "the archive is truncated"));
    }
    if !digests.keys().any(|name| name.starts_with("swarm/raft/")) {
        return Err(FORMAT.damaged(path, "the archive contains no Raft log"));
    }

    // Backups from swarmlab 0.1.0 have no manifest.
    let Some(Manifest { files: expected, .. }) = manifest else { return Ok(()) };
    let mut all_names = expected.keys().chain(digests.keys());
    match all_names.find(|name| expected.get(*name) != digests.get(*name)) {
        Some(name) => Err(FORMAT.damaged(path, format!("{name} doesn't match its checksum"))),
        None => Ok(()),
    }
}

/// Replaces a node's `swarm` directory with an archive from [`pack`]. If unpacking fails, the directory is unchanged.
pub fn unpack(node: &str, data: &Path, archive: File) -> Result<(), SandboxError> {
    let unpacking = data.join(UNPACKING);
    let replaced = replace_swarm(&data.join(SWARM), &unpacking, archive);
    let cleaned = state::remove_tree(&unpacking);
    replaced.and(cleaned).map_err(io_error(format!("restore the backup to {node}")))
}

#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
fn replace_swarm(swarm: &Path, unpacking: &Path, archive: File) -> io::Result<()> {
    state::remove_tree(unpacking)?;
    tar::Archive::new(BufReader::new(archive)).unpack(unpacking)?;
    let unpacked = unpacking.join(SWARM);
    if !fs::symlink_metadata(&unpacked).is_ok_and(|found| found.is_dir()) {
        return Err(io::Error::other("the archive has no `swarm` directory"));
    }

    state::remove_tree(swarm)?;
    fs::rename(unpacked, swarm)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Creates a data directory whose Raft log contains `log`.
    fn manager(log: &str) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir_all(data.path().join("swarm/raft")).unwrap();
        fs::write(data.path().join("swarm/raft/log"), log).unwrap();
        data
    }

    #[test]
    fn a_backup_that_is_truncated_altered_or_newer_is_refused_by_name() {
        let archive = tempfile::NamedTempFile::new().unwrap();
        let path = archive.path();
        pack("one", manager("entries").path(), archive.reopen().unwrap()).unwrap();
        open(path).unwrap();
        let whole = String::from_utf8(fs::read(path).unwrap()).unwrap();

        let refused = |contents: &str, why: &str| {
            fs::write(path, contents).unwrap();
            let error = open(path).unwrap_err().to_string();
            assert!(error.contains(path.to_str().unwrap()) && error.contains(why), "{error}");
        };

        for length in (0..whole.len()).step_by(256) {
            refused(&whole[..length], "is damaged");
        }

        // A damaged backup may be overwritten, but one from a newer swarmlab may not.
        refused(&whole.replace("entries", "entrees"), "swarm/raft/log doesn't match its checksum");
        check_replaceable(path).unwrap();
        refused(&whole.replace(r#""format_version":1"#, r#""format_version":2"#), "newer swarmlab");
        check_replaceable(path).unwrap_err();
    }

    #[test]
    fn a_truncated_or_empty_archive_leaves_the_node_unchanged() {
        let source = manager(&"new".repeat(2000));
        let target = manager("old");
        let archive = tempfile::NamedTempFile::new().unwrap();
        pack("one", source.path(), archive.reopen().unwrap()).unwrap();
        for length in [5000, 0] {
            archive.as_file().set_len(length).unwrap();
            unpack("two", target.path(), archive.reopen().unwrap()).unwrap_err();
            assert_eq!(fs::read_to_string(target.path().join("swarm/raft/log")).unwrap(), "old");
            assert!(!target.path().join(UNPACKING).exists());
        }
    }
}
