//! Stops all containers when the daemon is asked to stop, in a way that lets restart policies start them again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use container_runtime::{ContainerId, Error, Kind, Result, Status};
use tokio::task::JoinSet;

use crate::{Engine, Entry};

/// The stop timeout of a container that doesn't have its own.
const DEFAULT_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a container may take to exit after SIGKILL, as in Docker.
const KILL_ALLOWANCE: Duration = Duration::from_secs(5);

impl Engine {
    /// Stops all containers in parallel, each with its own stop signal and timeout. No container starts afterwards.
    ///
    /// This gives up on stuck containers after `timeout`. As in Docker, a longer stop timeout extends it.
    pub async fn shut_down(&self, timeout: Duration) {
        self.inner.is_shutting_down.store(true, Ordering::Relaxed);

        let mut stops = JoinSet::new();
        for (id, entry) in self.inner.runtime.all_metadata() {
            stops.spawn(self.clone().stop_for_shutdown(id, entry));
        }

        let containers = self.inner.runtime.list();
        let stop_timeouts = containers.iter().map(|one| one.config.stop_grace.unwrap_or(DEFAULT_STOP_TIMEOUT));
        let slowest = stop_timeouts.max().unwrap_or_default().saturating_add(KILL_ALLOWANCE);
        if tokio::time::timeout(timeout.max(slowest), stops.join_all()).await.is_err() {
            tracing::error!("Force shutdown daemon: some containers didn't stop in time");
        }
    }

    /// Unlike [`stop`](Self::stop), this doesn't count as a user's request, which `unless-stopped` would remember.
    async fn stop_for_shutdown(self, id: ContainerId, entry: Arc<Entry>) {
        self.cancel_restart(&entry);
        // Let a start that is in progress finish.
        drop(entry.busy.lock().await);
        if !self.status(&id).is_ok_and(|status| status == Status::Running) {
            return;
        }

        if let Err(error) = self.inner.runtime.stop(&id, None, None).await {
            return tracing::error!(container = %id, "failed to shut down container: {error}");
        }
        self.unplug_ended(&id, &entry).await;
        self.emit_container_event(&id, "stop", &[]);
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.inner.is_shutting_down.load(Ordering::Relaxed)
    }

    /// Fails if it's too late to start a container.
    pub(super) fn check_not_shutting_down(&self) -> Result<()> {
        if self.is_shutting_down() { Err(Error::new(Kind::Conflict, "the daemon is shutting down")) } else { Ok(()) }
    }
}
