//! Handles the requests that need a node's disk from outside the node: backups, small disks, and saving what is in memory.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use super::{Init, State};
use crate::protocol::Reply;
use crate::{SandboxError, memory_layers, root, small_disk, state};

impl Init<'_> {
    /// Runs `copy` between the data directory of a node that is switched off and the archive in `files`.
    pub(super) fn copy_backup(
        &self,
        node: &str,
        mut files: Vec<OwnedFd>,
        copy: fn(&str, &Path, File) -> Result<(), SandboxError>,
    ) -> Result<Reply, SandboxError> {
        self.require_off(node, "a backup or restore")?;
        let archive = files.pop().ok_or_else(|| {
            SandboxError::Remote("the backup or restore request arrived without the backup file".into())
        })?;
        copy(node, &small_disk::data(&dir_of(node)), archive.into()).map(|()| Reply::Done)
    }

    /// Gives a node a small disk, or changes the size of the one that it has.
    pub(super) fn limit_disk(&mut self, node: &str, bytes: u64) -> Result<Reply, SandboxError> {
        let index = self.index(node)?;
        if self.nodes[index].disk_bytes.is_some() {
            small_disk::resize(&dir_of(node), bytes)?;
        } else {
            self.require_off(node, "a new disk")?;
            small_disk::create(&dir_of(node), bytes)?;
        }

        self.nodes[index].disk_bytes = Some(bytes);
        Ok(Reply::Done)
    }

    /// Copies the parts of the disks that are in memory to the real disks.
    pub(super) fn save_memory(&mut self, powers_off: bool) -> Result<Reply, SandboxError> {
        if powers_off {
            (0..self.nodes.len()).try_for_each(|index| self.kill_node(index))?;
        }

        self.nodes.iter().try_for_each(|node| small_disk::save(&dir_of(&node.spec.name)))?;
        if self.spec.layers_in_memory {
            memory_layers::save(Path::new(root::STATE), self.spec)?;
        }
        Ok(Reply::Done)
    }

    fn require_off(&self, node: &str, purpose: &str) -> Result<(), SandboxError> {
        if self.nodes[self.index(node)?].state == State::Dead {
            return Ok(());
        }
        let why = format!("{node} must be switched off for {purpose}: run `swarmlab fault kill {node}` first");
        Err(SandboxError::Refused(why))
    }
}

fn dir_of(node: &str) -> PathBuf {
    state::node_dir(Path::new(root::STATE), node)
}
