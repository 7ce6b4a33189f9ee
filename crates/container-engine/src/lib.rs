//! The container engine that backs the Docker API and runs swarm tasks.
//!
//! [`Engine`] combines `container-runtime` (processes, images and logs) with `overlay-network` (interfaces) to provide
//! Docker's containers, with restart policies, auto-removal, volumes, network endpoints and events. The extra state is
//! a [`Record`], which the runtime stores in the container's state file, so a restarted daemon resumes where it left
//! off.
//!
//! The Docker API's JSON and the swarm are implemented in other crates. The engine reaches the swarm's networks through
//! [`SwarmNetworks`].

mod attachment;
mod build;
mod commit;
mod compat;
mod config;
mod create;
mod draft;
mod events;
mod kept_events;
mod lifecycle;
mod limit;
pub mod logging;
mod machine;
mod mounted;
mod network;
mod offer;
mod ports;
mod record;
pub mod registry;
mod request;
mod restart;
pub mod settings;
mod shutdown;
mod update;
mod volumes;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use container_runtime::{Attached, ContainerId, Error, Inspect, Options, Result, Status, durable};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::{Notify, oneshot, watch};

pub use attachment::{Attachment, Endpoint, Published, endpoint_id};
pub use build::{Build, BuildError, BuildRequest};
pub use commit::Naming;
#[allow(deprecated)]
pub use compat::{MOST_PORTS, PortWish, PortWishes};
pub use config::{EngineConfig, LiveRestoreInSwarm, RegistryConfig};
pub use create::single_user_note;
pub use events::{DockerEvent, EventHub};
pub use machine::{memory_bytes, processors};
pub use network::{
    CONFIG_FROM, EndpointOptions, LocalNetwork, NetworkDefaults, NetworkMember, NetworkOptions, Networks, PREDEFINED,
    SwarmFuture, SwarmNetworks, clear as clear_network, dns_names, local_network_id,
};
pub use offer::{Offer, OfferError};
pub use ports::{DesiredPort, DesiredPorts, MAX_PORTS, Port, port_range};
pub use record::{MountPoint, Record};
pub use request::{CreateContainer, RestartPolicy, Update};
pub use volumes::{Volume, Volumes};
pub use wait::WaitCondition;

use registry::Registries;

/// The container engine of one node. Clones share the same state.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Inner>,
}

struct Inner {
    /// The container runtime, which holds the containers and an [`Entry`] for each.
    runtime: Runtime,
    /// The node's local networks.
    networks: Arc<Networks>,
    /// The swarm's networks.
    swarm: Arc<dyn SwarmNetworks>,
    config: Mutex<Arc<EngineConfig>>,
    is_shutting_down: AtomicBool,
    /// The registry settings, which are set before the first pull or push.
    registries: OnceLock<Registries>,
    max_containers: OnceLock<u32>,
    volumes: Volumes,
    mounted: mounted::Mounted,
    /// The key that authenticates this node's build cache entries.
    build_secret: build::Secret,
    /// The intermediate images of running builds, with their reference counts.
    in_progress: Mutex<BTreeMap<String, usize>>,
    /// The images kept from builds in which a command failed.
    unfinished: Mutex<BTreeSet<String>>,
    /// The callback that receives the duration of container actions, such as create, start and remove.
    clock: OnceLock<ActionClock>,
}

/// A callback that is called after each successful container action, with Docker's name for the action and its
/// duration.
pub type ActionClock = Box<dyn Fn(&'static str, Duration) + Send + Sync>;

/// A simplified container state, for statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalState {
    /// The container is running.
    Running,
    /// The container is paused.
    Paused,
    /// The container is not running.
    Stopped,
}

impl LocalState {
    fn of(container: &Inspect) -> Self {
        match container.state.status {
            Status::Running if container.state.paused => Self::Paused,
            Status::Running => Self::Running,
            _ => Self::Stopped,
        }
    }
}

/// The container runtime, with an [`Entry`] stored for each container.
pub type Runtime = container_runtime::Runtime<Arc<Entry>>;

/// The engine's state for one container. Its record is persisted in the container's state file.
pub struct Entry {
    record: Mutex<Record>,
    network_options: Mutex<NetworkOptions>,
    /// Serializes state changes of this container.
    busy: tokio::sync::Mutex<()>,
    /// Set while the container is waiting to be restarted. Signalling the `Notify` cancels the restart.
    restarting: Mutex<Option<Arc<Notify>>>,
    /// The clients that attached before the container was started.
    waiting: Mutex<Vec<PendingAttach>>,
    /// Set during a user-requested restart, so that a container run with `--rm` isn't removed when it stops.
    skip_auto_remove: AtomicBool,
    /// Set while the container is being started.
    starting: AtomicBool,
    /// Set once the container has been removed.
    gone: watch::Sender<bool>,
}

/// A client that attached before the container was started, and the streams that the client requested.
struct PendingAttach {
    stdin: bool,
    stdout: bool,
    stderr: bool,
    ready: oneshot::Sender<Attached>,
}

impl Entry {
    fn new(record: Record, network_options: NetworkOptions) -> Self {
        Self {
            record: Mutex::new(record),
            network_options: Mutex::new(network_options),
            busy: tokio::sync::Mutex::new(()),
            restarting: Mutex::new(None),
            waiting: Mutex::new(Vec::new()),
            skip_auto_remove: AtomicBool::new(false),
            starting: AtomicBool::new(false),
            gone: watch::Sender::new(false),
        }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }

    fn is_restarting(&self) -> bool {
        lock(&self.restarting).is_some()
    }

    fn should_auto_remove(&self) -> bool {
        self.record().auto_remove && !self.skip_auto_remove.load(Ordering::Relaxed)
    }
}

/// The persistent part of an [`Entry`].
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    record: Record,
    #[serde(default, skip_serializing_if = "NetworkOptions::is_empty")]
    network_options: NetworkOptions,
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        let record = self.record().clone();
        let network_options = lock(&self.network_options).clone();
        Stored { record, network_options }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        Stored::deserialize(deserializer).map(|stored| Self::new(stored.record, stored.network_options))
    }
}

/// Opens the container runtime and the local networks, which are the parts of the engine that don't depend on a swarm.
///
/// Pass both to [`Engine::open`]. This function must be called from within a Tokio runtime.
pub async fn open_local(state_dir: &Path, options: Options) -> Result<(Runtime, Arc<Networks>)> {
    let events = Arc::new(EventHub::open(state_dir));
    let hub = events.clone();
    let runtime = Runtime::open(state_dir, options, move |event| hub.publish_runtime_event(event)).await?;
    Ok((runtime, Networks::open(state_dir, events).await?))
}

// Locks a mutex, ignoring poisoning. Each value is updated in a single step, so a panic can't leave it inconsistent.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Engine {
    /// Opens the engine and takes over the existing containers in the container runtime. Stopped containers are started
    /// if their restart policy requires it.
    ///
    /// `networks` provides the node's local networks, and `swarm` provides the swarm's networks. This function must be
    /// called from within a Tokio runtime.
    pub async fn open(
        state_dir: &Path,
        runtime: Runtime,
        networks: Arc<Networks>,
        swarm: Arc<dyn SwarmNetworks>,
    ) -> Result<Self> {
        Self::open_with(state_dir, runtime, networks, swarm, EngineConfig::default(), Err).await
    }

    /// Like [`open`](Self::open), with an operator's settings.
    ///
    /// If `docker0` can't be given its configured address or MTU, `on_bridge_error` decides whether to continue.
    pub async fn open_with<E: From<Error>>(
        state_dir: &Path,
        runtime: Runtime,
        networks: Arc<Networks>,
        swarm: Arc<dyn SwarmNetworks>,
        config: EngineConfig,
        on_bridge_error: impl FnOnce(Error) -> std::result::Result<(), E>,
    ) -> std::result::Result<Self, E> {
        runtime.set_default_dns(config.dns.clone());
        networks.set_defaults(config.networks.clone());

        let host = runtime.host();
        let inner = Inner {
            runtime,
            networks,
            swarm,
            config: Mutex::new(Arc::new(config)),
            is_shutting_down: AtomicBool::new(false),
            registries: OnceLock::new(),
            max_containers: OnceLock::new(),
            volumes: Volumes::open(&state_dir.join("volumes"), host)?,
            mounted: mounted::Mounted::default(),
            build_secret: build::Secret::open(&state_dir.join("build.secret"))?,
            in_progress: Mutex::default(),
            unfinished: Mutex::default(),
            clock: OnceLock::new(),
        };
        let engine = Self { inner: Arc::new(inner) };

        // Subscribe before inspecting the containers, so that no exit is missed.
        let (_, events) = engine.events().subscribe();
        engine.clean_up_builds().await;
        engine.adopt_records(&state_dir.join("engine"));
        engine.adopt_endpoints().await;
        engine.update_default_bridge().await.or_else(on_bridge_error)?;
        tokio::spawn(engine.clone().watch_exits(events));
        engine.resume_log_forwarding().await;
        engine.restart_after_boot().await;
        Ok(engine)
    }

    /// Returns the underlying container runtime.
    pub fn runtime(&self) -> &Runtime {
        &self.inner.runtime
    }

    /// Returns this node's event hub.
    pub fn events(&self) -> &EventHub {
        self.inner.networks.events()
    }

    /// Sets the node's labels and generic resources. Call this once, before the node joins a swarm.
    pub fn set_offer(&self, offer: Offer) {
        self.reconfigure(|config| config.offer = offer);
    }

    /// Sets which registries may be accessed without TLS. Call this once, before the first registry access.
    pub fn set_registries(&self, registries: Registries) {
        let _ = self.inner.registries.set(registries);
    }

    /// Returns the registry settings.
    pub fn registries(&self) -> &Registries {
        self.inner.registries.get_or_init(Registries::default)
    }

    /// Sets the callback that receives the duration of each container action. Only the first call has an effect.
    pub fn set_clock(&self, clock: ActionClock) {
        let _ = self.inner.clock.set(clock);
    }

    fn record_duration(&self, action: &'static str, since: Instant) {
        if let Some(clock) = self.inner.clock.get() {
            clock(action, since.elapsed());
        }
    }

    /// Returns the engine's labels and generic resources.
    pub fn offer(&self) -> Offer {
        self.config().offer.clone()
    }

    /// Returns the node's volumes.
    pub fn volumes(&self) -> &Volumes {
        &self.inner.volumes
    }

    /// Returns the container that runs a swarm task.
    pub fn of_task(&self, task: &str) -> Option<ContainerId> {
        self.inner.runtime.find_by_metadata(|entry| entry.record().task.as_deref() == Some(task))
    }

    /// Finds a container by name, ID or unique ID prefix.
    pub fn resolve(&self, name: &str) -> Result<ContainerId> {
        self.inner.runtime.resolve(name)
    }

    /// Returns a container's state in the container runtime, the engine's record of it, and whether it is waiting to be
    /// restarted.
    pub fn inspect(&self, id: &ContainerId) -> Result<(Inspect, Record, bool)> {
        let inspect = self.inner.runtime.inspect(id)?;
        let entry = self.entry(id)?;
        let record = entry.record().clone();
        Ok((inspect, record, entry.is_restarting()))
    }

    /// Returns all containers, newest first.
    pub fn list(&self) -> Vec<(Inspect, Record, bool)> {
        let mut all: Vec<_> = self.inner.runtime.list().iter().filter_map(|one| self.inspect(&one.id).ok()).collect();
        all.sort_by_key(|(inspect, ..)| std::cmp::Reverse(inspect.created_at));
        all
    }

    /// Returns the simplified state of every container, for statistics.
    pub fn count(&self) -> Vec<LocalState> {
        self.inner.runtime.list().iter().map(LocalState::of).collect()
    }

    /// Returns whether the node was started by a user other than root. Running in a user namespace doesn't prove this,
    /// because nodes started by root can use one too. The difference is that only those nodes enforce resource limits.
    pub fn rootless(&self) -> bool {
        self.inner.runtime.is_confined() && !self.inner.runtime.enforces_limits()
    }

    /// Returns the size in bytes of a container's writable layer, and its total size including the image.
    pub fn sizes(&self, id: &ContainerId) -> (u64, u64) {
        let image = self.inner.runtime.inspect(id).and_then(|one| self.inner.runtime.images().resolve(&one.image_id));
        let writable = self.inner.runtime.own_bytes(id);
        (writable, writable + image.map_or(0, |image| image.size()))
    }

    fn entry(&self, id: &ContainerId) -> Result<Arc<Entry>> {
        self.inner.runtime.metadata(id)
    }

    fn save(&self, id: &ContainerId) -> Result<()> {
        self.inner.runtime.save(id)
    }

    /// Migrates container records from earlier versions of swarmlab, which stored the records in a separate directory.
    fn adopt_records(&self, folder: &Path) {
        if !folder.exists() {
            return;
        }

        for inspect in self.inner.runtime.list() {
            let id = &inspect.id;
            if self.entry(id).is_ok() {
                continue;
            }

            let record = durable::read(&folder.join(format!("{id}.json"))).unwrap_or_else(|error| {
                tracing::warn!(container = %id, "{error}; using default settings for this container");
                None
            });
            let entry = Entry::new(record.unwrap_or_default(), NetworkOptions::default());
            if let Err(error) = self.inner.runtime.set_metadata(id, Arc::new(entry)) {
                // Return without deleting the old records, so that the migration is retried when the daemon next
                // starts.
                tracing::error!(container = %id, "{error}");
                return;
            }
        }
        let _ = std::fs::remove_dir_all(folder);
    }
}
