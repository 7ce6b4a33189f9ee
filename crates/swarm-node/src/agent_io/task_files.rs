//! Persists the agent's tasks across daemon restarts, in one small file each.
//!
//! The files contain no secrets. They don't need to be synced to disk: unsynced files still survive if the daemon is
//! killed, and after a power loss the managers send the tasks again.

use std::borrow::Cow;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_agent::StoredTask;
use swarm_types::TaskId;

use crate::storage::file::{check, write_new};
use crate::storage::{StorageError, create_private_dir};

/// The directory of task files.
#[derive(Debug)]
pub struct TaskFiles {
    dir: PathBuf,
}

impl TaskFiles {
    /// Opens or creates the directory, and returns the stored tasks. Each corrupt file is moved aside and reported in a
    /// warning.
    #[allow(clippy::disallowed_methods, reason = "moves a damaged file aside")]
    pub fn open(dir: &Path) -> Result<(Self, Vec<StoredTask>, Vec<String>), StorageError> {
        create_private_dir(dir)?;

        let mut tasks = Vec::new();
        let mut damaged = Vec::new();
        for entry in fs::read_dir(dir).map_err(StorageError::io("list", dir))? {
            let path = entry.map_err(StorageError::io("list", dir))?.path();
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
            if name.parse::<TaskId>().is_err() {
                continue;
            }

            let bytes = fs::read(&path).map_err(StorageError::io("read", &path))?;
            match decode(&bytes) {
                Some(task) => tasks.push(task),
                None => {
                    let corrupt_path = path.with_extension("corrupt");
                    fs::rename(&path, &corrupt_path).map_err(StorageError::io("set aside", &path))?;
                    damaged.push(format!(
                        "{}: moved this corrupt task file aside; the managers will send the task again",
                        corrupt_path.display()
                    ));
                }
            }
        }

        tasks.sort_by_key(|stored| stored.task.id);
        Ok((Self { dir: dir.to_owned() }, tasks, damaged))
    }

    /// Stores a task's current state.
    pub fn put(&self, stored: &StoredTask) -> Result<(), StorageError> {
        let path = self.path(stored.task.id);
        let temporary = self.dir.join("task.new");
        let io = |source| StorageError::Io { action: "write", path: path.clone(), source };
        let content = rmp_serde::to_vec_named(&*without_login(stored)).map_err(|error| io(io::Error::other(error)))?;
        write_new(&path, &temporary, &content)?.commit().map_err(io)
    }

    /// Deletes a stored task.
    pub fn remove(&self, task: TaskId) -> Result<(), StorageError> {
        let path = self.path(task);
        match fs::remove_file(&path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(StorageError::Io { action: "remove", path, source })
            }
            _ => Ok(()),
        }
    }

    fn path(&self, task: TaskId) -> PathBuf {
        self.dir.join(task.to_string())
    }
}

/// Strips the registry credentials. They are only needed to pull the image, and the managers send them again after a
/// restart.
fn without_login(stored: &StoredTask) -> Cow<'_, StoredTask> {
    let mut stored = Cow::Borrowed(stored);
    if stored.task.spec.container.registry_login.is_some() {
        Arc::make_mut(&mut stored.to_mut().task.spec).container.registry_login = None;
    }
    stored
}

fn decode(bytes: &[u8]) -> Option<StoredTask> {
    rmp_serde::from_slice(content(bytes)?).ok()
}

fn content(bytes: &[u8]) -> Option<&[u8]> {
    if let Ok(content) = check(bytes) {
        return Some(content);
    }

    // Files from older releases start with a bare CRC-32.
    let (sum, content) = bytes.split_first_chunk()?;
    (crc32fast::hash(content).to_le_bytes() == *sum).then_some(content)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn files_of_an_earlier_version_are_read() {
        let sum = crc32fast::hash(b"a task").to_le_bytes();
        assert_eq!(content(&[&sum[..], b"a task"].concat()), Some(&b"a task"[..]));
        assert_eq!(content(&[&sum[..], b"a tusk"].concat()), None);
        assert_eq!(content(b"a"), None);
    }
}
