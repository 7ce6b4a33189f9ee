//! Simulated disks. All writes survive a process crash. After a power failure, the synced writes survive, along with a
//! random number of the oldest unsynced writes.

use std::collections::BTreeMap;

use swarm_agent::StoredTask;
use swarm_manager::consensus::{Persist, PersistedState};
use swarm_types::{IdSource, TaskId};

/// A manager's Raft log and snapshot.
#[derive(Debug, Default)]
pub(crate) struct ManagerDisk {
    synced: PersistedState,
    /// The writes that are not known to be synced, oldest first.
    tail: Vec<Persist>,
}

impl ManagerDisk {
    pub fn new(state: PersistedState) -> Self {
        Self { synced: state, tail: Vec::new() }
    }

    /// Returns whether the disk holds enough state for `docker swarm init --force-new-cluster`.
    pub fn has_state(&self) -> bool {
        self.synced.snapshot.is_some()
    }

    pub fn write(&mut self, persist: Persist) {
        self.tail.push(persist);
    }

    /// Completes write `number`. If that write has `sync` set, it becomes durable along with all earlier writes.
    pub fn done(&mut self, number: u64) {
        // Use a binary search, because `tail` can be long. Every heartbeat adds an empty write, which makes thousands
        // of entries in a simulated hour of idling.
        let this = self.tail.binary_search_by_key(&number, |persist| persist.number).ok();
        if let Some(last) = this.filter(|this| self.tail[*this].sync) {
            for persist in self.tail.drain(..=last) {
                apply(&mut self.synced, persist);
            }
        }
    }

    /// Simulates a power failure by dropping a random number of the newest unsynced writes.
    pub fn power_failure(&mut self, random: &mut IdSource) {
        let keep = usize::try_from(random.below(self.tail.len() as u64 + 1)).unwrap_or(0);
        self.tail.truncate(keep);
    }

    /// Returns the state that a newly started process would read.
    pub fn read(&mut self) -> PersistedState {
        for persist in std::mem::take(&mut self.tail) {
            apply(&mut self.synced, persist);
        }
        self.synced.clone()
    }
}

fn apply(state: &mut PersistedState, persist: Persist) {
    if let Some(snapshot) = persist.snapshot {
        state.entries.retain(|entry| !snapshot.reset && entry.index > snapshot.keep_after);
        state.snapshot = Some(snapshot);
    }
    if let Some(first) = persist.entries.first().map(|entry| entry.index) {
        state.entries.truncate(state.entries.partition_point(|entry| entry.index < first));
        state.entries.extend(persist.entries);
    }
    if let Some(hard_state) = persist.hard_state {
        state.hard_state = hard_state;
    }
}

/// The simulated disk on which an agent stores its tasks. Writes are synced in order but with a lag, so a power failure
/// may lose the last few writes.
#[derive(Debug, Default)]
pub(crate) struct AgentDisk {
    synced: BTreeMap<TaskId, StoredTask>,
    tail: Vec<(TaskId, Option<Box<StoredTask>>)>,
}

/// The maximum number of unsynced writes.
const AGENT_TAIL: usize = 4;

impl AgentDisk {
    pub fn write(&mut self, id: TaskId, task: Option<Box<StoredTask>>) {
        self.tail.push((id, task));
        if self.tail.len() > AGENT_TAIL {
            let (id, task) = self.tail.remove(0);
            self.sync(id, task);
        }
    }

    pub fn power_failure(&mut self, random: &mut IdSource) {
        let keep = usize::try_from(random.below(self.tail.len() as u64 + 1)).unwrap_or(0);
        self.tail.truncate(keep);
    }

    pub fn lose_all(&mut self) {
        *self = Self::default();
    }

    pub fn read(&mut self) -> Vec<StoredTask> {
        for (id, task) in std::mem::take(&mut self.tail) {
            self.sync(id, task);
        }
        self.synced.values().cloned().collect()
    }

    fn sync(&mut self, id: TaskId, task: Option<Box<StoredTask>>) {
        match task {
            Some(task) => drop(self.synced.insert(id, *task)),
            None => drop(self.synced.remove(&id)),
        }
    }
}
