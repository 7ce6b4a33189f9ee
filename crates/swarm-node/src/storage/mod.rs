//! A node's persistent swarm state: its identity and keys and, on managers, the Raft log and snapshots.
//!
//! Every file is checksummed, and a write is only acknowledged after `fsync`, so a crash leaves either the old state or
//! the new one. Corrupt files are renamed to `*.corrupt` and reported as a [`Repair`], never silently dropped. The Raft
//! files contain secrets and the CA key, so they are encrypted with a key from the node's identity file.
//! `swarm_manager::consensus` interprets their contents.

pub(crate) mod file;
mod raft_log;
mod seal;
mod segment;
mod snapshot;
mod writer;

#[cfg(test)]
mod crash_tests;
#[cfg(test)]
pub(crate) mod full_disk;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

pub use file::{CheckedFile, DirLock, create_private_dir};
pub use raft_log::RaftLog;
pub use seal::SealKey;
pub use writer::{RaftWriter, Written};

/// An I/O error, or stored data that can't be used.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A system call failed.
    #[error("failed to {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The data is unusable and can't be repaired.
    #[error("{}: {reason}", path.display())]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong and how to fix it.
        reason: String,
    },
}

impl StorageError {
    fn newer(path: &Path) -> Self {
        let reason = "was written by a newer version of this program; upgrade to use it".to_owned();
        Self::Unusable { path: path.to_owned(), reason }
    }

    fn wrong_key(path: PathBuf) -> Self {
        let reason = "was encrypted with a different key than the one in the node's identity file; restore that file, or \
                      leave the swarm with --force";
        Self::Unusable { path, reason: reason.to_owned() }
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path, source }
    }
}

/// A report of corruption and its repair, for the daemon's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repair {
    /// The corrupt file.
    pub path: PathBuf,
    /// Whether acknowledged data may have been lost.
    pub loss: bool,
    /// A description of the corruption and the repair.
    pub what: String,
}

impl std::fmt::Display for Repair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.what)
    }
}

/// Returns the numbers of the files that are named `prefix` and 16 hex digits, in ascending order.
fn list_numbered(dir: &Path, prefix: &str) -> Result<Vec<u64>, StorageError> {
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(StorageError::io("list", dir))? {
        let name = entry.map_err(StorageError::io("list", dir))?.file_name();
        if let Some(digits) = name.to_str().and_then(|name| name.strip_prefix(prefix))
            && digits.len() == 16
            && let Ok(number) = u64::from_str_radix(digits, 16)
        {
            numbers.push(number);
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

#[allow(clippy::disallowed_methods, reason = "moves a damaged file aside")]
fn set_aside(path: &Path) -> Result<PathBuf, StorageError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".corrupt");
    let mut corrupt_path = PathBuf::from(&name);
    let mut number = 1;
    while corrupt_path.exists() {
        let mut next = name.clone();
        next.push(format!(".{number}"));
        corrupt_path = PathBuf::from(next);
        number += 1;
    }
    std::fs::rename(path, &corrupt_path).map_err(StorageError::io("set aside", path))?;
    Ok(corrupt_path)
}
