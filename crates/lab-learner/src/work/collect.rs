//! Gathers a learner's work from their progress file, their labs' disks and their handouts.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::cache::{FileCache, Stamp};
use super::{Chapter, FORMAT, File, HANDOUTS, HOMES, MAX_FILES, Work, is_valid_path};
use crate::own_files::{IMPORTED, entries};
use crate::practice::{self, Record};
use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::home::Conflict;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_sandbox::disks::DiskStore;

const MAX_FILE_MIB: u64 = 4;
const MAX_TOTAL_MIB: u64 = 12;
/// The maximum length of [`Work::left_out`].
const MAX_LISTED: usize = 20;
/// Files that belong to one cluster or one machine, or that hold credentials for registries.
const IGNORED: [&str; 8] =
    [".bash_history", ".bashrc", ".cache", ".docker", ".git", ".swarmlab", ".swarmlab-exits", ".swarmlab-written"];

/// Why a file isn't included.
#[derive(Debug, thiserror::Error)]
enum Omission {
    #[error("it's larger than {MAX_FILE_MIB} MiB")]
    TooLarge,
    #[error("your work is limited to {MAX_FILES} files and {MAX_TOTAL_MIB} MiB")]
    Full,
    #[error("it isn't a regular file")]
    Special,
    #[error("its name is too long, or isn't plain text")]
    Name,
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Default)]
struct Collector {
    /// The stamp and location of each file that was found, by its path in the work.
    found: BTreeMap<String, (Stamp, PathBuf)>,
    left_out: Vec<String>,
}

impl Work {
    /// Gathers this user's work. Labs may be running or stopped.
    pub fn collect() -> Result<Self, CliError> {
        Self::collect_with(&mut FileCache::default())
    }

    /// Like [`Self::collect`], but reads only the files that have changed since the last call with this cache.
    pub fn collect_with(cache: &mut FileCache) -> Result<Self, CliError> {
        let progress_file = ProgressFile::load()?;
        let disks = DiskStore::open().map_err(CliError::other)?;
        let mut collector = Collector::default();

        let mut chapters = BTreeMap::new();
        // An incident can be reopened by its code, which is in the record.
        for id in progress_file.known_chapters().into_iter().filter(|id| *id != practice::LAB) {
            let (steps, last_step) = progress_file.chapter(id);
            chapters.insert(id.to_owned(), Chapter { steps, last_step });
            for (node, directory) in entries(&disks.dir_of(&cluster_name(id)).join("nodes")) {
                collector.walk(&directory.join("home"), &format!("{HOMES}/{id}/{node}"), Conflict::Keep);
            }
        }

        // Imported files that are still waiting get the names that they would get on their nodes.
        for (id, directory) in entries(&ProgressFile::imported_dir()?) {
            let is_being_built = progress_file.open().is_ok_and(|open| open.chapter == id && open.unfinished);
            let existing = if is_being_built { Conflict::Replace } else { Conflict::Keep };
            collector.walk(&directory, &format!("{HOMES}/{id}"), existing);
        }

        for (name, directory) in handouts(&progress_file)? {
            collector.walk(&directory, &format!("{HANDOUTS}/{name}"), Conflict::Keep);
        }

        // A handout's lab doesn't count as the last chapter.
        let last = progress_file.last().filter(|last| !last.labs.as_deref().is_some_and(Content::is_handout));
        Ok(Self {
            format_version: FORMAT.version,
            chapters,
            last_chapter: last.map(|last| last.chapter.clone()).filter(|id| id != practice::LAB),
            practice: Record::load()?.attempts,
            files: collector.read_files(cache),
            left_out: collector.left_out,
        })
    }
}

impl Collector {
    /// Finds the files below `root`, which needn't exist. `existing` applies to the files that were found before.
    fn walk(&mut self, root: &Path, prefix: &str, existing: Conflict) {
        let name_of = |path: &Path| format!("{prefix}/{}", path.trim_prefix(root).display());
        let walk = lab_sandbox::usage::walk(root).follow_root_links(false).min_depth(1).into_iter();

        for entry in walk.filter_entry(|entry| IGNORED.iter().all(|name| entry.file_name() != *name)) {
            let (metadata, path) = match entry {
                Ok(entry) => (entry.path().symlink_metadata(), entry.into_path()),
                Err(error) => {
                    let path = error.path().unwrap_or(root).to_owned();
                    (Err(error.into()), path)
                }
            };
            match metadata {
                Ok(metadata) if metadata.is_dir() => {}
                Ok(metadata) if metadata.is_file() => {
                    let mut name = name_of(&path);
                    while existing == Conflict::Keep && self.found.contains_key(&name) {
                        name += IMPORTED;
                    }
                    self.found.insert(name, (Stamp::of(&metadata), path));
                }
                Ok(_) => self.omit(&name_of(&path), &Omission::Special),
                Err(error) => self.omit(&name_of(&path), &Omission::Io(error)),
            }
        }
    }

    /// Reads homework first, and then the smallest files, so that bulky data can't displace what the learner wrote.
    fn read_files(&mut self, cache: &mut FileCache) -> BTreeMap<String, File> {
        let mut found = Vec::from_iter(std::mem::take(&mut self.found));
        found.sort_by_key(|(name, (stamp, _))| (!name.starts_with(HANDOUTS), stamp.size));
        cache.begin(SystemTime::now());

        let mut files = BTreeMap::new();
        let mut room = MAX_TOTAL_MIB << 20;
        for (name, (stamp, path)) in found {
            let file = if stamp.size > MAX_FILE_MIB << 20 {
                Err(Omission::TooLarge)
            } else if stamp.size > room || files.len() == MAX_FILES {
                Err(Omission::Full)
            } else if !is_valid_path(&name) {
                Err(Omission::Name)
            } else {
                cache.read(&path, stamp, MAX_FILE_MIB << 20).map_err(Omission::Io)
            };

            match file {
                Ok(file) => {
                    room = room.saturating_sub(file.content.len() as u64);
                    files.insert(name, file);
                }
                Err(omission) => self.omit(&name, &omission),
            }
        }
        files
    }

    fn omit(&mut self, name: &str, omission: &Omission) {
        let is_gone = matches!(omission, Omission::Io(error) if error.kind() == io::ErrorKind::NotFound);
        if !is_gone && self.left_out.len() < MAX_LISTED {
            self.left_out.push(format!("{}: {omission}", name.escape_debug()));
        }
    }
}

/// Returns the handouts that were dropped on a page or imported, and those from which a lab was opened last.
fn handouts(progress_file: &ProgressFile) -> Result<BTreeMap<String, PathBuf>, CliError> {
    let library = ProgressFile::handouts_dir()?;
    let mut handouts = entries(&library.canonicalize().unwrap_or(library));

    for directory in progress_file.known_chapters().into_iter().filter_map(|id| progress_file.origin(id)) {
        if handouts.values().all(|known| known != directory) {
            let mut name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
            while handouts.contains_key(&name) {
                name += "-copy";
            }
            handouts.insert(name, directory.to_owned());
        }
    }

    handouts.retain(|_, directory| Content::is_handout(directory));
    Ok(handouts)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;

    #[test]
    fn a_waiting_file_does_not_displace_the_newer_one_on_its_node() {
        let home = tempfile::tempdir().unwrap();
        let waiting = tempfile::tempdir().unwrap();
        fs::write(home.path().join("note"), "newer").unwrap();
        fs::write(waiting.path().join("note"), "older").unwrap();

        let mut collector = Collector::default();
        collector.walk(home.path(), "homes/a/b", Conflict::Keep);
        collector.walk(waiting.path(), "homes/a/b", Conflict::Keep);

        let files = collector.read_files(&mut FileCache::default());
        assert_eq!(files["homes/a/b/note"].content.as_slice(), b"newer");
        assert_eq!(files["homes/a/b/note.imported"].content.as_slice(), b"older");
    }
}
