//! Names, opens, rotates and deletes the files of a log.
//!
//! The node's users can put anything in a log's directory, or in its place. So nothing here follows a link, waits for a pipe,
//! or descends into a directory. No descriptor of the directory outlives a call, because a container's process is forked
//! from the shim, and `..` would lead it to the daemon's state.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::dir::Dir;
use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat, renameat};
use nix::libc::{S_IFMT, S_IFREG, ino_t};
use nix::sys::stat::{Mode, fstatat};
use nix::unistd::{UnlinkatFlags, unlinkat};
use serde::{Deserialize, Serialize};

use crate::config::LogStorage;

/// The maximum number of files of one log, whatever its `max-file` says.
const MAX_FILES: u32 = 1000;
/// The maximum number of entries that are read from a log's directory.
const MAX_ENTRIES: usize = 4 * MAX_FILES as usize;
const SAFELY: OFlag = OFlag::O_NOFOLLOW.union(OFlag::O_NONBLOCK).union(OFlag::O_NOCTTY).union(OFlag::O_CLOEXEC);

/// The location of one container's log.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LogFiles {
    pub dir: PathBuf,
    /// The name of the current file.
    pub name: String,
}

/// A file of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Listed {
    /// The number at the end of its name, or 0 for the current file.
    pub age: u32,
    pub inode: ino_t,
}

impl LogFiles {
    /// Returns the log of container `id`, whose directory is in `parent`.
    pub(crate) fn new(parent: &Path, id: &str, storage: LogStorage) -> Self {
        let name = match storage {
            LogStorage::JsonFile => format!("{id}-json.log"),
            LogStorage::Local | LogStorage::Discard => "container.log".to_owned(),
        };
        Self { dir: parent.join(id), name }
    }

    pub(super) fn name_at(&self, age: u32) -> String {
        if age == 0 { self.name.clone() } else { format!("{}.{age}", self.name) }
    }

    /// Lists the log's regular files, newest first.
    pub(super) fn list(&self) -> Vec<Listed> {
        let Ok(mut dir) = open_dir(&self.dir) else { return Vec::new() };

        let mut files = Vec::new();
        for name in names(&mut dir) {
            if let Some(age) = self.age_of(&name)
                && let Ok(found) = fstatat(&dir, name.as_str(), AtFlags::AT_SYMLINK_NOFOLLOW)
                && found.st_mode & S_IFMT == S_IFREG
            {
                files.push(Listed { age, inode: found.st_ino });
            }
        }
        files.sort_unstable();
        files
    }

    fn age_of(&self, name: &str) -> Option<u32> {
        let suffix = name.strip_prefix(&self.name)?;
        let age = if suffix.is_empty() { 0 } else { suffix.strip_prefix('.')?.parse().ok()? };
        (age < MAX_FILES && name == self.name_at(age)).then_some(age)
    }

    /// Opens a file for reading.
    pub(super) fn open(&self, age: u32) -> io::Result<File> {
        open_regular(&open_dir(&self.dir)?, &self.name_at(age), OFlag::O_RDONLY)
    }

    /// Opens or creates a file for appending. A link or a pipe with that name is replaced.
    pub(super) fn append_to(&self, name: &str) -> io::Result<File> {
        // If this fails, so does the next call.
        let _ = DirBuilder::new().mode(0o710).create(&self.dir);
        let dir = open_dir(&self.dir)?;

        let found = fstatat(&dir, name, AtFlags::AT_SYMLINK_NOFOLLOW);
        if found.is_ok_and(|found| found.st_mode & S_IFMT != S_IFREG) {
            unlinkat(&dir, name, UnlinkatFlags::NoRemoveDir)?;
        }
        open_regular(&dir, name, OFlag::O_RDWR | OFlag::O_APPEND | OFlag::O_CREAT)
    }

    /// Makes every file one older, deletes those that exceed `max_files`, and returns a new current file.
    pub(super) fn rotate(&self, max_files: u32) -> io::Result<File> {
        for Listed { age, .. } in self.list().into_iter().rev() {
            if age + 1 < max_files.min(MAX_FILES) {
                self.rename(&self.name_at(age), age + 1)?;
            } else {
                self.delete(&self.name_at(age))?;
            }
        }
        self.append_to(&self.name)
    }

    pub(super) fn rename(&self, name: &str, age: u32) -> io::Result<()> {
        let dir = open_dir(&self.dir)?;
        Ok(renameat(&dir, name, &dir, self.name_at(age).as_str())?)
    }

    pub(super) fn delete(&self, name: &str) -> io::Result<()> {
        Ok(unlinkat(open_dir(&self.dir)?, name, UnlinkatFlags::NoRemoveDir)?)
    }
}

/// Deletes a log's directory. If the node's users have created directories in it, those stay.
pub(crate) fn remove_dir(path: &Path) {
    if let Ok(mut dir) = open_dir(path) {
        for name in names(&mut dir) {
            let _ = unlinkat(&dir, name.as_str(), UnlinkatFlags::NoRemoveDir);
        }
    }
    let _ = fs::remove_dir(path);
}

fn open_dir(path: &Path) -> Result<Dir, Errno> {
    Dir::open(path, SAFELY | OFlag::O_DIRECTORY, Mode::empty())
}

fn names(dir: &mut Dir) -> Vec<String> {
    let entries = dir.iter().take(MAX_ENTRIES).flatten();
    entries.filter_map(|entry| entry.file_name().to_str().ok().map(str::to_owned)).collect()
}

fn open_regular(dir: &Dir, name: &str, flags: OFlag) -> io::Result<File> {
    let file = File::from(openat(dir, name, SAFELY | flags, Mode::from_bits_truncate(0o640))?);
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other(format!("{name} isn't a regular file"))) }
}
