//! A cluster whose nodes run in a [sandbox](lab_sandbox). All engines build on it.

use std::fs;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use serde::{Deserialize, Serialize};

use super::daemon::{self, Daemon};
use super::formation::{self, Joiner};
use super::local_docker;
use super::saved_state::SavedState;
use super::stopped::{self, BootDisks};
use super::{
    Cluster, ClusterSpec, Command, EngineError, ExecOptions, ExecResult, Fault, FaultState, Forwards, ImageAccess,
    ImageSource, Lifetime, NodePlan, Progress, Role,
};
use crate::background;
use crate::machine;
use lab_images::gateway;
use lab_sandbox::disks::{self, DiskStore};
use lab_sandbox::{
    Budget, NodeSpec, Running, Sandbox, SandboxError, SandboxSpec, SpawnSpec, Supervisor, Who, pipe, poll_timeout,
    state,
};

/// The information that [`attach`] needs. It is written to the state directory once the cluster is up.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    format_version: u32,
    name: String,
    engine: String,
    nodes: Vec<NodePlan>,
    #[serde(default)]
    strict: bool,
}

const RECORD: &str = "cluster.json";

/// How long to keep reading a command's output after the command exits. A limit is needed because background processes
/// that the command started may keep the output pipes open.
const DRAIN: std::time::Duration = std::time::Duration::from_millis(50);

/// A summary of a running cluster.
#[derive(Debug, Clone, Serialize)]
pub struct Listed {
    /// The cluster's name.
    pub name: String,
    /// The engine's name, such as `embedded`.
    pub engine: String,
    /// The nodes, managers first.
    pub nodes: Vec<NodePlan>,
}

/// Lists this user's running clusters, sorted by name.
pub fn list() -> Result<Vec<Listed>, EngineError> {
    let base = state::base_dir()?;
    let records = state::list(&base).into_iter().filter_map(|name| {
        // A cluster that is still booting has no record yet and isn't listed.
        let record = read_record(&base.join(&name))?;
        Some(Listed { name: record.name, engine: record.engine, nodes: record.nodes })
    });
    Ok(records.collect())
}

/// Attaches to a running cluster by name.
pub fn attach(name: &str) -> Result<Box<dyn Cluster>, EngineError> {
    let Some(sandbox) = Sandbox::find(name)? else {
        let names: Vec<String> = list()?.into_iter().map(|cluster| cluster.name).collect();
        return Err(EngineError::NoSuchCluster {
            name: name.to_owned(),
            known: (!names.is_empty()).then(|| names.join(", ")),
        });
    };
    let Some(record) = read_record(sandbox.dir()) else {
        return Err(EngineError::Booting { name: name.to_owned() });
    };
    let daemon = super::daemon_of(&record.engine)?;
    Ok(Box::new(SandboxCluster { sandbox, record, daemon, helpers: Mutex::default() }))
}

/// Shuts down a cluster by name, even if it is still booting.
pub fn end(name: &str) -> Result<(), EngineError> {
    match attach(name) {
        Ok(cluster) => cluster.shutdown(),
        Err(EngineError::Booting { .. }) => match Sandbox::find(name)? {
            Some(sandbox) => Ok(sandbox.shutdown()?),
            // The cluster's boot was aborted in the meantime, so there is nothing to shut down.
            None => Ok(()),
        },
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
    let missing =
        || EngineError::Spec("--internet needs the program slirp4netns: install the package of that name".into());
    let internet = spec.internet.then(|| lab_sandbox::internet::find_program().ok_or_else(missing)).transpose()?;
    let started = Instant::now();
    let nodes = spec.nodes();
    let BootDisks { dir, saved } = if spec.persistent {
        stopped::prepare(spec, &*daemon)?
    } else if spec.strict {
        BootDisks::default()
    } else {
        BootDisks { dir: DiskStore::open().map_err(explain)?.temporary_dir_of(&spec.name), saved: None }
    };
    let wants_cache = daemon.uses_image_cache() && spec.images != ImageAccess::default();
    // The lab works without a cache, and a pull then explains that there is no registry access.
    let cache = wants_cache.then(lab_images::Cache::open).and_then(Result::ok);
    let booted = jiff::Timestamp::now();
    let wanted = SandboxSpec {
        name: spec.name.clone(),
        nodes: nodes.iter().map(|node| NodeSpec { name: node.name.clone(), address: node.address }).collect(),
        binds: spec.binds.iter().cloned().chain(compose_mount(&layout.supervisor)).collect(),
        image_layers: cache.as_ref().map(lab_images::Cache::layers_dir),
        host_dir: spec.host_dir.clone(),
        internet,
        tools: layout.tools,
        data_at: layout.data_at,
        trusted: layout.trusted,
        resume: saved.is_some(),
        persistent: spec.persistent,
        disks: dir,
        budget: spec.strict.then_some(Budget::STRICT),
        share: None,
    };
    let read = |snapshot: &Path| SavedState::read(snapshot).map_err(|error| SandboxError::Refused(error.to_string()));
    let mut saved = spec.snapshot.as_deref().map_or(Ok(saved), read)?;
    let sandbox = Sandbox::boot_with(&layout.supervisor, &wanted, spec.snapshot.as_deref());
    // The findings of `doctor` are about sandboxes that this user creates, not about those that Docker creates.
    let sandbox = if layout.supervisor == Supervisor::GUARD { sandbox.map_err(explain)? } else { sandbox? };
    progress(Progress::Sandbox { nodes: nodes.len() });
    let cluster = SandboxCluster {
        record: Record {
            format_version: 1,
            name: spec.name.clone(),
            engine: daemon.engine().to_owned(),
            nodes,
            strict: spec.strict,
        },
        sandbox,
        daemon,
        helpers: Mutex::default(),
    };
    if cache.is_some() {
        cluster.serve_images(spec)?;
    }
    let heartbeat = spec.heartbeat.unwrap_or(formation::HEARTBEAT);
    let from_snapshot = saved.as_mut().filter(|_| spec.snapshot.is_some());
    let powered_off = from_snapshot.map(|saved| saved.break_early(&cluster.sandbox)).transpose()?.unwrap_or_default();
    cluster.bring_up(&powered_off, (spec.form_swarm && saved.is_none()).then_some(heartbeat), progress)?;
    if !spec.strict {
        cluster.forward_ports(spec.listen);
    }
    if let Some(saved) = saved {
        saved.restore(&cluster, booted);
    }
    // Saving the state marks the disks to be kept. Do that only after the boot has succeeded, so that an interrupted
    // first boot leaves no disks behind.
    if spec.persistent {
        SavedState::while_running(&cluster).write(&cluster.sandbox.disk_dir()?)?;
    }
    if spec.lifetime == Lifetime::Detached {
        cluster.sandbox.detach()?;
    }
    progress(Progress::Done { elapsed: started.elapsed() });
    Ok(Box::new(cluster))
}

/// Converts a boot error. If the machine can't run labs at all, the result lists the findings of `swarmlab doctor` and
/// suggests other ways to run the lab.
fn explain(error: SandboxError) -> EngineError {
    if matches!(error, SandboxError::Refused(_)) {
        return error.into();
    }
    let mut missing: Vec<_> =
        machine::check().into_iter().filter(|finding| finding.severity == machine::Severity::Missing).collect();
    if missing.is_empty() {
        return error.into();
    }
    missing.push(machine::Finding {
        id: "page",
        severity: machine::Severity::Missing,
        what: "you can use the book's web edition instead, which runs the labs in your browser".into(),
        remedy: "ask your teacher for the web edition's URL, or publish your own copy (see docs/online-book.md)".into(),
    });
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
    /// Starts the daemon on every node that isn't listed in `powered_off`. If `swarm` is set, also joins the nodes into
    /// a swarm, using the value of `swarm` as the heartbeat period.
    fn bring_up(
        &self,
        powered_off: &[String],
        swarm: Option<Duration>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), EngineError> {
        let mut starting = Vec::new();
        for node in self.record.nodes.iter().filter(|node| !powered_off.contains(&node.name)) {
            starting.push((node, daemon::start(&*self.daemon, &self.sandbox, node)?));
        }
        let (done, finished) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            for (node, daemon) in starting {
                let done = done.clone();
                scope.spawn(move || done.send((node, self.finish_node(node, daemon))));
            }
            drop(done);
            let mut result = Ok(());
            // The loop ends when every thread has dropped its sender.
            for (node, outcome) in finished {
                match outcome {
                    Ok(()) => progress(Progress::NodeReady { node: node.name.clone() }),
                    Err(error) => result = result.and(Err(error)),
                }
            }
            result
        })?;
        if let Some(heartbeat) = swarm {
            let nodes: Vec<Joiner<'_>> = self
                .record
                .nodes
                .iter()
                .filter(|node| node.role != Role::Plain)
                .map(|node| Joiner { node, socket: self.socket_path(&node.name) })
                .collect();
            formation::form_swarm(&nodes, heartbeat, progress)?;
        }
        let io = |source| EngineError::Sandbox(SandboxError::Io { what: format!("write {RECORD}"), source });
        let text = serde_json::to_vec_pretty(&self.record).map_err(|error| io(error.into()))?;
        // Write atomically, because other processes may be listing clusters.
        let next = self.sandbox.dir().join("cluster.json.next");
        fs::write(&next, text).map_err(io)?;
        fs::rename(&next, self.sandbox.dir().join(RECORD)).map_err(io)
    }

    /// Starts the port forwarder. The lab works without it, so a failure only prints a warning.
    fn forward_ports(&self, listen: Option<IpAddr>) {
        let start = || {
            let mut command = background::command("forwarder", self.sandbox.dir())?;
            command.env_clear().args(listen.map(|address| address.to_string())).spawn()
        };
        match start() {
            Ok(child) => self.helpers.lock().unwrap_or_else(PoisonError::into_inner).push(child),
            Err(error) => eprintln!("published ports will not be reachable from this machine: {error}"),
        }
    }

    /// Starts the image gateway. Its socket exists before the daemons start, because their tasks may pull at once.
    fn serve_images(&self, spec: &ClusterSpec) -> Result<(), EngineError> {
        let (disks, mut access) = (self.sandbox.disk_dir()?, spec.images.clone());
        if spec.strict && access.source == ImageSource::Registries {
            access.source = ImageSource::Cache;
        }
        let start = || {
            let listener = gateway::listen(&self.sandbox, self.record.nodes.iter().map(|node| node.name.as_str()))?;
            let mut command = background::command(gateway::MODE, self.sandbox.dir())?;
            command.arg(&disks).arg(serde_json::to_string(&access)?).stdin(OwnedFd::from(listener)).spawn()
        };
        let child = start().map_err(|source| SandboxError::Io { what: "start the image gateway".into(), source })?;
        self.helpers.lock().unwrap_or_else(PoisonError::into_inner).push(child);
        Ok(())
    }

    fn finish_node(&self, node: &NodePlan, daemon: Option<daemon::Starting>) -> Result<(), EngineError> {
        if let Some(daemon) = daemon {
            daemon.await_ready()?;
            self.daemon.provision(node, &self.socket_path(&node.name))?;
        }
        Ok(())
    }

    /// Writes the current faults to the lab's saved state, so that they are reapplied when the lab resumes after this
    /// machine loses power. Does nothing for a temporary cluster, which has no saved state.
    fn save_faults(&self) -> Result<(), EngineError> {
        let dir = self.sandbox.disk_dir()?;
        if dir.join(state::KEPT).exists() { SavedState::while_running(self).write(&dir) } else { Ok(()) }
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
        Ok(Some(self.sandbox.node_dir(node).join("daemon.log")).filter(|log| log.exists()))
    }

    fn exec(&self, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError> {
        self.node(node)?;
        let started = Instant::now();
        let argv = match command {
            Command::Shell(line) => vec!["sh".into(), "-c".into(), line.clone()],
            Command::Argv(argv) => argv.clone(),
        };
        let mut spec = SpawnSpec {
            argv,
            env: options.env.clone(),
            cwd: options.cwd.clone().unwrap_or_else(|| PathBuf::from("/root")),
            who: if options.judges { Who::Judge } else { Who::Guest },
            tty: options.tty.then_some((24, 80)),
            keep: false,
            files: Vec::new(),
        };
        let (running, mut streams) = if options.tty {
            spec.env.push(("TERM".into(), "xterm".into()));
            let mut running = self.sandbox.spawn(node, &spec)?;
            let terminal = running.take_terminal().ok_or_else(|| {
                SandboxError::Remote("the node didn't allocate a terminal (TTY) for the command".into())
            })?;
            let input = options.stdin.is_some().then(|| terminal.try_clone()).transpose().map_err(|source| {
                SandboxError::Io { what: "duplicate the file descriptor of the command's terminal".into(), source }
            })?;
            (running, Streams::new(input, terminal, None, options))
        } else {
            let (stdin_read, stdin) = pipe()?;
            let (stdout, stdout_write) = pipe()?;
            let (stderr, stderr_write) = pipe()?;
            spec.files = vec![stdin_read.as_fd(), stdout_write.as_fd(), stderr_write.as_fd()];
            let running = self.sandbox.spawn(node, &spec)?;
            drop(spec);
            drop((stdin_read, stdout_write, stderr_write));
            let input = options.stdin.is_some().then_some(stdin);
            (running, Streams::new(input, stdout, Some(stderr), options))
        };
        let (exit_code, timed_out) = streams.pump(&running, started + options.timeout)?;
        Ok(ExecResult { exit_code, timed_out, duration: started.elapsed(), ..streams.result })
    }

    fn run(&self, node: &str, argv: &[String]) -> Result<i32, EngineError> {
        self.node(node)?;
        super::node_shell::run(&self.sandbox, node, argv)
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
        if (fresh || daemon::has_ended(&self.sandbox, node))
            && let Some(starting) = daemon::start(&*self.daemon, &self.sandbox, node)?
        {
            starting.await_ready()?;
        } else if self.daemon_log(&node.name)?.is_some() {
            daemon::await_restart(&self.sandbox, &node.name)?;
        }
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
        let (dir, down) = (self.sandbox.disk_dir()?, self.broken()?.nodes);
        let Some(checkpoint) = self.daemon.checkpoint().filter(|_| down.iter().all(|node| !node.paused)) else {
            return Ok(false);
        };
        let mut up = self.record.nodes.iter().filter(|node| down.iter().all(|down| down.name != node.name));
        let copied = up
            .try_for_each(|node| daemon::run_beside(&self.sandbox, &node.name, checkpoint.clone()))
            .and_then(|()| disks::snapshot(&dir, to));
        // The checkpoints were only needed for the snapshot. Remove them from the running nodes' disks, or a node would
        // boot from an outdated checkpoint after a later power loss.
        for node in &self.record.nodes {
            state::remove(&state::node_dir(&dir, &node.name).join(state::DISKS[0]).join(node_daemon::CHECKPOINT))?;
        }
        copied?;
        SavedState::while_running(self).write(to).map(|()| true)
    }

    fn halt(&self) -> Result<(), EngineError> {
        let disk_dir = self.sandbox.disk_dir()?;
        if !self.daemon.stores_disks_in(&disk_dir) {
            return Err(EngineError::NotResumable);
        }

        SavedState::at_stop(self).write(&disk_dir)?;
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

/// The streams used to write a command's input and collect its output.
struct Streams {
    input: Option<OwnedFd>,
    pending: Vec<u8>,
    written: usize,
    stdout: Option<OwnedFd>,
    stderr: Option<OwnedFd>,
    limit: usize,
    result: ExecResult,
}

impl Streams {
    fn new(input: Option<OwnedFd>, stdout: OwnedFd, stderr: Option<OwnedFd>, options: &ExecOptions) -> Self {
        if let Some(input) = &input {
            // Make writes non-blocking, so that this thread doesn't hang if the command never reads its input.
            let flags = nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK);
            let _ = nix::fcntl::fcntl(input, flags);
        }
        Self {
            input,
            pending: options.stdin.clone().unwrap_or_default(),
            written: 0,
            stdout: Some(stdout),
            stderr,
            limit: options.output_limit,
            result: ExecResult::default(),
        }
    }

    /// Transfers data until the command has exited and all its output has been read. Returns the exit code and whether
    /// the command timed out.
    fn pump(&mut self, running: &Running, deadline: Instant) -> Result<(i32, bool), EngineError> {
        let mut deadline = deadline;
        let mut timed_out = false;
        let mut code = None;
        loop {
            if self.written == self.pending.len() {
                self.input = None;
            }
            if code.is_some() && self.stdout.is_none() && self.stderr.is_none() {
                break;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                if code.is_some() || timed_out {
                    break;
                }
                timed_out = true;
                let _ = running.signal(libc::SIGKILL);
                // Wait only briefly for the killed command to exit. It normally exits immediately, but if its node is
                // paused, the exit is never reported.
                deadline = Instant::now() + std::time::Duration::from_secs(2);
                continue;
            }
            let none = running.ended();
            let interest = |fd: &Option<OwnedFd>, flags| match fd {
                Some(fd) => (fd.as_fd().as_raw_fd(), flags),
                None => (-1, flags),
            };
            let exit_fd = if code.is_none() { none.as_raw_fd() } else { -1 };
            let mut fds = [
                interest(&self.stdout, libc::POLLIN),
                interest(&self.stderr, libc::POLLIN),
                interest(&self.input, libc::POLLOUT),
                (exit_fd, libc::POLLIN),
            ]
            .map(|(fd, events)| libc::pollfd { fd, events, revents: 0 });
            let millis = i32::from(poll_timeout(left).as_millis().unwrap_or(0) as u16);
            // SAFETY: The array outlives the call, and the kernel ignores negative descriptors.
            let ready = unsafe { libc::poll(fds.as_mut_ptr(), fds.len() as libc::nfds_t, millis) };
            match Errno::result(ready) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(errno) => {
                    return Err(SandboxError::Io {
                        what: "wait for the command's output".into(),
                        source: errno.into(),
                    }
                    .into());
                }
            }
            if fds[0].revents != 0 {
                self.read(true);
            }
            if fds[1].revents != 0 {
                self.read(false);
            }
            if fds[2].revents != 0 {
                self.write();
            }
            if fds[3].revents != 0 {
                code = Some(running.finish()?);
                deadline = Instant::now() + DRAIN;
            }
        }
        Ok((code.unwrap_or(128 + libc::SIGKILL), timed_out))
    }

    fn read(&mut self, out: bool) {
        let stream = if out { &mut self.stdout } else { &mut self.stderr };
        let Some(fd) = stream else { return };
        let mut bytes = [0u8; 16 * 1024];
        match nix::unistd::read(fd, &mut bytes) {
            // A terminal returns EIO once its other side is closed.
            Ok(0) | Err(Errno::EIO) => *stream = None,
            Ok(count) => {
                let captured = if out { &mut self.result.stdout } else { &mut self.result.stderr };
                let room = self.limit.saturating_sub(captured.len()).min(count);
                captured.extend_from_slice(&bytes[..room]);
                self.result.output.extend_from_slice(&bytes[..room]);
                self.result.truncated |= room < count;
            }
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            Err(_) => *stream = None,
        }
    }

    fn write(&mut self) {
        let Some(input) = &self.input else { return };
        match nix::unistd::write(input, &self.pending[self.written..]) {
            Ok(count) => self.written += count,
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            // The command closed its stdin, so discard the remaining input.
            Err(_) => self.written = self.pending.len(),
        }
    }
}
