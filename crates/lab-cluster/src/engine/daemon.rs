//! A node's daemon: how an engine starts one, and how its readiness is awaited.

use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use nix::poll::{PollFd, PollFlags};

use super::{EngineError, NodePlan, READY_TIMEOUT, api};
use lab_sandbox::{Running, Sandbox, SandboxError, SpawnSpec, Who};

/// Lines of a dead daemon's log that its error shows.
const LOG_LINES: usize = 12;

/// What whoever boots a cluster tells its daemons by the environment: how much to log, and how patient to be with each other.
const HEARD: [&str; 2] = ["SWARMLAB_LOG", "SWARMLAB_CALM"];

/// What an engine runs in every node.
pub trait Daemon: Send + Sync {
    /// The engine's name.
    fn engine(&self) -> &'static str;

    /// How it is started; `None`: no daemon at all.
    fn command(&self, node: &NodePlan) -> Result<Option<Start>, SandboxError>;

    /// Whether its nodes' disks are there after they were switched off.
    fn keeps_disks(&self) -> bool {
        true
    }

    /// The command that lets a copy of a node's disk boot with its tasks running, if there is one. It writes the directory
    /// [`node_daemon::CHECKPOINT`] in the daemon's data.
    fn checkpoint(&self) -> Option<Vec<String>> {
        None
    }

    /// Gives a node that answers what the labs expect of it; called for all nodes at the same time.
    fn equip(&self, _node: &NodePlan, _socket: &Path) -> Result<(), EngineError> {
        Ok(())
    }
}

/// How a daemon is started. Neither its log nor its configuration nor its socket have a path in the node, where somebody
/// could put another file in their place.
pub struct Start {
    /// The command line.
    pub argv: Vec<String>,
    /// The text that it reads at /dev/stdin.
    pub config: String,
}

/// The number of the daemon's listening socket in it, as systemd hands them over.
pub const LISTENER: i32 = 3;

/// A daemon that has been started.
pub struct Starting {
    node: String,
    running: Running,
    socket: PathBuf,
    log: PathBuf,
}

/// Starts the node's daemon; it lives as long as the node.
pub fn start(daemon: &dyn Daemon, sandbox: &Sandbox, node: &NodePlan) -> Result<Option<Starting>, EngineError> {
    let dir = sandbox.node_dir(&node.name);
    let Some(Start { argv, config }) = daemon.command(node)? else {
        return Ok(None);
    };
    let io = |what: &str, source: std::io::Error| {
        EngineError::Sandbox(SandboxError::Io { what: format!("{what} of node {}", node.name), source })
    };
    let log = dir.join("daemon.log");
    let out = File::options().create(true).append(true).open(&log).map_err(|error| io("open the log", error))?;
    let input = dir.join("daemon.json");
    let input = fs::write(&input, config).and_then(|()| File::open(&input));
    let input = input.map_err(|error| io("write the configuration", error))?;
    let socket = dir.join("docker.sock");
    // the socket of an earlier life
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).map_err(|error| io("open the socket", error))?;
    let running = sandbox.spawn(
        &node.name,
        &SpawnSpec {
            argv,
            env: HEARD.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))).collect(),
            cwd: PathBuf::from("/"),
            who: Who::Daemon,
            tty: None,
            keep: true,
            files: vec![input.as_fd(), out.as_fd(), out.as_fd(), listener.as_fd()],
        },
    )?;
    Ok(Some(Starting { node: node.name.clone(), running, socket, log }))
}

/// Runs a command with the daemon's view of the node, and waits for it to succeed.
pub fn run_beside(sandbox: &Sandbox, node: &str, argv: Vec<String>) -> Result<(), SandboxError> {
    let log = File::options().append(true).open(sandbox.node_dir(node).join("daemon.log"));
    let log = log.map_err(|source| SandboxError::Io { what: format!("open the log of node {node}"), source })?;
    let (files, cwd, line) = (vec![log.as_fd(); 3], PathBuf::from("/"), argv.join(" "));
    let spec = SpawnSpec { argv, env: Vec::new(), cwd, who: Who::Daemon, tty: None, keep: false, files };
    match sandbox.spawn(node, &spec)?.finish()? {
        0 => Ok(()),
        code => Err(SandboxError::Remote(format!("`{line}` exited with code {code} on {node}"))),
    }
}

/// Whether nobody listens at the node's socket: somebody on the node has ended its daemon.
pub fn has_ended(sandbox: &Sandbox, node: &NodePlan) -> bool {
    let listening = UnixStream::connect(sandbox.node_dir(&node.name).join("docker.sock"));
    listening.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
}

impl Starting {
    /// Waits until the daemon answers. Its socket listens from the beginning, until the daemon ends.
    pub fn await_ready(self) -> Result<(), EngineError> {
        match api::call(&self.socket, "GET", "/_ping", None, READY_TIMEOUT) {
            Ok(_) => Ok(()),
            Err(error) => {
                let mut fds = [PollFd::new(self.running.ended(), PollFlags::POLLIN)];
                let _ = nix::poll::poll(&mut fds, nix::poll::PollTimeout::from(200u8));
                if fds[0].any().unwrap_or(false) {
                    return Err(self.died());
                }
                Err(self.failed(format!("its socket does not answer: {error}")))
            }
        }
    }

    fn died(&self) -> EngineError {
        match self.running.finish() {
            Ok(code) => self.failed(format!("its daemon ended with exit code {code}")),
            Err(error) => self.failed(format!("its daemon ended: {error}")),
        }
    }

    fn failed(&self, why: String) -> EngineError {
        EngineError::Node { node: self.node.clone(), why, log: log_end(&self.log) }
    }
}

/// The last lines of a daemon's log; empty where there is none.
pub fn log_end(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}
