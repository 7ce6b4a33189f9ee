//! Pauses containers and updates the resource limits of running containers.
//!
//! Pausing uses the cgroup v2 freezer if it is available, and SIGSTOP otherwise. The cgroup v1 freezer isn't used,
//! because it makes processes unkillable while they are frozen. A paused container would then prevent a lab from
//! shutting down.

use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::events::EventKind;
use super::record::Status;
use super::{ContainerMetadata, Entry, Runtime, top};
use crate::config::{HostSettings, Resources};
use crate::durable;
use crate::error::{Error, Result};
use crate::id::ContainerId;
use crate::shim::cgroup;

/// How long to wait for processes to stop. A process that is blocked on disk I/O only stops once the I/O completes.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

impl<K: ContainerMetadata> Runtime<K> {
    /// Pauses all processes in a running container.
    pub async fn pause(&self, id: &ContainerId) -> Result<()> {
        let entry = self.entry(id)?;
        let _busy = entry.busy.lock().await;
        let init = {
            let state = entry.state.borrow();
            if state.paused {
                return Err(Error::conflict(format!("Container {id} is already paused")));
            }
            match state.pid {
                Some(pid) if state.status == Status::Running => pid,
                _ => return Err(Error::conflict(format!("Container {id} is not running"))),
            }
        };

        // Use the cgroup freezer if there is one, and signals otherwise.
        let group = self.inner.setup.cgroup(id);
        let frozen = group.is_some_and(|group| cgroup::freeze(&group, true));
        if !frozen {
            stop_all(init).await.inspect_err(|_| resume(init))?;
        }

        // The container may have exited in the meantime.
        let now_paused = entry.state.send_if_modified(|state| {
            state.paused = state.status == Status::Running;
            state.paused
        });
        if now_paused {
            self.emit(&entry, durable::now_nanos(), EventKind::Paused);
        }
        Ok(())
    }

    /// Resumes a paused container.
    pub async fn unpause(&self, id: &ContainerId) -> Result<()> {
        let entry = self.entry(id)?;
        match self.resume_if_paused(&entry) {
            true => Ok(()),
            false => Err(Error::conflict(format!("Container {id} is not paused"))),
        }
    }

    /// Resumes the container if it is paused, and returns whether it was.
    pub(super) fn resume_if_paused(&self, entry: &Entry<K>) -> bool {
        let mut init = None;
        let was_paused = entry.state.send_if_modified(|state| {
            init = state.pid;
            std::mem::take(&mut state.paused)
        });
        if !was_paused {
            return false;
        }

        let group = self.inner.setup.cgroup(&entry.record().id);
        let thawed = group.is_some_and(|group| cgroup::freeze(&group, false));
        if !thawed && let Some(init) = init {
            resume(init);
        }
        self.emit(entry, durable::now_nanos(), EventKind::Unpaused);
        true
    }

    /// Returns whether a container is paused. A restarted daemon calls this for each running container that it finds.
    pub(super) fn is_paused(&self, entry: &Entry<K>, init: i32) -> bool {
        let group = self.inner.setup.cgroup(&entry.record().id);
        group.is_some_and(|group| cgroup::is_frozen(&group)) || state_of(init) == Some('T')
    }

    /// Updates the limits that are set in `change`. They take effect immediately if the container is running.
    pub async fn update(&self, id: &ContainerId, change: Resources) -> Result<()> {
        self.update_with_swap(id, change, None).await
    }

    /// Like [`update`](Self::update), but can also change the limit on memory and swap together, in bytes, or -1 for none.
    pub async fn update_with_swap(&self, id: &ContainerId, change: Resources, total: Option<i64>) -> Result<()> {
        const UNLIMITED: i64 = -1;

        let entry = self.entry(id)?;
        let _busy = entry.busy.lock().await;
        let old_limits = entry.record().config.resources.clone();
        let old_settings = entry.record().host_settings.clone();

        let limits = merge_limits(&change, &old_limits);
        let total = total.or(memory_and_swap(&old_limits, &old_settings));
        // The container's settings store only the swap part of the total.
        let swap_bytes = match (limits.memory, total) {
            (_, None) => None,
            (_, Some(total)) if total < 0 => Some(UNLIMITED),
            (Some(memory), Some(total)) if total >= memory => Some(total - memory),
            _ => {
                return Err(Error::conflict(format!(
                    "Cannot update container {id}: Memory limit should be smaller than already set memoryswap limit, \
                    update the memoryswap at the same time"
                )));
            }
        };
        let settings = HostSettings { swap_bytes, ..old_settings.clone() };

        if let Some(group) = self.inner.setup.cgroup(id)
            && entry.status() == Status::Running
            && let Err(error) = apply_limits(&group, &change, limits.memory, &settings)
        {
            // Roll back, because some of the new limits may already have been applied.
            let _ = apply_limits(&group, &old_limits, old_limits.memory, &old_settings);
            return Err(Error::internal(format!("Cannot update container {id}: {error}")));
        }

        entry.record().host_settings = settings;
        entry.record().config.resources = limits;
        entry.save()
    }
}

/// Returns `old`, overridden by the limits that are set in `change`.
fn merge_limits(change: &Resources, old: &Resources) -> Resources {
    Resources {
        memory: change.memory.or(old.memory),
        memory_reservation: change.memory_reservation.or(old.memory_reservation),
        nano_cpus: change.nano_cpus.or(old.nano_cpus),
        cpu_shares: change.cpu_shares.or(old.cpu_shares),
        cpuset: change.cpuset.clone().or(old.cpuset.clone()),
        pids: change.pids.or(old.pids),
    }
}

/// Returns the limit on memory and swap together, or -1 if swap is unlimited.
fn memory_and_swap(limits: &Resources, settings: &HostSettings) -> Option<i64> {
    let memory = limits.memory?;
    let swap = settings.swap_bytes?;
    Some(if swap < 0 { -1 } else { memory.saturating_add(swap) })
}

/// Writes changed limits to a cgroup. `memory` is the memory limit after the change.
fn apply_limits(group: &str, change: &Resources, memory: Option<i64>, settings: &HostSettings) -> Result<()> {
    // In cgroup v1, the memory limit can never exceed the total, so a higher total has to come first.
    let _ = cgroup::limit_swap(group, memory, settings);
    cgroup::limit(group, change)?;
    cgroup::limit_swap(group, memory, settings)
}

/// Returns the state letter from `/proc/PID/stat`, such as `T` for a stopped process.
fn state_of(pid: i32) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.get(stat.rfind(')')? + 2..)?.chars().next()
}

/// Suspends all processes in a container with SIGSTOP. Parents are stopped first so that they don't see their children
/// stop. This repeats until no process is running, to catch newly forked ones. The loop ends because stopped processes
/// can't fork.
async fn stop_all(init: i32) -> Result<()> {
    let deadline = Instant::now() + PAUSE_TIMEOUT;
    let mut signalled = std::collections::BTreeSet::new();
    loop {
        // Leave out processes that are stopped (T), zombies (Z), dead (X) or gone.
        let mut running = top::members(init);
        running.retain(|pid| !matches!(state_of(*pid), Some('T' | 'Z' | 'X') | None));
        // The parent of a stopped `vfork` child stays in uninterruptible sleep (D), and would stop as soon as it woke.
        running.retain(|pid| signalled.insert(*pid) || state_of(*pid) != Some('D'));
        if running.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Error::internal(format!(
                "timed out waiting for these container processes to pause: {running:?}"
            )));
        }

        for pid in running {
            let _ = kill(Pid::from_raw(pid), Signal::SIGSTOP);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Resumes all processes in a container. Children are resumed first so that their parents never see them stopped.
fn resume(init: i32) {
    for pid in top::members(init).into_iter().rev() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
    }
}
