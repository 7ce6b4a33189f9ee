//! Keeps a copy on disk of a directory that is in memory. A power loss leaves either the previous copy or the new one.

use std::fs;
use std::path::{Path, PathBuf};

use crate::state;
use crate::tree_copy::copy_tree;

/// Returns the latest complete copy that was saved at `current`. While a new one takes its place, that has another name.
pub fn latest(current: &Path) -> Option<PathBuf> {
    [current.to_owned(), current.with_extension("previous")].into_iter().find(|dir| dir.is_dir())
}

/// Saves `memory` at `current`.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
pub fn replace(memory: &Path, current: &Path) -> std::io::Result<()> {
    let [next, previous] = ["next", "previous"].map(|extension| current.with_extension(extension));
    state::remove_tree(&next)?;
    copy_tree(memory, &next)?;

    if current.exists() {
        state::remove_tree(&previous)?;
        fs::rename(current, &previous)?;
    }
    fs::rename(next, current)?;
    state::remove_tree(&previous)
}
