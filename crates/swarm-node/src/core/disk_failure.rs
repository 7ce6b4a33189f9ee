//! Survives failed writes. The manager stops, because Raft must not act on what isn't stored. Once the disk accepts
//! writes again, the manager restarts from its log, as after a crash.

use std::io::ErrorKind;
use std::path::Path;

use swarm_types::Timestamp;
use tracing::info;

use super::active_node::{ActiveNode, GroupJoin};
use super::managing::StartError;
use crate::storage::StorageError;
use crate::storage::file::write_new;

/// The free space that a manager needs to resume. With less, it would win an election only to fail again.
const PROBE_BYTES: usize = 256 * 1024;

impl ActiveNode {
    /// Stops the manager. After an I/O error, it's started again when the disk works.
    pub fn storage_failed(&mut self, error: &StorageError) {
        let StorageError::Io { source, .. } = error else { return self.fail(error.to_string()) };
        let advice = match source.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "The disk is full. Free some space",
            _ => "Fix the disk",
        };
        self.fail(format!("{error}. {advice}, and the node resumes automatically."));

        // Joining the group would replace the log.
        self.group_join = GroupJoin::default();
        self.disk_retry = Some(self.context.now().plus(self.context.options.tick));
    }

    /// Records why the manager didn't start.
    pub fn start_failed(&mut self, error: StartError) {
        match error {
            StartError::Storage(error) => self.storage_failed(&error),
            error => self.fail(error.to_string()),
        }
    }

    /// Resumes if the disk accepts writes, or schedules another attempt.
    pub fn retry_disk(&mut self, now: Timestamp) {
        // The write that failed may have been a change of the identity or its lock.
        let dir = &self.context.dir;
        if probe(dir).and_then(|()| self.identity.store_lock(dir)).is_err() {
            self.disk_retry = Some(now.plus(self.context.options.tick));
            return;
        }

        info!("the disk accepts writes again");
        self.disk_retry = None;
        self.error = None;
        if !self.is_manager() || self.managing.is_some() {
            return;
        }

        self.manage();
        // A new manager that never stored its first snapshot doesn't know the other members, so it asks to
        // join the Raft group again.
        if self.managing.as_ref().is_some_and(|managing| managing.manager.members().is_empty()) {
            self.drop_manager(now);
            self.group_join.at = Some(now);
        }
    }
}

fn probe(dir: &Path) -> Result<(), StorageError> {
    let path = dir.join("probe");
    write_new(&path, &path, &vec![0; PROBE_BYTES]).map(drop)
}
