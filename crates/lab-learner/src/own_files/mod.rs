//! Keeps a learner's files in `/root` when their cluster is replaced or deleted, and when swarmlab runs commands on it.
//!
//! A file is the learner's unless it's [as the lab wrote it](lab_cluster::home). Between two clusters, files wait in the state
//! directory, and they are deleted there only once a node has them. So an interruption loses nothing.

pub mod discarded;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::copy;
use lab_cluster::engine::{self, Cluster, EngineError};
use lab_cluster::home::{self, Conflict, Packed, Rules};
use lab_runner::error::CliError;
use lab_sandbox::disks::DiskStore;
use lab_sandbox::state;
pub(crate) use store::entries;

/// Appended to the name of a learner's file if the lab needs that name.
pub const MINE: &str = ".mine";
/// Appended to the name of a waiting file if the learner has written another of that name since.
pub const IMPORTED: &str = ".imported";
/// The start of a message about the learner's files. A front end that runs a subcommand passes such lines on.
pub const NOTE: &str = "Note: ";

/// Prints messages about the learner's files.
pub fn announce(notes: &[String]) {
    notes.iter().for_each(|note| eprintln!("{NOTE}{note}"));
}

/// A copy of the learner's files in one lab, in memory.
pub struct OwnFiles {
    chapter: String,
    by_node: BTreeMap<String, Packed>,
}

impl OwnFiles {
    /// Reads the files of a lab, which may be running, stopped or absent.
    pub fn of_lab(chapter: &str) -> Result<Self, CliError> {
        Self::of_nodes(chapter, |_| true)
    }

    fn of_nodes(chapter: &str, is_wanted: impl Fn(&str) -> bool) -> Result<Self, CliError> {
        let name = cluster_name(chapter);
        let cluster = engine::attach(&name).ok();
        let disks = DiskStore::open().map_err(EngineError::from)?.dir_of(&name);

        let mut by_node = BTreeMap::new();
        for (node, directory) in entries(&disks.join("nodes")).into_iter().filter(|(node, _)| is_wanted(node)) {
            // With `--engine docker`, only the node itself can read its private files.
            let running = cluster.as_deref().filter(|cluster| is_up(*cluster, &node));
            let packed = match running.map(|cluster| home::pack_node(cluster, &node)) {
                Some(Ok(packed)) => packed,
                _ if directory.join(state::HOME).is_dir() => home::pack_disk(&directory.join(state::HOME))?,
                _ => continue,
            };
            by_node.insert(node, packed);
        }
        Ok(Self { chapter: chapter.to_owned(), by_node })
    }

    /// Describes the files that couldn't be copied.
    pub fn left_out(&self) -> Vec<String> {
        let by_node = self.by_node.iter();
        by_node.flat_map(|(node, packed)| packed.left_out.iter().map(move |file| format!("{file} on {node}"))).collect()
    }

    /// Lets the files wait for the lab's next cluster.
    pub fn carry_over(&self) -> Result<(), CliError> {
        self.store_in(&waiting_dir(&self.chapter)?)
    }

    /// Keeps a [recoverable copy](discarded) of the files, and tells the learner.
    pub fn discard(&self) -> Result<(), CliError> {
        self.left_out().iter().for_each(|file| eprintln!("Warning: there is no copy of {file}."));
        let copy = discarded::new_dir(&self.chapter)?;
        self.store_in(&copy)?;
        discarded::announce_and_prune(&copy)
    }

    fn archives(&self) -> impl Iterator<Item = (&String, &Vec<u8>)> {
        self.by_node.iter().map(|(node, packed)| (node, &packed.archive)).filter(|(_, archive)| !archive.is_empty())
    }

    fn store_in(&self, directory: &Path) -> Result<(), CliError> {
        self.archives().try_for_each(|(node, archive)| store::add(archive, &directory.join(node), MINE))
    }
}

/// Runs `work`, in which the lab's commands may change files on `nodes`. If they replace or delete one of the learner's, it
/// comes back under another name. Also returns the messages about that.
pub fn protect<T>(
    cluster: &dyn Cluster,
    chapter: &str,
    nodes: &BTreeSet<&str>,
    rules: &Rules,
    work: impl FnOnce() -> T,
) -> Result<(T, Vec<String>), CliError> {
    // If this process is killed, the copy stays for `swarmlab work recover`.
    let copy = discarded::new_dir(chapter)?;
    if !nodes.is_empty() {
        OwnFiles::of_nodes(chapter, |node| nodes.contains(node))?.store_in(&copy)?;
    }

    let result = work();
    let mut notes = move_to_nodes(cluster, &copy, &|_| rules.clone())?;
    notes.extend(return_late(cluster, chapter)?);
    Ok((result, notes))
}

/// Moves the files that wait for a lab to its nodes, and returns messages for the learner. Those of a node that is off keep
/// waiting.
pub fn return_waiting(
    cluster: &dyn Cluster,
    chapter: &str,
    rules: &dyn Fn(&str) -> Rules,
) -> Result<Vec<String>, CliError> {
    move_to_nodes(cluster, &waiting_dir(chapter)?, rules)
}

/// Like [`return_waiting`], for nodes that the learner may have worked on in the meantime.
pub fn return_late(cluster: &dyn Cluster, chapter: &str) -> Result<Vec<String>, CliError> {
    return_waiting(cluster, chapter, &|_| Rules::new(Conflict::Keep, IMPORTED))
}

/// Turns the files that wait for a lab into a recoverable copy.
pub fn discard_waiting(chapter: &str) -> Result<(), CliError> {
    let copy = discarded::new_dir(chapter)?;
    store::rename(&waiting_dir(chapter)?, &copy)?;
    discarded::announce_and_prune(&copy)
}

/// Adds a [recoverable copy](discarded) to a lab's nodes without replacing anything, and returns messages for the learner.
pub fn recover(cluster: &dyn Cluster, copy: &Path) -> Result<Vec<String>, CliError> {
    let mut notes = Vec::new();
    for (node, directory) in entries(copy) {
        if is_up(cluster, &node) {
            notes.extend(copy_to_node(cluster, &node, &directory, Rules::new(Conflict::Keep, MINE))?);
        } else {
            notes.push(format!("{node} isn't running, so its files are only in {}.", directory.display()));
        }
    }
    Ok(notes)
}

fn move_to_nodes(cluster: &dyn Cluster, from: &Path, rules: &dyn Fn(&str) -> Rules) -> Result<Vec<String>, CliError> {
    let mut notes = Vec::new();
    for (node, directory) in entries(from).into_iter().filter(|(node, _)| is_up(cluster, node)) {
        match copy_to_node(cluster, &node, &directory, rules(&node)) {
            Ok(renamed) => {
                notes.extend(renamed);
                store::remove(&directory)?;
            }
            Err(error) => {
                notes.push(format!("A copy of your files from {node} is in {} ({error}).", directory.display()))
            }
        }
    }

    if entries(from).is_empty() {
        store::remove(from)?;
    }
    Ok(notes)
}

fn copy_to_node(cluster: &dyn Cluster, node: &str, directory: &Path, rules: Rules) -> Result<Vec<String>, CliError> {
    let mut archive = Vec::new();
    copy::send(directory, &mut archive).map_err(|error| CliError::caused_by(directory.display().to_string(), error))?;

    let renamed = home::put_back(cluster, node, archive, rules)?.into_iter();
    Ok(renamed.map(|file| format!("Your `/root/{}` on {node} is kept as `/root/{}`.", file.from, file.to)).collect())
}

fn waiting_dir(chapter: &str) -> Result<PathBuf, CliError> {
    Ok(ProgressFile::imported_dir()?.join(chapter))
}

/// Returns whether the cluster has this node, and it's neither off nor paused.
pub(crate) fn is_up(cluster: &dyn Cluster, node: &str) -> bool {
    cluster.socket(node).is_ok() && cluster.broken().is_ok_and(|broken| !broken.is_down(node))
}
