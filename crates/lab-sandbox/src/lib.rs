//! The sandbox: the tree of namespaces that contains a lab.
//!
//! ```text
//! runner (outside) ── guard (outside; cleans up)
//!                       └─ sandbox-init: PID 1 of the lab's user, mount, pid, net, uts and ipc namespaces
//!                            └─ node init, one per node: PID 1 of the node's mount, pid, net, uts and ipc namespaces
//!                                 └─ the node's programs: its daemon, shells and commands
//! ```
//!
//! The runner is the process that boots the sandbox. Each init process is PID 1 of its namespace, so its exit kills
//! everything below it. Other exits are handled like this:
//! - If the runner exits, sandbox-init sees end of file on their socket and exits too, so an interrupted boot leaves
//!   nothing behind. The runner detaches once everything is up.
//! - If sandbox-init exits, the guard removes the cgroups and files.
//! - If the guard exits, the sandbox keeps running, and [`state::reap`] cleans up at a later start. Stale state
//!   directories are detected by a file lock that the guard and sandbox-init share, never by PID.
//!
//! The port forwarder (`lab_cluster::forward`) also runs outside. It keeps a connection to sandbox-init and exits with
//! it.
//!
//! This file is the client API: boot or find a sandbox, run programs in its nodes and shut it down. It knows nothing
//! about Docker. The server side is in [`guard`], `init` and `node_init`, and the messages are in `protocol`.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

mod backup;
mod bashrc;
mod budget;
mod cgroup;
mod connection;
pub mod container_disks;
mod delegation;
pub mod disks;
pub mod embedded;
mod etc;
mod exec;
mod fault;
mod forwarded;
mod forwarding;
pub mod guard;
mod host;
mod id_map;
mod idmapped_mount;
mod init;
pub mod internet;
mod mapped_root;
mod memory_layers;
mod mounts;
mod neighbors;
mod new_root;
mod node_etc;
mod node_init;
mod node_program;
mod node_root;
pub mod own_machine;
pub mod probe;
mod process;
mod process_tree;
mod program;
mod protocol;
mod restart;
mod root;
mod saved_copy;
pub mod seat;
pub mod seat_disk;
pub mod service;
mod service_connection;
mod service_manager;
pub mod share;
mod small_disk;
pub mod state;
#[cfg(feature = "docker")]
pub mod switch;
mod tree_copy;
pub mod usage;
mod users;

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

pub use bashrc::is_plain_bashrc;
pub use budget::Budget;
pub use connection::InitConnection;
pub use exec::{Running, SpawnSpec, pipe};
pub use fault::{Direction, Fault, ParsePortError, Port, Protocol, riddle};
pub use forwarded::{Forward, Forwards, Local, NotForwarded};
pub use mapped_root::{has_mapped_root, spawn_as_mapped_root};
pub use program::{allows_programs, build_identity, cache as cache_dir};
pub use protocol::{DownNode, FaultState, Who, poll_timeout};
use protocol::{Reply, Request};
pub use root::{DAEMON_STATE, HOST_DIR, HOST_FILES, IMAGE_LAYERS, NODE_MARKER, NODE_STATE};
pub use service_connection::ServiceConnection;
pub use tree_copy::copy_tree;

/// How long a boot may take to set up all nodes' namespaces. It takes about 50 ms on an idle machine.
const BOOT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a graceful shutdown may take before the sandbox's supervisor (the guard process) is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long deleting a sandbox's files may take after that. It depends on their number, which the lab decides.
const DELETION_TIMEOUT: Duration = Duration::from_secs(600);

/// An error from creating or using a sandbox.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// A system call or a file operation failed.
    #[error("couldn't {what}: {source}")]
    Io {
        /// The operation that failed, as a verb phrase that follows "couldn't".
        what: String,
        /// Why it failed.
        source: io::Error,
    },
    /// A message or a record couldn't be encoded or decoded.
    #[error("sandbox: {what}: {source}")]
    Json {
        /// What failed.
        what: String,
        /// Why it failed.
        source: serde_json::Error,
    },
    /// The lab's network couldn't be changed.
    #[error("sandbox: {what}: {source}")]
    Network {
        /// What failed.
        what: &'static str,
        /// Why it failed.
        source: Box<overlay_network::NetError>,
    },
    /// The sandbox's own processes reported a failure.
    #[error("sandbox: {0}")]
    Remote(String),
    /// The request was refused because of a file, name or limit on this machine. The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// The node isn't running or doesn't respond.
    #[error("node {node} isn't responding: {why}")]
    NodeDown {
        /// Node name.
        node: String,
        /// The reason, such as that the node was killed or is paused.
        why: String,
    },
}

/// Returns a function that wraps an I/O error with the name of the failed operation.
fn io_error<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> SandboxError {
    let what = what.into();
    move |source| SandboxError::Io { what, source: source.into() }
}

/// Like [`io_error`], but for an error from encoding or decoding JSON.
fn json_error(what: impl Into<String>) -> impl FnOnce(serde_json::Error) -> SandboxError {
    move |source| SandboxError::Json { what: what.into(), source }
}

/// The sandbox to boot.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SandboxSpec {
    /// The name of the state directory, unique per user.
    pub name: String,
    /// Nodes in order.
    pub nodes: Vec<NodeSpec>,
    /// Directories or files to bind-mount read-only in every node, as (machine path, node path).
    pub binds: Vec<(PathBuf, PathBuf)>,
    /// A directory to mount read-only at [`IMAGE_LAYERS`] for the nodes' daemons. Its files belong to the users that
    /// [`spawn_as_mapped_root`] provides. It is left out if the kernel can't show those owners in the sandbox.
    #[serde(default)]
    pub image_layers: Option<PathBuf>,
    /// A directory that every node may read and write at [`HOST_DIR`]. Its owner appears as root there.
    #[serde(default)]
    pub host_dir: Option<PathBuf>,
    /// The program that gives the nodes a route out (see [`internet`]), or `None` if they have none.
    #[serde(default)]
    pub internet: Option<PathBuf>,
    /// Programs to symlink into the first directory of each node's `PATH`, as (name, target).
    pub tools: Vec<(String, PathBuf)>,
    /// The mount point of a node's `data` directory, such as `/var/lib/swarmlab`.
    pub data_at: PathBuf,
    /// Whether root in the nodes is the machine's real root user when swarmlab runs as root. If `false`, the lab gets
    /// its own user IDs instead, which are unprivileged outside the sandbox. When swarmlab runs as an ordinary user,
    /// root in the nodes always maps to that user.
    pub trusted: bool,
    /// Whether to reuse the disks of a stopped sandbox with this name, if there is one.
    pub resume: bool,
    /// Whether the disks may be kept after the sandbox exits, and so must be in the disk directory even if the nodes
    /// run in containers.
    #[serde(default)]
    pub persistent: bool,
    /// The [disk directory](disks), or `None` if the disks are in the state directory.
    #[serde(default)]
    pub disks: Option<PathBuf>,
    /// Whether the nodes' images and containers are in memory, although their disks aren't. The boot sets this.
    #[serde(default)]
    pub layers_in_memory: bool,
    /// Resource limits. The boot fails if they can't be enforced. Without them the sandbox may use most of the
    /// machine's resources.
    pub budget: Option<Budget>,
    /// Set if this sandbox holds only one of the lab's nodes.
    #[serde(default)]
    pub share: Option<share::Share>,
}

impl SandboxSpec {
    /// Returns the nodes that run in this sandbox.
    fn local_nodes(&self) -> impl Iterator<Item = &NodeSpec> {
        self.nodes.iter().filter(|node| self.share.as_ref().is_none_or(|share| share.node == node.name))
    }
}

/// The swarmlab subcommand that supervises a sandbox from outside: it creates the nodes and cleans up afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Supervisor {
    /// The arguments. The state directory is appended to them.
    pub mode: &'static [&'static str],
    /// The environment variables.
    pub env: Vec<(&'static str, String)>,
}

impl Supervisor {
    /// The default supervisor: the [`guard`] process, which runs all nodes in one sandbox.
    pub const GUARD: Self = Self { mode: &["sandbox-init", "guard"], env: Vec::new() };

    /// Returns the command that runs `program` as the supervisor of the sandbox in `dir`.
    fn command(&self, program: &Path, dir: &Path, spec: &SandboxSpec) -> Result<Command, SandboxError> {
        let log = std::fs::File::create(dir.join("sandbox.log")).map_err(io_error("create sandbox.log"))?;
        let mut command = delegation::guard_command(program, self, spec).unwrap_or_else(|| {
            let mut direct = Command::new(program);
            direct.arg0("swarmlab").args(self.mode).env_clear();
            direct
        });

        command
            .arg(dir)
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        if let Some(filter) = std::env::var_os("SWARMLAB_LOG") {
            command.env("SWARMLAB_LOG", filter);
        }
        Ok(command)
    }
}

/// One node of a sandbox.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeSpec {
    /// Hostname.
    pub name: String,
    /// The address of the node's `eth0` in the lab's /24 network.
    pub address: Ipv4Addr,
}

/// A handle to a running sandbox.
pub struct Sandbox {
    dir: PathBuf,
    /// The guard process, which supervises the sandbox, and a socket to the sandbox. Closing the socket shuts the
    /// sandbox down. `None` once the sandbox is detached.
    guard_link: Mutex<Option<(Child, OwnedFd)>>,
}

impl Sandbox {
    /// Boots a sandbox and waits until every node has its namespaces, network and files.
    pub fn boot(spec: &SandboxSpec) -> Result<Self, SandboxError> {
        Self::boot_with(&Supervisor::GUARD, spec, None)
    }

    /// Like [`boot`](Self::boot), but with a custom supervisor and optionally with disks copied from a
    /// [snapshot](disks::snapshot).
    pub fn boot_with(
        supervisor: &Supervisor,
        spec: &SandboxSpec,
        snapshot: Option<&Path>,
    ) -> Result<Self, SandboxError> {
        let base = state::base_dir()?;
        // Lock the disks first, because an earlier sandbox that used them may still be cleaning up.
        let disk_lock = spec.disks.as_deref().map(|dir| disks::claim(dir, &spec.nodes)).transpose()?;
        for (name, remains) in state::reap(&base) {
            if let Err(error) = remains {
                tracing::warn!(sandbox = name, %error, "couldn't remove the files that an earlier sandbox left behind");
            }
        }

        let spec = &match *supervisor == Supervisor::GUARD {
            true => memory_layers::choose(spec, &base, snapshot),
            false => spec.clone(),
        };
        let (dir, lock) = state::create(&base, spec)?;
        if let Some(disk_dir) = &spec.disks {
            disks::link_to_sandbox(disk_dir, &dir)?;
        }
        if let Some(snapshot) = snapshot {
            disks::fill(&dir, spec, snapshot)?;
        }

        let program = program::put(&dir)?;
        let (ours, theirs) = protocol::pair()?;
        let mut command = supervisor.command(&program, &dir, spec)?;
        pass_descriptors(&mut command, theirs.as_raw_fd(), lock.as_raw_fd());
        let guard = command.spawn().map_err(io_error("start the sandbox's init process"))?;
        drop(theirs);
        drop(lock);

        let sandbox = Self { dir, guard_link: Mutex::new(Some((guard, ours))) };
        sandbox.await_boot(spec, disk_lock)?;
        Ok(sandbox)
    }

    /// Lets the sandbox outlive this process.
    pub fn detach(&self) -> Result<(), SandboxError> {
        let mut guard_link = self.lock_guard_link();
        if let Some((_, socket)) = guard_link.as_ref() {
            send_request(socket.as_fd(), &Request::Detach, &[])?;
        }
        // From here on, this process no longer tracks the guard process.
        guard_link.take();
        Ok(())
    }

    fn await_boot(&self, spec: &SandboxSpec, disk_lock: Option<std::fs::File>) -> Result<(), SandboxError> {
        let guard_link = self.lock_guard_link();
        let Some((_, socket)) = guard_link.as_ref() else {
            return Ok(());
        };
        protocol::send(socket.as_fd(), spec, disk_lock.as_ref().map(AsFd::as_fd).as_slice())?;
        drop(disk_lock);

        match protocol::recv_timeout::<Reply>(socket.as_fd(), BOOT_TIMEOUT)? {
            Some((Reply::Done, _)) => Ok(()),
            Some((Reply::Failed { message }, _)) => Err(SandboxError::Remote(message)),
            Some(_) => Err(SandboxError::Remote("received an unexpected reply during boot".into())),
            None => Err(SandboxError::Remote(format!(
                "the sandbox's init process exited during boot: {}",
                std::fs::read_to_string(self.dir.join("sandbox.log")).unwrap_or_default().trim()
            ))),
        }
    }

    /// Finds one of this user's running sandboxes by name.
    pub fn find(name: &str) -> Result<Option<Self>, SandboxError> {
        let base = state::base_dir()?;
        // Watchers call this often, so the usual case avoids examining the home directory.
        let dir = match state::running(&base, name) {
            true => Some(base.join(name)),
            false => disks::DiskStore::open()?.running_dir(name),
        };
        Ok(dir.map(|dir| Self { dir, guard_link: Mutex::new(None) }))
    }

    /// Returns the state directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The [disk directory](disks): the one in the spec, or else the state directory.
    pub fn disk_dir(&self) -> Result<PathBuf, SandboxError> {
        Ok(self.spec()?.disks.unwrap_or_else(|| self.dir.clone()))
    }

    fn spec(&self) -> Result<SandboxSpec, SandboxError> {
        let path = self.dir.join(state::SPEC);
        let read = || -> io::Result<SandboxSpec> { Ok(serde_json::from_slice(&std::fs::read(&path)?)?) };
        read().map_err(io_error(format!("read {} (has the sandbox exited?)", path.display())))
    }

    /// Returns a node's state directory, which holds its `docker.sock` and logs.
    pub fn node_dir(&self, node: &str) -> PathBuf {
        state::node_dir(&self.dir, node)
    }

    /// Starts a program in a node.
    pub fn spawn(&self, node: &str, spec: &SpawnSpec<'_>) -> Result<Running, SandboxError> {
        let dir = self.node_dir(node);
        for file in &spec.files {
            state::open_pipe(*file);
        }
        Running::start(&dir.join("init.sock"), node, spec)
    }

    /// Simulates a power loss: kills all of the node's processes and keeps its files.
    pub fn kill_node(&self, node: &str) -> Result<(), SandboxError> {
        self.request(&Request::KillNode { node: node.into() }).map(drop)
    }

    /// Freezes every process of the node.
    pub fn pause_node(&self, node: &str) -> Result<(), SandboxError> {
        self.request(&Request::PauseNode { node: node.into() }).map(drop)
    }

    /// Resumes a paused node or recreates a killed one. Returns `true` if the node was recreated. A recreated node has
    /// no programs running yet.
    pub fn start_node(&self, node: &str) -> Result<bool, SandboxError> {
        match self.request(&Request::StartNode { node: node.into() })? {
            Reply::Started { fresh, .. } => Ok(fresh),
            _ => Ok(false),
        }
    }

    /// Backs up the swarm state of a manager that is powered off. On failure, the previous backup is kept.
    pub fn back_up(&self, node: &str) -> Result<(), SandboxError> {
        let dir = self.disk_dir()?;
        let path = dir.join(state::BACKUP);
        backup::check_replaceable(&path)?;
        let archive =
            atomic_file::AtomicFile::create(&path, atomic_file::PRIVATE).map_err(io_error("create the backup file"))?;
        self.request_with(&Request::BackUp { node: node.into() }, &[archive.as_file().as_fd()])?;
        archive.commit_synced().map_err(io_error("save the backup"))
    }

    /// Completes the disks with the layers and small disks that are in memory, if any. `powers_off` first ends all nodes' processes, without
    /// which the copy is consistent only if the lab is idle.
    pub fn save_layers(&self, powers_off: bool) -> Result<(), SandboxError> {
        let uses_memory = self.spec()?.layers_in_memory || !self.broken()?.small_disks.is_empty();
        if uses_memory { self.request(&Request::SaveLayers { powers_off }).map(drop) } else { Ok(()) }
    }

    /// Gives a node that is powered off a disk of this size, or resizes the small disk that a node has.
    pub fn limit_disk(&self, node: &str, bytes: u64) -> Result<(), SandboxError> {
        self.request(&Request::LimitDisk { node: node.into(), bytes }).map(drop)
    }

    /// Asks a node's init process about its daemon, as `systemctl` does.
    pub fn ask_service(&self, node: &str, request: service::Request) -> Result<service::Reply, SandboxError> {
        let socket = protocol::connect(&self.node_dir(node).join("init.sock"))
            .map_err(io_error(format!("connect to the init process of {node}")))?;
        protocol::send(socket.as_fd(), &Request::Service { request }, &[])?;

        let down = || SandboxError::NodeDown { node: node.to_owned(), why: "it closed the connection".into() };
        protocol::recv_timeout(socket.as_fd(), BOOT_TIMEOUT)?.map(|(reply, _)| reply).ok_or_else(down)
    }

    /// Restores the backup to a node that is powered off.
    pub fn restore(&self, node: &str) -> Result<(), SandboxError> {
        let archive = backup::open(&self.disk_dir()?.join(state::BACKUP))?;
        self.request_with(&Request::Restore { node: node.into() }, &[archive.as_fd()]).map(drop)
    }

    /// Injects a network fault. On failure, nothing changes.
    pub fn fault(&self, fault: &Fault) -> Result<(), SandboxError> {
        self.request(&Request::Fault { fault: fault.clone() }).map(drop)
    }

    /// Removes the network faults that involve `node`, or all network faults if `node` is `None`.
    pub fn heal(&self, node: Option<&str>) -> Result<(), SandboxError> {
        self.request(&Request::Heal { node: node.map(str::to_owned) }).map(drop)
    }

    /// Returns the active faults and the nodes that are down.
    pub fn broken(&self) -> Result<FaultState, SandboxError> {
        match self.request(&Request::Faults)? {
            Reply::Faults(broken) => Ok(broken),
            _ => Err(SandboxError::Remote("unexpected reply".into())),
        }
    }

    /// Returns the forwarded ports, or `None` if no forwarder is running.
    pub fn forwards(&self) -> Result<Option<Forwards>, SandboxError> {
        match self.request(&Request::Forwards)? {
            Reply::Forwards(forwards) => Ok(forwards),
            _ => Err(SandboxError::Remote("unexpected reply".into())),
        }
    }

    fn request(&self, request: &Request) -> Result<Reply, SandboxError> {
        self.request_with(request, &[])
    }

    fn request_with(&self, request: &Request, files: &[BorrowedFd<'_>]) -> Result<Reply, SandboxError> {
        let socket = protocol::connect(&self.dir.join("init.sock"))
            .map_err(io_error("connect to the sandbox's init process (has the sandbox exited?)"))?;
        send_request(socket.as_fd(), request, files)
    }

    /// Kills every process and removes all state, including the disks. Idempotent.
    pub fn destroy(&self) -> Result<(), SandboxError> {
        // A sandbox that has already been removed has no spec to read.
        let Ok(dir) = self.disk_dir() else { return self.shutdown() };
        match std::fs::remove_file(dir.join(state::KEPT)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(io_error("mark the lab's disks for deletion")(error))
            }
            _ => self.shutdown(),
        }
    }

    /// Kills every process and removes all state, except for disks marked with [`state::KEPT`]. Blocks until that is
    /// done. Idempotent.
    pub fn shutdown(&self) -> Result<(), SandboxError> {
        match self.lock_guard_link().take() {
            Some((mut guard, socket)) => {
                // This process booted the sandbox, so closing the socket shuts it down.
                drop(socket);
                let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
                let pid = nix::unistd::Pid::from_raw(guard.id().cast_signed());
                if !state::wait_for_exit(pid, deadline) {
                    // The guard process didn't exit in time, so kill it. The sandbox's processes die with their
                    // namespaces, and anything left over is removed when the next sandbox starts.
                    let _ = guard.kill();
                }
                let _ = guard.wait();
            }
            None => {
                let Some(lock) = state::open_lock(&self.dir)? else {
                    return Ok(());
                };
                match self.request(&Request::Shutdown) {
                    // The sandbox may have exited already, leaving only its files.
                    Ok(_) | Err(SandboxError::Io { .. } | SandboxError::Json { .. } | SandboxError::Remote(_)) => {}
                    Err(error) => return Err(error),
                }

                // The guard renames the directory once the sandbox has exited, and holds the lock while it deletes the files.
                let same_lock = lock.try_clone().map_err(io_error("open the lock file"))?;
                match state::wait_for_unlock(lock, SHUTDOWN_TIMEOUT) {
                    Err(_) if !self.dir.exists() => state::wait_for_unlock(same_lock, DELETION_TIMEOUT)?,
                    waited => waited?,
                }
            }
        }

        if let Some(lock) = state::open_lock(&self.dir)? {
            // The guard process was killed and can't clean up, so wait for the sandbox's init process to exit and clean
            // up here.
            state::wait_for_unlock(lock, SHUTDOWN_TIMEOUT)?;
            state::clean_up(&self.dir)?;
        }
        Ok(())
    }

    fn lock_guard_link(&self) -> std::sync::MutexGuard<'_, Option<(Child, OwnedFd)>> {
        self.guard_link.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Makes a supervisor start in a session of its own, with the descriptors that [`guard::inherited`] expects.
fn pass_descriptors(command: &mut Command, socket: RawFd, lock_fd: RawFd) {
    // SAFETY: The closure only calls `fcntl`, `dup2`, `close` and `setsid`, which are async-signal-safe.
    unsafe {
        command.pre_exec(move || {
            // The socket and the lock must end up as descriptors 3 and 4, but either may already have one of those
            // numbers. Move both to higher numbers first, so that neither is overwritten.
            let socket = nix::libc::fcntl(socket, nix::libc::F_DUPFD, 10);
            let lock_fd = nix::libc::fcntl(lock_fd, nix::libc::F_DUPFD, 10);
            nix::libc::dup2(socket, guard::SOCKET_FD);
            nix::libc::dup2(lock_fd, guard::LOCK_FD);
            nix::libc::close(socket);
            nix::libc::close(lock_fd);
            nix::libc::setsid();
            Ok(())
        });
    }
}

/// Sends a request to the sandbox's init process and returns its reply.
fn send_request(socket: BorrowedFd<'_>, request: &Request, files: &[BorrowedFd<'_>]) -> Result<Reply, SandboxError> {
    protocol::send(socket, request, files)?;
    match protocol::recv_timeout::<Reply>(socket, BOOT_TIMEOUT)? {
        Some((Reply::Failed { message }, _)) => Err(SandboxError::Remote(message)),
        Some((Reply::Refused { message }, _)) => Err(SandboxError::Refused(message)),
        Some((reply, _)) => Ok(reply),
        None => Err(SandboxError::Remote("the sandbox's init process has exited".into())),
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        if self.lock_guard_link().is_some()
            && let Err(error) = self.shutdown()
        {
            tracing::warn!(%error, "couldn't remove the sandbox; the next start will retry");
        }
    }
}
