//! A cluster whose nodes run in a [sandbox](lab_sandbox). All engines build on it.

use std::fs;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::actions::{self, Actions};
use super::daemon::{self, Daemon};
use super::formation::{self, Joiner};
use super::local_docker;
use super::resume_record::ResumeRecord;
use super::stopped::{self, BootDisks};
use super::{
    Cluster, ClusterSpec, Command, EngineError, ExecOptions, ExecResult, Fault, FaultState, Forwards, ImageAccess,
    ImageSource, Lifetime, NodePlan, Progress, Role,
};
use crate::background;
use crate::machine;
use lab_images::gateway;
use lab_sandbox::disks::{self, DiskStore};
use lab_sandbox::{Budget, NodeSpec, Running, Sandbox, SandboxError, SandboxSpec, Supervisor, seat, state};

/// The information that [`attach`] needs. It is written to the state directory once the cluster is up.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    format_version: u32,
    name: String,
    engine: String,
    nodes: Vec<NodePlan>,
    #[serde(default)]
    strict: bool,
    #[serde(default)]
    playground: bool,
    /// When the boot began, in milliseconds since the Unix epoch.
    #[serde(default)]
    booted_ms: i64,
}

const RECORD: &str = "cluster.json";

/// A summary of a running cluster.
#[derive(Debug, Clone, Serialize)]
pub struct Listed {
    /// The cluster's name.
    pub name: String,
    /// The engine's name, such as `embedded`.
    pub engine: String,
    /// The nodes, managers first.
    pub nodes: Vec<NodePlan>,
    /// Whether `swarmlab cluster up` started it.
    pub playground: bool,
}

/// Lists this user's running clusters, sorted by name.
pub fn list() -> Result<Vec<Listed>, EngineError> {
    let store = DiskStore::open()?;
    let records = store.names().into_iter().filter_map(|name| {
        // A cluster that is still booting has no record yet and isn't listed.
        let record = read_record(&store.running_dir(&name)?)?;
        Some(Listed { name: record.name, engine: record.engine, nodes: record.nodes, playground: record.playground })
    });
    Ok(records.collect())
}

/// Attaches to a running cluster by name.
pub fn attach(name: &str) -> Result<Box<dyn Cluster>, EngineError> {
    let Some(sandbox) = Sandbox::find(name)? else {
        let names: Vec<String> = list()?.into_iter().map(|cluster| cluster.name).collect();
        return Err(EngineError::NoSuchCluster {
            name: name.to_owned(),
            is_stopped: stopped::stopped_playground(name).is_some(),
            known: (!names.is_empty()).then(|| names.join(", ")),
        });
    };
    let Some(record) = read_record(sandbox.dir()) else {
        return Err(EngineError::Booting { name: name.to_owned() });
    };
    let daemon = super::daemon_of(&record.engine)?;
    Ok(Box::new(SandboxCluster { sandbox, record, daemon, helpers: Mutex::default() }))
}

/// Deletes a cluster by name, even if it is still booting, or is a stopped playground.
pub fn end(name: &str) -> Result<(), EngineError> {
    match attach(name) {
        Ok(cluster) => cluster.shutdown(),
        Err(EngineError::Booting { .. }) => match Sandbox::find(name)? {
            Some(sandbox) => Ok(sandbox.shutdown()?),
            // The cluster's boot was aborted in the meantime, so there is nothing to shut down.
            None => Ok(()),
        },
        Err(EngineError::NoSuchCluster { is_stopped: true, .. }) => stopped::discard(name),
        Err(error) => Err(error),
    }
}

fn read_record(dir: &std::path::Path) -> Option<Record> {
    serde_json::from_slice(&fs::read(dir.join(RECORD)).ok()?).ok()
}

/// The settings that an engine needs for its sandbox.
pub struct Layout {
    /// The mount point of the data directory in each node.
    pub data_at: PathBuf,
    /// Programs to symlink into the first directory of each node's `PATH`.
    pub tools: Vec<(String, PathBuf)>,
    /// Whether root in the nodes is the machine's real root user. This only applies when swarmlab runs as root.
    pub trusted: bool,
    /// The process that creates the nodes.
    pub supervisor: Supervisor,
}

/// Returns the tools that every node gets in addition to the machine's programs: `docker`, `netview`, `edit`, and
/// stand-ins for programs that can't work in a node.
pub fn tools(docker: &Path) -> Vec<(String, PathBuf)> {
    let ours = crate::stand_ins::NAMES
        .iter()
        .chain(&["docker-compose", "netview", crate::editor::NAME])
        .map(|name| ((*name).into(), PathBuf::from("swarmlab")));
    ours.chain([("docker".into(), docker.to_owned())]).collect()
}

/// Returns the mount that gives the nodes this machine's Compose, which may be in a directory that they can't see.
fn compose_mount(supervisor: &Supervisor) -> Option<(PathBuf, PathBuf)> {
    // Nodes in Docker's containers have their image's programs, not this machine's.
    if *supervisor != Supervisor::GUARD {
        return None;
    }

    let program = docker_endpoint::find_plugin("docker-compose")?.canonicalize().ok()?;
    Some((program, Path::new(docker_endpoint::NODE_PLUGINS).join("docker-compose")))
}

/// Boots a cluster.
pub fn boot(
    daemon: Box<dyn Daemon>,
    layout: Layout,
    spec: &ClusterSpec,
    progress: &mut dyn FnMut(Progress),
) -> Result<Box<dyn Cluster>, EngineError> {
    spec.validate()?;
    let internet = if spec.internet { Some(slirp4netns()?) } else { None };
    let started = Instant::now();
    let nodes = spec.nodes();
    let BootDisks { dir, saved: saved_on_disks } = boot_disks(spec, &*daemon)?;

    // The lab works without a cache, and a pull then explains that there is no registry access.
    let wants_cache = daemon.uses_image_cache() && spec.images != ImageAccess::default();
    let cache = if wants_cache { lab_images::Cache::open().ok() } else { None };

    let booted = jiff::Timestamp::now();
    let wanted = SandboxSpec {
        name: spec.name.clone(),
        nodes: nodes.iter().map(|node| NodeSpec { name: node.name.clone(), address: node.address }).collect(),
        binds: spec.binds.iter().cloned().chain(compose_mount(&layout.supervisor)).collect(),
        image_layers: cache.as_ref().map(lab_images::Cache::layers_dir),
        layers_in_memory: false,
        host_dir: spec.host_dir.clone(),
        internet,
        tools: layout.tools,
        data_at: layout.data_at,
        trusted: layout.trusted,
        resume: saved_on_disks.is_some(),
        persistent: spec.persistent,
        disks: dir,
        budget: spec.strict.then_some(Budget::STRICT).or(seat::is_inside().then_some(seat::LAB)),
        share: None,
    };
    let saved = match &spec.snapshot {
        Some(snapshot) => ResumeRecord::read(snapshot).map_err(|error| SandboxError::Refused(error.to_string()))?,
        None => saved_on_disks,
    };

    let sandbox = match Sandbox::boot_with(&layout.supervisor, &wanted, spec.snapshot.as_deref()) {
        Ok(sandbox) => sandbox,
        // The findings of `doctor` are about sandboxes that this user creates, not about those that Docker creates.
        Err(error) if layout.supervisor == Supervisor::GUARD => return Err(explain(error)),
        Err(error) => return Err(error.into()),
    };
    progress(Progress::Sandbox { nodes: nodes.len() });

    let engine = daemon.engine().to_owned();
    let record = Record {
        format_version: 1,
        name: spec.name.clone(),
        engine,
        nodes,
        strict: spec.strict,
        playground: spec.playground,
        booted_ms: booted.as_millisecond(),
    };
    let cluster = SandboxCluster { record, sandbox, daemon, helpers: Mutex::default() };
    if cache.is_some() {
        cluster.serve_images(spec)?;
    }
    cluster.bring_up(spec, saved, progress)?;

    progress(Progress::Done { elapsed: started.elapsed() });
    Ok(Box::new(cluster))
}

fn slirp4netns() -> Result<PathBuf, EngineError> {
    lab_sandbox::internet::find_program().ok_or_else(|| {
        EngineError::Spec("--internet needs the program slirp4netns: install the package of that name".into())
    })
}

fn boot_disks(spec: &ClusterSpec, daemon: &dyn Daemon) -> Result<BootDisks, EngineError> {
    stopped::check_name(spec)?;
    if spec.persistent {
        return stopped::prepare(spec, daemon);
    }
    if spec.strict {
        return Ok(BootDisks::default());
    }

    let dir = DiskStore::open().map_err(explain)?.temporary_dir_of(&spec.name);
    Ok(BootDisks { dir, saved: None })
}

/// Converts a boot error. If the machine can't run labs at all, the result lists the findings of `swarmlab doctor` and
/// suggests other ways to run the lab.
fn explain(error: SandboxError) -> EngineError {
    if matches!(error, SandboxError::Refused(_)) {
        return error.into();
    }

    let missing: Vec<_> =
        machine::check().into_iter().filter(|finding| finding.severity == machine::Severity::Missing).collect();
    if missing.is_empty() { error.into() } else { refusal(missing) }
}

/// Returns the error for a machine that can't run labs, with the other ways to run them.
pub fn refusal(mut missing: Vec<machine::Finding>) -> EngineError {
    missing.push(machine::Finding::missing(
        "page",
        "you can use the book's web edition instead, which runs the labs in your browser",
        "ask your teacher for the web edition's URL, or publish your own copy (see docs/online-book.md)",
    ));
    missing.extend(local_docker::instead());
    EngineError::Machine(missing)
}

struct SandboxCluster {
    sandbox: Sandbox,
    record: Record,
    daemon: Box<dyn Daemon>,
    /// The port forwarder and the image gateway, if this process started them.
    helpers: Mutex<Vec<Child>>,
}

impl SandboxCluster {
    /// Returns the nodes' heartbeat period. One that was chosen for quick elections is too short for slow ones: the new
    /// leader would mark healthy nodes as down while they still look for it.
    fn heartbeat(&self, spec: &ClusterSpec) -> Duration {
        if spec.election_timeout.is_some() && !self.daemon.shortens_elections() {
            return formation::HEARTBEAT;
        }
        spec.heartbeat.unwrap_or(formation::HEARTBEAT)
    }

    /// Turns an empty sandbox into a running cluster, which is either new or in the `saved` state.
    fn bring_up(
        &self,
        spec: &ClusterSpec,
        saved: Option<ResumeRecord>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), EngineError> {
        let powered_off = match &saved {
            Some(saved) => saved.break_early(&self.sandbox)?,
            None => Vec::new(),
        };
        self.start_daemons(&powered_off, progress)?;
        if spec.form_swarm && saved.is_none() {
            self.form_swarm(self.heartbeat(spec), progress)?;
        }
        self.write_record()?;

        if !spec.strict {
            self.forward_ports(spec.listen);
        }
        if let Some(saved) = saved {
            saved.restore(self);
        }

        // Saving the state marks the disks to be kept. Do that only after the boot has succeeded, so that an
        // interrupted first boot leaves no disks behind.
        if spec.persistent {
            self.state().write(&self.sandbox.disk_dir()?)?;
        }
        if spec.lifetime == Lifetime::Detached {
            self.sandbox.detach()?;
        }
        self.record_action();
        Ok(())
    }

    /// Starts the daemon on every node that isn't listed in `powered_off`, and waits for all of them concurrently.
    fn start_daemons(&self, powered_off: &[String], progress: &mut dyn FnMut(Progress)) -> Result<(), EngineError> {
        let mut starting = Vec::new();
        for node in self.record.nodes.iter().filter(|node| !powered_off.contains(&node.name)) {
            starting.push((node, daemon::install(&*self.daemon, &self.sandbox, node)?));
        }

        let (done, finished) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            for (node, has_daemon) in starting {
                let done = done.clone();
                scope.spawn(move || done.send((node, self.finish_node(node, has_daemon))));
            }
            drop(done);

            // Keep the first error. The loop ends when every thread has dropped its sender.
            let mut result = Ok(());
            for (node, outcome) in finished {
                match outcome {
                    Ok(()) => progress(Progress::NodeReady { node: node.name.clone() }),
                    Err(error) => result = result.and(Err(error)),
                }
            }
            result
        })
    }

    fn form_swarm(&self, heartbeat: Duration, progress: &mut dyn FnMut(Progress)) -> Result<(), EngineError> {
        let members = self.record.nodes.iter().filter(|node| node.role != Role::Plain);
        let joiners: Vec<_> = members.map(|node| Joiner { node, socket: self.socket_path(&node.name) }).collect();
        formation::form_swarm(&joiners, heartbeat, progress)
    }

    /// Lets other processes [`attach`] to the cluster.
    fn write_record(&self) -> Result<(), EngineError> {
        let io = |source| EngineError::Sandbox(SandboxError::Io { what: format!("write {RECORD}"), source });
        let text = serde_json::to_vec_pretty(&self.record).map_err(|error| io(error.into()))?;

        // Write atomically, because other processes may be listing clusters.
        atomic_file::write(&self.sandbox.dir().join(RECORD), &text).map_err(io)
    }

    /// Starts the port forwarder. The lab works without it, so a failure only prints a warning.
    fn forward_ports(&self, listen: Option<IpAddr>) {
        let start = || {
            let mut command = background::supervised("forwarder", self.sandbox.dir(), [])?;
            command.args(listen.map(|address| address.to_string())).spawn()
        };
        match start() {
            Ok(child) => self.helpers.lock().unwrap_or_else(PoisonError::into_inner).push(child),
            Err(error) => eprintln!("published ports will not be reachable from this machine: {error}"),
        }
    }

    /// Starts the image gateway. Its socket exists before the daemons start, because their tasks may pull at once.
    fn serve_images(&self, spec: &ClusterSpec) -> Result<(), EngineError> {
        let disks = self.sandbox.disk_dir()?;
        let mut access = spec.images.clone();
        if spec.strict && access.source == ImageSource::Registries {
            access.source = ImageSource::Cache;
        }

        let start = || {
            let listener = gateway::listen(&self.sandbox, self.record.nodes.iter().map(|node| node.name.as_str()))?;
            let mut command = background::supervised(gateway::MODE, self.sandbox.dir(), std::env::vars_os())?;
            command.arg(&disks).arg(serde_json::to_string(&access)?).stdin(OwnedFd::from(listener)).spawn()
        };
        let child = start().map_err(|source| SandboxError::Io { what: "start the image gateway".into(), source })?;
        self.helpers.lock().unwrap_or_else(PoisonError::into_inner).push(child);
        Ok(())
    }

    fn finish_node(&self, node: &NodePlan, has_daemon: bool) -> Result<(), EngineError> {
        if has_daemon && daemon::await_ready(&self.sandbox, &node.name)? {
            self.daemon.provision(node, &self.socket_path(&node.name))?;
        }
        Ok(())
    }

    /// Writes the current faults to the lab's resume record, so that they are reapplied when the lab resumes after this
    /// machine loses power. A temporary cluster has no resume record.
    fn save_faults(&self) -> Result<(), EngineError> {
        self.record_action();
        let dir = self.sandbox.disk_dir()?;
        if dir.join(state::KEPT).exists() { self.state().write(&dir) } else { Ok(()) }
    }

    fn state(&self) -> ResumeRecord {
        ResumeRecord::while_running(self, self.record.playground)
    }

    /// Lets each node that is up keep its tasks at its next boot, if the engine supports that.
    fn write_checkpoints(&self) -> Result<(), SandboxError> {
        let Some(command) = self.daemon.checkpoint() else { return Ok(()) };
        let broken = self.sandbox.broken()?;
        let mut up = self.record.nodes.iter().filter(|node| !broken.is_silent(&node.name));
        up.try_for_each(|node| daemon::run_beside(&self.sandbox, &node.name, command.clone()))
    }

    fn remove_checkpoints(&self, disk_dir: &Path) -> Result<(), SandboxError> {
        let mut disks = self.record.nodes.iter().map(|node| state::node_dir(disk_dir, &node.name).join(state::DATA));
        disks.try_for_each(|disk| state::remove(&disk.join(node_daemon::CHECKPOINT)))
    }

    fn stop_helpers(&self) {
        for mut helper in self.helpers.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            // A helper exits by itself when the sandbox exits, so the main purpose here is to reap its process.
            let _ = helper.kill();
            let _ = helper.wait();
        }
    }

    fn socket_path(&self, node: &str) -> PathBuf {
        self.sandbox.node_dir(node).join("docker.sock")
    }

    fn node(&self, name: &str) -> Result<&NodePlan, EngineError> {
        self.record.nodes.iter().find(|node| node.name == name).ok_or_else(|| EngineError::NoSuchNode {
            node: name.to_owned(),
            known: self.record.nodes.iter().map(|n| n.name.clone()).collect(),
        })
    }
}

impl Cluster for SandboxCluster {
    fn engine(&self) -> &str {
        &self.record.engine
    }

    fn nodes(&self) -> &[NodePlan] {
        &self.record.nodes
    }

    fn socket(&self, node: &str) -> Result<PathBuf, EngineError> {
        self.node(node).map(|node| self.socket_path(&node.name))
    }

    fn daemon_log(&self, node: &str) -> Result<Option<PathBuf>, EngineError> {
        self.node(node)?;
        Ok(Some(self.sandbox.node_dir(node).join(state::LOG)).filter(|log| log.exists()))
    }

    fn boot_period(&self) -> std::ops::Range<jiff::Timestamp> {
        let began = jiff::Timestamp::from_millisecond(self.record.booted_ms).unwrap_or_default();
        let written = fs::metadata(self.sandbox.dir().join(RECORD)).and_then(|file| file.modified());
        let up = written.ok().and_then(|time| time.try_into().ok());
        began..up.unwrap_or(began)
    }

    fn actions(&self) -> Option<Actions> {
        let disks = self.sandbox.disk_dir().ok().filter(|disks| self.daemon.stores_disks_in(disks))?;
        let home = |node: &NodePlan| (node.name.clone(), state::node_dir(&disks, &node.name).join(state::HOME));
        let homes: Vec<_> = self.record.nodes.iter().map(home).collect();

        let is_visible = !self.record.strict && homes.first().is_some_and(|(_, home)| home.join(".bashrc").exists());
        is_visible.then(|| Actions { dir: self.sandbox.dir().to_owned(), homes })
    }

    fn record_action(&self) {
        actions::record(self.sandbox.dir());
    }

    fn exec(&self, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError> {
        self.node(node)?;
        super::exec::run(&self.sandbox, node, command, options)
    }

    fn run(&self, node: &str, argv: &[String]) -> Result<i32, EngineError> {
        self.node(node)?;
        super::node_shell::run(&self.sandbox, node, argv).inspect(|_| self.record_action())
    }

    fn start(&self, node: &str, argv: &[String]) -> Result<(Running, std::io::PipeReader), EngineError> {
        self.node(node)?;
        super::node_shell::piped(&self.sandbox, node, argv)
    }

    fn shell(&self, node: &str) -> Result<i32, EngineError> {
        self.node(node)?;
        super::node_shell::shell(&self.sandbox, node)
    }

    fn open_shell(
        &self,
        node: &str,
        size: (u16, u16),
        env: &[(String, String)],
    ) -> Result<super::NodeShell, EngineError> {
        self.node(node)?;
        super::node_shell::open(&self.sandbox, node, size, env)
    }

    fn kill_node(&self, node: &str) -> Result<(), EngineError> {
        self.node(node)?;
        self.sandbox.kill_node(node)?;
        self.save_faults()
    }

    fn pause_node(&self, node: &str) -> Result<(), EngineError> {
        self.node(node)?;
        self.sandbox.pause_node(node)?;
        self.save_faults()
    }

    fn start_node(&self, node: &str) -> Result<(), EngineError> {
        let node = self.node(node)?;
        let fresh = self.sandbox.start_node(&node.name)?;
        if (fresh || daemon::has_ended(&self.sandbox, node)) && daemon::install(&*self.daemon, &self.sandbox, node)? {
            daemon::await_ready(&self.sandbox, &node.name)?;
        } else if self.broken()?.has_stopped_daemon(&node.name) {
            daemon::start_again(&self.sandbox, &node.name)?;
        } else if self.daemon_log(&node.name)?.is_some() {
            daemon::await_restart(&self.sandbox, &node.name)?;
        }
        self.save_faults()
    }

    fn limit_disk(&self, node: &str, bytes: u64) -> Result<(), EngineError> {
        self.node(node)?;
        let broken = self.broken()?;
        let is_off = broken.nodes.iter().any(|down| down.name == node && !down.paused);
        let must_reboot = !is_off && !broken.small_disks.contains_key(node);

        if must_reboot {
            self.sandbox.kill_node(node)?;
        }
        let limited = self.sandbox.limit_disk(node, bytes);
        if must_reboot {
            self.start_node(node)?;
        }
        limited?;
        self.save_faults()
    }

    fn back_up(&self, node: &str) -> Result<(), EngineError> {
        self.node(node)?;
        Ok(self.sandbox.back_up(node)?)
    }

    fn restore(&self, node: &str) -> Result<(), EngineError> {
        self.node(node)?;
        Ok(self.sandbox.restore(node)?)
    }

    fn fault(&self, fault: &Fault) -> Result<(), EngineError> {
        for name in fault.nodes() {
            self.node(name)?;
        }
        self.sandbox.fault(fault)?;
        self.save_faults()
    }

    fn heal(&self, node: Option<&str>) -> Result<(), EngineError> {
        if let Some(node) = node {
            self.node(node)?;
        }
        self.sandbox.heal(node)?;
        self.save_faults()
    }

    fn is_strict(&self) -> bool {
        self.record.strict
    }

    fn forwards(&self) -> Result<Option<Forwards>, EngineError> {
        Ok(self.sandbox.forwards()?)
    }

    fn broken(&self) -> Result<FaultState, EngineError> {
        Ok(self.sandbox.broken()?)
    }

    fn snapshot(&self, to: &Path) -> Result<bool, EngineError> {
        let dir = self.sandbox.disk_dir()?;
        let broken = self.broken()?;
        // The checkpoint on a small disk couldn't be removed from outside.
        let is_copyable = broken.small_disks.is_empty() && !broken.nodes.iter().any(|node| node.paused);
        if self.daemon.checkpoint().is_none() || !is_copyable {
            return Ok(false);
        }

        let copied = self
            .write_checkpoints()
            .and_then(|()| self.sandbox.save_layers(/* powers_off */ false))
            .and_then(|()| disks::snapshot(&dir, to));
        // Otherwise, a node would boot from an outdated checkpoint after a later power loss.
        self.remove_checkpoints(&dir)?;

        copied?;
        self.state().with_keys(self).write(to)?;
        Ok(true)
    }

    fn halt(&self) -> Result<(), EngineError> {
        let disk_dir = self.sandbox.disk_dir()?;
        if !self.daemon.stores_disks_in(&disk_dir) {
            return Err(EngineError::NotResumable);
        }

        // A full disk mustn't keep the lab running. The state from its boot is enough to resume it as after a power loss.
        let record = self.state().at_stop(self);
        match record.write(&disk_dir) {
            Err(error) if disk_dir.join(state::KEPT).exists() => eprintln!("Warning: {error}."),
            written => written?,
        }
        record.keep_events(self);
        if !self.record.playground && self.write_checkpoints().is_err() {
            let _ = self.remove_checkpoints(&disk_dir);
        }

        if let Err(error) = self.sandbox.save_layers(/* powers_off */ true) {
            eprintln!(
                "Warning: {error}. The lab will resume with the images, containers and small disks of its previous stop."
            );
        }
        self.sandbox.shutdown()?;
        self.stop_helpers();
        // If swarmlab 0.1.0 booted this lab, its disks are still in the runtime directory, so move them.
        stopped::move_to_persistent(&DiskStore::open()?);
        Ok(())
    }

    fn shutdown(&self) -> Result<(), EngineError> {
        self.sandbox.destroy()?;
        self.stop_helpers();
        Ok(())
    }
}
