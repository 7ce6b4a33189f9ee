//! The *switch* coordinates a lab in which each node has its own machine, such as a Docker container. Clients connect
//! to the switch as they would to a single sandbox's init process, and the switch relays their requests to each
//! machine's [sandbox](super::share). The caller provides the machines.

use std::fs;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::fault::Fault;
use crate::forwarded::Forwards;
use crate::protocol::{self, FaultState, Readable, Reply, Request};
use crate::share::{LOG, NODE_SOCKET, SANDBOX_SOCKET, SOCKET_DIRS, SWITCH_SOCKET, Share, make_world_accessible};
use crate::{SandboxError, SandboxSpec, disks, etc, guard, io_error, process, program, root, state};

/// The time limit for each of two startup phases: for a node's machine to start and connect, and for that machine to
/// boot its sandbox.
const MACHINE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a reply from a node's machine. A reply can be slow, because some requests start the node.
const REPLY_TIMEOUT: Duration = Duration::from_secs(40);

/// The path of the socket directory inside a machine.
pub const DOORS: &str = "/doors";
/// The path of the swarmlab binary inside a machine.
pub const PROGRAM: &str = "/machine/swarmlab";

/// Creates and removes the machines that run the nodes.
pub trait Machines {
    /// Starts one machine per node, running `swarmlab sandbox-init machine` with the given socket directory. Rewrites
    /// the paths in `spec` to those inside the machines.
    fn start(&mut self, spec: &mut SandboxSpec, doors: &[(String, PathBuf)]) -> Result<(), SandboxError>;

    /// Removes the machines and all their resources.
    fn remove(&mut self);
}

/// Runs the lab in `dir` until it shuts down. `uplink` is the name of the interface that connects the machines.
pub fn main(dir: &Path, uplink: &str, machines: &mut dyn Machines) -> std::process::ExitCode {
    let Some((runner, lock)) = guard::inherited() else { return std::process::ExitCode::from(2) };
    let lock = fs::File::from(lock);
    let Ok(Some((mut spec, disk_lock))) = protocol::recv::<SandboxSpec>(runner.as_fd()) else {
        // The process that was booting the lab has exited.
        return guard::exit_code(state::clean_up(dir));
    };
    let disk_dir = spec.disks.clone();

    // The nodes run as other users, and must be able to read their copy of `/etc`. The state directory is private.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o022));

    // Disks that are in the state directory are protected by its lock.
    let machines_lock = disk_lock.first().map_or(lock.as_fd(), AsFd::as_fd);
    let served = Switch::start(dir, uplink, &mut spec, machines, machines_lock).and_then(|switch| {
        let listener = protocol::listen_at(&dir.join("init.sock"))?;
        protocol::send(runner.as_fd(), &Reply::Done, &[])?;

        let switch = Arc::new(switch);
        serve(&switch, &listener, &runner, &|| {
            guard::is_orphaned(dir, &lock) || disk_dir.as_deref().is_some_and(crate::disks::is_power_cut)
        });
        switch.power_off();
        Ok(())
    });

    // Remove the machines before replying, because the process that is booting the lab may retry immediately.
    machines.remove();
    if let Err(error) = served {
        let _ = protocol::send(runner.as_fd(), &Reply::Failed { message: error.to_string() }, &[]);
    }

    let released = disk_dir.as_deref().map_or(Ok(()), disks::release);
    // After a logout, a directory at the same path belongs to another lab.
    let cleaned = if guard::is_orphaned(dir, &lock) { Ok(()) } else { state::clean_up(dir) };

    // As in the guard, the lock lasts until this process exits.
    std::mem::forget(lock);
    guard::exit_code(released.and(cleaned))
}

struct Machine {
    node: String,
    doors: PathBuf,
    /// The connection to the node's machine. Closing it shuts the machine down.
    connection: OwnedFd,
}

impl Machine {
    fn await_boot(&self) -> Result<(), SandboxError> {
        let why = match protocol::recv_timeout::<Reply>(self.connection.as_fd(), MACHINE_TIMEOUT)? {
            Some((Reply::Done, _)) => return Ok(()),
            Some((Reply::Failed { message } | Reply::Refused { message }, _)) => message,
            _ => read_log(&self.doors),
        };
        Err(SandboxError::Remote(format!("the machine for {} failed to boot: {}", self.node, why.trim())))
    }
}

struct Switch {
    machines: Vec<Machine>,
    /// The forwarder's connection and its latest report.
    forwards: Mutex<Option<(i32, Forwards)>>,
}

impl Switch {
    /// Starts a machine for each node, and waits until all of them have booted. The first one provides the gateway.
    fn start(
        dir: &Path,
        uplink: &str,
        spec: &mut SandboxSpec,
        machines: &mut dyn Machines,
        disk_lock: BorrowedFd<'_>,
    ) -> Result<Self, SandboxError> {
        let mut socket_dirs = Vec::new();
        let mut listeners = Vec::new();
        for node in &spec.nodes {
            let folder = create_socket_dir(&state::node_dir(dir, &node.name))?;
            let listener = protocol::listen_at(&folder.join(SWITCH_SOCKET))?;
            make_world_accessible(&folder.join(SWITCH_SOCKET))?;
            listeners.push(listener);
            socket_dirs.push((node.name.clone(), folder));
        }
        machines.start(spec, &socket_dirs)?;

        // Send every machine its spec before waiting for any, so that they boot in parallel.
        let mut started = Vec::new();
        for (number, (node, socket_dir)) in socket_dirs.into_iter().enumerate() {
            let listener = &listeners[number];
            if !protocol::wait_readable(listener.as_fd(), Instant::now() + MACHINE_TIMEOUT) {
                return Err(SandboxError::Remote(format!(
                    "the machine for {node} didn't start: {}",
                    read_log(&socket_dir)
                )));
            }
            let connection =
                protocol::accept(listener.as_fd()).map_err(io_error("accept the connection from a node's machine"))?;

            // Every node's machine sees its socket directory at the same path.
            let inner_dir = PathBuf::from(DOORS);
            let share = Share { node: node.clone(), uplink: uplink.to_owned(), gateway: number == 0, doors: inner_dir };
            let machine_spec = SandboxSpec { share: Some(share), resume: false, ..spec.clone() };
            protocol::send(connection.as_fd(), &machine_spec, &[disk_lock])?;
            started.push(Machine { node, doors: socket_dir, connection });
        }

        started.iter().try_for_each(Machine::await_boot)?;
        Ok(Self { machines: started, forwards: Mutex::default() })
    }

    /// Disconnects the machines, which makes them exit even if their provider doesn't respond.
    fn power_off(&self) {
        for machine in &self.machines {
            let _ = nix::sys::socket::shutdown(machine.connection.as_raw_fd(), nix::sys::socket::Shutdown::Both);
        }
    }

    /// Sends a request to the sandbox that holds `node`.
    fn forward(&self, node: &str, request: &Request) -> Result<(Reply, Vec<OwnedFd>), SandboxError> {
        self.forward_with(node, request, &[])
    }

    fn forward_with(
        &self,
        node: &str,
        request: &Request,
        files: &[OwnedFd],
    ) -> Result<(Reply, Vec<OwnedFd>), SandboxError> {
        let machine = self.machines.iter().find(|machine| machine.node == node);
        let machine = machine.ok_or_else(|| SandboxError::Remote(format!("no node named {node:?}")))?;

        let socket = protocol::connect(&machine.doors.join(SANDBOX_SOCKET))
            .map_err(io_error(format!("connect to the machine for {node} (has it exited?)")))?;
        protocol::send(socket.as_fd(), request, &files.iter().map(AsFd::as_fd).collect::<Vec<_>>())?;
        match protocol::recv_timeout::<Reply>(socket.as_fd(), REPLY_TIMEOUT)? {
            Some((Reply::Failed { message }, _)) => Err(SandboxError::Remote(message)),
            Some((Reply::Refused { message }, _)) => Err(SandboxError::Refused(message)),
            Some(answer) => Ok(answer),
            None => Err(SandboxError::Remote(format!("the machine for {node} has exited"))),
        }
    }

    fn handle_request(
        &self,
        client_fd: i32,
        request: &Request,
        files: &[OwnedFd],
    ) -> Result<(Reply, Vec<OwnedFd>), SandboxError> {
        let done = (Reply::Done, Vec::new());
        match request {
            Request::KillNode { node }
            | Request::PauseNode { node }
            | Request::StartNode { node }
            | Request::LimitDisk { node, .. } => self.forward(node, request),
            Request::BackUp { node } | Request::Restore { node } => self.forward_with(node, request, files),
            // The first node's machine provides the lab's gateway, so the socket is opened there.
            Request::Socket { .. } => self.forward(&self.machines[0].node, request),
            Request::Fault { fault } => self.broadcast_change(fault.at(), request).map(|()| done),
            Request::Heal { .. } => self.broadcast_change(None, request).map(|()| done),
            Request::Faults => Ok((Reply::Faults(self.fault_state()?), Vec::new())),
            Request::SetForwards { forwards } => {
                *self.forwards.lock().unwrap_or_else(PoisonError::into_inner) = Some((client_fd, forwards.clone()));
                Ok(done)
            }
            Request::Forwards => {
                let forwards = self.forwards.lock().unwrap_or_else(PoisonError::into_inner);
                Ok((Reply::Forwards(forwards.as_ref().map(|(_, report)| report.clone())), Vec::new()))
            }
            Request::Shutdown => Ok(done),
            Request::SaveLayers { .. } => self
                .machines
                .iter()
                .try_for_each(|machine| self.forward(&machine.node, request).map(drop))
                .map(|()| done),
            Request::Detach => Err(SandboxError::Remote(
                "only the process that started the sandbox can move it to the background".into(),
            )),
            Request::Spawn { .. } | Request::Signal { .. } | Request::Service { .. } => Err(SandboxError::Remote(
                "the process that coordinates the lab's nodes can't run programs; send the request to a node instead"
                    .into(),
            )),
        }
    }

    fn fault_state(&self) -> Result<FaultState, SandboxError> {
        let mut all = FaultState::default();
        for machine in &self.machines {
            if let (Reply::Faults(state), _) = self.forward(&machine.node, &Request::Faults)? {
                // Every machine has the same list of faults.
                all.faults = state.faults;
                all.nodes.extend(state.nodes);
                all.stopped_daemons.extend(state.stopped_daemons);
                all.small_disks.extend(state.small_disks);
            }
        }
        Ok(all)
    }

    /// Sends a request that changes the faults to every node's machine, starting with `first`. If the request fails on
    /// one machine, the change is rolled back on the others.
    fn broadcast_change(&self, first: Option<&str>, request: &Request) -> Result<(), SandboxError> {
        let before: Vec<Fault> = self.fault_state()?.faults;
        let mut nodes: Vec<&str> = self.machines.iter().map(|machine| machine.node.as_str()).collect();
        nodes.sort_by_key(|node| Some(*node) != first);

        for (done, node) in nodes.iter().enumerate() {
            let Err(error) = self.forward(node, request) else { continue };
            for node in &nodes[..done] {
                // Ignore errors from the rollback, so that the caller gets the original error. They are unlikely,
                // because the previous faults were applied successfully before.
                let _ = self.forward(node, &Request::Heal { node: None });
                for fault in &before {
                    let _ = self.forward(node, &Request::Fault { fault: fault.clone() });
                }
            }
            return Err(error);
        }
        Ok(())
    }
}

/// Reads a machine's error log.
fn read_log(socket_dir: &Path) -> String {
    fs::read_to_string(socket_dir.join(LOG)).unwrap_or_default().trim().to_owned()
}

/// Creates a machine's socket directory. It is world-accessible because the machine runs as another user. The parent
/// directory's permissions keep everyone else out.
fn create_socket_dir(node: &Path) -> Result<PathBuf, SandboxError> {
    let socket_dir = node.join("doors");
    fs::DirBuilder::new().mode(0o700).create(&socket_dir).map_err(io_error("create the socket directory"))?;
    make_world_accessible(&socket_dir)?;
    // Create a symlink to the node's socket at the path where clients expect the socket.
    symlink(Path::new("doors").join(NODE_SOCKET), node.join("init.sock"))
        .map_err(io_error("create a symlink to the node's socket"))?;

    for name in SOCKET_DIRS {
        let shared = socket_dir.join(name);
        state::create_node_dir(&shared)?;
        make_world_accessible(&shared)?;

        let link = node.join(name);
        state::remove_tree(&link)
            .and_then(|()| symlink(Path::new("doors").join(name), &link))
            .map_err(io_error(format!("create {}", link.display())))?;
    }
    Ok(socket_dir)
}

/// Serves requests until shutdown, or until the process that booted the lab exits without detaching. The lab also
/// powers off if its state directory is deleted, or if a machine exits, as when Docker restarts.
fn serve(switch: &Arc<Switch>, listener: &OwnedFd, runner: &OwnedFd, is_orphaned: &dyn Fn() -> bool) {
    let Ok((shutdown_reader, shutdown_writer)) = process::pipe() else { return };
    let shutdown_writer = Arc::new(shutdown_writer);
    let mut attached = true;
    loop {
        let mut fds = vec![shutdown_reader.as_fd(), listener.as_fd()];
        fds.extend(switch.machines.iter().map(|machine| machine.connection.as_fd()));
        if attached {
            fds.push(runner.as_fd());
        }
        let ready = match Readable::poll(&fds, protocol::poll_timeout(guard::ORPHAN_CHECK)) {
            Ok(ready) => ready,
            Err(nix::errno::Errno::EINTR) => continue,
            Err(_) => return,
        };

        // A machine sends nothing after its boot, so its connection becomes readable only when it exits.
        let has_lost_machine = switch.machines.iter().any(|machine| ready.has(&machine.connection));
        if ready.has(&shutdown_reader) || has_lost_machine || is_orphaned() {
            return;
        }

        if ready.has(runner) {
            let Ok(Some((Request::Detach, _))) = protocol::recv(runner.as_fd()) else { return };
            attached = false;
            let _ = protocol::send(runner.as_fd(), &Reply::Done, &[]);
        }
        if ready.has(listener)
            && let Ok(client) = protocol::accept(listener.as_fd())
        {
            let switch = Arc::clone(switch);
            let shutdown_writer = Arc::clone(&shutdown_writer);
            std::thread::spawn(move || serve_client(&switch, &client, &shutdown_writer));
        }
    }
}

fn serve_client(switch: &Switch, client: &OwnedFd, shutdown_pipe: &OwnedFd) {
    while let Ok(Some((request, files))) = protocol::recv::<Request>(client.as_fd()) {
        let handled = switch.handle_request(client.as_raw_fd(), &request, &files);
        let (reply, files) = handled.unwrap_or_else(|error| (error.into(), Vec::new()));
        let files: Vec<_> = files.iter().map(AsFd::as_fd).collect();
        let sent = protocol::send(client.as_fd(), &reply, &files);

        if matches!(request, Request::Shutdown) {
            let _ = nix::unistd::write(shutdown_pipe, b"e");
        }
        if sent.is_err() {
            break;
        }
    }

    let mut forwards = switch.forwards.lock().unwrap_or_else(PoisonError::into_inner);
    forwards.take_if(|(owner_fd, _)| *owner_fd == client.as_raw_fd());
}

/// The files from this computer that a node's container needs.
pub struct Parts {
    /// Read-only bind mounts, as (source, target).
    pub shown: Vec<(PathBuf, PathBuf)>,
    /// Symlinks, as (path, target).
    pub links: Vec<(PathBuf, PathBuf)>,
}

/// Returns this computer's programs and libraries, the parts of `/etc` that they need, and the lab's swarmlab binary.
pub fn parts(dir: &Path) -> Result<Parts, SandboxError> {
    let mut parts = Parts { shown: Vec::new(), links: Vec::new() };
    for entry in fs::read_dir("/").map_err(io_error("list /"))?.flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let is_shared = name.to_str().is_some_and(|name| root::is_visible(name) && !matches!(name, "etc" | "opt"));
        if !is_shared {
            continue;
        }
        match fs::read_link(&path) {
            Ok(target) => parts.links.push((path, target)),
            Err(_) => parts.shown.push((path.clone(), path)),
        }
    }

    let etc = dir.join("etc");
    copy_etc(&etc).map_err(io_error("copy files from /etc"))?;
    parts.shown.push((etc, "/etc".into()));

    let candidates = [dir.join(program::PROGRAM), "/proc/self/exe".into()];
    let program = candidates.into_iter().find_map(|path| path.canonicalize().ok()).ok_or_else(|| {
        SandboxError::Refused("the swarmlab binary was deleted while it was running: run the command again".into())
    })?;
    parts.shown.push((program, PROGRAM.into()));
    Ok(parts)
}

fn copy_etc(to: &Path) -> std::io::Result<()> {
    fs::create_dir(to)?;
    // A node in a container never runs dockerd.
    etc::copy(Path::new("/etc"), to, false)?;
    // These empty files are mount points for the versions that Docker mounts into each container.
    for name in ["hosts", "hostname", "resolv.conf"] {
        fs::write(to.join(name), "")?;
    }
    Ok(())
}
