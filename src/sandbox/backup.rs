//! A node's folder `swarm` as a tar archive, and back: what `tar` does on a real manager whose daemon is stopped.
//!
//! sandbox-init does it, for a node that is switched off. The folder holds the swarm's keys and is out of reach of whoever is root
//! on the node; so is the archive, which lies in the sandbox's state folder. What is in the files is the engine's business.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::Path;

use super::{SandboxError, io_error, state};

/// Below a daemon's data, with Docker as here.
const SWARM: &str = "swarm";
/// Beside it, while an archive is unpacked.
const UNPACKING: &str = "swarm.restoring";

/// Writes the folder of a node whose daemon keeps its data at `data`. Links are written as links.
///
/// # Errors
/// [`SandboxError::Refused`] where the node has no raft log: it is no manager.
pub fn pack(node: &str, data: &Path, archive: File) -> Result<(), SandboxError> {
    let swarm = data.join(SWARM);
    let has_log = fs::read_dir(swarm.join("raft")).is_ok_and(|mut files| files.next().is_some());
    if !has_log {
        let why = format!("{node} is no manager, and only managers have the swarm on their disks: take one of them");
        return Err(SandboxError::Refused(why));
    }
    let mut tar = tar::Builder::new(BufWriter::new(archive));
    tar.follow_symlinks(false);
    tar.append_dir_all(SWARM, &swarm)
        .and_then(|()| tar.into_inner()?.flush())
        .map_err(io_error(format!("copy the swarm from {node}'s disk")))
}

/// Puts what [`pack`] wrote in place of a node's folder. Where it cannot be unpacked, the node keeps the one that it has.
pub fn unpack(node: &str, data: &Path, archive: File) -> Result<(), SandboxError> {
    let (swarm, unpacking) = (data.join(SWARM), data.join(UNPACKING));
    let replace = || -> io::Result<()> {
        state::remove_tree(&unpacking)?;
        tar::Archive::new(BufReader::new(archive)).unpack(&unpacking)?;
        let unpacked = unpacking.join(SWARM);
        if !fs::symlink_metadata(&unpacked).is_ok_and(|found| found.is_dir()) {
            return Err(io::Error::other("it has no folder `swarm`"));
        }
        state::remove_tree(&swarm)?;
        fs::rename(unpacked, &swarm)
    };
    let replaced = replace();
    let tidied = state::remove_tree(&unpacking);
    replaced.and(tidied).map_err(io_error(format!("put the backup on {node}'s disk")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// A daemon's data with a raft log of this content.
    fn manager(log: &str) -> tempfile::TempDir {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir_all(data.path().join("swarm/raft")).unwrap();
        fs::write(data.path().join("swarm/raft/log"), log).unwrap();
        data
    }

    #[test]
    fn an_archive_that_is_cut_off_or_empty_leaves_the_node_what_it_has() {
        let (source, target) = (manager(&"new".repeat(2000)), manager("old"));
        let archive = tempfile::NamedTempFile::new().unwrap();
        pack("one", source.path(), archive.reopen().unwrap()).unwrap();
        for length in [4000, 0] {
            archive.as_file().set_len(length).unwrap();
            unpack("two", target.path(), archive.reopen().unwrap()).unwrap_err();
            assert_eq!(fs::read_to_string(target.path().join("swarm/raft/log")).unwrap(), "old");
            assert!(!target.path().join(UNPACKING).exists());
        }
    }
}
