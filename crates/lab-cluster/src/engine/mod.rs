//! Engines start a cluster's nodes and provide their Docker sockets.
//!
//! A lab runs unchanged on every engine because it only uses [`Cluster`], which offers Docker Engine API sockets and
//! shells in the nodes. `embedded` runs swarmlab's node daemon and `dockerd` runs Docker Engine as a reference, both in
//! the same kind of [sandbox](lab_sandbox). This module knows nothing about chapters, steps or checks.
//!
//! The traits are blocking and `Send + Sync`. From async code, call them in `tokio::task::spawn_blocking`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{PipeReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub mod actions;
pub mod api;
mod bare;
mod cluster;
pub(crate) mod container_limit;
mod daemon;
pub mod docker;
mod dockerd;
mod embedded;
pub mod events;
mod exec;
pub mod formation;
mod local_docker;
mod node_shell;
mod remote;
mod resume_record;
mod stdio_relay;
mod stopped;
pub mod view;

pub use bare::Bare;
pub(crate) use cluster::tools;
pub use cluster::{Listed, attach, end, list};
pub use daemon::log_tail;
pub use dockerd::Dockerd;
pub use dockerd::start as start_dockerd;
pub use embedded::Embedded;
pub use node_shell::{NodeShell, resize, window_size};
pub use stopped::{cut_power, discard, engine_of_disks, halted, stopped_playground, was_interrupted};

pub use lab_images::{Access as ImageAccess, Source as ImageSource};
pub use lab_sandbox::{Direction, DownNode, Fault, FaultState, Forward, Forwards, Port, Protocol, Running, riddle};

/// How long a node may take to start responding on its socket.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether a cluster outlives the process that booted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Lifetime {
    /// The cluster shuts down when the booting process exits for any reason (`run`, `grade`, tests).
    Foreground,
    /// The cluster runs until it is shut down (`start`, `cluster up`). Use [`attach`] to find it again.
    Detached,
}

/// A node's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// `manager1`, `manager2`, ...: joins as a manager when the swarm is formed.
    Manager,
    /// `worker1`, ...: joins as a worker.
    Worker,
    /// `node1`, ...: a standalone node that isn't in any swarm.
    Plain,
}

/// The cluster to boot.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The name, unique per user: up to 24 letters, digits and `-`.
    pub name: String,
    /// Number of managers.
    pub managers: usize,
    /// Number of workers.
    pub workers: usize,
    /// The number of standalone nodes, which aren't in any swarm.
    pub plain: usize,
    /// Whether the managers and workers are joined into a swarm at boot. If not, the lab's own steps run `docker swarm
    /// init`.
    pub form_swarm: bool,
    /// Whether the cluster outlives this process.
    pub lifetime: Lifetime,
    /// An address on which to expose published ports in addition to loopback. 0.0.0.0 means all addresses.
    pub listen: Option<IpAddr>,
    /// Directories to bind-mount read-only in every node, as (path on this machine, path in the node). A lab's fixtures
    /// are mounted at `/lab`.
    pub binds: Vec<(PathBuf, PathBuf)>,
    /// Daemon settings, by node name.
    pub settings: BTreeMap<String, DaemonSettings>,
    /// The minimum Raft election timeout, or `None` for Docker's ten seconds.
    pub election_timeout: Option<Duration>,
    /// The heartbeat period of the formed swarm, or `None` for Docker's five seconds.
    pub heartbeat: Option<Duration>,
    /// Whether the cluster's disks survive logout, reboot and power loss. They are then
    /// kept until [`Cluster::shutdown`] deletes them.
    pub persistent: bool,
    /// Whether the cluster is a playground. No lab describes such a cluster, so its disks record its nodes.
    pub playground: bool,
    /// Whether a persistent cluster resumes from the disks that were saved by [`Cluster::halt`]. If `false`, those
    /// disks are deleted.
    pub resume: bool,
    /// A [snapshot](Cluster::snapshot) that the cluster boots from, instead of resuming.
    pub snapshot: Option<PathBuf>,
    /// Whether the cluster runs untrusted commands. Such a cluster gets tight resource limits and doesn't keep its
    /// disks. Its boot fails if the limits can't be enforced.
    pub strict: bool,
    /// Where the nodes can get images. A strict cluster never downloads any.
    pub images: ImageAccess,
    /// A directory on this machine that every node may read and write at `/shared`.
    pub host_dir: Option<PathBuf>,
    /// Whether the nodes have a route to the outside.
    pub internet: bool,
}

impl ClusterSpec {
    /// Assigns the nodes' names, roles and addresses.
    pub fn nodes(&self) -> Vec<NodePlan> {
        let roles = [
            (Role::Manager, "manager", self.managers),
            (Role::Worker, "worker", self.workers),
            (Role::Plain, "node", self.plain),
        ];
        // `validate` reports an invalid limit.
        let max_containers = container_limit::per_node(self.managers + self.workers + self.plain).ok();

        let mut nodes = Vec::new();
        for (role, stem, count) in roles {
            for number in 1..=count {
                // The address's last byte fits in a `u8`, because `validate` limits the number of nodes to `MAX_NODES`.
                let host = u8::try_from(11 + nodes.len()).unwrap_or(u8::MAX);
                let name = format!("{stem}{number}");
                let settings = self.settings.get(&name).cloned().unwrap_or_default();
                nodes.push(NodePlan {
                    name,
                    role,
                    address: Ipv4Addr::new(10, 77, 0, host),
                    settings,
                    election_timeout: self.election_timeout,
                    max_containers,
                });
            }
        }
        nodes
    }

    /// Checks the name and the node counts before anything is started.
    pub fn validate(&self) -> Result<(), EngineError> {
        let total = self.managers + self.workers + self.plain;
        // This fails if the environment sets an invalid limit.
        container_limit::per_node(total)?;

        let name_ok = !self.name.is_empty()
            && self.name.len() <= 24
            && self.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if !name_ok {
            return Err(EngineError::Spec(format!(
                "invalid cluster name {:?}: use 1 to 24 letters, digits or '-'",
                self.name
            )));
        }

        if total == 0 || total > MAX_NODES {
            return Err(EngineError::Spec(format!(
                "can't create a cluster of {total} nodes: a cluster must have 1 to {MAX_NODES} nodes"
            )));
        }
        if self.strict && (self.internet || self.host_dir.is_some()) {
            return Err(EngineError::Spec("a strict cluster can't have internet access or a shared directory".into()));
        }
        if self.managers == 0 && self.workers > 0 && self.form_swarm {
            return Err(EngineError::Spec(
                "workers can't form a swarm without a manager: add at least one manager, or use --plain to start nodes without a swarm"
                    .into(),
            ));
        }
        Ok(())
    }
}

/// The network that connects the nodes.
pub const LAB_NETWORK: &str = "10.77.0.0/24";

/// The maximum cluster size. More nodes would teach nothing new and would strain a single machine.
pub const MAX_NODES: usize = 50;

/// One node of a cluster that is about to boot or is running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlan {
    /// Hostname, also the node's name in the swarm.
    pub name: String,
    /// Whether the node is a manager, a worker or standalone.
    pub role: Role,
    /// Address on the lab network.
    pub address: Ipv4Addr,
    /// The settings of the node's daemon.
    #[serde(default, skip_serializing_if = "DaemonSettings::is_empty")]
    pub settings: DaemonSettings,
    /// See [`ClusterSpec::election_timeout`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_timeout: Option<Duration>,
    /// How many containers swarmlab's daemon may run on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_containers: Option<u32>,
}

/// Daemon settings in the format of Docker's `daemon.json`. Both dockerd and swarmlab's node daemon read them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DaemonSettings {
    /// Engine labels for placement constraints, such as `disk=ssd`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Resources that services can reserve, such as `GPU=2` or `GPU=UUID1`.
    #[serde(rename = "node-generic-resources", default, skip_serializing_if = "Vec::is_empty")]
    pub generic_resources: Vec<String>,
    /// The address on which the daemon serves Prometheus metrics.
    #[serde(rename = "metrics-addr", default, skip_serializing_if = "Option::is_none")]
    pub metrics_addr: Option<SocketAddr>,
}

impl DaemonSettings {
    /// Returns `true` if nothing is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A boot event, for a progress display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The namespaces and the lab's network are ready.
    Sandbox {
        /// How many nodes will boot.
        nodes: usize,
    },
    /// A node's socket is responding.
    NodeReady {
        /// Node name.
        node: String,
    },
    /// A node has joined the swarm.
    Joined {
        /// Node name.
        node: String,
    },
    /// The boot is complete.
    Done {
        /// The time since `boot` was called.
        elapsed: Duration,
    },
}

/// An error from booting or using a cluster. Such an error is never the learner's mistake, so the lab runner exits with
/// code 2.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The request is invalid or unsupported.
    #[error("{0}")]
    Spec(String),
    /// Something failed outside the sandbox.
    #[error("{what}: {source}")]
    Host {
        /// What couldn't be done.
        what: &'static str,
        /// The cause.
        source: std::io::Error,
    },
    /// A remote swarm can't be used for a lab.
    #[error("couldn't use the swarm that `docker` connects to: {0}")]
    Remote(#[source] Box<remote::RemoteError>),
    /// A lab's objects couldn't be removed from a remote swarm.
    #[error(transparent)]
    RemoteCleanup(Box<remote::RemoteError>),
    /// The machine lacks something that labs need. Each finding includes the remedy that `swarmlab doctor` prints.
    #[error("this machine cannot run labs yet:\n{}", crate::machine::describe(.0))]
    Machine(Vec<crate::machine::Finding>),
    /// The sandbox failed.
    #[error(transparent)]
    Sandbox(#[from] lab_sandbox::SandboxError),
    /// A node's daemon did not come up, or died.
    #[error("node {node}: {why}{}", tail(log))]
    Node {
        /// Node name.
        node: String,
        /// What happened.
        why: String,
        /// The last lines of the daemon's log.
        log: String,
    },
    /// A request to a node's Docker API failed.
    #[error("node {node}: {what}: {why}")]
    Api {
        /// Node name.
        node: String,
        /// The request.
        what: String,
        /// Docker's message, or the transport error.
        why: String,
    },
    /// The cluster's disks would be lost if it stopped. That is so if release 0.2.0 booted it with `--engine docker`.
    #[error(
        "this cluster is still running, because its disks are in memory and stopping it would delete your files and \
         services. Copy what you need with `swarmlab cp`, then run `swarmlab stop --discard`; your progress is kept"
    )]
    NotResumable,
    /// No such node in this cluster.
    #[error("no node `{node}` in this cluster{}", suggestion(node, known))]
    NoSuchNode {
        /// The requested node name.
        node: String,
        /// The names of the cluster's nodes.
        known: Vec<String>,
    },
    /// Another process is still booting the cluster.
    #[error(
        "the cluster {name:?} is still starting: wait until it is up, or stop it with `swarmlab cluster down {name}`"
    )]
    Booting {
        /// The cluster's name.
        name: String,
    },
    /// No detached cluster with this name is running.
    #[error("no cluster named {name:?} is running{}", alternatives(name, *is_stopped, known.as_deref()))]
    NoSuchCluster {
        /// The requested cluster name.
        name: String,
        /// Whether a stopped playground has that name.
        is_stopped: bool,
        /// The names of the running clusters, if there are any.
        known: Option<String>,
    },
}

/// Creates an async runtime for the calling thread.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime, EngineError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|source| EngineError::Host { what: "couldn't start the async runtime", source })
}

fn alternatives(name: &str, is_stopped: bool, running: Option<&str>) -> String {
    match running {
        _ if is_stopped => format!("; it's stopped, and `swarmlab cluster up {name}` resumes it"),
        Some(running) => format!(" (running: {running})"),
        None => String::new(),
    }
}

fn suggestion(node: &str, known: &[String]) -> String {
    lab::suggestion(node, &known.iter().map(String::as_str).collect::<Vec<_>>())
}

fn tail(log: &str) -> String {
    if log.trim().is_empty() { String::new() } else { format!("; the daemon's log ends with:\n{}", log.trim_end()) }
}

/// A command for a node.
#[derive(Debug, Clone)]
pub enum Command {
    /// A command line for `sh -c`, such as a chapter's `manager1$ ...` line.
    Shell(String),
    /// Program and arguments, without a shell.
    Argv(Vec<String>),
}

/// How a command is run.
#[derive(Debug, Clone)]
pub struct ExecOptions {
    /// The data to send to stdin, or `None` for empty input.
    pub stdin: Option<Vec<u8>>,
    /// Variables to add to the node's environment.
    pub env: Vec<(String, String)>,
    /// The working directory, or `None` for `/root`.
    pub cwd: Option<PathBuf>,
    /// Whether the command is part of a lab check. Such a command only inspects the node, and the node's users can't
    /// see the command or influence it.
    pub judges: bool,
    /// Whether to run the command in a 24x80 terminal. All output then goes to `stdout`.
    pub tty: bool,
    /// How long the command may run before all processes in its session are killed.
    pub timeout: Duration,
    /// Keep at most this many bytes of each stream; the rest is read and dropped.
    pub output_limit: usize,
}

impl Default for ExecOptions {
    fn default() -> Self {
        Self {
            stdin: None,
            env: Vec::new(),
            cwd: None,
            judges: false,
            tty: false,
            timeout: Duration::from_secs(30),
            output_limit: 1 << 20,
        }
    }
}

/// The outcome of a command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecResult {
    /// Standard output.
    pub stdout: Vec<u8>,
    /// Standard error.
    pub stderr: Vec<u8>,
    /// Both streams in order of arrival, as a terminal would show them.
    pub output: Vec<u8>,
    /// The exit code, or 128 + N if signal N killed the command.
    pub exit_code: i32,
    /// Whether the command was killed because of [`ExecOptions::timeout`].
    pub timed_out: bool,
    /// Whether output was dropped because it exceeded the limit.
    pub truncated: bool,
    /// How long the command ran.
    pub duration: Duration,
}

/// Starts clusters of one kind.
pub trait Engine: Send + Sync {
    /// Returns the engine's name, such as `embedded`.
    fn name(&self) -> &'static str;

    /// Returns the reason why `feature` is unavailable on this engine and machine, or `None` if it is available. Steps
    /// that need an unavailable feature are skipped rather than failed.
    ///
    /// The features are `vip` (virtual IPs and published ports, for which Docker Engine needs IPVS), `delay` (delaying
    /// packets between nodes) and `encryption` (encrypted overlay networks, for which Docker Engine needs ESP in the
    /// kernel). `image:NAME` is an image in the user's cache.
    fn lacks(&self, feature: &str) -> Option<String>;

    /// Checks, before the cluster boots, that the lab won't use a name that is already taken. The argument is the set
    /// of all words in the lab's commands. An engine that uses an existing swarm returns an error if that swarm has an
    /// object named after one of these words.
    fn check_name_conflicts(&self, _words: &BTreeSet<&str>) -> Result<(), EngineError> {
        Ok(())
    }

    /// Boots a cluster and waits until every node responds and, if requested, has joined the swarm.
    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError>;
}

/// Returns why an engine without the image cache lacks `feature`, if that is an image.
fn lacks_image(engine: &str, feature: &str) -> Option<String> {
    lab::required_image(feature)
        .map(|image| format!("this can't run with `--engine {engine}`: its nodes can't pull {image}"))
}

/// Information about an existing swarm that the lab uses but doesn't own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExternalSwarm {
    /// Whether the swarm has the same number of nodes as the lab expects, with the same names.
    pub same_machines: bool,
    /// Whether the lab's own steps create a swarm, and so expect machines that aren't in one.
    pub lab_forms_swarm: bool,
}

impl ExternalSwarm {
    /// Returns whether a lab may read this Engine API path, which may have a query.
    pub fn may_read(path: &str) -> bool {
        remote::may_read(path)
    }
}

/// A running cluster. Dropping it shuts down a foreground cluster and leaves a detached one running.
pub trait Cluster: Send + Sync {
    /// Returns the engine's name, such as `embedded`.
    fn engine(&self) -> &str;

    /// Returns the nodes, managers first.
    fn nodes(&self) -> &[NodePlan];

    /// Returns information about the swarm if it is external, meaning that the lab didn't create it. In that case
    /// [`nodes`](Self::nodes) lists only the node in which the lab's commands run.
    fn external_swarm(&self) -> Option<ExternalSwarm> {
        None
    }

    /// Returns why an external swarm forbade a request of the lab's commands, if it has since the last call.
    fn take_refusal(&self) -> Option<String> {
        None
    }

    /// Returns the path of a node's Docker socket, as seen from outside the sandbox.
    fn socket(&self, node: &str) -> Result<PathBuf, EngineError>;

    /// Returns the path of a node's daemon log, or `None` if the lab hasn't started a daemon there.
    fn daemon_log(&self, _node: &str) -> Result<Option<PathBuf>, EngineError> {
        Ok(None)
    }

    /// Returns when the cluster last began to boot, and when it was up. If that isn't known, both are the Unix epoch.
    fn boot_period(&self) -> std::ops::Range<jiff::Timestamp> {
        std::ops::Range::default()
    }

    /// Returns the record of what people do on the cluster, or `None` if the engine keeps none.
    fn actions(&self) -> Option<actions::Actions> {
        None
    }

    /// Records that swarmlab has changed something in a node on someone's behalf. Faults record themselves.
    fn record_action(&self) {}

    /// Runs a command in the node and waits for it.
    fn exec(&self, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError>;

    /// Runs a command in a node with this process's standard streams and returns its exit code. The default
    /// implementation provides no input and prints the output when the command exits.
    fn run(&self, node: &str, argv: &[String]) -> Result<i32, EngineError> {
        let options = ExecOptions { timeout: Duration::from_hours(24), ..ExecOptions::default() };
        let result = self.exec(node, &Command::Argv(argv.to_vec()), &options)?;
        // Ignore write errors, because the reader may have closed the pipe on purpose.
        let _ = std::io::stdout().write_all(&result.stdout);
        let _ = std::io::stderr().write_all(&result.stderr);
        Ok(result.exit_code)
    }

    /// Starts a command in a node with no input, and returns a pipe with its combined stdout and stderr.
    fn start(&self, _node: &str, _argv: &[String]) -> Result<(Running, PipeReader), EngineError> {
        Err(EngineError::Spec(format!("`--engine {}` can't stream a command's output", self.engine())))
    }

    /// Runs an interactive shell on this process's terminal and returns its exit code.
    fn shell(&self, node: &str) -> Result<i32, EngineError>;

    /// Opens an interactive shell with extra environment variables, on a new terminal whose size is given as (rows,
    /// columns). The caller displays the terminal.
    fn open_shell(&self, _node: &str, _size: (u16, u16), _env: &[(String, String)]) -> Result<NodeShell, EngineError> {
        Err(EngineError::Spec(format!(
            "`--engine {}` can't open a shell in swarmlab's built-in terminal",
            self.engine()
        )))
    }

    /// Simulates a power loss: kills all of the node's processes and keeps its disk.
    fn kill_node(&self, node: &str) -> Result<(), EngineError>;

    /// Freezes every process of the node.
    fn pause_node(&self, node: &str) -> Result<(), EngineError>;

    /// Resumes a paused node, or boots a killed node from its disk and waits until it responds. If the node is running
    /// but its daemon isn't, starts that and waits for it.
    fn start_node(&self, node: &str) -> Result<(), EngineError>;

    /// Gives a node a disk of this size for everything but `/root`. The first time, that cuts its power and starts it again.
    fn limit_disk(&self, _node: &str, _bytes: u64) -> Result<(), EngineError> {
        Err(self.without_disks())
    }

    /// Backs up the swarm state of a manager that is powered off. Only the latest backup is kept, and the nodes can't
    /// access it.
    fn back_up(&self, _node: &str) -> Result<(), EngineError> {
        Err(self.without_disks())
    }

    /// Replaces the swarm state of a node that is powered off with the backup.
    fn restore(&self, _node: &str) -> Result<(), EngineError> {
        Err(self.without_disks())
    }

    /// Returns the error for an engine that can't access its nodes' disks.
    fn without_disks(&self) -> EngineError {
        EngineError::Spec(format!("`--engine {}` can't access the nodes' disks", self.engine()))
    }

    /// Injects a network fault. On failure, nothing changes.
    fn fault(&self, _fault: &Fault) -> Result<(), EngineError> {
        Err(self.without_faults())
    }

    /// Removes the network faults that involve the given node, or all network faults if no node is given.
    fn heal(&self, _node: Option<&str>) -> Result<(), EngineError> {
        Err(self.without_faults())
    }

    /// Returns the active faults and the nodes that are down.
    fn broken(&self) -> Result<FaultState, EngineError> {
        Err(self.without_faults())
    }

    /// Returns `true` if the cluster was booted for untrusted commands. Such a cluster's ports aren't forwarded to this
    /// machine.
    fn is_strict(&self) -> bool {
        false
    }

    /// Returns where published ports are reachable on this machine, or `None` if no forwarder is running.
    fn forwards(&self) -> Result<Option<Forwards>, EngineError> {
        Ok(None)
    }

    /// Returns the error for an engine that doesn't control its nodes' network.
    fn without_faults(&self) -> EngineError {
        EngineError::Spec(format!("`--engine {}` doesn't support network faults", self.engine()))
    }

    /// Copies the cluster's disks and state to a new directory. Returns `false` if the engine doesn't support
    /// snapshots. The cluster must be idle and must not be [running untrusted commands](Self::is_strict).
    ///
    /// A cluster that boots from the copy has the same swarm tasks, containers and faults as the original, but all
    /// processes start afresh.
    fn snapshot(&self, _to: &Path) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Powers off all nodes and keeps their disks for a later boot. If the disks can't be kept, fails and
    /// leaves the cluster running.
    ///
    /// A lab resumes with the same tasks. That puts their secrets on the disks, so a playground gets new tasks instead.
    fn halt(&self) -> Result<(), EngineError> {
        Err(EngineError::NotResumable)
    }

    /// Kills every process and removes all state. Idempotent.
    fn shutdown(&self) -> Result<(), EngineError>;
}

/// Returns the engine with this name.
pub fn by_name(name: &str) -> Result<Box<dyn Engine>, EngineError> {
    match name {
        "embedded" => Ok(Box::new(Embedded)),
        "docker" => Ok(Box::new(docker::Docker)),
        "dockerd" => Ok(Box::new(Dockerd)),
        "bare" => Ok(Box::new(Bare)),
        "remote" => Ok(Box::new(remote::Remote)),
        other => Err(unknown(other)),
    }
}

/// Returns the daemon that the named engine runs in its nodes.
fn daemon_of(name: &str) -> Result<Box<dyn daemon::Daemon>, EngineError> {
    match name {
        "embedded" => Ok(Box::new(embedded::NodeDaemon::Here)),
        "docker" => Ok(Box::new(embedded::NodeDaemon::InContainers)),
        "dockerd" => Ok(Box::new(dockerd::Daemons::default())),
        "bare" => Ok(Box::new(bare::NoDaemon)),
        other => Err(unknown(other)),
    }
}

fn unknown(name: &str) -> EngineError {
    EngineError::Spec(format!("unknown engine {name:?} (engines: embedded, docker, dockerd, remote)"))
}
