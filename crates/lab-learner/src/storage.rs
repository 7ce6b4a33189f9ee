//! Lists and removes what swarmlab keeps on a user's disk. It knows each file by name, and leaves all others alone.
#![allow(clippy::disallowed_methods, reason = "deletes swarmlab's own files, as the user asked")]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::own_files::{discarded, entries};
use crate::progress_file::{self, ProgressFile, cluster_name};
use lab_cluster::engine::{self, EngineError};
use lab_runner::error::CliError;
use lab_sandbox::disks::DiskStore;
use lab_sandbox::{state, usage};

/// Something that is removed as a whole.
#[derive(Debug, Serialize)]
pub struct Item {
    /// The name by which the user chooses it.
    pub name: String,
    /// What it is.
    pub kind: Kind,
    /// The same, in words.
    pub description: &'static str,
    /// Its files and directories.
    pub paths: Vec<PathBuf>,
    /// Whether a running cluster needs it.
    pub in_use: bool,
}

/// What an [`Item`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The disks of a lab or a playground.
    Cluster,
    /// Other work of the user's.
    Work,
    /// Something that swarmlab creates or downloads again.
    Cache,
}

/// Lists everything that exists.
pub fn list() -> Result<Vec<Item>, CliError> {
    let store = DiskStore::open().map_err(EngineError::from)?;
    let mut items = Vec::from_iter(store.names().into_iter().map(|name| cluster(&store, name)));
    let is_running = items.iter().any(|item| item.in_use);
    let mut add = |name: &str, kind, description, paths: Vec<PathBuf>, in_use| {
        items.extend((!paths.is_empty()).then(|| Item { name: name.to_owned(), kind, description, paths, in_use }));
    };

    for copy in discarded::list()? {
        add(&copy.name, Kind::Work, "your files from a discarded lab", vec![copy.path], false);
    }

    let own = progress_file::folder()?;
    add(
        "progress",
        Kind::Work,
        "your points, and files waiting for a lab",
        find(&own, &["progress.json", "page.json", "imported"]),
        is_running,
    );
    let practice = find(&own, &["practice.json", "incident"]);
    add("practice", Kind::Work, "the record of your practice, and the open incident", practice, is_running);
    add("handouts", Kind::Work, "homework that you opened in the page", find(&own, &["handouts"]), is_running);
    add("class", Kind::Work, "the live class that you teach", find(&own, &["class"]), false);

    for (name, path) in entries(&own.join("hosted")) {
        let is_open = fs::File::open(&path).is_ok_and(|dir| dir.try_lock_shared().is_err());
        add(
            &format!("hosted-{name}"),
            Kind::Work,
            "a class that you host, with its students' labs",
            vec![path],
            is_open,
        );
    }

    let cache = lab_sandbox::cache_dir().unwrap_or_default();
    let own_images = format!("images-{}", nix::unistd::geteuid());
    add("images", Kind::Cache, "images that you pulled or loaded", find(&cache, &["images", &own_images]), is_running);
    add("prepared", Kind::Cache, "saved states that make `goto` quick", find(&cache, &["prepared"]), false);

    let support = [
        find(&cache, &["node-*", "lab-images-*", "previews"]),
        entries(&cache).into_iter().filter(|(name, _)| is_program_link(name)).map(|(_, path)| path).collect(),
        find(&own, &["bin", "fixtures", "serve.key", "page.key", "mark.key", "console-view.key", "console-change.key"]),
        find(store.path(), &[".going-*", ".moving-*", ".temporary-*"]),
    ];
    add(
        "support",
        Kind::Cache,
        "the nodes' programs, and the pages' keys",
        Vec::from_iter(BTreeSet::from_iter(support.concat())),
        is_running,
    );
    Ok(items)
}

fn cluster(store: &DiskStore, name: String) -> Item {
    let running = store.running_dir(&name);
    let description = match running {
        Some(_) => "a running cluster",
        None if engine::stopped_playground(&name).is_some() => "a stopped playground, with your files",
        None => "a stopped lab, with your files",
    };

    let disks = Some(store.dir_of(&name)).filter(|dir| dir.exists());
    Item { name, kind: Kind::Cluster, description, in_use: running.is_some(), paths: Vec::from_iter(disks.or(running)) }
}

/// Returns whether a name is `CLUSTER-HASH`, that of a cluster's link to the nodes' program. It stays after a power loss.
fn is_program_link(name: &str) -> bool {
    let has_hash = |(_, hash): (&str, &str)| hash.len() == 8 && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    name.rsplit_once('-').is_some_and(has_hash)
}

/// Returns the entries of a directory that have one of these names, which may end in `*`.
fn find(directory: &Path, patterns: &[&str]) -> Vec<PathBuf> {
    let matches =
        |name: &str, pattern: &str| pattern.strip_suffix('*').map_or(name == pattern, |start| name.starts_with(start));
    let mut found = entries(directory);
    found.retain(|name, _| patterns.iter().any(|pattern| matches(name, pattern)));
    found.into_values().collect()
}

impl Item {
    /// Measures the space that it takes, in bytes.
    pub fn size(&self) -> u64 {
        self.paths.iter().map(|path| usage::of(path)).sum()
    }

    /// Deletes it, including files that belong to the user's subordinate IDs. It must not be in use.
    pub fn remove(&self) -> Result<(), CliError> {
        if self.kind == Kind::Cluster {
            engine::discard(&self.name)?;
            // If this fails, the next `start` merely says that the disks are gone.
            let _ = ProgressFile::edit(|progress_file| forget_cluster(progress_file, &self.name));
            return Ok(());
        }

        for path in &self.paths {
            if path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
                state::remove(path).map_err(EngineError::from)?;
            } else {
                fs::remove_file(path)
                    .map_err(|error| CliError::caused_by(format!("cannot delete {}", path.display()), error))?;
            }
        }
        Ok(())
    }
}

fn forget_cluster(progress_file: &mut ProgressFile, name: &str) {
    let chapter = progress_file.known_chapters().into_iter().find(|id| cluster_name(id) == name).map(str::to_owned);
    if let Some(chapter) = chapter {
        progress_file.forget_disks(&chapter);
    }
}

/// Removes the locks and the directories, once all items are gone. Returns the directories that hold something else.
pub fn remove_directories() -> Result<Vec<PathBuf>, CliError> {
    let own = progress_file::folder()?;
    for lock in ["open.lock", "progress.lock", "page.lock", "practice.lock", "labs/.lock"] {
        let _ = fs::remove_file(own.join(lock));
    }

    let directories =
        [own.join("labs"), own.join("discarded"), own.join("hosted"), own].into_iter().chain(lab_sandbox::cache_dir());
    Ok(directories.filter(|directory| fs::remove_dir(directory).is_err() && directory.exists()).collect())
}
