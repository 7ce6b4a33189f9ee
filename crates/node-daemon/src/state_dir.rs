//! Keeps a daemon away from files that aren't its own. It deletes whatever it doesn't recognize in its state directory,
//! and whatever is at its socket's path.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::path::{Path, PathBuf};

/// The empty file that marks a node's state directory.
const MARKER: &str = ".swarmlab-node";
/// What the daemons of releases up to 0.3.0, which wrote no marker, created at their first start.
const UNMARKED_LAYOUT: [&str; 2] = ["images/archives", "images/layers/empty"];

/// Why a node can't use a path.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimError {
    /// The state directory has someone else's files, of which this is one.
    #[error("{} doesn't belong to a swarmlab node, and a node could delete it; set --state-dir to a new or empty directory", .0.display())]
    Foreign(PathBuf),
    /// The socket's path is taken by something else.
    #[error("{} exists and isn't a socket; choose another --socket", .0.display())]
    NotASocket(PathBuf),
    /// The state directory can't be read or written.
    #[error("cannot use {} as the state directory: {}", .0.display(), .1)]
    Io(PathBuf, #[source] io::Error),
}

/// Makes `dir` a node's state directory, unless it is one already.
///
/// # Errors
/// Fails, and changes nothing, if `dir` has other files, or `socket` exists and isn't a socket.
pub fn claim_paths(dir: &Path, socket: &Path) -> Result<(), ClaimError> {
    if socket.metadata().is_ok_and(|found| !found.file_type().is_socket()) {
        return Err(ClaimError::NotASocket(socket.to_owned()));
    }

    let marker = dir.join(MARKER);
    if marker.is_file() {
        return Ok(());
    }
    if UNMARKED_LAYOUT.iter().all(|name| dir.join(name).is_dir()) {
        // On a full disk, the node is recognized in the same way next time.
        let _ = File::create_new(marker);
        return Ok(());
    }

    let failed = |source| ClaimError::Io(dir.to_owned(), source);
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
    for entry in fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        // A new disk has `lost+found`, and a lab's node has mount points.
        let is_empty_dir = !path.is_symlink() && path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        if !is_empty_dir {
            return Err(ClaimError::Foreign(path));
        }
    }
    File::create_new(marker).map(drop).map_err(failed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_an_empty_directory_or_a_nodes_own_is_claimed() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        for name in ["docker/containers/4be1", "disk/lost+found", "old/images/archives", "old/images/layers/empty"] {
            fs::create_dir_all(at(name)).unwrap();
        }

        for name in ["new", "disk", "old"] {
            claim_paths(&at(name), &at("socket")).unwrap();
            fs::write(at(name).join("daemon.log"), "").unwrap();
            claim_paths(&at(name), &at("socket")).unwrap();
        }

        assert!(matches!(claim_paths(&at("docker"), &at("socket")), Err(ClaimError::Foreign(_))));
        assert!(!at("docker").join(MARKER).exists());
        assert!(matches!(claim_paths(&at("new"), &at("old/daemon.log")), Err(ClaimError::NotASocket(_))));
    }
}
