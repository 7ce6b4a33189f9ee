//! Engines: ways to start N nodes and hand out their Docker sockets.
//!
//! A lab runs unchanged on every engine because it meets a cluster only through [`Cluster`]: sockets that speak the
//! Docker Engine API, and shells inside the nodes. `embedded` is our own node daemon, `dockerd` the genuine one (the
//! oracle), both in the same [sandbox](lab_sandbox). This file knows nothing of chapters, steps or checks.
//!
//! The traits block: a runner has nothing else to do while a node boots. From async code call them in
//! `tokio::task::spawn_blocking`; all are `Send + Sync`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{PipeReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub mod api;
mod bare;
mod cluster;
mod daemon;
pub mod docker;
mod dockerd;
mod embedded;
pub mod events;
mod formation;
mod hand;
mod node_shell;
mod remote;
mod saved_state;
mod stopped;

pub use bare::Bare;
pub use cluster::{attach, end, list};
pub use daemon::log_end;
pub use dockerd::Dockerd;
pub use embedded::Embedded;
pub use node_shell::{NodeShell, resize};
pub use stopped::{discard, halted, was_interrupted};

pub use lab_sandbox::{Broken, Direction, DownNode, Fault, Forward, Forwards, Port, Protocol, Running, riddle};

/// Longest time that one node may take from start to an answering socket.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// How a cluster's life is bound to the process that booted it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Lifetime {
    /// Ends with the booting process, however that ends (`run`, `grade`, tests).
    Foreground,
    /// Lives on until `shutdown` (`start`, `cluster up`); found again by [`attach`].
    Detached,
}

/// What a node is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// `manager1`, `manager2`, ...: joins as a manager when the swarm is formed.
    Manager,
    /// `worker1`, ...: joins as a worker.
    Worker,
    /// `node1`, ...: an engine outside any swarm.
    Plain,
}

/// The cluster to boot.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// Name, unique per user: letters, digits and `-`, at most 24.
    pub name: String,
    /// Number of managers.
    pub managers: usize,
    /// Number of workers.
    pub workers: usize,
    /// Number of engines outside any swarm.
    pub plain: usize,
    /// Whether managers and workers are joined into a swarm, or left to the lab's own `swarm init`.
    pub form_swarm: bool,
    /// Whether the cluster outlives this process.
    pub lifetime: Lifetime,
    /// Where published ports are reachable besides the learner's own machine: an address of it, or 0.0.0.0 for all.
    pub listen: Option<IpAddr>,
    /// Folders shown read-only inside every node: (outside, inside). A lab's fixtures go to `/lab`.
    pub binds: Vec<(PathBuf, PathBuf)>,
    /// What the engines of single nodes are told, by node.
    pub settings: BTreeMap<String, DaemonSettings>,
    /// How long managers wait at least for a sign of their leader before they elect another; `None`: Docker's ten seconds.
    pub election_timeout: Option<Duration>,
    /// How often nodes tell a manager of the swarm that is formed that they are there; `None`: Docker's five seconds.
    pub heartbeat: Option<Duration>,
    /// Whether it is a learner's lab, whose disks survive logout, reboot and power loss until [`Cluster::shutdown`].
    pub persistent: bool,
    /// Whether a persistent cluster goes on where a halted one of this name stopped, see [`Cluster::halt`]; else that is forgotten.
    pub resume: bool,
    /// A [snapshot](Cluster::snapshot) that the cluster boots from, instead of resuming.
    pub snapshot: Option<PathBuf>,
    /// Whether it runs strangers' commands: it is held to a small budget, and refused where the machine cannot do that. Its disks
    /// are gone with it.
    pub strict: bool,
}

impl ClusterSpec {
    /// The nodes in order with names, roles and addresses; the one place that decides them.
    pub fn nodes(&self) -> Vec<NodePlan> {
        let roles = [
            (Role::Manager, "manager", self.managers),
            (Role::Worker, "worker", self.workers),
            (Role::Plain, "node", self.plain),
        ];
        let mut nodes = Vec::new();
        for (role, stem, count) in roles {
            for number in 1..=count {
                // u8 holds: `validate` limits the total to MAX_NODES
                let host = u8::try_from(11 + nodes.len()).unwrap_or(u8::MAX);
                let name = format!("{stem}{number}");
                let settings = self.settings.get(&name).cloned().unwrap_or_default();
                nodes.push(NodePlan {
                    name,
                    role,
                    address: Ipv4Addr::new(10, 77, 0, host),
                    settings,
                    election_timeout: self.election_timeout,
                });
            }
        }
        nodes
    }

    /// Refuses what could not boot anyway, before anything is started.
    pub fn validate(&self) -> Result<(), EngineError> {
        let total = self.managers + self.workers + self.plain;
        let name_ok = !self.name.is_empty()
            && self.name.len() <= 24
            && self.name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if !name_ok {
            return Err(EngineError::Spec(format!("cluster name {:?}: use 1 to 24 letters, digits or '-'", self.name)));
        }
        if total == 0 || total > MAX_NODES {
            return Err(EngineError::Spec(format!("a cluster of {total} nodes: ask for 1 to {MAX_NODES}")));
        }
        if self.managers == 0 && self.workers > 0 && self.form_swarm {
            return Err(EngineError::Spec(
                "workers need a manager to join: ask for at least one manager, or for --plain engines".into(),
            ));
        }
        Ok(())
    }
}

/// More nodes than this do not help to learn anything, and one machine does not hold them comfortably.
pub const MAX_NODES: usize = 50;

/// One node as planned or running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlan {
    /// Hostname, also the node's name in the swarm.
    pub name: String,
    /// Manager, worker or plain engine.
    pub role: Role,
    /// Address on the lab network.
    pub address: Ipv4Addr,
    /// What its engine is told.
    #[serde(default, skip_serializing_if = "DaemonSettings::is_empty")]
    pub settings: DaemonSettings,
    /// See [`ClusterSpec::election_timeout`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_timeout: Option<Duration>,
}

/// What an engine is told at its start, in the words of Docker's `daemon.json`, which both engines read.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DaemonSettings {
    /// `disk=ssd`, for constraints on engine labels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// `GPU=2` or `GPU=UUID1`, for services to reserve.
    #[serde(rename = "node-generic-resources", default, skip_serializing_if = "Vec::is_empty")]
    pub generic_resources: Vec<String>,
    /// Where the engine tells Prometheus what there is to count.
    #[serde(rename = "metrics-addr", default, skip_serializing_if = "Option::is_none")]
    pub metrics_addr: Option<SocketAddr>,
}

impl DaemonSettings {
    /// Whether it says nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A moment of booting, for a progress display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The namespaces and the lab network exist; this many nodes follow.
    Sandbox {
        /// How many nodes will boot.
        nodes: usize,
    },
    /// This node's socket answers.
    NodeReady {
        /// Node name.
        node: String,
    },
    /// This node is a member of the swarm.
    Joined {
        /// Node name.
        node: String,
    },
    /// Everything asked for is up.
    Done {
        /// From the call of `boot` to now.
        elapsed: Duration,
    },
}

/// Why a cluster could not be booted or used. Never a learner's fault: the runner maps all of it to exit code 2.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The request makes no sense.
    #[error("{0}")]
    Spec(String),
    /// The machine lacks something; each finding carries its remedy (as `swarmlab doctor` prints).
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
        /// Last lines of its log.
        log: String,
    },
    /// The Docker API of a node refused or did not answer.
    #[error("node {node}: {what}: {why}")]
    Api {
        /// Node name.
        node: String,
        /// The request.
        what: String,
        /// Docker's message, or the transport error.
        why: String,
    },
    /// No such node in this cluster.
    #[error("no node `{node}` in this cluster{}", suggestion(node, known))]
    NoSuchNode {
        /// The name asked for.
        node: String,
        /// The names that exist.
        known: Vec<String>,
    },
    /// Another process is still booting it.
    #[error(
        "the cluster {name:?} is just being started: wait until it is up, or end it: `swarmlab cluster down {name}`"
    )]
    Booting {
        /// Its name.
        name: String,
    },
    /// No such detached cluster.
    #[error("no cluster named {name:?} is running{}", .known.as_deref().map(|k| format!(" (running: {k})")).unwrap_or_default())]
    NoSuchCluster {
        /// The name asked for.
        name: String,
        /// Names that run, when any.
        known: Option<String>,
    },
}

fn suggestion(node: &str, known: &[String]) -> String {
    lab::suggestion(node, &known.iter().map(String::as_str).collect::<Vec<_>>())
}

fn tail(log: &str) -> String {
    if log.trim().is_empty() { String::new() } else { format!("; its log ends with:\n{}", log.trim_end()) }
}

/// A command for a node.
#[derive(Debug, Clone)]
pub enum Command {
    /// A shell line, run by `sh -c`: what a chapter's `manager1$ ...` line holds.
    Shell(String),
    /// Program and arguments, without a shell.
    Argv(Vec<String>),
}

/// How a command is run.
#[derive(Debug, Clone)]
pub struct ExecOptions {
    /// Bytes on standard input; then end of file. `None`: /dev/null.
    pub stdin: Option<Vec<u8>>,
    /// Added to the node's own environment.
    pub env: Vec<(String, String)>,
    /// Folder to start in; `None`: the node's home, `/root`.
    pub cwd: Option<PathBuf>,
    /// Whether it looks at the node for a check: then nobody on the node can see it or change what it sees, and it changes
    /// nothing.
    pub judges: bool,
    /// Give the command a terminal of 24x80 (output then comes merged, in `stdout`).
    pub tty: bool,
    /// Kill the command's whole session after this long.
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

/// What a command did.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecResult {
    /// Standard output.
    pub stdout: Vec<u8>,
    /// Standard error.
    pub stderr: Vec<u8>,
    /// Both, in the order in which they arrived: what a reader would have seen on a terminal.
    pub output: Vec<u8>,
    /// Exit code; 128 + N when ended by signal N, as a shell reports it.
    pub exit_code: i32,
    /// Ended by us because of `ExecOptions::timeout`.
    pub timed_out: bool,
    /// Some output exceeded the limit and was dropped.
    pub truncated: bool,
    /// From start to end.
    pub duration: Duration,
}

/// Starts clusters of one kind.
pub trait Engine: Send + Sync {
    /// `embedded`, `dockerd`, ...
    fn name(&self) -> &'static str;

    /// Why a step that needs `feature` cannot work on this engine and machine, if so: it is then skipped with this
    /// reason, not failed. Known features: `vip` (virtual addresses and published ports of services; genuine Docker
    /// needs IPVS), `delay` (of packets between nodes), `encryption` (of overlay networks; genuine Docker needs ESP in the kernel).
    fn lacks(&self, feature: &str) -> Option<String>;

    /// Told the words of commands that are to be run, before the boot: an engine whose swarm is not its own refuses where one is the
    /// name of something that is there.
    fn refuses(&self, _words: &BTreeSet<&str>) -> Result<(), EngineError> {
        Ok(())
    }

    /// Boots, and waits until every node answers (and, if asked, has joined).
    fn boot(&self, spec: &ClusterSpec, progress: &mut dyn FnMut(Progress)) -> Result<Box<dyn Cluster>, EngineError>;
}

/// A swarm that was there before the lab, and is not the lab's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Elsewhere {
    /// Whether its machines are as many as in the lab's own, with the same names.
    pub same_machines: bool,
}

/// A running cluster. Dropping a foreground one shuts it down; dropping a detached one only lets go of it.
pub trait Cluster: Send + Sync {
    /// `embedded`, `dockerd`, ...
    fn engine(&self) -> &str;

    /// The nodes, managers first.
    fn nodes(&self) -> &[NodePlan];

    /// What is known of the swarm where it is not the lab's own: then `nodes` has only the place where commands run.
    fn elsewhere(&self) -> Option<Elsewhere> {
        None
    }

    /// Path of the node's Docker socket, valid outside the sandbox.
    fn socket(&self, node: &str) -> Result<PathBuf, EngineError>;

    /// Runs a command in the node and waits for it.
    fn exec(&self, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError>;

    /// Runs a command in the node on this process's own input, output and error output; its exit code. An engine that
    /// cannot lend those runs it without input and prints what it said at its end.
    fn run(&self, node: &str, argv: &[String]) -> Result<i32, EngineError> {
        let options = ExecOptions { timeout: Duration::from_secs(24 * 3600), ..ExecOptions::default() };
        let result = self.exec(node, &Command::Argv(argv.to_vec()), &options)?;
        // a closed pipe is the reader's choice, not our failure
        let _ = std::io::stdout().write_all(&result.stdout);
        let _ = std::io::stderr().write_all(&result.stderr);
        Ok(result.exit_code)
    }

    /// Starts a command in the node without input, and hands over the one pipe that both its outputs go to.
    fn start(&self, _node: &str, _argv: &[String]) -> Result<(Running, PipeReader), EngineError> {
        Err(EngineError::Spec(format!("the engine {} tells a command's output only at its end", self.engine())))
    }

    /// An interactive shell on this process's terminal, until it ends; returns its exit code.
    fn shell(&self, node: &str) -> Result<i32, EngineError>;

    /// An interactive shell on a terminal of (rows, columns) that the caller shows, with these variables of its
    /// environment.
    fn open_shell(&self, _node: &str, _size: (u16, u16), _env: &[(String, String)]) -> Result<NodeShell, EngineError> {
        Err(EngineError::Spec(format!("the engine {} has no terminals to lend", self.engine())))
    }

    /// Power loss: every process of the node ends at once, its disk stays.
    fn kill_node(&self, node: &str) -> Result<(), EngineError>;

    /// Freezes every process of the node.
    fn pause_node(&self, node: &str) -> Result<(), EngineError>;

    /// Thaws a paused node, or boots a killed one from its disk and waits until it answers. A running
    /// one gets another daemon, if somebody on it has ended its own.
    fn start_node(&self, node: &str) -> Result<(), EngineError>;

    /// Copies the swarm from the disk of a manager that is switched off. The cluster keeps the last copy, where no node reaches it.
    fn back_up(&self, _node: &str) -> Result<(), EngineError> {
        Err(self.without_disks())
    }

    /// Puts that copy on the disk of a node that is switched off, in place of what it knew of any swarm.
    fn restore(&self, _node: &str) -> Result<(), EngineError> {
        Err(self.without_disks())
    }

    /// What an engine says whose nodes' disks are not ours.
    fn without_disks(&self) -> EngineError {
        EngineError::Spec(format!("the engine {} does not reach the disks of its nodes", self.engine()))
    }

    /// Breaks something of the network between the nodes. Where that fails nothing is changed.
    fn fault(&self, _fault: &Fault) -> Result<(), EngineError> {
        Err(self.without_faults())
    }

    /// Ends all faults of the network, or a node's part in them.
    fn heal(&self, _node: Option<&str>) -> Result<(), EngineError> {
        Err(self.without_faults())
    }

    /// What is broken: of the network, and which nodes do not run.
    fn broken(&self) -> Result<Broken, EngineError> {
        Err(self.without_faults())
    }

    /// Whether it was booted for strangers' commands: then nothing of it is reachable from this machine.
    fn is_strict(&self) -> bool {
        false
    }

    /// Where published ports are reachable on the learner's machine; none while no forwarder runs.
    fn forwards(&self) -> Result<Option<Forwards>, EngineError> {
        Ok(None)
    }

    /// What an engine says whose nodes' network is not ours.
    fn without_faults(&self) -> EngineError {
        EngineError::Spec(format!("the engine {} has no network between its nodes that could be broken", self.engine()))
    }

    /// Copies an idle cluster that isn't strict to a new directory. A cluster that boots from the copy has the same tasks, containers and
    /// faults, but its processes start over. Returns false if the engine can't do that.
    fn snapshot(&self, _to: &Path) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Switches all nodes off and keeps their disks, for a boot that resumes. An engine that has none to keep ends the
    /// cluster.
    fn halt(&self) -> Result<(), EngineError> {
        self.shutdown()
    }

    /// Ends every process and removes every trace. Idempotent.
    fn shutdown(&self) -> Result<(), EngineError>;
}

/// The engine of that name.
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

/// What the engine of that name runs in its nodes.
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
    EngineError::Spec(format!("engine {name:?} is not known (engines: embedded, docker, dockerd, remote)"))
}
