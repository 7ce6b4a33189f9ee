//! Starts, stops, kills, renames, removes and attaches to containers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use container_runtime::{Attached, ContainerId, Error, Inspect, Kind, Result, Status, signal};
use nix::libc::SIGKILL;
use tokio::sync::oneshot;

use super::{Engine, Entry, PendingAttach, lock};

/// How long `kill` waits for the container to exit before returning, the same as in Docker.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Starts a container. Returns `false` if it is already running.
    pub async fn start(&self, id: &ContainerId) -> Result<bool> {
        let entry = self.entry(id)?;
        let result = {
            let _busy = entry.busy.lock().await;
            if self.inner.runtime.inspect(id)?.state.paused {
                return Err(Error::new(Kind::Conflict, "cannot start a paused container, try unpause instead"));
            }
            if self.status(id)? == Status::Running {
                return Ok(false);
            }

            self.cancel_restart(&entry);
            // A manual start resets the state of the restart policy.
            let was_stopped = std::mem::take(&mut entry.record().stopped_by_user);
            let restarts = std::mem::take(&mut entry.record().restart_count);
            if was_stopped || restarts > 0 {
                self.save(id)?;
            }
            self.run(id, &entry).await
        };

        // Auto-remove the container even if it failed to start, because `docker run --rm` waits for the removal.
        if result.is_err()
            && entry.should_auto_remove()
            && let Err(error) = self.remove(id, /* force */ true, /* volumes */ true).await
        {
            tracing::warn!(container = %id, "failed to remove the container after a failed start: {error}");
        }
        result.map(|()| true)
    }

    /// Sets up the namespaces and networks, attaches waiting clients, and starts the command. Rolls back if a step
    /// fails.
    pub(super) async fn run(&self, id: &ContainerId, entry: &Arc<Entry>) -> Result<()> {
        let began = Instant::now();
        let result = self.set_up_and_start(id, entry).await;
        if result.is_err() {
            // Clearing the list disconnects the clients that attached before the start.
            lock(&entry.waiting).clear();
            let _ = self.inner.runtime.stop(id, None, Some(Duration::ZERO)).await;
            self.release(id, entry).await;
            self.unmount_volumes(id, entry).await;
        } else {
            self.record_duration("start", began);
        }
        result
    }

    async fn set_up_and_start(&self, id: &ContainerId, entry: &Entry) -> Result<()> {
        self.check_not_shutting_down()?;
        let _admission = self.admit(entry)?;
        let networks = self.find_networks(id, entry).await?;
        self.mount_volumes(id, entry).await?;
        let pid = self.inner.runtime.set_up(id).await?;
        self.plug(id, entry, pid, networks).await?;

        // Connect the clients and the log driver before the command starts, so that they miss none of its output.
        let waiting = std::mem::take(&mut *lock(&entry.waiting));
        for client in waiting {
            let attached = self.inner.runtime.attach(id, client.stdin, client.stdout, client.stderr).await?;
            let _ = client.ready.send(attached);
        }
        self.forward_log(id, entry).await?;

        self.inner.runtime.start(id).await
    }

    /// Stops a container. Returns `false` if it isn't running.
    pub async fn stop(&self, id: &ContainerId, signal: Option<i32>, grace: Option<Duration>) -> Result<bool> {
        let entry = self.entry(id)?;
        self.mark_stopped(id, &entry);
        if self.cancel_restart(&entry) {
            return Ok(true);
        }
        if self.status(id)? != Status::Running {
            return Ok(false);
        }

        self.inner.runtime.stop(id, signal, grace).await?;
        // Release the addresses and ports before returning, so that the caller can reuse them.
        self.unplug_ended(id, &entry).await;
        self.emit_container_event(id, "stop", &[]);
        Ok(true)
    }

    /// Records that the restart policy no longer applies. A failed write isn't an error, because the container to stop
    /// may be the one that fills the disk.
    fn mark_stopped(&self, id: &ContainerId, entry: &Entry) {
        entry.record().stopped_by_user = true;
        if let Err(error) = self.save(id) {
            tracing::warn!(container = %id, "{error}");
        }
    }

    /// Stops a container and starts it again.
    pub async fn restart(&self, id: &ContainerId, signal: Option<i32>, grace: Option<Duration>) -> Result<()> {
        let entry = self.entry(id)?;
        // Keep `--rm` from removing the container between the stop and the start.
        entry.skip_auto_remove.store(true, Ordering::Relaxed);
        let restarted = async {
            self.stop(id, signal, grace).await?;
            self.start(id).await
        };
        let result = restarted.await;
        entry.skip_auto_remove.store(false, Ordering::Relaxed);
        result?;
        self.emit_container_event(id, "restart", &[]);
        Ok(())
    }

    /// Sends a signal to a container. For SIGKILL, this function also waits for the container to exit, as Docker does,
    /// so that later calls see a stopped container.
    pub async fn kill(&self, id: &ContainerId, signal: i32) -> Result<()> {
        let entry = self.entry(id)?;
        let inspect = self.inner.runtime.inspect(id)?;
        if inspect.state.status != Status::Running {
            return Err(Error::new(
                Kind::Conflict,
                format!("cannot kill container: {}: container {id} is not running", inspect.name),
            ));
        }

        if signal == SIGKILL || signal == inspect.stop_signal {
            self.mark_stopped(id, &entry);
        }
        self.inner.runtime.kill(id, signal).await?;
        if signal == SIGKILL {
            // Don't wait forever for a process that is stuck in the kernel. If it exits after the timeout, the exit is
            // still reported.
            let _ = tokio::time::timeout(KILL_TIMEOUT, self.inner.runtime.wait(id, false)).await;
        }
        Ok(())
    }

    /// Parses a signal name or number. An empty string means SIGKILL.
    pub fn signal(text: &str) -> Result<i32> {
        if text.is_empty() { Ok(SIGKILL) } else { signal::parse(text) }
    }

    /// Renames a container.
    pub fn rename(&self, id: &ContainerId, name: &str) -> Result<()> {
        let old = self.inner.runtime.inspect(id)?.name;
        if name.trim_start_matches('/').is_empty() {
            return Err(Error::new(Kind::InvalidArgument, "Neither old nor new names may be empty"));
        }
        if name.trim_start_matches('/') == old {
            return Err(Error::new(
                Kind::InvalidArgument,
                "Renaming a container with the same name as its current name",
            ));
        }
        self.inner.runtime.rename(id, name)?;
        self.names_changed(id);
        self.emit_container_event(id, "rename", &[("oldName", &format!("/{old}"))]);
        Ok(())
    }

    /// Removes a container. A running container requires `force`. With `volumes`, its anonymous volumes are removed
    /// too.
    pub async fn remove(&self, id: &ContainerId, force: bool, volumes: bool) -> Result<()> {
        let entry = self.entry(id)?;
        let inspect = self.inner.runtime.inspect(id)?;
        let running = inspect.state.status == Status::Running;
        if !force {
            check_removable(&inspect, &entry)?;
        }

        let began = Instant::now();
        entry.record().stopped_by_user = true;
        self.cancel_restart(&entry);
        let _busy = entry.busy.lock().await;
        if running {
            // Kill the container explicitly, so that the `kill` and `die` events are emitted.
            let _ = self.inner.runtime.kill(id, SIGKILL).await;
            let _ = self.inner.runtime.wait(id, false).await;
        }

        // Disconnect the container's networks before removing its record. Otherwise, a daemon crash between the two
        // steps would leave network endpoints that belong to no container.
        match running {
            true => self.unplug(id, &entry).await,
            false => self.release(id, &entry).await,
        }
        self.unmount_volumes(id, &entry).await;
        self.inner.runtime.remove(id, true).await?;

        if volumes {
            for volume in &entry.record().anonymous {
                if self.inner.volumes.remove(volume).is_ok() {
                    self.emit_event("volume", "destroy", volume, &[("driver", "local")]);
                }
            }
        }
        self.record_duration("delete", began);
        entry.gone.send_replace(true);
        Ok(())
    }

    /// Attaches to a container's streams: immediately if the container is running, or otherwise when it starts. If the
    /// container fails to start, the returned receiver reports an error.
    pub async fn attach(
        &self,
        id: &ContainerId,
        stdin: bool,
        stdout: bool,
        stderr: bool,
    ) -> Result<oneshot::Receiver<Attached>> {
        let entry = self.entry(id)?;
        let (ready, receiver) = oneshot::channel();
        self.emit_container_event(id, "attach", &[]);
        match self.status(id)? {
            Status::Running => {
                let _ = ready.send(self.inner.runtime.attach(id, stdin, stdout, stderr).await?);
            }
            _ => lock(&entry.waiting).push(PendingAttach { stdin, stdout, stderr, ready }),
        }
        Ok(receiver)
    }

    pub(super) fn status(&self, id: &ContainerId) -> Result<Status> {
        Ok(self.inner.runtime.inspect(id)?.state.status)
    }

    /// Cancels a pending restart. Returns whether there was one.
    pub(super) fn cancel_restart(&self, entry: &Entry) -> bool {
        match lock(&entry.restarting).take() {
            Some(waiting) => {
                waiting.notify_one();
                true
            }
            None => false,
        }
    }

    /// Returns the IDs of the containers that use a volume.
    pub fn volume_users(&self, name: &str) -> Vec<String> {
        self.list()
            .into_iter()
            .filter(|(_, record, ..)| record.mounts.iter().any(|mount| mount.name == name))
            .map(|(inspect, ..)| inspect.id.to_string())
            .collect()
    }
}

/// Checks that a container can be removed without force.
fn check_removable(inspect: &Inspect, entry: &Entry) -> Result<()> {
    let why = if inspect.state.paused {
        "container is paused and must be unpaused first"
    } else if inspect.state.status == Status::Running {
        "container is running: stop the container before removing or force remove"
    } else if entry.is_restarting() {
        "container is restarting: stop the container before removing or force remove"
    } else {
        return Ok(());
    };
    Err(Error::new(Kind::Conflict, format!("cannot remove container \"/{}\": {why}", inspect.name)))
}
