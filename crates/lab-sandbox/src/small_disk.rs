//! Gives a node a small disk that can fill up.
//!
//! An ordinary user can't mount a disk image or set a quota, but can mount a tmpfs of any size. So the node's files move to
//! one, which outlasts the node's power, and is copied to the real disk when the lab stops. `/root` stays on the real disk,
//! because it has the learner's own files and the record of their commands.

use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::budget::{self, Disk};
use crate::mounts::{bind, make_dir, mount_tmpfs};
use crate::tree_copy::copy_tree;
use crate::{SandboxError, io_error, saved_copy, state};

/// The disks that move.
const MOVED: [&str; 2] = [state::DATA, state::SYSTEM];
/// The name of the mount point in a node's directory, and of the saved copy on its system disk.
const NAME: &str = "small-disk";
const MAX_FILES: u64 = 200_000;

/// Returns whether the node whose directory is `node` has a small disk.
pub fn exists(node: &Path) -> bool {
    node.join(NAME).join(state::DATA).is_dir()
}

/// Returns the directory that has a node's daemon data.
pub fn data(node: &Path) -> PathBuf {
    if exists(node) { node.join(NAME).join(state::DATA) } else { node.join(state::DATA) }
}

/// Moves the files of a node that is switched off to a small disk. On failure, nothing changes.
pub fn create(node: &Path, bytes: u64) -> Result<(), SandboxError> {
    let memory = node.join(NAME);
    make_dir(&memory)?;
    mount_tmpfs(&memory, &options(bytes))?;

    let source = saved_copy::latest(&saved(node)).unwrap_or_else(|| node.to_owned());
    let Err(error) = MOVED.iter().try_for_each(|disk| copy_tree(&source.join(disk), &memory.join(disk))) else {
        return Ok(());
    };
    umount2(&memory, MntFlags::MNT_DETACH).map_err(io_error("remove the small disk"))?;
    match error.kind() {
        std::io::ErrorKind::StorageFull => Err(too_small(bytes)),
        _ => Err(io_error("copy the node's files to its small disk")(error)),
    }
}

/// Changes the size of a small disk, which may be in use.
pub fn resize(node: &Path, bytes: u64) -> Result<(), SandboxError> {
    let flags = MsFlags::MS_REMOUNT | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    match mount(None::<&str>, &node.join(NAME), None::<&str>, flags, Some(options(bytes).as_str())) {
        Err(nix::errno::Errno::EINVAL) => Err(too_small(bytes)),
        resized => resized.map_err(io_error("resize the small disk")),
    }
}

/// Puts a node's small disk in place of its real one, if it has one. Call this in the node's own mount namespace, because
/// [`save`] needs the real one.
pub fn cover(node: &Path) -> Result<(), SandboxError> {
    if !exists(node) {
        return Ok(());
    }
    MOVED.iter().try_for_each(|disk| bind(&node.join(NAME).join(disk), &node.join(disk), MsFlags::empty()))
}

/// Copies a node's small disk to its real one, if it has one.
pub fn save(node: &Path) -> Result<(), SandboxError> {
    if !exists(node) {
        return Ok(());
    }
    saved_copy::replace(&node.join(NAME), &saved(node)).map_err(io_error("save a node's small disk"))
}

fn saved(node: &Path) -> PathBuf {
    node.join(state::SYSTEM).join(NAME)
}

fn options(bytes: u64) -> String {
    budget::size(&Disk { bytes, files: MAX_FILES })
}

fn too_small(bytes: u64) -> SandboxError {
    let mebibytes = bytes >> 20;
    SandboxError::Refused(format!(
        "the node's files take more than {mebibytes} MiB: remove some, or choose a larger size"
    ))
}
