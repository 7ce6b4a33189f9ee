//! Detects which files on a node have changed since the last snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The directories that are scanned for students' files. A scan never crosses into another mount, so the scan of `/` finds
/// what a student has put on the node's disk, and skips the machine's programs and Docker's volumes.
const ROOTS: [&str; 4] = ["/root", "/tmp", "/etc/docker", "/"];
/// The maximum number of entries that the scan of one directory tree visits.
const MAX_ENTRIES: usize = 5000;
/// Internal files and directories of shells, editors and swarmlab.
const IGNORED: &[&str] = &[
    ".swarmlab",
    ".swarmlab-exits",
    ".swarmlab-written",
    ".bash_history",
    ".bashrc",
    ".viminfo",
    ".viminfo.tmp",
    ".vim",
    ".lesshst",
    ".cache",
    ".local",
    ".git",
    ".emacs.d",
    ".selected_editor",
];

/// The size and change time of each file, by path.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStamps(BTreeMap<String, (u64, i64, i64)>);

impl FileStamps {
    /// Takes a snapshot of the files under [`ROOTS`] and of `extra_paths`, which may be anywhere.
    pub fn take(extra_paths: impl IntoIterator<Item = PathBuf>) -> Self {
        let mut snapshot = Self::default();
        let mounts = mount_points();
        for root in ROOTS {
            snapshot.walk(Path::new(root), &mounts);
        }
        for path in extra_paths {
            if let Ok(metadata) = fs::metadata(&path) {
                snapshot.add(&path, &metadata);
            }
        }
        snapshot
    }

    /// Takes a snapshot of only these files and directories, without the files that a scan ignores.
    pub fn of(paths: &[PathBuf]) -> Self {
        let mut snapshot = Self::default();
        let mounts = mount_points();
        let files = paths.iter().filter(|path| !path.is_symlink()).filter_map(|path| path.canonicalize().ok());
        let is_wanted = |path: &PathBuf| !path.iter().any(|name| name.to_str().is_none_or(is_ignored));

        for path in files.filter(is_wanted).take(MAX_ENTRIES) {
            match fs::metadata(&path) {
                Ok(metadata) if metadata.is_file() => snapshot.add(&path, &metadata),
                _ => snapshot.walk(&path, &mounts),
            }
        }
        snapshot
    }

    /// Returns the paths of all files in the snapshot.
    pub fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.0.keys().map(PathBuf::from)
    }

    /// Returns the files that were created or modified since `before`.
    pub fn changed_since<'s>(&'s self, before: &'s Self) -> impl Iterator<Item = &'s str> {
        self.0.iter().filter(|(path, stamp)| before.0.get(*path) != Some(stamp)).map(|(path, _)| path.as_str())
    }

    /// Starts tracking a file outside [`ROOTS`]. The file is reported as changed only if it changes after this call.
    pub fn watch(&mut self, path: &Path) {
        if let Ok(metadata) = fs::metadata(path)
            && !ROOTS[..3].iter().any(|root| path.starts_with(root))
            && path.to_str().is_some_and(|path| !self.0.contains_key(path))
        {
            self.add(path, &metadata);
        }
    }

    /// Scans the directory `root` breadth first, so that the entry limit cuts off deep trees rather than top-level
    /// files.
    fn walk(&mut self, root: &Path, mounts: &BTreeSet<PathBuf>) {
        let mut folders = std::collections::VecDeque::from([root.to_owned()]);
        let mut remaining = MAX_ENTRIES;

        while let Some(folder) = folders.pop_front() {
            let Ok(entries) = fs::read_dir(folder) else { continue };
            for entry in entries.flatten().take(remaining) {
                remaining -= 1;
                let Ok(metadata) = entry.metadata() else { continue };
                if mounts.contains(&entry.path()) || entry.file_name().to_str().is_none_or(is_ignored) {
                    continue;
                }

                if metadata.is_dir() {
                    folders.push_back(entry.path());
                } else {
                    self.add(&entry.path(), &metadata);
                }
            }
        }
    }

    /// Records the current state of a file.
    pub fn add(&mut self, path: &Path, metadata: &Metadata) {
        if let Some(path) = path.to_str().filter(|_| metadata.is_file()) {
            self.0.insert(path.to_owned(), (metadata.len(), metadata.ctime(), metadata.ctime_nsec()));
        }
    }
}

/// Returns the mount points. Device numbers can't tell them, because the node's disk and `/usr` may share a file system.
fn mount_points() -> BTreeSet<PathBuf> {
    let table = fs::read("/proc/self/mounts").unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    table.lines().filter_map(|line| Some(line.split(' ').nth(1)?.replace("\\040", " ").into())).collect()
}

fn is_ignored(name: &str) -> bool {
    let swap =
        name.starts_with('.') && name.rsplit_once('.').is_some_and(|(_, end)| end.len() == 3 && end.starts_with("sw"));
    IGNORED.contains(&name) || swap || name.ends_with('~') || name.starts_with('#') && name.ends_with('#')
}
