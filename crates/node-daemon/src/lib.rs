//! The daemon of one node: reads its configuration, opens containers, swarm and API in that order, and runs until it is told to end.
//! Ending it ends no container: the next daemon finds them again.
//!
//! It joins three that do not know each other. `tasks` has the swarm's tasks run by the container engine, `this_node` answers what the API
//! asks of the swarm, and `serve` has the API's sockets.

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
use container_engine::registry::Registries;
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

/// Names the descriptor on which one byte says that the socket answers.
const READY_FD: &str = "SWARMLAB_READY_FD";

/// Filters what the daemon logs, as `swarm_node=debug`.
const LOG_FILTER: &str = "SWARMLAB_LOG";

/// A manager that was started again opens its API when it knows who leads, as Docker's does; without a majority after so long.
const ELECTION: Duration = Duration::from_secs(5);

/// On a busy machine a manager may get its turn so late; the others must not take it for dead.
const SHORTEST_TICK: Duration = Duration::from_millis(20);

/// Threads for blocking work (images, mostly) live so long without any; each costs memory while it waits.
const IDLE_THREADS_LIVE: Duration = Duration::from_secs(2);

/// At most so many of them: a node has few disks and fewer processors.
const BLOCKING_THREADS: usize = 8;

/// Unpacking an image needs no more.
const BLOCKING_STACK_BYTES: usize = 1024 * 1024;

/// When memory is given back that nothing uses: soon after the start, which takes the most, and then now and again.
const FIRST_REST: Duration = Duration::from_secs(3);
const REST: Duration = Duration::from_secs(60);

/// What the daemon is started with, as JSON.
#[derive(Debug, Clone, Deserialize)]
pub struct DaemonConfig {
    /// The host's name, and so the node's in a swarm.
    pub node_name: String,
    /// The address for other nodes, unless the user names one.
    #[serde(default)]
    pub advertise_addr: Option<IpAddr>,
    /// Where to listen for other nodes, unless the user says.
    #[serde(default)]
    pub listen_addr: Option<IpAddr>,
    /// Raft log, certificates, images, containers.
    pub state_dir: PathBuf,
    /// The Docker API's socket.
    pub socket: PathBuf,
    /// Another socket to answer at, which whoever started the daemon has opened and listens at already, by its number. Nobody on
    /// the node can put another in its place, as they can with a path.
    #[serde(default)]
    pub listener: Option<RawFd>,
    /// Group below which containers get theirs; `None`: limits are accepted and not enforced.
    #[serde(default)]
    pub cgroup_parent: Option<String>,
    /// How long managers wait at least for a sign of their leader before they elect another, in milliseconds; `None`: ten
    /// seconds, as Docker's. All managers must have the same.
    #[serde(default)]
    pub election_timeout_ms: Option<u64>,
    /// The engine's labels, `KEY=VALUE`; as in Docker's `daemon.json`, like the next.
    #[serde(default)]
    pub labels: Vec<String>,
    /// What services can reserve here: `GPU=2`, or `GPU=UUID1` for one with a name.
    #[serde(default, rename = "node-generic-resources")]
    pub node_generic_resources: Vec<String>,
    /// Registries that may be spoken to without encryption: `HOST:PORT`, or a range of addresses.
    #[serde(default, rename = "insecure-registries")]
    pub insecure_registries: Vec<String>,
    /// Where to tell what there is to count, in Prometheus' format.
    #[serde(default, rename = "metrics-addr")]
    pub metrics_addr: Option<SocketAddr>,
}

/// Runs the daemon; `args` are `--config FILE`. With `--checkpoint STATE_DIR` it only writes a [`CHECKPOINT`] there.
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

fn read_config(path: &Path) -> Result<DaemonConfig, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("read {}: {error}", path.display()))?;
    serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
}

fn run(config: DaemonConfig) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_keep_alive(IDLE_THREADS_LIVE)
        .thread_stack_size(BLOCKING_STACK_BYTES)
        .build()
        .map_err(|error| format!("start the event loop: {error}"))?;
    let result = runtime.block_on(serve_node(config));
    // Requests that still run must not hold up the end.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve_node(config: DaemonConfig) -> Result<(), String> {
    let mut terminate = signal(SignalKind::terminate()).map_err(|error| format!("catch SIGTERM: {error}"))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| format!("catch SIGINT: {error}"))?;
    let handed = config.listener.map(take_listener).transpose()?;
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
        .map_err(|error| format!("the daemon's configuration: {error}"))?;
    engine.set_offer(offer);
    engine.set_registries(Registries::new(config.insecure_registries.clone()));

    let restores = config.state_dir.join(CHECKPOINT).is_dir();
    // Containers may mount the socket, so it must exist before they are restarted.
    let early_listener = restores.then(|| listen(&config.socket)).transpose()?;
    if restores {
        let restored = checkpoint::restore(&runner, &config.state_dir, opened).await;
        restored.map_err(|error| format!("restore the checkpoint: {error}"))?;
    }

    let node = NodeOptions {
        advertise_addr: config.advertise_addr,
        listen_addr: config.listen_addr,
        tick: config.election_timeout_ms.map_or(TICK, tick),
        ..NodeOptions::new(config.state_dir.clone(), runner.clone())
    };
    let (handle, running) = core::start(node).map_err(|error| error.to_string())?;
    runner.set_node(handle.clone());
    // Whoever restores a checkpoint knows whether there was a leader to wait for.
    handle.led(if restores { Duration::ZERO } else { ELECTION }).await;
    let this_node = ThisNode { node: handle.clone(), networking: runner.networking().clone() };
    let api = Api::new(Arc::new(this_node), engine, config.node_name.clone(), config.state_dir.clone());
    if let Some(addr) = config.metrics_addr {
        serve::metrics(addr, &api).await.map_err(|error| format!("serve metrics at {addr}: {error}"))?;
    }
    let listener = early_listener.map_or_else(|| listen(&config.socket), Ok)?;
    info!("node {} answers at {}", config.node_name, config.socket.display());
    announce();
    tokio::spawn(give_back_memory());

    let outcome = tokio::select! {
        served = serve::api(listener, api.clone()) => {
            served.map_err(|error| format!("the API's socket failed: {error}"))
        }
        served = serve_if_any(handed, api) => served.map_err(|error| format!("the socket handed over failed: {error}")),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    };
    info!("node {} ends; its containers go on", config.node_name);
    handle.shutdown().await;
    let _ = running.await;
    let _ = fs::remove_file(&config.socket);
    outcome
}

/// Takes away what a daemon that kept its state there left in this process's network, its containers having ended. A sandbox's
/// network goes by itself; a machine's own does not.
///
/// # Errors
/// With the reason, where something is left.
pub fn clear_network(state_dir: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("start the event loop: {error}"))?;
    runtime.block_on(container_engine::clear_network(state_dir)).map_err(|error| error.to_string())
}

/// Raft counts in ticks, by Docker's settings ten for an election. Ten shorter ones keep the signs of life as frequent as they
/// must be for it. On a slow machine they are longer, up to Docker's: else a busy leader is taken for dead again and again.
fn tick(election_timeout_ms: u64) -> Duration {
    Duration::from_millis(election_timeout_ms / 10).saturating_mul(swarm_node::clock::calm()).clamp(SHORTEST_TICK, TICK)
}

/// Returns to the kernel what starting took, and later what a rush of work left behind.
async fn give_back_memory() {
    let mut wait = FIRST_REST;
    loop {
        tokio::time::sleep(wait).await;
        container_runtime::memory::give_back();
        wait = REST;
    }
}

/// Never returns without a socket.
async fn serve_if_any(listener: Option<UnixListener>, api: Arc<Api>) -> std::io::Result<()> {
    match listener {
        Some(listener) => serve::api(listener, api).await,
        None => std::future::pending().await,
    }
}

fn take_listener(fd: RawFd) -> Result<UnixListener, String> {
    if fd <= 2 {
        return Err(format!("the daemon's configuration: {fd} is no number of a socket for it"));
    }
    // SAFETY: the starter opened this descriptor for us, and nothing else here knows of it.
    let listener = std::os::unix::net::UnixListener::from(unsafe { OwnedFd::from_raw_fd(fd) });
    let close_on_exec = nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC);
    nix::fcntl::fcntl(&listener, close_on_exec)
        .map_err(std::io::Error::from)
        .and_then(|_| listener.set_nonblocking(true))
        .and_then(|()| UnixListener::from_std(listener))
        .map_err(|error| format!("take over the socket {fd}: {error}"))
}

fn listen(socket: &Path) -> Result<UnixListener, String> {
    let failed = |error: std::io::Error| format!("listen at {}: {error}", socket.display());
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

/// Tells whoever started the daemon that it answers now.
fn announce() {
    let Some(fd) = std::env::var(READY_FD).ok().and_then(|text| text.parse::<RawFd>().ok()) else { return };
    if fd <= 2 {
        return;
    }
    // SAFETY: the starter opened this descriptor for us to write to and close, and nothing else here knows of it.
    let fd = unsafe { OwnedFd::from_raw_fd(fd) };
    let _ = fs::File::from(fd).write_all(b"\n");
}
