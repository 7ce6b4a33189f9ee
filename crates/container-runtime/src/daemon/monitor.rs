//! Monitors a container's shim until it exits, and rediscovers shims after a daemon restart.

use std::path::Path;
use std::sync::Arc;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::net::UnixStream;
use tokio::process::Child;

use super::events::EventKind;
use super::record::{State, Status, Stored};
use super::{ContainerMetadata, Entry, Runtime, client, prober};
use crate::durable;
use crate::error::{Context, Result};
use crate::id::ContainerId;
use crate::plan::{ExitState, Paths, RunState};
use crate::shim::wire::{Kind, Notice, Reply, Request};

impl<K: ContainerMetadata> Runtime<K> {
    /// Monitors one run of a container. `child` is the shim process if this daemon spawned it.
    pub(super) fn monitor(&self, entry: Arc<Entry<K>>, stream: UnixStream, child: Option<Child>, started: bool) {
        tokio::spawn(self.clone().follow_shim(entry, stream, child, started));
    }

    /// Applies a shim's notices to the container's state until the shim exits.
    async fn follow_shim(self, entry: Arc<Entry<K>>, mut stream: UnixStream, child: Option<Child>, mut started: bool) {
        let mut probing = if started { prober::spawn(&self, &entry) } else { None };
        let mut exit_reported = false;
        while let Ok(Some((kind, bytes))) = client::next(&mut stream).await {
            let Ok(Reply::Notice(notice)) = client::reply(&bytes) else {
                continue;
            };
            debug_assert_eq!(kind, Kind::Json);
            match notice {
                Notice::Started { at } => {
                    started = true;
                    self.record_start(&entry, at);
                    probing = prober::spawn(&self, &entry);
                }
                Notice::ExecDied { id, code } => self.record_exec_exit(&entry, id, code),
                Notice::Exited { code, oom, at } => {
                    self.record_exit(&entry, &ExitState { code, oom, at, error: None }, started);
                    exit_reported = true;
                }
                Notice::LogGrew => {}
            }
        }

        // The shim has closed the connection, because it either finished or was killed.
        if let Some(prober) = probing {
            prober.abort();
        }
        if let Some(mut child) = child {
            let _ = child.wait().await;
        }
        if !exit_reported {
            let exit = recover_exit_state(&entry.dir);
            self.remove_cgroup(&entry).await;
            self.record_exit(&entry, &exit, started);
        }
        entry.shim_gone.send_replace(true);
    }

    fn record_start(&self, entry: &Entry<K>, at: i64) {
        entry.state.send_modify(|state| {
            state.status = Status::Running;
            state.started_at = Some(at);
            state.finished_at = None;
            state.exit_code = 0;
            state.oom_killed = false;
            state.error = None;
        });
        self.emit(entry, at, EventKind::Started);
    }

    fn record_exec_exit(&self, entry: &Entry<K>, id: String, code: i32) {
        // Health probes also run as exec processes, but they aren't in the `execs` table, so the prober reports them.
        if let Some(exec) = crate::lock(&self.inner.execs).get(&id) {
            exec.died(code);
            self.emit(entry, durable::now_nanos(), EventKind::ExecDied { exec: id, code });
        }
    }

    /// Records the exit of the init process. A container whose command never started returns to the created state.
    fn record_exit(&self, entry: &Entry<K>, exit: &ExitState, started: bool) {
        entry.state.send_modify(|state| {
            state.pid = None;
            state.known_as = None;
            state.paused = false;
            if started {
                mark_exited(state, exit);
            } else {
                state.status = Status::Created;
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

    /// Adds a stored container to the table, and works out its state from its shim or from the files that the shim left.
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
            // No shim has set up the container, so at most there is a failed start to report.
            if let Some((message, code)) = start_error {
                entry.state.send_modify(|state| {
                    state.error = Some(message);
                    state.exit_code = code;
                });
            }
            return;
        };
        self.adopt_run(entry, run).await;
    }

    /// Resumes monitoring a container's last run, or records its exit if the shim is gone.
    async fn adopt_run(&self, entry: Arc<Entry<K>>, run: RunState) {
        entry.state.send_modify(|s| s.started_at = run.started_at);

        if run.shim.alive() {
            // Subscribe to the shim's notifications before requesting its status, so that no change between the two
            // requests is missed.
            if let Ok((stream, pid)) = client::stream(&entry.dir, &Request::Watch).await {
                self.resume_monitoring(entry, &run, stream, pid).await;
                return;
            }
            // The shim is shutting down. Give it up to two seconds, so that we use the exit status that it records.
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
            entry.state.send_modify(|state| mark_exited(state, &exit));
        }
    }

    /// Takes over a shim that outlived the previous daemon. `pid` is the container's init process.
    async fn resume_monitoring(&self, entry: Arc<Entry<K>>, run: &RunState, notices: UnixStream, pid: i32) {
        let started = match client::call(&entry.dir, &Request::Status).await {
            Ok(Reply::Status { started, .. }) => started,
            _ => run.started_at.is_some(),
        };

        entry.shim_gone.send_replace(false);
        let known_as = self.known_as(pid);
        let paused = started && self.is_paused(&entry, pid);
        entry.state.send_modify(|state| {
            state.paused = paused;
            state.status = if started { Status::Running } else { Status::SetUp };
            state.pid = Some(pid);
            state.known_as = Some(known_as);
        });
        self.monitor(entry, notices, None, started);
    }
}

fn mark_exited(state: &mut State, exit: &ExitState) {
    state.status = Status::Exited;
    state.finished_at = Some(exit.at);
    state.exit_code = exit.code;
    state.oom_killed = exit.oom;
    state.error.clone_from(&exit.error);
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
