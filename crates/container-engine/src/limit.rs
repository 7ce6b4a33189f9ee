//! The limit on running containers, which keeps a typo or a runaway script from exhausting the machine.

use std::sync::atomic::Ordering;

use container_runtime::{ContainerId, Error, Kind, Result};

use super::{Engine, Entry};

/// Counts a container towards the limit while it starts.
pub(super) struct Admission<'a>(&'a Entry);

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        self.0.starting.store(false, Ordering::SeqCst);
    }
}

impl Engine {
    /// Limits the number of containers that run at a time. Only the first call has an effect.
    pub fn set_max_containers(&self, max: u32) {
        let _ = self.inner.max_containers.set(max);
    }

    /// Returns how many containers may run at a time, if there is a limit.
    pub fn max_containers(&self) -> Option<u32> {
        self.inner.max_containers.get().copied()
    }

    /// Reserves room for a container that is about to start.
    pub(super) fn admit<'a>(&self, entry: &'a Entry) -> Result<Admission<'a>> {
        entry.starting.store(true, Ordering::SeqCst);
        let admission = Admission(entry);
        let Some(max) = self.max_containers() else { return Ok(admission) };

        let has_process = |id: &ContainerId| self.runtime().pid(id).is_ok_and(|pid| pid.is_some());
        let all = self.runtime().all_metadata();
        let live = all.iter().filter(|(id, entry)| entry.starting.load(Ordering::SeqCst) || has_process(id));
        if all.len() > max as usize && live.count() > max as usize {
            let message = format!(
                "this node has reached swarmlab's limit of {max} running containers: stop some, or restart swarmlab \
                 with a higher SWARMLAB_MAX_CONTAINERS"
            );
            return Err(Error::new(Kind::Conflict, message));
        }
        Ok(admission)
    }
}
