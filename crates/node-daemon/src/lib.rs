//! The daemon of a node. It reads its configuration, starts the container engine, the swarm node and the API in that
//! order, and runs until it is signaled. If it crashes, its containers keep running, and the next daemon recovers them.
//! In a lab, SIGTERM stops them, as it does with dockerd. SIGHUP reloads `/etc/docker/daemon.json`.
//!
//! This crate connects three components that don't depend on each other. `tasks` runs the swarm's tasks on the
//! container engine, `this_node` serves the API's swarm requests, and `serve` owns the API's sockets.

#[doc(hidden)]
pub mod audit;
mod bounded_log;
mod compat;
mod configuration;
mod daemon_json;
mod dockerd;
mod error;
mod log_format;
mod log_level;
mod serve;
mod state_dir;
mod tasks;
mod this_node;

use std::fs;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use container_engine::registry::{Outside, Registries};
use container_runtime::{CgroupMode, Host, Options};
use engine_api::Api;
use serde::Deserialize;
use swarm_manager::manager::TICK;
use swarm_node::core::{self, NodeOptions};
use swarm_types::LocalNodeState;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing::level_filters::LevelFilter;
use tracing::{error, info};

use crate::bounded_log::BoundedLog;
pub use crate::compat::clear_network;
use crate::configuration::Configuration;
pub use crate::configuration::read_daemon_json;
use crate::daemon_json::{BRIDGE_FAILED, Mistake};
pub use crate::daemon_json::{DAEMON_JSON, daemon_json_object, merge_pairs};
pub use crate::dockerd::dockerd;
use crate::error::DaemonError;
use crate::log_level::LogLevel;
pub use crate::tasks::checkpoint::CHECKPOINT;
use crate::tasks::{EngineTasks, checkpoint};
use crate::this_node::ThisNode;
pub use state_dir::{ClaimError, claim_paths};

/// The environment variable that holds the number of a file descriptor. The daemon writes one byte to that descriptor
/// when the API socket is ready.
const READY_FD: &str = "SWARMLAB_READY_FD";

/// The environment variable that holds the path of a socket on which to announce the same, as in sd_notify(3).
const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// The environment variable that holds the descriptor of `docker.socket`, which a lab's node keeps open between daemons.
const HOST_SOCKET_FD: &str = "SWARMLAB_HOST_SOCKET_FD";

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
    /// Whether the daemon is a lab node's `docker.service`. Then SIGTERM stops its containers, and an invalid
    /// `/etc/docker/daemon.json` keeps it from starting.
    #[serde(default)]
    is_service: bool,
}

/// Runs the daemon with the arguments `--config FILE`. With `--checkpoint STATE_DIR`, it only writes a [`CHECKPOINT`]
/// to that directory.
pub fn main(args: impl IntoIterator<Item = String>) -> ExitCode {
    let args: Vec<String> = args.into_iter().collect();
    match &args[..] {
        [flag, path] if flag == "--config" => run_daemon(Path::new(path)),
        [flag, path] if flag == "--checkpoint" => write_checkpoint(Path::new(path)),
        _ => usage(),
    }
}

fn write_checkpoint(state_dir: &Path) -> ExitCode {
    let Err(error) = checkpoint::write(state_dir) else { return ExitCode::SUCCESS };
    eprintln!("{}: {error}", state_dir.display());
    ExitCode::FAILURE
}

fn run_daemon(config_path: &Path) -> ExitCode {
    let filter = log_level::filter(LevelFilter::INFO);
    let Ok(log) = BoundedLog::of_stderr() else { return ExitCode::FAILURE };
    let subscriber =
        tracing_subscriber::fmt().event_format(log_format::DockerdFormat::default()).with_writer(Mutex::new(log));
    let subscriber = subscriber.with_env_filter(filter).with_filter_reloading();
    let log_level = LogLevel::of(subscriber.reload_handle());
    subscriber.init();

    match read_config(config_path).and_then(|config| run(config, log_level)) {
        Ok(()) => ExitCode::SUCCESS,
        // dockerd prints these without a log line's prefix, whatever the log level.
        Err(reason @ (DaemonError::DaemonJson(_) | DaemonError::LiveRestore(_))) => {
            let _ = io::stderr().write_all(format!("{reason}\n").as_bytes());
            ExitCode::FAILURE
        }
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

fn read_config(path: &Path) -> Result<ConfigFile, DaemonError> {
    let text = fs::read_to_string(path).map_err(|source| DaemonError::ReadConfig { path: path.into(), source })?;
    serde_json::from_str(&text).map_err(|source| DaemonError::ParseConfig { path: path.into(), source })
}

fn run(config: ConfigFile, log_level: LogLevel) -> Result<(), DaemonError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(POLLS_PER_IO_CHECK)
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_keep_alive(THREAD_KEEP_ALIVE)
        .thread_stack_size(BLOCKING_STACK_BYTES)
        .build()
        .map_err(DaemonError::EventLoop)?;

    let result = runtime.block_on(serve_node(config, log_level));
    // Don't let in-flight requests delay the exit.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve_node(file: ConfigFile, log_level: LogLevel) -> Result<(), DaemonError> {
    let ConfigFile { config, registries, max_containers, is_service } = file;
    let mut terminate = signal(SignalKind::terminate()).map_err(|error| DaemonError::Signal("SIGTERM", error))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| DaemonError::Signal("SIGINT", error))?;
    let mut hangup = signal(SignalKind::hangup()).map_err(|error| DaemonError::Signal("SIGHUP", error))?;
    let inherited_listener = config.listener.map(take_listener).transpose()?;
    let host_listener = descriptor_in(HOST_SOCKET_FD).map(take_listener).transpose()?;

    let mut settings = Configuration::load(config.clone(), is_service, log_level)?;
    claim_paths(&config.state_dir, &config.socket)?;
    // Containers may mount the API socket, so the socket must exist before they are restarted.
    let listener = listen(&config.socket)?;

    // Start the container engine.
    let engine_opened_at = std::time::SystemTime::now();
    let runner = open_engine(&config, &mut settings, registries, max_containers).await?;
    let engine = runner.engine();
    let has_checkpoint = config.state_dir.join(CHECKPOINT).is_dir();
    if has_checkpoint {
        checkpoint::restore(&runner, &config.state_dir, engine_opened_at).await.map_err(DaemonError::Checkpoint)?;
    }

    // Start the swarm node.
    let node = NodeOptions {
        advertise_addr: config.advertise_addr,
        listen_addr: config.listen_addr,
        tick: config.election_timeout_ms.map_or(TICK, tick),
        ..NodeOptions::new(config.state_dir.clone(), runner.clone())
    };
    let (handle, mut event_loop) = core::start(node)?;
    runner.set_node(handle.clone());
    if handle.swarm_info().await.state != LocalNodeState::Inactive {
        engine.config().check_swarm_compatible().map_err(DaemonError::LiveRestore)?;
    }
    // Don't wait for a leader after restoring a checkpoint, because the cluster may not have had a leader when the
    // checkpoint was taken. Only the process that started this daemon knows whether to expect a leader.
    handle.wait_for_leader(if has_checkpoint { Duration::ZERO } else { LEADER_TIMEOUT }).await;

    // Open the API.
    let this_node = ThisNode { node: handle.clone(), networking: runner.networking().clone() };
    let api = Api::new(Arc::new(this_node), engine.clone(), config.node_name.clone(), config.state_dir.clone());
    serve_metrics(&config, &mut settings, &api).await?;
    settings.apply(engine).await?;
    info!("node {} is serving the API on {}", config.node_name, config.socket.display());
    signal_ready();
    tokio::spawn(trim_memory());

    let reloads = async {
        while hangup.recv().await.is_some() {
            if settings.reload(engine).await {
                handle.update_description().await;
                engine.emit_event("daemon", "reload", &api.engine_id(), &[("name", &config.node_name)]);
            }
        }
    };
    let outcome = tokio::select! {
        served = serve::api(listener, api.clone(), |_| {}) => served.map_err(DaemonError::Api),
        served = serve_if_any(host_listener, api.clone(), |_| {}) => served.map_err(DaemonError::InheritedApi),
        served = serve_if_any(inherited_listener, api.clone(), audit::log) => served.map_err(DaemonError::InheritedApi),
        // After a panic in the event loop, only a new daemon can serve the swarm.
        _ = &mut event_loop => return Err(DaemonError::NodeCrashed),
        () = reloads => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    };

    // A daemon that fails leaves its containers to the next one.
    let shutdown_timeout = settings.shutdown_timeout().filter(|_| outcome.is_ok());
    let containers = if shutdown_timeout.is_some() { "stopping its containers" } else { "its containers keep running" };
    info!("node {} is shutting down; {containers}", config.node_name);

    // The swarm node stops first, as in Docker, so that it doesn't replace the tasks whose containers exit.
    handle.shutdown().await;
    let _ = event_loop.await;
    let _ = fs::remove_file(&config.socket);
    if let Some(timeout) = shutdown_timeout {
        engine.shut_down(timeout).await;
    }
    info!("Daemon shutdown complete");
    outcome
}

/// Opens the container engine, which restarts containers according to their restart policies.
async fn open_engine(
    config: &DaemonConfig,
    settings: &mut Configuration,
    registries: Outside,
    max_containers: Option<u32>,
) -> Result<Arc<EngineTasks>, DaemonError> {
    let cgroups = match config.cgroup_parent.clone() {
        Some(parent) => CgroupMode::Enforce { parent },
        None => CgroupMode::Ignore,
    };
    let options = Options { shim_exe: PathBuf::from("/proc/self/exe"), cgroups, host: Host::from_environment() };

    let engine_config = settings.engine_config()?;
    let on_bridge_error = |error| settings.on_failure(Mistake::AtStart(format!("{BRIDGE_FAILED}: {error}")));
    let runner =
        EngineTasks::open(&config.state_dir, options, &config.node_name, engine_config, on_bridge_error).await?;

    let engine = runner.engine();
    if let Some(max) = max_containers {
        engine.set_max_containers(max);
    }
    engine.set_registries(Registries::default().reaching(registries));
    Ok(Arc::new(runner))
}

/// Serves metrics on the address from `daemon.json`, or else on the one from `config`, if there is one.
async fn serve_metrics(config: &DaemonConfig, settings: &mut Configuration, api: &Arc<Api>) -> Result<(), DaemonError> {
    if let Some(addr) = settings.metrics_addr() {
        let Err(error) = serve::metrics(addr, api).await else { return Ok(()) };
        let why = configuration::reason(&error);
        settings
            .on_failure(Mistake::AtStart(format!("failed to start metrics server: listen tcp {addr}: bind: {why}")))?;
    }

    let Some(addr) = config.metrics_addr else { return Ok(()) };
    serve::metrics(addr, api).await.map_err(|source| DaemonError::Metrics { addr, source })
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
async fn serve_if_any(listener: Option<UnixListener>, api: Arc<Api>, observe: serve::Observer) -> io::Result<()> {
    match listener {
        Some(listener) => serve::api(listener, api, observe).await,
        None => std::future::pending().await,
    }
}

fn take_listener(fd: RawFd) -> Result<UnixListener, DaemonError> {
    if fd <= 2 {
        return Err(DaemonError::InvalidListener(fd));
    }

    // SAFETY: the parent process opened this descriptor for the daemon, and nothing else in this process uses it.
    let listener = std::os::unix::net::UnixListener::from(unsafe { OwnedFd::from_raw_fd(fd) });
    let close_on_exec = nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC);
    let failed = |source| DaemonError::InheritSocket { fd, source };
    nix::fcntl::fcntl(&listener, close_on_exec).map_err(|errno| failed(errno.into()))?;
    listener.set_nonblocking(true).map_err(failed)?;
    UnixListener::from_std(listener).map_err(failed)
}

fn listen(socket: &Path) -> Result<UnixListener, DaemonError> {
    let failed = |source| DaemonError::Listen { path: socket.into(), source };
    match fs::remove_file(socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
        _ => {}
    }
    if let Some(dir) = socket.parent() {
        fs::create_dir_all(dir).map_err(failed)?;
    }

    let listener = UnixListener::bind(socket).map_err(failed)?;
    fs::set_permissions(socket, fs::Permissions::from_mode(0o660)).map_err(failed)?;
    Ok(listener)
}

fn descriptor_in(variable: &str) -> Option<RawFd> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Tells the parent process that the API is ready.
fn signal_ready() {
    if let Some(path) = std::env::var_os(NOTIFY_SOCKET) {
        let _ = std::os::unix::net::UnixDatagram::unbound().and_then(|socket| socket.send_to(b"READY=1", path));
    }

    let Some(fd) = descriptor_in(READY_FD) else { return };
    if fd <= 2 {
        return;
    }
    // SAFETY: the parent process opened this descriptor for the daemon to write to and close, and nothing else in this
    // process uses it.
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    let _ = fs::File::from(fd).write_all(b"\n");
}
