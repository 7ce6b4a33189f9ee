//! Runs this machine itself as a node, for `swarmlab node`. This module checks for conflicts with other container
//! engines, starts the daemon through [`own_machine`], and cleans up after the daemon exits.

mod firewall;
mod sysctls;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::{IpAddr, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{OpenOptionsExt, chown};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use nix::unistd::{Gid, Group};

use crate::engine::api::{self, ApiError};
use crate::engine::{EngineError, log_tail};
use firewall::Exceptions;
use lab_images::Outside;
use lab_sandbox::own_machine::{self, Groups};
use lab_sandbox::state;
use sysctls::Sysctls;

/// The socket of Docker Engine.
const DOCKER_SOCKET: &str = "/var/run/docker.sock";

/// The name of an abstract socket that serves as a lock, so that only one node runs per network namespace. Two nodes
/// would remove each other's bridges.
const LOCK_NAME: &str = "swarmlab-node";

/// The timeout for API requests to an engine.
const API_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of a node.
#[derive(Debug)]
pub struct Options {
    /// The node's name in the swarm. The default is the hostname.
    pub name: Option<String>,
    /// The directory for images, volumes and swarm membership.
    pub state_dir: PathBuf,
    /// The Engine API's socket.
    pub socket: PathBuf,
    /// A group whose members may use the socket, in addition to the root user.
    pub group: Option<String>,
    /// Engine labels, each as `KEY=VALUE`.
    pub labels: Vec<String>,
    /// Registries to access without TLS.
    pub insecure_registries: Vec<String>,
}

/// The reason why this machine can't run as a node. Each variant is described by its error message.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum NodeError {
    #[error(
        "running a node requires root privileges, because it creates bridges and mounts on this machine; run it with `sudo`"
    )]
    NotRoot,
    #[error("{0:?} is not a valid hostname; use letters, digits and `-`, as in `--name laptop7`")]
    InvalidName(String),
    #[error("--group: this machine has no group {0:?}")]
    NoSuchGroup(String),
    #[error(
        "Docker is running on this machine and uses the same bridges and ports. Stop it temporarily with \
         `systemctl stop docker.socket docker`, or use Docker itself with `docker swarm init`. Docker \
         nodes and swarmlab nodes can't join the same swarm"
    )]
    DockerIsRunning,
    #[error("{} is in use by another engine; choose another --socket", .0.display())]
    SocketInUse(PathBuf),
    #[error(
        "this machine is already a node; stop the other `swarmlab node` first. To run several nodes on \
         one machine, use `swarmlab cluster up`"
    )]
    AlreadyANode,
    #[error(
        "the node {} (exit code {code}); the last lines of {} are:\n{tail}",
        if *started { "failed" } else { "did not start" },
        log.display()
    )]
    Exited { started: bool, code: i32, log: PathBuf, tail: String },
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
    #[error(transparent)]
    Claim(#[from] node_daemon::ClaimError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

fn io_error<E: Into<io::Error>>(what: impl ToString) -> impl Fn(E) -> NodeError {
    move |source| NodeError::Io { what: what.to_string(), source: source.into() }
}

/// This machine, reserved for one node.
#[derive(Debug)]
pub struct LocalNode {
    /// The node's name.
    pub name: String,
    /// The absolute path of the state directory.
    pub state_dir: PathBuf,
    /// The absolute path of the Engine API's socket.
    pub socket: PathBuf,
    group: Option<Gid>,
    options: Options,
    _lock: UnixListener,
}

impl LocalNode {
    /// Validates the options and reserves the machine, without changing anything on it.
    pub fn claim(options: Options) -> Result<Self, NodeError> {
        if !state::privileged() {
            return Err(NodeError::NotRoot);
        }

        let name = match &options.name {
            Some(name) => name.clone(),
            None => nix::unistd::gethostname().map_err(io_error("cannot get the hostname"))?.to_string_lossy().into(),
        };
        if !is_hostname(&name) {
            return Err(NodeError::InvalidName(name));
        }

        let group = options.group.as_deref().map(group_id).transpose()?;
        let absolute = |path: &Path| std::path::absolute(path).map_err(io_error(path.display().to_string()));
        let state_dir = absolute(&options.state_dir)?;
        let socket = absolute(&options.socket)?;
        let lock = lock_machine(&socket)?;
        Ok(Self { name, state_dir, socket, group, options, _lock: lock })
    }

    /// Runs the daemon until it is interrupted. `on_ready` is called when the daemon first responds.
    pub fn run(&self, on_ready: &dyn Fn()) -> Result<(), NodeError> {
        let Self { state_dir, socket, .. } = self;
        node_daemon::claim_paths(state_dir, socket)?;
        if machine_check::is_on_overlay(state_dir) {
            eprintln!("swarmlab: containers can't run on overlayfs; set --state-dir to a directory on a volume");
        }

        let log = state_dir.join("daemon.log");
        let groups = Groups::create(state_dir);
        let config = self.daemon_config(groups.as_ref())?;
        let daemon = daemon(state_dir, &config.to_string(), &log)
            .map_err(io_error("cannot write to the node's state directory"))?;

        let sysctls_file = state_dir.join("sysctls.json");
        let sysctls = Sysctls::save(&sysctls_file).map_err(io_error("cannot save the machine's network settings"))?;
        let exceptions = Exceptions::add();
        for note in &exceptions.notes {
            eprintln!("swarmlab: {note}");
        }

        let mut started = false;
        let result = own_machine::run(daemon, &log, &mut || {
            // A restarted daemon has a new socket.
            self.share_socket();
            if !started {
                self.warn_about_lost_address();
                self.warn_about_daemon_json();
                on_ready();
            }
            started = true;
        });

        // Undo the changes to the machine, however the daemon exited.
        drop(exceptions);
        if let Err(error) = node_daemon::clear_network(state_dir) {
            eprintln!("swarmlab: cannot remove all of the node's network configuration: {error}");
        }
        if let Err(error) = sysctls.restore(&sysctls_file) {
            eprintln!("swarmlab: cannot restore the network settings listed in {}: {error}", sysctls_file.display());
        }
        let _ = fs::remove_file(socket);

        match result.map_err(EngineError::from)? {
            0 => Ok(()),
            code => Err(NodeError::Exited { started, code, tail: log_tail(&log), log }),
        }
    }

    fn daemon_config(&self, groups: Option<&Groups>) -> Result<serde_json::Value, EngineError> {
        Ok(serde_json::json!({
            "node_name": self.name,
            "state_dir": self.state_dir,
            "socket": self.socket,
            "cgroup_parent": groups.map(Groups::path),
            "max_containers": crate::engine::container_limit::of_machine()?,
            "labels": self.options.labels,
            "insecure-registries": self.options.insecure_registries,
            "registries": if lab_images::is_offline() { Outside::NoDockerHub } else { Outside::Direct },
        }))
    }

    /// Lets the members of `--group` use the socket.
    fn share_socket(&self) {
        let Some(group) = self.group else { return };
        if let Err(error) = chown(&self.socket, None, Some(group.as_raw())) {
            eprintln!(
                "swarmlab: cannot change the group of {}, so only root can use it: {error}",
                self.socket.display()
            );
        }
    }

    /// Warns if the node advertises an address that the machine doesn't have, as after a move to another network.
    fn warn_about_lost_address(&self) {
        let info = api::call(&self.socket, "GET", "/info", None, API_TIMEOUT).unwrap_or_default();
        let advertised = info["Swarm"]["NodeAddr"].as_str().and_then(|address| address.parse::<IpAddr>().ok());

        if let Some(address) = advertised
            && UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
        {
            eprintln!(
                "swarmlab: this node advertises {address}, but this machine doesn't have that address. That's \
                 normal behind NAT. If the address has changed, leave the swarm and join it again. On the only manager, run \
                 `docker swarm init --force-new-cluster --advertise-addr ADDRESS` instead, and join the other nodes again"
            );
        }
    }

    /// Repeats the warnings of `docker info` about the machine's `daemon.json`, which may be meant for Docker Engine.
    fn warn_about_daemon_json(&self) {
        let info = api::call(&self.socket, "GET", "/info", None, API_TIMEOUT).unwrap_or_default();
        let warnings = info["Warnings"].as_array().into_iter().flatten().filter_map(|line| line.as_str());
        for warning in warnings.filter(|line| line.contains(node_daemon::DAEMON_JSON)) {
            eprintln!("swarmlab: {}", warning.trim_start_matches("WARNING: "));
        }
    }

    /// Returns whether the running node belongs to a swarm, which it may have joined before a restart.
    pub fn is_swarm_member(&self) -> bool {
        let info = api::call(&self.socket, "GET", "/info", None, API_TIMEOUT).unwrap_or_default();
        info["Swarm"]["LocalNodeState"].as_str().is_some_and(|state| state != "inactive")
    }
}

/// Returns whether `name` is a valid hostname (RFC 1123). A node's name appears in `docker node ls` and in placement
/// constraints.
fn is_hostname(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_label)
}

fn is_label(part: &str) -> bool {
    let fits = part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    fits && (1..=63).contains(&part.len()) && !part.starts_with('-') && !part.ends_with('-')
}

fn group_id(name: &str) -> Result<Gid, NodeError> {
    let group = Group::from_name(name).map_err(io_error("cannot look up the group"))?;
    group.map(|group| group.gid).ok_or_else(|| NodeError::NoSuchGroup(name.to_owned()))
}

/// Fails if another engine would conflict with this one. The returned listener is a lock that keeps other nodes from
/// starting.
fn lock_machine(socket: &Path) -> Result<UnixListener, NodeError> {
    if is_serving(Path::new(DOCKER_SOCKET)) {
        return Err(NodeError::DockerIsRunning);
    }
    if is_serving(socket) {
        return Err(NodeError::SocketInUse(socket.to_owned()));
    }
    let name = SocketAddr::from_abstract_name(LOCK_NAME)
        .map_err(io_error("invalid name for the socket that limits this machine to one node"))?;
    UnixListener::bind_addr(&name).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => NodeError::AlreadyANode,
        _ => io_error("cannot bind the socket that limits this machine to one node")(error),
    })
}

/// Returns whether an engine responds to requests on this socket. Connecting isn't a sufficient test, because the
/// socket of an engine that was just killed still accepts connections.
fn is_serving(socket: &Path) -> bool {
    let started = Instant::now();
    while UnixStream::connect(socket).is_ok() {
        let response = api::call(socket, "GET", "/_ping", None, API_TIMEOUT);
        if !matches!(response, Err(ApiError::Transport(_))) || started.elapsed() >= API_TIMEOUT {
            return true;
        }
    }
    false
}

/// Writes the daemon's configuration, truncates its log, and returns the command that starts it.
fn daemon(state_dir: &Path, config: &str, log: &Path) -> std::io::Result<Command> {
    let mut private_file = File::options();
    private_file.create(true).write(true).truncate(true).mode(0o600);
    let path = state_dir.join("daemon.json");
    private_file.open(&path)?.write_all(config.as_bytes())?;
    drop(private_file.open(log)?);

    let log = File::options().append(true).open(log)?;
    let mut daemon = Command::new("/proc/self/exe");
    daemon.args(["node-daemon", "--config"]).arg(path).current_dir("/").stdin(std::process::Stdio::null());
    daemon.stdout(log.try_clone()?).stderr(log);
    Ok(daemon)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_must_be_valid_hostnames() {
        for good in ["laptop7", "anna-s.local", "A1"] {
            assert!(is_hostname(good), "{good}");
        }
        for bad in ["", "a b", "-x", "x-", "a..b", "ä", "a/b", &"x".repeat(64)] {
            assert!(!is_hostname(bad), "{bad}");
        }
    }
}
