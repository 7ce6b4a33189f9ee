//! The directories on the learner's machine that hold copies of their files.
#![allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use lab_cluster::home::{self, Conflict, Rules};
use lab_runner::error::CliError;

/// Lists a directory, which needn't exist, by name.
pub fn entries(directory: &Path) -> BTreeMap<String, PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path())).collect()
}

/// Unpacks an archive, and waits until it's on the disk, because the originals are about to be deleted.
pub fn add(archive: &[u8], directory: &Path, suffix: &str) -> Result<(), CliError> {
    let unpack = || {
        create_private(directory)?;
        home::merge(archive, directory, &Rules::new(Conflict::Keep, suffix))?;
        let mut files =
            lab_sandbox::usage::walk(directory).into_iter().flatten().filter(|entry| !entry.path_is_symlink());
        files.try_for_each(|entry| fs::File::open(entry.path())?.sync_all())
    };
    unpack().map_err(failed("keep a copy of your files in", directory))
}

/// Moves a directory, if it exists.
pub fn rename(from: &Path, to: &Path) -> Result<(), CliError> {
    if entries(from).is_empty() {
        return Ok(());
    }
    create_private(to).and_then(|()| fs::rename(from, to)).map_err(failed("move", from))
}

/// Deletes a directory, if it exists.
pub fn remove(directory: &Path) -> Result<(), CliError> {
    lab_sandbox::state::remove_tree(directory).map_err(failed("delete", directory))
}

/// The nodes' files may hold secrets.
fn create_private(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).recursive(true).create(directory)
}

fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> CliError {
    let context = format!("cannot {action} {}", path.display());
    move |error| CliError::caused_by(context, error)
}
