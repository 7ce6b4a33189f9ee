//! A node's init process, which is PID 1 of the node's namespaces. It finishes setting up the node, runs programs for
//! clients of the node's `init.sock`, restarts its daemon, and reaps orphans.
//!
//! Each connection runs one program: the client sends `Spawn` with the program's file descriptors and receives
//! `Started`, then `Exited`. Closing the connection kills the program's session, unless `keep` was set.

use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::PathBuf;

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
use crate::protocol::{Readable, Reply, Request, Who};
use crate::restart::{Daemon, Invocation};
use crate::{NodeSpec, SandboxError, SandboxSpec, io_error, process, protocol, root};

/// Runs a node's init process.
pub fn main(
    spec: &SandboxSpec,
    node: &NodeSpec,
    hierarchies: Option<&[Hierarchy]>,
    listener: OwnedFd,
    go: std::fs::File,
    ready: OwnedFd,
) -> ! {
    let mut ready = std::fs::File::from(ready);
    let code = match prepare(spec, node, hierarchies, listener, go, &ready) {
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
    listener: OwnedFd,
    go: std::fs::File,
    mut ready: &std::fs::File,
) -> Result<Server, SandboxError> {
    close_all_but(&[libc::STDERR_FILENO, listener.as_raw_fd(), go.as_raw_fd(), ready.as_raw_fd()]);
    open_null()?;

    // Wait until the sandbox's init process has put this one into the node's cgroups.
    await_go(&go)?;
    if hierarchies.is_some() {
        nix::sched::unshare(CloneFlags::CLONE_NEWCGROUP).map_err(io_error("create a cgroup namespace"))?;
    }
    node_root::prepare(node, hierarchies)?;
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

    let signals = process::signal_fd(&[Signal::SIGCHLD])?;
    let data = spec.data_at.clone();
    Ok(Server { hostname: node.name.clone(), host, data, signals, listener, clients: Vec::new(), daemon: None })
}

fn await_go(mut go: &std::fs::File) -> Result<(), SandboxError> {
    match go.read(&mut [0u8; 1]) {
        Ok(1) => Ok(()),
        _ => Err(SandboxError::Remote("the sandbox's init process has exited".into())),
    }
}

struct Client {
    socket: OwnedFd,
    program: Option<Pid>,
    keep: bool,
}

struct Server {
    hostname: String,
    /// The separate namespaces for the node's shells and containers, or `None` if the sandbox is trusted.
    host: Option<Host>,
    /// The daemon's data directory.
    data: PathBuf,
    signals: SignalFd,
    listener: OwnedFd,
    clients: Vec<Client>,
    daemon: Option<Daemon>,
}

impl Server {
    /// Serves clients, reaps children and restarts the daemon, for as long as the node runs.
    fn serve(&mut self) {
        loop {
            let unattended = self.daemon.as_ref().and_then(Daemon::unattended_socket);
            let mut fds = vec![self.signals.as_fd(), self.listener.as_fd()];
            fds.extend(self.clients.iter().map(|client| client.socket.as_fd()));
            fds.extend(unattended);

            let next_start = self.daemon.as_ref().and_then(Daemon::next_start);
            let ready = match Readable::poll(&fds, next_start.map_or(PollTimeout::NONE, protocol::poll_timeout)) {
                Ok(ready) => ready,
                Err(Errno::EINTR) => continue,
                Err(_) => return,
            };

            // While the daemon is down, turn its clients away.
            if let Some(socket) = unattended
                && ready.has(&socket)
            {
                drop(protocol::accept(socket));
            }
            self.restart_daemon_if_due();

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

    fn restart_daemon_if_due(&mut self) {
        let is_due = |daemon: &mut Daemon| daemon.next_start().is_some_and(|wait| wait.is_zero());
        let Some(mut daemon) = self.daemon.take_if(is_due) else { return };
        match self.program(&daemon.invocation, Who::Daemon).start(None, &daemon.files) {
            Ok((pid, _)) => daemon.started(pid),
            Err(error) => daemon.failed(&format!("the daemon didn't start: {error}")),
        }
        self.daemon = Some(daemon);
    }

    fn program<'a>(&'a self, Invocation { argv, env, cwd }: &'a Invocation, who: Who) -> Program<'a> {
        let withheld = self.daemon.as_ref().map_or(&[][..], |daemon| &daemon.files);
        Program { argv, env, cwd, who, withheld, host: self.host.as_ref(), data: &self.data, hostname: &self.hostname }
    }

    /// Handles one request and returns whether to keep the connection open.
    fn on_client(&mut self, client: &mut Client) -> bool {
        let (request, files) = match protocol::recv::<Request>(client.socket.as_fd()) {
            Ok(Some(received)) => received,
            Ok(None) | Err(_) => return false,
        };

        let socket = client.socket.as_fd();
        let send_failure = |message: String| protocol::send(socket, &Reply::Failed { message }, &[]).is_ok();
        match request {
            Request::Spawn { argv, env, cwd, who, tty, keep } if client.program.is_none() => {
                let invocation = Invocation { argv, env, cwd };
                let (pid, terminal) = match self.program(&invocation, who).start(tty, &files) {
                    Ok(started) => started,
                    Err(error) => return send_failure(error.to_string()),
                };

                client.program = Some(pid);
                client.keep = keep;
                if keep && who == Who::Daemon {
                    self.daemon = Some(Daemon::new(invocation, files, pid));
                }
                let reply_files: Vec<_> = terminal.iter().map(AsFd::as_fd).collect();
                protocol::send(socket, &Reply::Started { fresh: true }, &reply_files).is_ok()
            }
            Request::Signal { signal } => {
                if let (Some(pid), Ok(signal)) = (client.program, Signal::try_from(signal)) {
                    let _ = nix::sys::signal::killpg(pid, signal);
                }
                true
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
            let (pid, code) = match status {
                WaitStatus::Exited(pid, code) => (pid, code),
                WaitStatus::Signaled(pid, signal, _) => (pid, 128 + signal as i32),
                WaitStatus::StillAlive => break,
                _ => continue,
            };

            if let Some(daemon) = self.daemon.as_mut().filter(|daemon| daemon.has_pid(pid)) {
                // End the daemon's helpers. Containers keep running, because their shims have their own sessions.
                let _ = nix::sys::signal::killpg(pid, Signal::SIGKILL);
                daemon.failed(&format!("the daemon exited with code {code}"));
            }
            if let Some(at) = self.clients.iter().position(|c| c.program == Some(pid)) {
                let client = self.clients.swap_remove(at);
                let _ = protocol::send(client.socket.as_fd(), &Reply::Exited { code }, &[]);
            }
        }
    }
}
