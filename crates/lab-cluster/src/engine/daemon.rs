//! Starts a node's daemon and waits until it is ready.

use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{EngineError, NodePlan, READY_TIMEOUT, api};
use lab_sandbox::service::{self, Job, State, Status, Unit};
use lab_sandbox::{Sandbox, SandboxError, SpawnSpec, Who, state};

/// The number of log lines to include in the error when a daemon fails.
const LOG_LINES: usize = 12;

/// How long to keep trying a daemon that is being restarted. This is enough for several starts.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

/// The environment variables that are passed on to the daemons. They control logging, the timeouts between nodes, and
/// which kernel features are used.
const INHERITED_ENV: [&str; 3] = ["SWARMLAB_LOG", "SWARMLAB_CALM", overlay_network::rules::IMITATE_MISSING];

/// The daemon that an engine runs in every node.
pub trait Daemon: Send + Sync {
    /// Returns the engine's name.
    fn engine(&self) -> &'static str;

    /// Returns how to start the daemon, or `None` if the engine has none.
    fn command(&self, node: &NodePlan) -> Result<Option<Start>, SandboxError>;

    /// Returns `true` if a running cluster's disks are in its disk directory, and so can survive a stop.
    fn stores_disks_in(&self, _disk_dir: &Path) -> bool {
        true
    }

    /// Returns `true` if the daemon honours [`NodePlan::election_timeout`].
    fn shortens_elections(&self) -> bool {
        false
    }

    /// Returns `true` if the daemon pulls outside images through the lab's [image gateway](lab_images::gateway).
    fn uses_image_cache(&self) -> bool {
        false
    }

    /// Returns the command that saves a checkpoint of a node, or `None` if the daemon has no such command. The
    /// checkpoint is stored as [`node_daemon::CHECKPOINT`] in the daemon's data directory. If a node boots from a disk
    /// that contains a checkpoint, the node starts with its swarm tasks running.
    fn checkpoint(&self) -> Option<Vec<String>> {
        None
    }

    /// Provisions a node once its daemon is ready. Called concurrently for all nodes.
    fn provision(&self, _node: &NodePlan, _socket: &Path) -> Result<(), EngineError> {
        Ok(())
    }
}

/// How to start a daemon. Its log, configuration and socket are passed as file descriptors rather than paths, because a
/// user on the node could replace the file at a path.
pub struct Start {
    /// The command line.
    pub argv: Vec<String>,
    /// The configuration, which the daemon reads from `/dev/stdin`.
    pub config: String,
}

/// The descriptor of the daemon's listening socket, as in systemd socket activation.
pub const LISTENER: i32 = 3;

/// Hands a node's daemon to the node's init process, which starts it if it's enabled. Returns `false` if the engine has no
/// daemon.
pub fn install(daemon: &dyn Daemon, sandbox: &Sandbox, node: &NodePlan) -> Result<bool, EngineError> {
    let dir = sandbox.node_dir(&node.name);
    let Some(Start { argv, config }) = daemon.command(node)? else {
        return Ok(false);
    };
    let io = |what: &str, source| SandboxError::Io { what: format!("{what} of node {}", node.name), source };

    let log = dir.join(state::LOG);
    let out = File::options().create(true).read(true).append(true).open(log);
    let out = out.map_err(|error| io("open the daemon log", error))?;
    let input = config_file(&dir, &config).map_err(|error| io("write the daemon configuration", error))?;

    let socket = dir.join("docker.sock");
    // Remove the socket of a previous run.
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).map_err(|error| io("create the Docker socket", error))?;

    let spec = SpawnSpec {
        argv,
        env: INHERITED_ENV.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))).collect(),
        cwd: PathBuf::from("/"),
        who: Who::Daemon,
        tty: None,
        keep: true,
        files: vec![input.as_fd(), out.as_fd(), out.as_fd(), listener.as_fd()],
    };
    sandbox.spawn(&node.name, &spec)?;
    Ok(true)
}

/// Writes a daemon's configuration to a node's directory, and opens it for reading.
fn config_file(dir: &Path, config: &str) -> std::io::Result<File> {
    let path = dir.join("daemon.json");
    fs::write(&path, config)?;
    // The daemon reopens this file as `/dev/stdin`, possibly as another user, so the caller's umask must not apply.
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    File::open(&path)
}

/// Runs a command in the same namespaces as the node's daemon, and waits for it. Fails if the command fails.
pub fn run_beside(sandbox: &Sandbox, node: &str, argv: Vec<String>) -> Result<(), SandboxError> {
    let log = File::options().append(true).open(sandbox.node_dir(node).join(state::LOG));
    let log = log.map_err(|source| SandboxError::Io { what: format!("open the daemon log of node {node}"), source })?;

    let line = argv.join(" ");
    let files = vec![log.as_fd(); 3];
    let cwd = PathBuf::from("/");
    let spec = SpawnSpec { argv, env: Vec::new(), cwd, who: Who::Daemon, tty: None, keep: false, files };
    match sandbox.spawn(node, &spec)?.finish()? {
        0 => Ok(()),
        code => Err(SandboxError::Remote(format!("`{line}` exited with code {code} on {node}"))),
    }
}

/// Returns `true` if nothing listens on the node's socket, which means that no daemon will be restarted there.
pub fn has_ended(sandbox: &Sandbox, node: &NodePlan) -> bool {
    let listening = UnixStream::connect(sandbox.node_dir(&node.name).join("docker.sock"));
    listening.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
}

/// Waits until a daemon responds that the node's init process may be restarting.
pub fn await_restart(sandbox: &Sandbox, node: &str) -> Result<(), EngineError> {
    let dir = sandbox.node_dir(node);
    let deadline = Instant::now() + RESTART_TIMEOUT;
    while let Err(error) = api::call(&dir.join("docker.sock"), "GET", "/_ping", None, READY_TIMEOUT) {
        if Instant::now() >= deadline {
            return Err(failed(sandbox, node, unresponsive(&error)));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Waits until a daemon that was just installed responds to a ping. One request is enough: the socket was listening before
/// the daemon started, so the request waits in the socket's queue until the daemon is ready.
///
/// Returns `false` if the daemon stays down because of what the node's users have done. They need the node to undo that.
pub fn await_ready(sandbox: &Sandbox, node: &str) -> Result<bool, EngineError> {
    let socket = sandbox.node_dir(node).join("docker.sock");
    let Err(error) = api::call(&socket, "GET", "/_ping", None, READY_TIMEOUT) else { return Ok(true) };

    match ask(sandbox, node, service::Request::Status) {
        Some(Status { state: State::Stopped, .. }) => Ok(false),
        Some(Status { state: State::Failed, has_local_cause: true, .. }) => {
            eprintln!("Docker didn't start on {node}. To see why, run `journalctl -u docker` there.");
            Ok(false)
        }
        Some(Status { exit: Some(exit), .. }) => Err(failed(sandbox, node, exited(exit))),
        _ => Err(failed(sandbox, node, unresponsive(&error))),
    }
}

/// Starts a daemon that was stopped or has failed, as `systemctl start docker` does.
pub fn start_again(sandbox: &Sandbox, node: &str) -> Result<(), EngineError> {
    match ask(sandbox, node, service::Request::Run(Job::Start, Unit::Service)) {
        Some(Status { exit: Some(exit), .. }) => Err(failed(sandbox, node, exited(exit))),
        _ => await_restart(sandbox, node),
    }
}

fn ask(sandbox: &Sandbox, node: &str, request: service::Request) -> Option<Status> {
    match sandbox.ask_service(node, request) {
        Ok(service::Reply::Status(status)) => Some(status),
        _ => None,
    }
}

fn exited(exit: service::Exit) -> String {
    format!("the daemon exited with code {}", exit.code())
}

fn unresponsive(error: &api::ApiError) -> String {
    format!("the daemon's Docker socket isn't responding: {error}")
}

fn failed(sandbox: &Sandbox, node: &str, why: String) -> EngineError {
    EngineError::Node { node: node.to_owned(), why, log: log_tail(&sandbox.node_dir(node).join(state::LOG)) }
}

/// Returns the last lines of a daemon's log, or an empty string if there is no log.
pub fn log_tail(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}
