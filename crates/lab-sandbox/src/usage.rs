//! Measures how much disk space a directory takes, including files that belong to a sandbox's users.

use std::collections::HashSet;
use std::path::Path;

use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt;

use crate::mapped_root;

/// The unit of `st_blocks`, in bytes.
const BLOCK_SIZE: u64 = 512;

/// Starts a walk over files that a learner controls. By default, it would hold a file descriptor for each level of depth.
pub fn walk(root: impl AsRef<Path>) -> WalkDir {
    WalkDir::new(root).max_open(32)
}

/// Returns the space that a file or directory takes, in bytes. What can't be read isn't counted.
pub fn of(path: &Path) -> u64 {
    let printed = mapped_root::output_as_mapped_root("measure", &[path]).unwrap_or_default();
    printed.trim().parse().unwrap_or_else(|_| measure(path))
}

/// Like [`of`], with the permissions of this process.
pub fn measure(path: &Path) -> u64 {
    let mut seen = HashSet::new();
    let entries = walk(path).same_file_system(true).into_iter();
    let files = entries.flatten().filter_map(|entry| {
        // All labs have links to one copy of the nodes' program.
        let is_program = entry.depth() == 1 && entry.file_name() == crate::program::PROGRAM;
        entry.metadata().ok().filter(|file| !is_program || file.nlink() == 1)
    });
    files.filter(|file| seen.insert(file.ino())).map(|file| file.blocks() * BLOCK_SIZE).sum()
}
