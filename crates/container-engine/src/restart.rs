//! Handles container exits: network cleanup, the restart policy and auto-removal.

use std::sync::Arc;
use std::time::Duration;

use container_runtime::{ContainerId, EventKind, Status};
use tokio::sync::Notify;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinSet;

use super::request::RestartPolicy;
use super::{DockerEvent, Engine, Entry, lock};

/// Docker's restart backoff. The delay doubles from the initial value up to the maximum, and resets once the container
/// has run for long enough.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(10);

/// Returns the delay before a restart, given the number of consecutive restarts so far.
fn backoff(restarts: u32) -> Duration {
    INITIAL_BACKOFF.saturating_mul(1u32.checked_shl(restarts).unwrap_or(u32::MAX)).min(MAX_BACKOFF)
}

/// Returns whether an exited container should be restarted.
fn restarts(policy: RestartPolicy, code: i32, stopped_by_user: bool, count: u64) -> bool {
    match policy {
        RestartPolicy::No => false,
        _ if stopped_by_user => false,
        RestartPolicy::Always | RestartPolicy::UnlessStopped => true,
        RestartPolicy::OnFailure(max_retries) => code != 0 && (max_retries == 0 || count < max_retries),
    }
}

impl Engine {
    /// Handles container exits for the lifetime of the engine.
    pub(super) async fn watch_exits(self, mut events: broadcast::Receiver<Arc<DockerEvent>>) {
        loop {
            match events.recv().await {
                Ok(event) => {
                    if let Some(EventKind::Exited { code, .. }) = event.cause
                        && let Ok(id) = self.resolve(&event.id)
                    {
                        tokio::spawn(self.clone().handle_exit(id, code));
                    }
                }
                Err(RecvError::Lagged(lost)) => {
                    tracing::warn!(
                        lost,
                        "missed some container events; checking every container to see whether it has exited"
                    );
                    self.handle_missed_exits();
                }
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn handle_missed_exits(&self) {
        for container in self.inner.runtime.list() {
            let has_exited = container.state.status == Status::Exited;
            if has_exited && self.entry(&container.id).is_ok_and(|entry| !entry.is_restarting()) {
                tokio::spawn(self.clone().handle_exit(container.id, container.state.exit_code));
            }
        }
    }

    /// Handles the exit of one container.
    async fn handle_exit(self, id: ContainerId, code: i32) {
        let Ok(entry) = self.entry(&id) else { return };
        if !self.unplug_ended(&id, &entry).await {
            return;
        }

        let should_restart = {
            let record = entry.record();
            restarts(record.restart, code, record.stopped_by_user, record.restart_count)
        };
        if should_restart && !self.is_shutting_down() {
            self.start_again(id, entry).await;
        } else if entry.should_auto_remove()
            && let Err(error) = self.remove(&id, false, true).await
        {
            tracing::warn!(container = %id, "failed to auto-remove the container: {error}");
        }
    }

    /// Releases an exited container's networks and volumes, unless they have already been released. Returns `false` if
    /// the container has left the exited state, for example because of a restart.
    pub(super) async fn unplug_ended(&self, id: &ContainerId, entry: &Entry) -> bool {
        let _busy = entry.busy.lock().await;
        let ended = self.status(id).is_ok_and(|status| status == Status::Exited);
        let plugged = !entry.record().endpoints.is_empty();
        if ended && plugged {
            self.unplug(id, entry).await;
        }
        if ended {
            self.unmount_volumes(id, entry).await;
        }
        ended
    }

    /// Restarts an exited container after a delay, and keeps trying for as long as its restart policy allows.
    async fn start_again(&self, id: ContainerId, entry: Arc<Entry>) {
        let cancelled = Arc::new(Notify::new());
        *lock(&entry.restarting) = Some(cancelled.clone());
        let mut delay = self.restart_delay(&id, &entry);

        loop {
            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                // The container was stopped, started or removed during the delay, which cancels this restart.
                () = cancelled.notified() => return,
            }
            let _busy = entry.busy.lock().await;
            // The restart may also have been cancelled while this task waited for the lock.
            if lock(&entry.restarting).take().is_none() {
                return;
            }

            entry.record().restart_count += 1;
            if let Err(error) = self.save(&id) {
                tracing::warn!(container = %id, "{error}");
            }
            let Err(error) = self.run(&id, &entry).await else { return };
            tracing::warn!(container = %id, "failed to restart the container: {error}");

            let policy = entry.record().restart;
            let count = entry.record().restart_count;
            if !restarts(policy, error.exit_code(), /* stopped_by_user */ false, count) {
                return;
            }
            delay = delay.saturating_mul(2).min(MAX_BACKOFF);
            *lock(&entry.restarting) = Some(cancelled.clone());
        }
    }

    fn restart_delay(&self, id: &ContainerId, entry: &Entry) -> Duration {
        if self.last_uptime(id).is_some_and(|uptime| uptime >= BACKOFF_RESET_AFTER) {
            return INITIAL_BACKOFF;
        }
        backoff(u32::try_from(entry.record().restart_count).unwrap_or(u32::MAX))
    }

    /// Returns how long an exited container ran.
    fn last_uptime(&self, id: &ContainerId) -> Option<Duration> {
        let state = self.inner.runtime.inspect(id).ok()?.state;
        let nanos = state.finished_at?.saturating_sub(state.started_at?);
        u64::try_from(nanos).ok().map(Duration::from_nanos)
    }

    /// Applies restart policies and auto-removal to exited containers when the daemon starts.
    pub(super) async fn restart_after_boot(&self) {
        let mut starts = JoinSet::new();
        for inspect in self.inner.runtime.list() {
            let Ok(entry) = self.entry(&inspect.id) else { continue };
            if inspect.state.status != Status::Exited {
                continue;
            }

            // When the daemon starts, `always` applies even to a container that a user has stopped.
            let record = entry.record().clone();
            let should_restart = record.restart == RestartPolicy::Always
                || restarts(record.restart, inspect.state.exit_code, record.stopped_by_user, record.restart_count);
            if should_restart {
                starts.spawn(self.clone().start_at_boot(inspect.id, entry));
            } else if record.auto_remove {
                let _ = self.remove(&inspect.id, false, true).await;
            }
        }
        starts.join_all().await;
    }

    /// Starts a container with a fresh restart count. One that can't start yet is retried in the background.
    async fn start_at_boot(self, id: ContainerId, entry: Arc<Entry>) {
        // The swarm's networks aren't available until the engine is open.
        let attachments = entry.record().attachments();
        let is_local = attachments.iter().all(|one| matches!(self.find_network(one.key()), Ok(Some(_))));
        if is_local && self.start(&id).await.is_ok() {
            return;
        }

        entry.record().stopped_by_user = false;
        entry.record().restart_count = 0;
        tokio::spawn(async move { self.start_again(id, entry).await });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_up_to_a_minute() {
        assert_eq!(backoff(0), Duration::from_millis(100));
        assert_eq!(backoff(3), Duration::from_millis(800));
        assert_eq!(backoff(30), MAX_BACKOFF);
        assert_eq!(backoff(u32::MAX), MAX_BACKOFF);
    }

    #[test]
    fn restart_depends_on_exit_code_count_and_manual_stop() {
        use RestartPolicy::{Always, No, OnFailure, UnlessStopped};
        assert!(!restarts(No, 1, false, 0));
        assert!(restarts(Always, 0, false, 9) && !restarts(Always, 0, true, 0));
        assert!(!restarts(UnlessStopped, 1, true, 0));
        assert!(restarts(OnFailure(2), 1, false, 1) && !restarts(OnFailure(2), 1, false, 2));
        assert!(!restarts(OnFailure(0), 0, false, 0) && restarts(OnFailure(0), 1, false, 1000));
    }
}
