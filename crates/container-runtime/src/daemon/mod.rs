//! The daemon side of the runtime: the container table and the operations on it. Each running container is supervised
//! by its own shim.

pub(crate) mod client;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod health;
mod images;
mod lifecycle;
pub(crate) mod logs;
mod monitor;
pub(crate) mod names;
mod pause;
mod prober;
pub(crate) mod record;
pub(crate) mod stream;
pub(crate) mod top;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::config::Dns;
use crate::durable;
use crate::error::{Context, Error, Result};
use crate::host::Host;
use crate::id::ContainerId;
use crate::image;
use crate::lock;
use crate::plan::Paths;
use crate::privilege::Privilege;
use events::{Event, EventKind};
use record::{Inspect, Record, State, Status, StoredRef};

/// Options for opening a [`Runtime`].
#[derive(Debug, Clone)]
pub struct Options {
    /// The path of the swarmlab binary. The binary is run as each container's shim (`EXE shim DIR`), and is
    /// bind-mounted into containers of the built-in images. It must be visible in the daemon's mount namespace. The
    /// path `/proc/self/exe` is resolved when the runtime is opened.
    pub shim_exe: PathBuf,
    /// Whether to enforce resource limits.
    pub cgroups: CgroupMode,
    /// The namespaces in which the node's users run and containers are created. `None` means the daemon's own
    /// namespaces.
    pub host: Option<Host>,
}

/// How memory, CPU and process limits are handled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CgroupMode {
    /// Enforce limits with cgroups. They are created under `parent`, in each cgroup hierarchy in `/sys/fs/cgroup`.
    Enforce {
        /// The parent cgroup, such as `/swarmlab/lab1/manager1`. It is created on first use, and the caller must remove
        /// it.
        parent: String,
    },
    /// Accept limits but don't enforce them.
    Ignore,
}

/// Settings that are fixed while the runtime is open.
#[derive(Debug)]
pub(crate) struct Setup {
    pub exe: PathBuf,
    pub privilege: Privilege,
    pub host: Option<Host>,
    /// The parent of the containers' cgroups, or `None` if limits aren't enforced.
    pub cgroup_parent: Option<String>,
    pub images_dir: PathBuf,
    pub containers_dir: PathBuf,
    /// The parent of the containers' log directories.
    pub logs_dir: PathBuf,
}

impl Setup {
    /// Returns the path of a container's cgroup.
    pub(crate) fn cgroup(&self, id: &ContainerId) -> Option<String> {
        self.cgroup_parent.as_ref().map(|parent| format!("{parent}/{id}"))
    }
}

/// Metadata that the runtime's caller stores with each container.
///
/// The metadata is stored together with the runtime's own record of the container, both in memory and on disk. The two
/// are therefore always created and removed together.
pub trait ContainerMetadata: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<K: Clone + Serialize + DeserializeOwned + Send + Sync + 'static> ContainerMetadata for K {}

/// The container runtime of one node. Clones share the same state.
#[derive(Clone)]
pub struct Runtime<K = ()> {
    pub(crate) inner: Arc<Inner<K>>,
}

type Listener = Box<dyn Fn(Event) + Send + Sync>;

pub(crate) struct Inner<K> {
    pub setup: Setup,
    pub images: image::Store,
    entries: Mutex<BTreeMap<ContainerId, Arc<Entry<K>>>>,
    pub execs: Mutex<BTreeMap<String, Arc<exec::Exec>>>,
    listener: Listener,
    /// The total number of health probes, and the number that failed.
    pub probes: [AtomicU64; 2],
    /// The DNS settings of containers that don't have their own.
    pub default_dns: Mutex<Dns>,
}

/// An entry in the container table.
pub(crate) struct Entry<K> {
    pub dir: PathBuf,
    record: Mutex<Record>,
    metadata: OnceLock<K>,
    pub state: watch::Sender<State>,
    /// Serializes lifecycle operations on this container.
    pub busy: tokio::sync::Mutex<()>,
    /// `false` while the container has a running shim.
    pub shim_gone: watch::Sender<bool>,
}

impl<K: ContainerMetadata> Entry<K> {
    pub(crate) fn new(dir: PathBuf, record: Record, metadata: Option<K>) -> Arc<Entry<K>> {
        Arc::new(Entry {
            dir,
            record: Mutex::new(record),
            metadata: metadata.map_or_else(OnceLock::new, OnceLock::from),
            state: watch::Sender::new(State::created()),
            busy: tokio::sync::Mutex::new(()),
            shim_gone: watch::Sender::new(true),
        })
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }

    pub(crate) fn status(&self) -> Status {
        self.state.borrow().status
    }

    pub(crate) fn save(&self) -> Result<()> {
        let record = self.record().clone();
        durable::write(&self.dir.join(Paths::RECORD), &StoredRef { record: &record, metadata: self.metadata.get() })
    }
}

impl<K: ContainerMetadata> Runtime<K> {
    /// Opens the state directory, rediscovers running shims and exited containers, and adds the built-in images.
    ///
    /// `listener` receives all later events, synchronously and in order. It must not call back into the runtime. This
    /// function must be called from within a Tokio runtime.
    pub async fn open(
        state_dir: &Path,
        options: Options,
        listener: impl Fn(Event) + Send + Sync + 'static,
    ) -> Result<Self> {
        let privilege = Privilege::current();
        let exe = std::fs::canonicalize(&options.shim_exe)
            .context(|| format!("failed to find the shim executable {}", options.shim_exe.display()))?;

        let cgroup_parent = match options.cgroups {
            CgroupMode::Enforce { parent } => Some(format!("/{}", parent.trim_matches('/'))),
            CgroupMode::Ignore => None,
        };
        // Like Docker, run containers without their limits if this machine can't enforce them.
        let cgroup_parent = cgroup_parent.filter(|parent| crate::shim::cgroup::can_enforce(parent));

        let state_dir = std::path::absolute(state_dir).context(|| "failed to find the state directory".into())?;
        let setup = Setup {
            exe,
            privilege,
            host: options.host,
            cgroup_parent,
            images_dir: state_dir.join("images"),
            containers_dir: state_dir.join("containers"),
            logs_dir: state_dir.join(if options.host.is_some() { logs::HOST_LOGS } else { "containers" }),
        };
        for dir in [&setup.containers_dir, &setup.logs_dir] {
            std::fs::create_dir_all(dir).context(|| format!("failed to create {}", dir.display()))?;
        }

        let images = image::Store::open(&setup.images_dir, privilege)?;
        let inner = Inner {
            setup,
            images,
            entries: Mutex::default(),
            execs: Mutex::default(),
            listener: Box::new(listener),
            probes: Default::default(),
            default_dns: Mutex::default(),
        };
        let runtime = Self { inner: Arc::new(inner) };
        runtime.rediscover().await?;
        runtime.restore_logs();
        Ok(runtime)
    }

    /// Returns the number of health probes since the daemon started, and how many of them failed.
    pub fn health_checks(&self) -> (u64, u64) {
        let [all, failed] = &self.inner.probes;
        (all.load(Ordering::Relaxed), failed.load(Ordering::Relaxed))
    }

    /// Sets the DNS servers, search domains and options of containers that don't have their own. A container gets them
    /// when it starts.
    pub fn set_default_dns(&self, dns: Dns) {
        *lock(&self.inner.default_dns) = dns;
    }

    /// Completes a container's DNS settings with the defaults.
    fn effective_dns(&self, own: &Dns) -> Dns {
        let default = lock(&self.inner.default_dns);
        let pick = |own: &[String], default: &[String]| if own.is_empty() { default.to_vec() } else { own.to_vec() };
        Dns {
            servers: pick(&own.servers, &default.servers),
            search: pick(&own.search, &default.search),
            options: pick(&own.options, &default.options),
        }
    }

    /// Returns the image store.
    pub fn images(&self) -> &image::Store {
        &self.inner.images
    }

    /// Returns whether the daemon has root privileges only inside a user namespace, and not on the whole machine.
    pub fn is_confined(&self) -> bool {
        self.inner.setup.privilege.is_confined()
    }

    /// Returns the namespaces in which containers are created, or `None` if those are the daemon's own namespaces.
    pub fn host(&self) -> Option<Host> {
        self.inner.setup.host
    }

    /// Translates `pid` from the daemon's PID namespace to the PID that users on the node see. Returns 0 if they can't
    /// see the process.
    pub fn known_as(&self, pid: i32) -> i32 {
        self.host().map_or_else(|| crate::host::outer_number_of(pid), |host| host.number_of(pid))
    }

    /// Returns whether resource limits are enforced.
    pub fn enforces_limits(&self) -> bool {
        self.inner.setup.cgroup_parent.is_some()
    }

    /// Returns whether memory limits are enforced. A kernel may enforce other limits without these.
    pub fn enforces_memory_limits(&self) -> bool {
        self.inner.setup.cgroup_parent.as_deref().is_some_and(crate::shim::cgroup::can_limit_memory)
    }

    /// Returns whether swap limits are enforced. A kernel may enforce memory limits without these.
    pub fn enforces_swap_limits(&self) -> bool {
        self.inner.setup.cgroup_parent.as_deref().is_some_and(crate::shim::cgroup::can_limit_swap)
    }

    /// Returns whether containers can be restricted to certain CPUs. Other limits may be enforced without this one.
    pub fn enforces_cpusets(&self) -> bool {
        self.inner.setup.cgroup_parent.as_deref().is_some_and(crate::shim::cgroup::can_pin_cpus)
    }

    /// Returns all containers, oldest first.
    pub fn list(&self) -> Vec<Inspect> {
        let mut all: Vec<Inspect> = lock(&self.inner.entries).values().map(|e| inspect(e)).collect();
        all.sort_by_key(|i| i.created_at);
        all
    }

    /// Returns a container's configuration and state.
    pub fn inspect(&self, id: &ContainerId) -> Result<Inspect> {
        self.entry(id).map(|e| inspect(&e))
    }

    /// Returns the caller's metadata for a container. A container without metadata is reported as not found.
    pub fn metadata(&self, id: &ContainerId) -> Result<K> {
        let metadata = self.entry(id)?.metadata.get().cloned();
        metadata.ok_or_else(|| Error::not_found(format!("No such container: {id}")))
    }

    /// Returns the caller's metadata for every container that has any.
    pub fn all_metadata(&self) -> Vec<(ContainerId, K)> {
        let entries = lock(&self.inner.entries);
        entries.iter().filter_map(|(id, entry)| Some((id.clone(), entry.metadata.get()?.clone()))).collect()
    }

    /// Returns the first container whose metadata satisfies `test`.
    pub fn find_by_metadata(&self, test: impl Fn(&K) -> bool) -> Option<ContainerId> {
        // Release the table lock before calling `test`, because `test` may wait for another thread that needs that
        // lock.
        let entries: Vec<Arc<Entry<K>>> = self.entries().values().cloned().collect();
        entries.iter().find(|entry| entry.metadata.get().is_some_and(&test)).map(|entry| entry.record().id.clone())
    }

    /// Stores metadata for a container that has none yet.
    pub fn set_metadata(&self, id: &ContainerId, metadata: K) -> Result<()> {
        let entry = self.entry(id)?;
        let _ = entry.metadata.set(metadata);
        entry.save()
    }

    /// Writes a container's record and metadata to disk. Call this after changing the metadata.
    pub fn save(&self, id: &ContainerId) -> Result<()> {
        self.entry(id)?.save()
    }

    /// Finds a container by name, ID or unique ID prefix.
    pub fn resolve(&self, name: &str) -> Result<ContainerId> {
        let missing = || Error::not_found(format!("No such container: {name}"));
        let name = name.trim_prefix('/');
        if name.is_empty() {
            return Err(missing());
        }

        let entries = lock(&self.inner.entries);
        if let Some(id) = entries.keys().find(|id| id.as_str() == name) {
            return Ok(id.clone());
        }
        if let Some((id, _)) = entries.iter().find(|(_, e)| e.record().name == name) {
            return Ok(id.clone());
        }

        let mut hits = entries.keys().filter(|id| id.as_str().starts_with(name));
        match (hits.next(), hits.next()) {
            (Some(id), None) => Ok(id.clone()),
            (Some(_), Some(_)) => Err(Error::invalid(format!("Multiple IDs found with provided prefix: {name}"))),
            _ => Err(missing()),
        }
    }

    /// Returns the PID of the container's init process, in the daemon's PID namespace. The PID is available from the
    /// call to `set_up` until the container exits.
    pub fn pid(&self, id: &ContainerId) -> Result<Option<i32>> {
        Ok(self.entry(id)?.state.borrow().pid)
    }

    /// Subscribes to changes of a container's state. The receiver starts out with the current state.
    pub fn watch(&self, id: &ContainerId) -> Result<watch::Receiver<State>> {
        Ok(self.entry(id)?.state.subscribe())
    }

    pub(crate) fn entry(&self, id: &ContainerId) -> Result<Arc<Entry<K>>> {
        lock(&self.inner.entries).get(id).cloned().ok_or_else(|| Error::not_found(format!("No such container: {id}")))
    }

    pub(crate) fn entries(&self) -> MutexGuard<'_, BTreeMap<ContainerId, Arc<Entry<K>>>> {
        lock(&self.inner.entries)
    }

    pub(crate) fn emit(&self, entry: &Entry<K>, at: i64, kind: EventKind) {
        let event = {
            let record = entry.record();
            Event {
                at,
                container: record.id.clone(),
                name: record.name.clone(),
                image: record.config.image.clone(),
                labels: record.labels.clone(),
                kind,
            }
        };
        (self.inner.listener)(event);
    }

    /// Emits an image event.
    pub(crate) fn emit_image(&self, image: &str, kind: EventKind) {
        (self.inner.listener)(Event {
            at: durable::now_nanos(),
            container: ContainerId::default(),
            name: String::new(),
            image: image.to_owned(),
            labels: BTreeMap::new(),
            kind,
        });
    }
}

fn inspect<K: ContainerMetadata>(entry: &Entry<K>) -> Inspect {
    let state = entry.state.borrow().clone();
    let record = entry.record();
    Inspect {
        id: record.id.clone(),
        name: record.name.clone(),
        created_at: record.created_at,
        config: record.config.clone(),
        image_id: record.image_id.clone(),
        args: record.args.clone(),
        env: record.env.clone(),
        working_dir: record.cwd.clone(),
        user: record.user.clone(),
        labels: record.labels.clone(),
        stop_signal: record.stop_signal,
        stop_grace: record.stop_grace,
        healthcheck: record.health.clone(),
        state,
    }
}
