//! Monitors a container's shim until it exits, and rediscovers shims after a daemon restart.

use std::path::Path;
use std::sync::Arc;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::process::Child;

use super::events::EventKind;
use super::record::{Status, Stored};
use super::{ContainerMetadata, Entry, Runtime, client, prober};
use crate::durable;
use crate::error::{Context, Result};
use crate::id::ContainerId;
use crate::plan::{ExitState, Paths, RunState};
use crate::shim::wire::{Kind, Notice, Reply, Request};

impl<K: ContainerMetadata> Runtime<K> {
    /// Monitors one run of a container. `child` is the shim process if this daemon spawned it.
    pub(super) fn monitor(&self, entry: Arc<Entry<K>>, mut stream: UnixStream, child: Option<Child>, started: bool) {
        let this = self.clone();
        tokio::spawn(async move {
            let mut started = started;
            let mut probing = started.then(|| prober::spawn(&this, &entry)).flatten();
            let mut exit = None;
            while let Ok(Some((kind, bytes))) = client::next(&mut stream).await {
                let Ok(Reply::Notice(notice)) = client::reply(&bytes) else {
                    continue;
                };
                debug_assert_eq!(kind, Kind::Json);
                match notice {
                    Notice::Started { at } => {
                        started = true;
                        entry.state.send_modify(|s| {
                            s.status = Status::Running;
                            s.started_at = Some(at);
                            (s.finished_at, s.exit_code, s.oom_killed, s.error) = (None, 0, false, None);
                        });
                        this.emit(&entry, at, EventKind::Started);
                        probing = prober::spawn(&this, &entry);
                    }
                    Notice::ExecDied { id, code } => {
                        // Health probes also run as exec processes, but they aren't in the `execs` table, so the prober
                        // reports them instead.
                        if let Some(exec) = crate::lock(&this.inner.execs).get(&id) {
                            exec.died(code);
                            this.emit(&entry, durable::now_nanos(), EventKind::ExecDied { exec: id, code });
                        }
                    }
                    Notice::Exited { code, oom, at } => {
                        let e = ExitState { code, oom, at, error: None };
                        this.ended(&entry, &e, started);
                        exit = Some(e);
                    }
                    Notice::LogGrew => {}
                }
            }
            if let Some(p) = probing {
                p.abort();
            }
            if let Some(mut child) = child {
                let _ = child.wait().await;
            }
            if exit.is_none() {
                let e = recover_exit_state(&entry.dir);
                this.remove_cgroup(&entry).await;
                this.ended(&entry, &e, started);
            }
            entry.shim_gone.send_replace(true);
        });
    }

    fn ended(&self, entry: &Entry<K>, exit: &ExitState, started: bool) {
        entry.state.send_modify(|s| {
            (s.pid, s.known_as, s.paused) = (None, None, false);
            if started {
                s.status = Status::Exited;
                s.finished_at = Some(exit.at);
                (s.exit_code, s.oom_killed) = (exit.code, exit.oom);
                s.error.clone_from(&exit.error);
            } else {
                s.status = Status::Created;
            }
        });
        if started {
            self.emit(entry, exit.at, EventKind::Exited { code: exit.code, oom: exit.oom });
        }
    }

    /// Removes a container's cgroup if the container's shim couldn't remove it.
    async fn remove_cgroup(&self, entry: &Entry<K>) {
        let Some(path) = self.inner.setup.cgroup(&entry.record().id) else { return };
        let _ = tokio::task::spawn_blocking(move || crate::shim::cgroup::remove(&path)).await;
    }

    /// Loads the container table from disk.
    pub(super) async fn rediscover(&self) -> Result<()> {
        let dir = &self.inner.setup.containers_dir;
        for item in std::fs::read_dir(dir).context(|| format!("failed to read {}", dir.display()))?.flatten() {
            let path = item.path();
            let name = item.file_name().to_string_lossy().into_owned();
            if name.starts_with(".removed-") {
                let _ = std::fs::remove_dir_all(&path);
                continue;
            }
            let stored = match durable::read::<Stored<K>>(&path.join(Paths::RECORD)) {
                Ok(Some(stored)) if stored.record.id.as_str() == name => stored,
                Ok(None) => {
                    // Creation was interrupted before the record was written, so the container never ran.
                    let _ = std::fs::remove_dir_all(&path);
                    continue;
                }
                Ok(Some(_)) => {
                    tracing::error!(path = %path.display(), "skipping a container: the ID in its state file doesn't match its directory name");
                    continue;
                }
                Err(e) => {
                    tracing::error!(path = %path.display(), "{e}; skipping this container");
                    continue;
                }
            };
            self.adopt(path, stored).await;
        }
        Ok(())
    }

    async fn adopt(&self, path: std::path::PathBuf, stored: Stored<K>) {
        let id: ContainerId = stored.record.id.clone();
        let start_error = stored.record.start_error.clone();
        let entry = Entry::new(path, stored.record, stored.metadata);
        self.entries().insert(id, entry.clone());
        let run = durable::read::<RunState>(&entry.dir.join(Paths::RUN)).unwrap_or_else(|e| {
            tracing::error!("{e}");
            None
        });
        let Some(run) = run else {
            if let Some((message, code)) = start_error {
                entry.state.send_modify(|s| (s.error, s.exit_code) = (Some(message), code));
            }
            return;
        };
        entry.state.send_modify(|s| s.started_at = run.started_at);
        if run.shim.alive() {
            // Subscribe to the shim's notifications before requesting its status, so that no change between the two
            // requests is missed.
            if let Ok((stream, pid)) = client::stream(&entry.dir, &Request::Watch).await {
                let started = match client::call(&entry.dir, &Request::Status).await {
                    Ok(Reply::Status { started, .. }) => started,
                    _ => run.started_at.is_some(),
                };
                entry.shim_gone.send_replace(false);
                let known_as = self.known_as(pid);
                let paused = started && self.is_paused(&entry, pid);
                entry.state.send_modify(|s| {
                    s.paused = paused;
                    s.status = if started { Status::Running } else { Status::SetUp };
                    (s.pid, s.known_as) = (Some(pid), Some(known_as));
                });
                self.monitor(entry, stream, None, started);
                return;
            }
            // The shim is shutting down. Wait for it to finish, so that we use the exit status that it records.
            for _ in 0..100 {
                if !run.shim.alive() {
                    break;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        }
        let exit = recover_exit_state(&entry.dir);
        self.remove_cgroup(&entry).await;
        if run.started_at.is_some() {
            entry.state.send_modify(|s| {
                s.status = Status::Exited;
                s.finished_at = Some(exit.at);
                (s.exit_code, s.oom_killed, s.error) = (exit.code, exit.oom, exit.error.clone());
            });
        }
    }
}

/// Returns the exit state of a container whose shim is gone. If the shim didn't write an exit state file, this assumes
/// that the shim was killed, which also kills the container.
fn recover_exit_state(dir: &Path) -> ExitState {
    if let Ok(Some(exit)) = durable::read::<ExitState>(&dir.join(Paths::EXIT)) {
        return exit;
    }
    if let Ok(Some(run)) = durable::read::<RunState>(&dir.join(Paths::RUN))
        && run.init.alive()
    {
        // Kill the init process as a precaution. The kernel should already have killed it when the shim died.
        let _ = kill(Pid::from_raw(run.init.pid), Signal::SIGKILL);
    }
    let exit = ExitState {
        code: 137,
        oom: false,
        at: durable::now_nanos(),
        error: Some("the container stopped because its shim was killed".into()),
    };
    if let Err(e) = durable::write(&dir.join(Paths::EXIT), &exit) {
        tracing::error!("{e}");
    }
    exit
}
