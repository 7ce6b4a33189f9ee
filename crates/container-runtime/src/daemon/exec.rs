//! Runs additional processes in a running container (`docker exec`).
//!
//! As in Docker, exec instances are tracked only in memory. A restarted daemon forgets them, but their processes keep
//! running.

use std::sync::Arc;

use tokio::sync::watch;

use super::events::EventKind;
use super::record::Status;
use super::stream::{Attached, attach};
use super::{ContainerMetadata, Runtime, client};
use crate::durable;
use crate::error::{Error, Result};
use crate::id::{ContainerId, random_id};
use crate::lock;
use crate::program::ExecSpec;
use crate::shim::wire::Request;

/// The configuration of an exec instance.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExecConfig {
    /// Program and arguments.
    pub args: Vec<String>,
    /// Environment variables that extend or override the container's.
    pub env: Vec<String>,
    /// Overrides the container's working directory.
    pub working_dir: Option<String>,
    /// Overrides the container's user.
    pub user: Option<String>,
    /// Allocate a terminal.
    pub tty: bool,
    /// Attach standard input.
    pub stdin: bool,
    /// Grant all capabilities.
    pub privileged: bool,
}

/// The state of an exec instance.
#[derive(Debug, Clone, PartialEq)]
pub struct ExecState {
    /// The exec ID.
    pub id: String,
    /// The container that the exec instance runs in.
    pub container: ContainerId,
    /// The requested configuration.
    pub config: ExecConfig,
    /// Whether the process is running.
    pub running: bool,
    /// The PID as seen by users on the node, once the process has started.
    pub pid: Option<i32>,
    /// The exit code, once the process has exited.
    pub exit_code: Option<i32>,
}

pub(crate) struct Exec {
    pub id: String,
    pub container: ContainerId,
    config: ExecConfig,
    state: watch::Sender<Progress>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Progress {
    claimed: bool,
    pid: Option<i32>,
    code: Option<i32>,
    size: Option<(u16, u16)>,
}

impl Exec {
    pub(crate) fn died(&self, code: i32) {
        self.state.send_modify(|p| p.code = Some(code));
    }
}

impl<K: ContainerMetadata> Runtime<K> {
    /// Creates an exec instance in a running container and returns its ID.
    pub fn exec_create(&self, container: &ContainerId, config: ExecConfig) -> Result<String> {
        let entry = self.entry(container)?;
        if entry.status() != Status::Running {
            return Err(Error::conflict(format!("container {container} is not running")));
        }
        if config.args.is_empty() || config.args[0].is_empty() {
            return Err(Error::invalid("No exec command specified"));
        }

        let id = random_id()?;
        let command = config.args.join(" ");
        let exec = Exec {
            id: id.clone(),
            container: container.clone(),
            config,
            state: watch::Sender::new(Progress { claimed: false, pid: None, code: None, size: None }),
        };

        let mut execs = lock(&self.inner.execs);
        // Exec instances that have exited are kept for `inspect`, but only up to a limit.
        if execs.len() > 1000 {
            execs.retain(|_, e| e.state.borrow().code.is_none());
        }
        execs.insert(id.clone(), Arc::new(exec));
        drop(execs);

        self.emit(&entry, durable::now_nanos(), EventKind::ExecCreated { exec: id.clone(), command });
        Ok(id)
    }

    /// Starts an exec instance and attaches to its streams.
    ///
    /// To run it detached, drop the streams. The process keeps running and its output is discarded.
    pub async fn exec_start(&self, id: &str) -> Result<Attached> {
        let exec = self.exec(id)?;
        let entry = self.entry(&exec.container)?;
        let is_first_start = exec.state.send_if_modified(|progress| {
            let was_claimed = std::mem::replace(&mut progress.claimed, true);
            !was_claimed
        });
        if !is_first_start {
            return Err(Error::conflict(format!("Error: Exec command {id} is already running or has run")));
        }

        let config = &exec.config;
        let spec = ExecSpec {
            id: exec.id.clone(),
            args: config.args.clone(),
            env: config.env.clone(),
            cwd: config.working_dir.clone().filter(|d| !d.is_empty()),
            user: config.user.clone().filter(|u| !u.is_empty()),
            tty: config.tty,
            stdin: config.stdin,
            privileged: config.privileged,
            size: exec.state.borrow().size,
        };

        let started = client::stream(&entry.dir, &Request::Exec(spec)).await;
        let (stream, pid) = started.inspect_err(|error| exec.died(error.exit_code()))?;

        let pid_on_node = self.known_as(pid);
        exec.state.send_modify(|progress| progress.pid = Some(pid_on_node));
        let event = EventKind::ExecStarted { exec: id.to_owned(), command: config.args.join(" ") };
        self.emit(&entry, durable::now_nanos(), event);
        Ok(attach(stream))
    }

    /// Sets the initial terminal size of an exec instance that hasn't started. To resize a running instance, use its
    /// stream instead.
    pub fn exec_resize(&self, id: &str, height: u16, width: u16) -> Result<()> {
        self.exec(id)?.state.send_modify(|p| p.size = Some((height, width)));
        Ok(())
    }

    /// Returns the state of an exec instance.
    pub fn exec_inspect(&self, id: &str) -> Result<ExecState> {
        let exec = self.exec(id)?;
        let progress = *exec.state.borrow();
        Ok(ExecState {
            id: exec.id.clone(),
            container: exec.container.clone(),
            config: exec.config.clone(),
            running: progress.pid.is_some() && progress.code.is_none(),
            pid: progress.pid,
            exit_code: progress.code,
        })
    }

    /// Waits for an exec instance to exit and returns its exit code.
    pub async fn exec_wait(&self, id: &str) -> Result<i32> {
        let exec = self.exec(id)?;
        let mut state = exec.state.subscribe();
        let not_found = || Error::not_found(format!("No such exec instance: {id}"));
        state.wait_for(|p| p.code.is_some()).await.map_err(|_| not_found())?.code.ok_or_else(not_found)
    }

    fn exec(&self, id: &str) -> Result<Arc<Exec>> {
        lock(&self.inner.execs).get(id).cloned().ok_or_else(|| Error::not_found(format!("No such exec instance: {id}")))
    }
}
