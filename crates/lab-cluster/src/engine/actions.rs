//! Records when someone last acted on a cluster: ran a command, saved a file, or injected or healed a fault. Docker has no
//! events for those.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The file in a cluster's state directory whose modification time is that of swarmlab's own last action.
const STAMP: &str = "last-action";
/// The files in `/root` to which a node's shells append each command when it has ended.
pub const HISTORY_FILES: [&str; 2] = [".bash_history", ".swarmlab-exits"];
/// How much of each is read.
const MAX_HISTORY_BYTES: u64 = 1 << 20;

/// The record of one cluster.
#[derive(Debug)]
pub struct Actions {
    /// The cluster's state directory.
    pub(super) dir: PathBuf,
    /// Each node's name, and where its `/root` is on this machine.
    pub(super) homes: Vec<(String, PathBuf)>,
}

impl Actions {
    /// Returns the time of the last action, or `None` if it isn't known.
    pub fn latest(&self) -> Option<SystemTime> {
        let modified = |path: PathBuf| fs::symlink_metadata(path)?.modified();
        let mut latest = modified(self.dir.join(STAMP)).ok()?;
        for (_, home) in &self.homes {
            match modified(home.join(HISTORY_FILES[1])) {
                Ok(time) => latest = latest.max(time),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(_) => return None,
            }
        }
        Some(latest)
    }

    /// Returns a node's [`HISTORY_FILES`], joined, or `None` if they can't be read from outside.
    pub fn history(&self, node: &str) -> Option<Vec<u8>> {
        let (_, home) = self.homes.iter().find(|(name, _)| name == node)?;
        let mut history = Vec::new();
        for name in HISTORY_FILES {
            if append(&home.join(name), &mut history).is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                return None;
            }
        }
        Some(history)
    }
}

/// Reads a file that a node controls. It may be a link to a file outside the node, or a pipe.
fn append(path: &Path, content: &mut Vec<u8>) -> io::Result<usize> {
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let file = File::options().read(true).custom_flags(nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK).open(path)?;
    file.take(MAX_HISTORY_BYTES).read_to_end(content)
}

/// Records an action on the cluster with this state directory. If that fails, the time of the last one becomes unknown.
pub(super) fn record(dir: &Path) {
    let stamp = dir.join(STAMP);
    if File::create(&stamp).and_then(|file| file.set_modified(SystemTime::now())).is_err() {
        let _ = fs::remove_file(stamp);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn actions(dir: &Path) -> Actions {
        Actions { dir: dir.to_owned(), homes: vec![("worker1".into(), dir.to_owned())] }
    }

    #[test]
    fn a_command_in_a_node_counts_as_an_action() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(actions(dir.path()).latest(), None, "an earlier release booted this cluster");

        record(dir.path());
        let later = actions(dir.path()).latest().unwrap() + std::time::Duration::from_secs(5);
        File::create(dir.path().join(HISTORY_FILES[1])).unwrap().set_modified(later).unwrap();
        assert_eq!(actions(dir.path()).latest(), Some(later));
    }

    #[test]
    fn a_history_that_is_a_link_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(HISTORY_FILES[0]), "ls\n").unwrap();
        assert_eq!(actions(dir.path()).history("worker1").unwrap(), b"ls\n");

        std::os::unix::fs::symlink(HISTORY_FILES[0], dir.path().join(HISTORY_FILES[1])).unwrap();
        assert_eq!(actions(dir.path()).history("worker1"), None);
    }
}
