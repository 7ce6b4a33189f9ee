//! Adds the files of a tar archive to a directory. An incoming file that can't have its own name gets another.
#![allow(clippy::disallowed_methods, reason = "moves files to free names")]

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::listing::{DIRECTORY, OWN_PREFIX, fingerprint};
use crate::copy::is_same_file;

/// Which version of a file gets its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conflict {
    /// The incoming one. This is for new nodes, on which only the lab has written files.
    Replace,
    /// The existing one.
    Keep,
    /// The existing one, and a file that is missing was deleted on purpose.
    KeepChanges,
}

/// How to merge.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Rules {
    /// Which version of a file gets its name.
    pub conflict: Conflict,
    /// What is appended to the name of an incoming file that has to give way.
    pub suffix: String,
    /// Paths that must stay free, because a step is going to create them.
    pub reserved: BTreeSet<String>,
    /// The paths and fingerprints of files that the book's commands write. They are dropped instead of being renamed.
    pub from_book: BTreeSet<(String, String)>,
}

impl Rules {
    /// Returns rules that know nothing about a chapter.
    pub fn new(conflict: Conflict, suffix: &str) -> Self {
        Self { conflict, suffix: suffix.to_owned(), reserved: BTreeSet::new(), from_book: BTreeSet::new() }
    }
}

/// An incoming file that got another name. Both paths are relative, and safe to print.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    /// Its own path.
    pub from: String,
    /// Where it is now.
    pub to: String,
}

/// Returns the names to try for a file that has to give way: `NAME.SUFFIX`, `NAME.SUFFIX-2` and so on.
fn other_names<'a>(name: &'a OsStr, suffix: &'a str) -> impl Iterator<Item = OsString> + 'a {
    (1..).map(move |number: u64| {
        let mut other = name.to_owned();
        other.push(if number == 1 { suffix.to_owned() } else { format!("{suffix}-{number}") });
        other
    })
}

/// Merges an archive into `home`.
///
/// # Errors
/// Fails if the archive is damaged or something can't be written. The merge can then be repeated.
pub fn merge(archive: impl Read, home: &Path, rules: &Rules) -> io::Result<Vec<SetAside>> {
    merge_and_list(archive, home, rules, &mut Vec::new())
}

/// Like [`merge`], and adds each new file or directory to `written`, even if a later one fails.
pub(super) fn merge_and_list(
    archive: impl Read,
    home: &Path,
    rules: &Rules,
    written: &mut Vec<PathBuf>,
) -> io::Result<Vec<SetAside>> {
    let staging = tempfile::Builder::new().prefix(OWN_PREFIX).tempdir_in(home)?;
    tar::Archive::new(archive).unpack(staging.path())?;
    let mut merge = Merge { staging: staging.path(), home, rules, written };

    // Other names are chosen last, so that they can't take the name of another incoming file.
    let mut set_aside = Vec::new();
    for name in merge.place_all()? {
        set_aside.extend(merge.set_aside(&name)?);
    }
    Ok(set_aside)
}

struct Merge<'a> {
    staging: &'a Path,
    home: &'a Path,
    rules: &'a Rules,
    written: &'a mut Vec<PathBuf>,
}

impl Merge<'_> {
    /// Moves the files that can have their own names, and returns the others.
    fn place_all(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        let mut displaced = BTreeSet::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(name) = pending.pop() {
            let source = self.staging.join(&name);
            if is_directory(&source) && is_directory(&self.home.join(&name)) {
                for entry in fs::read_dir(source)? {
                    pending.push(name.join(entry?.file_name()));
                }
            } else if !self.place(&name)? {
                displaced.insert(name);
            }
        }
        Ok(displaced)
    }

    /// Returns whether the file is now in its place.
    fn place(&mut self, name: &Path) -> io::Result<bool> {
        let source = self.staging.join(name);
        let target = self.home.join(name);
        let may_move = match target.symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.rules.conflict != Conflict::KeepChanges && !self.rules.reserved.contains(&*name.to_string_lossy())
            }
            Err(error) => return Err(error),
            Ok(_) if is_same_file(&source, &target)? => return Ok(true),
            Ok(existing) => self.rules.conflict == Conflict::Replace && !existing.is_dir() && !is_directory(&source),
        };

        if may_move {
            self.move_in(&source, target)?;
        }
        Ok(may_move)
    }

    fn set_aside(&mut self, name: &Path) -> io::Result<Option<SetAside>> {
        if !self.has_own_content(name) {
            return Ok(None);
        }

        let source = self.staging.join(name);
        let is_free =
            |target: &Path| target.symlink_metadata().is_err() || is_same_file(&source, target).unwrap_or(false);
        let mut candidates = other_names(name.as_os_str(), &self.rules.suffix);
        let other = candidates.find(|other| is_free(&self.home.join(other))).unwrap_or_default();
        self.move_in(&source, self.home.join(&other))?;

        let shown = |name: &OsStr| name.to_string_lossy().escape_debug().to_string();
        Ok(Some(SetAside { from: shown(name.as_os_str()), to: shown(&other) }))
    }

    fn move_in(&mut self, source: &Path, target: PathBuf) -> io::Result<()> {
        fs::rename(source, &target)?;
        self.written.push(target);
        Ok(())
    }

    /// Returns whether an incoming file or directory has anything that the book's commands wouldn't write again.
    fn has_own_content(&self, name: &Path) -> bool {
        let is_from_book = |path: &Path| {
            let name = path.strip_prefix(self.staging).ok()?.to_str()?.to_owned();
            let fingerprint = fingerprint(path)?;
            Some(fingerprint == DIRECTORY || self.rules.from_book.contains(&(name, fingerprint)))
        };
        let mut entries = lab_sandbox::usage::walk(self.staging.join(name)).follow_root_links(false).into_iter();
        !entries.all(|entry| entry.is_ok_and(|entry| is_from_book(entry.path()) == Some(true)))
    }
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_dir())
}
