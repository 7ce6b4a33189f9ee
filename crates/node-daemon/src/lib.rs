//! The daemon of a node. It reads its configuration, starts the container engine, the swarm node and the API in that
//! order, and runs until it is signaled. Containers keep running when it exits, and the next daemon recovers them.
//!
//! This crate connects three components that don't depend on each other. `tasks` runs the swarm's tasks on the
//! container engine, `this_node` serves the API's swarm requests, and `serve` owns the API's sockets.

mod bounded_log;
mod serve;
mod tasks;
mod this_node;

use std::fs;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use container_engine::Offer;
use container_engine::registry::{Outside, Registries};
use container_runtime::{CgroupMode, Host, Options};
use engine_api::Api;
use serde::Deserialize;
use swarm_manager::manager::TICK;
use swarm_node::core::{self, NodeOptions};
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};
use tracing_subscriber::EnvFilter;

use crate::bounded_log::BoundedLog;
pub use crate::tasks::checkpoint::CHECKPOINT;
use crate::tasks::{EngineTasks, checkpoint};
use crate::this_node::ThisNode;

/// The environment variable that holds the number of a file descriptor. The daemon writes one byte to that descriptor
/// when the API socket is ready.
const READY_FD: &str = "SWARMLAB_READY_FD";

/// The environment variable that holds the log filter, such as `swarm_node=debug`.
const LOG_FILTER: &str = "SWARMLAB_LOG";

/// How long a restarted manager waits for a leader before it opens its API anyway. Docker's managers also wait.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum length of a Raft tick. A shorter tick could get a manager declared dead merely because it had to wait
/// for the CPU on a busy machine.
const MIN_TICK: Duration = Duration::from_millis(20);

/// How long an idle thread stays in Tokio's blocking pool. The time is limited because each thread uses memory. These
/// threads mostly process images.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(2);

/// How many tasks Tokio polls before it checks sockets and timers. Its default of 61 assumes short polls, but ours
/// often wait for the kernel.
const POLLS_PER_IO_CHECK: u32 = 4;

/// The maximum number of blocking threads. A node has few disks and even fewer CPUs.
const BLOCKING_THREADS: usize = 8;

/// The stack size of a blocking thread, which is enough to unpack an image.
const BLOCKING_STACK_BYTES: usize = 1024 * 1024;

/// The delay before unused memory is first returned to the kernel. It is short because memory usage peaks during
/// startup. After that, memory is returned every `TRIM_INTERVAL`.
const FIRST_TRIM_DELAY: Duration = Duration::from_secs(3);
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

/// The daemon's JSON configuration.
#[derive(Debug, Clone, Deserialize)]
pub struct DaemonConfig {
    /// The hostname, which is also the node's name in a swarm.
    pub node_name: String,
    /// The advertise address to use if the user doesn't specify one.
    #[serde(default)]
    pub advertise_addr: Option<IpAddr>,
    /// The listen address to use if the user doesn't specify one.
    #[serde(default)]
    pub listen_addr: Option<IpAddr>,
    /// The directory for the Raft log, certificates, images and containers.
    pub state_dir: PathBuf,
    /// The path of the Docker API socket.
    pub socket: PathBuf,
    /// The file descriptor of a listening socket, inherited from the parent process. The API is served on this socket
    /// too. Unlike a socket file, it can't be replaced by a process inside the node.
    #[serde(default)]
    pub listener: Option<RawFd>,
    /// The parent cgroup for containers. If `None`, resource limits are accepted but not enforced.
    #[serde(default)]
    pub cgroup_parent: Option<String>,
    /// The Raft election timeout in milliseconds. It defaults to 10 seconds, as in Docker, and must be the same on all
    /// managers.
    #[serde(default)]
    pub election_timeout_ms: Option<u64>,
    /// The engine's labels as `KEY=VALUE`, as in Docker's `daemon.json`.
    #[serde(default)]
    pub labels: Vec<String>,
    /// The generic resources that services can reserve on this node: a count (`GPU=2`) or a named resource
    /// (`GPU=UUID1`).
    #[serde(default, rename = "node-generic-resources")]
    pub node_generic_resources: Vec<String>,
    /// The registries that may be accessed without TLS, each as `HOST:PORT` or an address range.
    #[serde(default, rename = "insecure-registries")]
    pub insecure_registries: Vec<String>,
    /// The address on which to serve Prometheus metrics.
    #[serde(default, rename = "metrics-addr")]
    pub metrics_addr: Option<SocketAddr>,
}

/// The whole configuration file. New settings go here, because new fields in [`DaemonConfig`] would break its users.
#[derive(Deserialize)]
struct ConfigFile {
    #[serde(flatten)]
    config: DaemonConfig,
    /// How the node reaches Docker Hub and other outside registries.
    #[serde(default)]
    registries: Outside,
    /// How many containers may run at a time. It should be the same on all nodes of a swarm.
    #[serde(default)]
    max_containers: Option<u32>,
}

/// Runs the daemon with the arguments `--config FILE`. With `--checkpoint STATE_DIR`, it only writes a [`CHECKPOINT`]
/// to that directory.
pub fn main(args: impl IntoIterator<Item = String>) -> ExitCode {
    let args: Vec<String> = args.into_iter().collect();
    let [flag, path] = &args[..] else { return usage() };
    if flag == "--checkpoint" {
        let written = checkpoint::write(Path::new(path)).inspect_err(|error| eprintln!("{path}: {error}"));
        return written.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    if flag != "--config" {
        return usage();
    }
    let filter = EnvFilter::try_from_env(LOG_FILTER).unwrap_or_else(|_| EnvFilter::new("info"));
    let Ok(log) = BoundedLog::of_stderr() else { return ExitCode::FAILURE };
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(Mutex::new(log)).with_ansi(false).init();
    match read_config(Path::new(path)).and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            error!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn usage() -> ExitCode {
    eprintln!("usage: swarmlab node-daemon --config FILE");
    ExitCode::from(2)
}

fn read_config(path: &Path) -> Result<ConfigFile, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("failed to read {}: {error}", path.display()))?;
    serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
}

fn run(config: ConfigFile) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(POLLS_PER_IO_CHECK)
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .thread_stack_size(BLOCKING_STACK_BYTES)
        .build()
        .map_err(|error| format!("failed to start the event loop: {error}"))?;
    let result = runtime.block_on(serve_node(config));
    // Don't let in-flight requests delay the exit.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve_node(ConfigFile { config, registries, max_containers }: ConfigFile) -> Result<(), String> {
    let mut terminate =
        signal(SignalKind::terminate()).map_err(|error| format!("failed to handle SIGTERM: {error}"))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| format!("failed to handle SIGINT: {error}"))?;
    let inherited = config.listener.map(take_listener).transpose()?;
    let cgroups = match config.cgroup_parent.clone() {
        Some(parent) => CgroupMode::Enforce { parent },
        None => CgroupMode::Ignore,
    };
    let shim_exe = PathBuf::from("/proc/self/exe");
    let options = Options { shim_exe, cgroups, host: Host::from_environment() };
    let opened = std::time::SystemTime::now();
    let runner = EngineTasks::open(&config.state_dir, options, config.node_name.clone()).await;
    let runner = Arc::new(runner.map_err(|error| error.to_string())?);
    let engine = runner.engine().clone();

    let offer = Offer::read(&config.labels, &config.node_generic_resources)
        .map_err(|error| format!("invalid daemon configuration: {error}"))?;
    if let Some(max) = max_containers {
        engine.set_max_containers(max);
    }
    engine.set_offer(offer);
    engine.set_registries(Registries::new(config.insecure_registries.clone()).reaching(registries));

    let restores = config.state_dir.join(CHECKPOINT).is_dir();
    // Containers may mount the API socket, so the socket must exist before they are restarted.
    let early_listener = restores.then(|| listen(&config.socket)).transpose()?;
    if restores {
        let restored = checkpoint::restore(&runner, &config.state_dir, opened).await;
        restored.map_err(|error| format!("failed to restore the checkpoint: {error}"))?;
    }

    let node = NodeOptions {
        advertise_addr: config.advertise_addr,
        listen_addr: config.listen_addr,
        tick: config.election_timeout_ms.map_or(TICK, tick),
        ..NodeOptions::new(config.state_dir.clone(), runner.clone())
    };
    let (handle, mut running) = core::start(node).map_err(|error| error.to_string())?;
    runner.set_node(handle.clone());
    // Don't wait for a leader after restoring a checkpoint, because the cluster may not have had a leader when the
    // checkpoint was taken. Only the process that started this daemon knows whether to expect a leader.
    handle.wait_for_leader(if restores { Duration::ZERO } else { LEADER_TIMEOUT }).await;
    let this_node = ThisNode { node: handle.clone(), networking: runner.networking().clone() };
    let api = Api::new(Arc::new(this_node), engine, config.node_name.clone(), config.state_dir.clone());
    if let Some(addr) = config.metrics_addr {
        serve::metrics(addr, &api).await.map_err(|error| format!("failed to serve metrics on {addr}: {error}"))?;
    }
    let listener = early_listener.map_or_else(|| listen(&config.socket), Ok)?;
    info!("node {} is serving the API on {}", config.node_name, config.socket.display());
    signal_ready();
    tokio::spawn(trim_memory());

    let outcome = tokio::select! {
        served = serve::api(listener, api.clone()) => {
            served.map_err(|error| format!("the API socket failed: {error}"))
        }
        served = serve_if_any(inherited, api) => served.map_err(|error| format!("the inherited API socket failed: {error}")),
        // After a panic in the event loop, only a new daemon can serve the swarm.
        _ = &mut running => return Err("the swarm's event loop has crashed".to_owned()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    };
    info!("node {} is shutting down; its containers keep running", config.node_name);
    handle.shutdown().await;
    let _ = running.await;
    let _ = fs::remove_file(&config.socket);
    outcome
}

/// Removes the network configuration that the daemon for `state_dir` left in this process's network namespace. Call it
/// only after that daemon's containers have exited. This cleanup is needed in the host machine's namespace, whereas a
/// sandbox's network disappears on its own.
///
/// # Errors
///
/// Returns the reason if something couldn't be removed.
pub fn clear_network(state_dir: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("failed to start the event loop: {error}"))?;
    runtime.block_on(container_engine::clear_network(state_dir)).map_err(|error| error.to_string())
}

/// Returns the length of a Raft tick: a tenth of the given election timeout, as with Docker's settings. The heartbeat
/// interval is counted in ticks, so it changes in proportion. On a slow machine, the tick is lengthened so that a busy
/// leader isn't repeatedly considered dead. The result never exceeds Docker's default tick.
fn tick(election_timeout_ms: u64) -> Duration {
    Duration::from_millis(election_timeout_ms / 10).saturating_mul(swarm_node::clock::calm()).clamp(MIN_TICK, TICK)
}

/// Periodically gives unused memory back to the kernel. Some memory is only needed during startup or a burst of work.
async fn trim_memory() {
    let mut wait = FIRST_TRIM_DELAY;
    loop {
        tokio::time::sleep(wait).await;
        container_runtime::memory::give_back();
        wait = TRIM_INTERVAL;
    }
}

/// Serves the API on `listener`. Never completes if `listener` is `None`.
async fn serve_if_any(listener: Option<UnixListener>, api: Arc<Api>) -> std::io::Result<()> {
    match listener {
        Some(listener) => serve::api(listener, api).await,
        None => std::future::pending().await,
    }
}

fn take_listener(fd: RawFd) -> Result<UnixListener, String> {
    if fd <= 2 {
        return Err(format!("invalid daemon configuration: listener must be a file descriptor above 2, not {fd}"));
    }
    // SAFETY: the parent process opened this descriptor for the daemon, and nothing else in this process uses it.
    let listener = std::os::unix::net::UnixListener::from(unsafe { OwnedFd::from_raw_fd(fd) });
    let close_on_exec = nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC);
    nix::fcntl::fcntl(&listener, close_on_exec)
        .map_err(std::io::Error::from)
        .and_then(|_| listener.set_nonblocking(true))
        .and_then(|()| UnixListener::from_std(listener))
        .map_err(|error| format!("failed to use inherited socket {fd}: {error}"))
}

fn listen(socket: &Path) -> Result<UnixListener, String> {
    let failed = |error: std::io::Error| format!("failed to listen on {}: {error}", socket.display());
    match fs::remove_file(socket) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    if let Some(dir) = socket.parent() {
        fs::create_dir_all(dir).map_err(failed)?;
    }
    let listener = UnixListener::bind(socket).map_err(failed)?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o660)).map_err(failed)?;
    Ok(listener)
}

/// Tells the parent process that the API is ready.
fn signal_ready() {
    let Some(fd) = std::env::var(READY_FD).ok().and_then(|text| text.parse::<RawFd>().ok()) else { return };
    if fd <= 2 {
        return;
    }
    // SAFETY: the parent process opened this descriptor for the daemon to write to and close, and nothing else in this
    // process uses it.
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    let _ = fs::File::from(fd).write_all(b"\n");
}
