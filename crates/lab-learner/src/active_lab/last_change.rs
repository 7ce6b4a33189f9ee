//! Keeps track of the latest `docker` command that was meant to change something, so that a diagnosis can quote its error.
//!
//! In a node, the built-in CLI appends a JSON record to the file in which the shells note exit codes. The learner can edit that
//! file, so the records only ever become advice.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::typed::Histories;
use crate::journal;
use lab_cluster::engine::Cluster;
use lab_cluster::engine::actions::HISTORY_FILES;
use lab_runner::answer::classify;
use lab_runner::executor::SCRIPTED;

/// How much of an error is kept, in characters.
const MAX_ERROR: usize = 500;

/// One run of `docker`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Change {
    /// When it ended, by [`journal::now`].
    at: u64,
    pub args: Vec<String>,
    /// Empty if it succeeded, or if the lab ran it: some demos are meant to fail, and a reset may.
    pub error: String,
}

/// Records how `docker ARGS` ended, if it may have changed something. `error` is empty if it succeeded.
///
/// Only a node's `/root` has the file, so nothing is written on the user's machine, in a container or for a check.
#[allow(clippy::disallowed_methods, reason = "appends only to a file of the node's shells")]
pub fn note(args: &[String], error: &str) {
    let Some(home) = std::env::var_os("HOME").filter(|_| is_change(args)) else { return };
    let error = if std::env::var_os(SCRIPTED).is_some() { "" } else { error };
    let change = Change { at: journal::now(), args: args.to_vec(), error: error.chars().take(MAX_ERROR).collect() };
    let record = format!("\0{}\n", serde_json::to_string(&change).unwrap_or_default());

    let path = Path::new(&home).join(HISTORY_FILES[1]);
    if let Ok(mut file) = File::options().append(true).custom_flags(nix::libc::O_NONBLOCK).open(path) {
        // A full disk mustn't change what the command prints.
        let _ = file.write_all(record.as_bytes());
    }
}

fn is_change(args: &[String]) -> bool {
    // Learners use `exec` to look around, and `login` may have a password among its arguments.
    let is_exempt = args.iter().take(2).any(|word| ["exec", "login"].contains(&word.as_str()));
    !is_exempt && !classify::only_reads(&format!("docker {}", journal::command_line(args)))
}

/// Returns the latest change on any node, and that node, if the change failed and was the learner's own.
pub(super) fn failed(cluster: &dyn Cluster) -> Option<(&str, Change)> {
    let mut histories = Histories::of(cluster);
    let latest_on_each = cluster.nodes().iter().filter_map(|node| {
        let latest =
            histories.records(&node.name).filter_map(|record| serde_json::from_str::<Change>(record).ok()).last();
        Some((node.name.as_str(), latest?))
    });

    latest_on_each.max_by_key(|(_, change)| change.at).filter(|(_, change)| !change.error.is_empty())
}
