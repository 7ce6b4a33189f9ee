//! A node's init process, which is PID 1 of the node's namespaces. It finishes setting up the node, runs programs for
//! clients of the node's `init.sock`, [manages its daemon](crate::service_manager), and reaps orphans.
//!
//! Each connection runs one program: the client sends `Spawn` with the program's file descriptors and receives
//! `Started`, then `Exited`. Closing the connection kills the program's session, unless `keep` was set.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use container_runtime::close_all_but;
use nix::errno::Errno;
use nix::libc;
use nix::poll::PollTimeout;
use nix::sched::CloneFlags;
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::cgroup::Hierarchy;
use crate::host::Host;
use crate::node_program::Program;
use crate::node_root::{self, Part};
use crate::process::{NETWORK_READY, READY, open_null};
use crate::protocol::{Invocation, NodeReport, Readable, Reply, Request, Who};
use crate::service::{Exit, Power};
use crate::service_manager::{Installation, ServiceManager, has_in_etc};
use crate::{NodeSpec, SandboxError, SandboxSpec, io_error, process, protocol, root, state};

/// How long a node that is going down waits for its commands to exit, such as `reboot` itself.
const LAST_COMMANDS: Duration = Duration::from_secs(1);
/// How long the firewall may take to load its rules at boot.
const FIREWALL_TIMEOUT: Duration = Duration::from_secs(10);

/// What outlasts a node's reboot.
pub struct Lasting {
    /// The node's `init.sock`. Its clients wait while the node reboots.
    pub listener: OwnedFd,
    /// The daemon, unless the runner has yet to install it.
    pub daemon: Option<Installation>,
}

/// The connections to the sandbox's init process.
pub struct Parent {
    /// Has a byte whenever the node may continue its boot.
    pub go: File,
    /// Takes the boot's progress.
    pub ready: OwnedFd,
    /// Takes [`NodeReport`]s.
    pub reports: OwnedFd,
}

/// Runs a node's init process.
pub fn main(
    spec: &SandboxSpec,
    node: &NodeSpec,
    hierarchies: Option<&[Hierarchy]>,
    lasting: Lasting,
    Parent { go, ready, reports }: Parent,
) -> ! {
    let mut own = vec![libc::STDERR_FILENO, go.as_raw_fd()];
    let daemon_files = lasting.daemon.iter().flat_map(|daemon| &daemon.files);
    own.extend([&lasting.listener, &ready, &reports].into_iter().chain(daemon_files).map(AsRawFd::as_raw_fd));
    close_all_but(&own);

    let mut ready = File::from(ready);
    let booted = prepare(spec, node, hierarchies, go, &ready).and_then(|parts| Server::new(parts, lasting, reports));
    let code = match booted {
        Ok(mut server) => {
            let _ = ready.write_all(&[READY]);
            drop(ready);
            container_runtime::memory::give_back();
            server.serve();
            0
        }
        Err(error) => {
            let _ = ready.write_all(error.to_string().as_bytes());
            1
        }
    };
    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(code) }
}

/// Sets up the node in step with the sandbox's init process, which signals on `go` and receives reports on `ready`.
fn prepare(
    spec: &SandboxSpec,
    node: &NodeSpec,
    hierarchies: Option<&[Hierarchy]>,
    go: File,
    mut ready: &File,
) -> Result<Parts, SandboxError> {
    open_null()?;

    // Wait until the sandbox's init process has put this one into the node's cgroups.
    await_go(&go)?;
    if hierarchies.is_some() {
        nix::sched::unshare(CloneFlags::CLONE_NEWCGROUP).map_err(io_error("create a cgroup namespace"))?;
    }
    node_root::prepare(spec, node, hierarchies)?;
    if let Some(hierarchies) = hierarchies {
        root::enter_leaf_cgroups(hierarchies)?;
    }

    let mut host = None;
    if spec.trusted {
        nix::unistd::sethostname(&node.name).map_err(io_error("set the hostname"))?;
    } else {
        host = Some(Host::start(spec, node)?);
    }

    // The network namespace exists now. Wait until it is connected to the bridge.
    ready.write_all(&[NETWORK_READY]).map_err(io_error("send the request to set up the node's network"))?;
    await_go(&go)?;
    drop(go);

    node_root::enter(spec, node, if spec.trusted { Part::Whole } else { Part::Daemon })?;
    if let Some(host) = &mut host {
        host.await_ready()?;
    }
    Ok(Parts { hostname: node.name.clone(), host, data: spec.data_at.clone() })
}

fn await_go(mut go: &File) -> Result<(), SandboxError> {
    match go.read(&mut [0u8; 1]) {
        Ok(1) => Ok(()),
        _ => Err(SandboxError::Remote("the sandbox's init process has exited".into())),
    }
}

/// The parts of a node in which programs run.
struct Parts {
    hostname: String,
    /// The separate namespaces for the node's shells and containers, or `None` if the sandbox is trusted.
    host: Option<Host>,
    /// The daemon's data directory.
    data: PathBuf,
}

impl Parts {
    fn program<'a>(&'a self, invocation: &'a Invocation, who: Who, withheld: &'a [OwnedFd]) -> Program<'a> {
        let Invocation { argv, env, cwd } = invocation;
        Program { argv, env, cwd, who, withheld, host: self.host.as_ref(), data: &self.data, hostname: &self.hostname }
    }
}

struct Client {
    socket: OwnedFd,
    program: Option<Pid>,
    keep: bool,
}

struct Server {
    parts: Parts,
    signals: SignalFd,
    listener: OwnedFd,
    clients: Vec<Client>,
    services: ServiceManager,
    reports: OwnedFd,
    /// What the sandbox's init process was last told about the daemon.
    is_daemon_down: bool,
    /// When a node that is going down stops waiting for its commands.
    leaves_at: Option<Instant>,
}

impl Server {
    fn new(parts: Parts, Lasting { listener, daemon }: Lasting, reports: OwnedFd) -> Result<Self, SandboxError> {
        let mut services = ServiceManager::new()?;
        daemon.into_iter().try_for_each(|daemon| services.install(daemon))?;

        let signals = process::signal_fd(&[Signal::SIGCHLD])?;
        let clients = Vec::new();
        let server =
            Self { parts, signals, listener, clients, services, reports, is_daemon_down: false, leaves_at: None };
        server.load_firewall();
        Ok(server)
    }

    /// Applies the stored rules of the node's firewall, as `ufw.service` does before Docker starts.
    fn load_firewall(&self) {
        let Some(null) = has_in_etc("ufw/ufw.conf").then(|| File::create("/dev/null").ok()).flatten() else { return };
        let reload = Invocation { argv: vec!["ufw".into(), "reload".into()], env: Vec::new(), cwd: "/".into() };
        if let Ok((pid, _)) = self.program(&reload, Who::Guest).start(None, &[null.as_fd(); 3]) {
            state::wait_for_exit(pid, Instant::now() + FIREWALL_TIMEOUT);
        }
    }

    /// Serves clients, reaps children and manages the daemon, for as long as the node runs.
    fn serve(&mut self) {
        loop {
            self.advance_services();
            if let Some(power) = self.services.finished_shutdown() {
                let leaves_at = *self.leaves_at.get_or_insert_with(|| Instant::now() + LAST_COMMANDS);
                if self.clients.is_empty() || Instant::now() >= leaves_at {
                    return self.go_down(power);
                }
            }

            let mut fds = vec![self.signals.as_fd()];
            fds.extend(self.leaves_at.is_none().then(|| self.listener.as_fd()));
            fds.extend(self.clients.iter().map(|client| client.socket.as_fd()));
            fds.extend(self.services.interests());

            let time_left = self.leaves_at.or(self.services.deadline()).map(|at| at - Instant::now());
            let ready = match Readable::poll(&fds, time_left.map_or(PollTimeout::NONE, protocol::poll_timeout)) {
                Ok(ready) => ready,
                Err(Errno::EINTR) => continue,
                Err(_) => return,
            };

            self.services.handle(&ready);
            self.serve_clients(&ready);

            if ready.has(&self.signals) {
                self.reap();
            }
            if ready.has(&self.listener)
                && let Ok(socket) = protocol::accept(self.listener.as_fd())
            {
                self.clients.push(Client { socket, program: None, keep: false });
            }
        }
    }

    fn advance_services(&mut self) {
        let parts = &self.parts;
        self.services.advance(&|invocation, files| {
            parts.program(invocation, Who::Daemon, &[]).start(None, files).map(|(pid, _)| pid)
        });

        // Report first, so that a check which follows `systemctl stop` knows about it.
        let is_down = self.services.is_daemon_down();
        if std::mem::replace(&mut self.is_daemon_down, is_down) != is_down {
            let _ = protocol::send(self.reports.as_fd(), &NodeReport::DaemonDown(is_down), &[]);
        }
        self.services.finish_jobs();
    }

    /// Asks the sandbox's init process to cut the node's power, and waits for that.
    fn go_down(&self, power: Power) {
        let daemon = self.services.installation();
        let mut files = vec![self.listener.as_fd()];
        files.extend(daemon.iter().flat_map(|daemon| &daemon.files).map(AsFd::as_fd));

        let report = NodeReport::ShutDown { power, daemon: daemon.map(|daemon| daemon.invocation.clone()) };
        if protocol::send(self.reports.as_fd(), &report, &files).is_ok() {
            let _ = protocol::recv::<Reply>(self.reports.as_fd());
        }
    }

    /// Handles the requests that have arrived, and drops the clients that have disconnected.
    fn serve_clients(&mut self, ready: &Readable) {
        for mut client in std::mem::take(&mut self.clients) {
            let is_connected = if ready.has(&client.socket) { self.on_client(&mut client) } else { true };
            if is_connected {
                self.clients.push(client);
            } else if !client.keep
                && let Some(pid) = client.program
            {
                // A program ends with its client's connection, unless the client asked to keep it.
                let _ = nix::sys::signal::killpg(pid, Signal::SIGKILL);
            }
        }
    }

    fn program<'a>(&'a self, invocation: &'a Invocation, who: Who) -> Program<'a> {
        self.parts.program(invocation, who, self.services.installation().map_or(&[], |daemon| &daemon.files[..]))
    }

    /// Handles one request and returns whether to keep the connection open.
    fn on_client(&mut self, client: &mut Client) -> bool {
        let (request, files) = match protocol::recv::<Request>(client.socket.as_fd()) {
            Ok(Some(received)) => received,
            Ok(None) | Err(_) => return false,
        };

        let socket = client.socket.as_fd();
        let send_failure = |message: String| protocol::send(socket, &Reply::Failed { message }, &[]).is_ok();
        let send_started = |files: &[BorrowedFd<'_>]| protocol::send(socket, &Reply::Started { fresh: true }, files);
        match request {
            Request::Spawn { argv, env, cwd, who: Who::Daemon, keep: true, .. } => {
                let installation = Installation::new(Invocation { argv, env, cwd }, files);
                match installation.and_then(|installation| self.services.install(installation)) {
                    Ok(()) => {
                        self.advance_services();
                        send_started(&[]).is_ok()
                    }
                    Err(error) => send_failure(error.to_string()),
                }
            }
            Request::Spawn { argv, env, cwd, who, tty, keep } if client.program.is_none() => {
                let files = Vec::from_iter(files.iter().map(AsFd::as_fd));
                let (pid, terminal) = match self.program(&Invocation { argv, env, cwd }, who).start(tty, &files) {
                    Ok(started) => started,
                    Err(error) => return send_failure(error.to_string()),
                };

                client.program = Some(pid);
                client.keep = keep;
                send_started(terminal.as_ref().map(AsFd::as_fd).as_slice()).is_ok()
            }
            Request::Signal { signal } => {
                if let (Some(pid), Ok(signal)) = (client.program, Signal::try_from(signal)) {
                    let _ = nix::sys::signal::killpg(pid, signal);
                }
                true
            }
            Request::Service { request } if client.program.is_none() => {
                if let Ok(socket) = client.socket.try_clone() {
                    self.services.serve_runner(socket, request);
                }
                false
            }
            _ => {
                let message =
                    "unexpected request: each connection to a node's init process can only run one program".to_owned();
                send_failure(message)
            }
        }
    }

    fn reap(&mut self) {
        while let Ok(Some(_)) = self.signals.read_signal() {}
        while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            let (pid, exit) = match status {
                WaitStatus::Exited(pid, code) => (pid, Exit::Code(code)),
                WaitStatus::Signaled(pid, signal, _) => (pid, Exit::Signal(signal as i32)),
                WaitStatus::StillAlive => break,
                _ => continue,
            };

            self.services.reaped(pid, exit);
            if let Some(at) = self.clients.iter().position(|c| c.program == Some(pid)) {
                let client = self.clients.swap_remove(at);
                let _ = protocol::send(client.socket.as_fd(), &Reply::Exited { code: exit.code() }, &[]);
            }
        }
    }
}
