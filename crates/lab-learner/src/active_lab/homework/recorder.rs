//! Updates an assignment's [`Notes`] when the student runs a `swarmlab` command outside the nodes.
//!
//! The lab daemon alone isn't enough: it collects the nodes' command journals only periodically, and it can't see
//! `swarmlab fault`, `backup` or `reset`.

use std::path::PathBuf;

use classroom::sheet::facts::Claim;
use lab::{Command, LAB_NODE};

use super::notes::Notes;
use super::transcript::Line;
use crate::journal;
use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::engine::{self, Cluster};
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// Records work in the open lab, if it belongs to an assignment and is running.
pub struct Recorder {
    folder: PathBuf,
    cluster: Box<dyn Cluster>,
}

impl Recorder {
    /// Returns a recorder for the open lab, or `None` if there is nothing to record.
    pub fn of_open_lab() -> Option<Self> {
        let open = ProgressFile::load().ok()?.open().ok()?.clone();
        let content = Content::find(Some(open.labs.as_deref()?)).ok()?;
        let Content::Assignment(folder) = &content else { return None };
        let cluster = engine::attach(&cluster_name(&open.chapter)).ok()?;
        Some(Self { folder: folder.clone(), cluster })
    }

    /// Collects what was done on the nodes so far. Call it before a node or the whole lab goes away.
    pub fn collect(&self) -> Result<(), CliError> {
        self.collect_then(|_| {})
    }

    /// Records a `swarmlab` command that began at time `at`, a timestamp from [`journal::now`].
    pub fn lab_command(&self, at: u64, line: String) -> Result<(), CliError> {
        let ended = Some(journal::now());
        self.collect_then(|notes| {
            notes.push(Line { node: LAB_NODE.into(), line, at: Some(at), ended, status: Some(0), ..Line::default() })
        })
    }

    /// Adds the commands that `swarmlab reset` ran to the student's current attempt. The student's earlier commands
    /// stay in the attempt, because the files and other objects that they created survive the reset.
    pub fn reset(&self, commands: &[Command]) -> Result<(), CliError> {
        self.collect_then(|notes| {
            for Command { node, line, .. } in commands {
                notes.push(Line {
                    node: node.clone(),
                    line: line.clone(),
                    at: Some(journal::now()),
                    ..Line::default()
                });
            }
        })
    }

    /// Records the verdict that the lab has just shown.
    pub fn verdict(&self, claim: Claim) -> Result<(), CliError> {
        self.collect_then(|notes| notes.claim(claim))
    }

    fn collect_then(&self, change: impl FnOnce(&mut Notes)) -> Result<(), CliError> {
        Notes::edit(&self.folder, |notes| {
            notes.follow(&*self.cluster);
            notes.notice_outside_changes(&*self.cluster);
            change(notes);
        })
    }
}

/// Runs `record` if the open lab belongs to an assignment. A failure is only a warning: the lab must stay usable and stoppable.
pub fn record_or_warn(record: impl FnOnce(&Recorder) -> Result<(), CliError>) {
    if let Some(Err(error)) = Recorder::of_open_lab().as_ref().map(record) {
        eprintln!("swarmlab: warning: {error}");
    }
}

/// Runs `copy`, which puts the student's files on the nodes, once the nodes' journals are on and can [record](journal::record_copies) them.
pub fn recording_copies<T>(copy: impl FnOnce() -> T) -> T {
    record_or_warn(Recorder::collect);
    copy()
}
