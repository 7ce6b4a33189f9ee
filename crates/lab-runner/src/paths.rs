//! Finds out where a path from a user or a book leads.

use std::path::{Component, Path, PathBuf};

/// Returns whether a path stays inside any directory that it's joined to, unless it meets a symbolic link.
pub fn stays_inside(path: &Path) -> bool {
    path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
}

/// Returns an absolute path without symbolic links or `..`. Unlike with [`Path::canonicalize`], it doesn't have to exist.
pub fn resolve(path: &Path) -> PathBuf {
    let mut resolved = std::env::current_dir().unwrap_or_default();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => _ = resolved.pop(),
            _ => resolved.push(part),
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    resolved
}
