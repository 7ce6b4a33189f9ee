//! The part of a node's init process that stands in for systemd: it runs the daemon, and serves the [requests](service) of
//! the node's users.
//!
//! Those users may be hostile, so nothing here waits for one of them or accepts a file from them.

mod daemon;
mod lifecycle;

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::time::Instant;

use nix::sys::socket::{MsgFlags, recv, send};
use nix::unistd::Pid;

use crate::SandboxError;
use crate::mounts::link_at;
use crate::protocol::{self, Readable};
use crate::root::NODE_STATE;
use crate::service::{self, Exit, Job, Power, Reply, Request, Unit};
use daemon::Daemon;
pub use daemon::{Installation, Spawn, has_in_etc};

/// The most connections from the node's users. Further ones are closed.
const MAX_CLIENTS: usize = 64;
/// The longest request, in bytes.
const MAX_REQUEST: usize = 128;

struct Client {
    socket: OwnedFd,
    /// Whether it gets the status once the daemon's job is done.
    is_waiting: bool,
}

/// A node's daemon and the clients that control it.
pub struct ServiceManager {
    listener: OwnedFd,
    clients: Vec<Client>,
    daemon: Option<Daemon>,
    /// Whether the runner has stopped the daemon before installing it, to resume a lab as it was left.
    stays_stopped: bool,
    shutdown: Option<Power>,
}

impl ServiceManager {
    /// Opens the sockets. Call this in the node's root file system.
    pub fn new() -> Result<Self, SandboxError> {
        // On a node that never gets a daemon, the runner may serve the API itself.
        let own_socket = Path::new("..").join(NODE_STATE.trim_start_matches("/run/")).join("docker.sock");
        link_at(&own_socket, &daemon::socket_path())?;

        let listener = protocol::listen_at(&Path::new(service::DIR).join(service::SOCKET))?;
        Ok(Self { listener, clients: Vec::new(), daemon: None, stays_stopped: false, shutdown: None })
    }

    pub fn install(&mut self, installation: Installation) -> Result<(), SandboxError> {
        self.daemon = Some(Daemon::install(installation, self.stays_stopped)?);
        Ok(())
    }

    pub fn installation(&self) -> Option<&Installation> {
        self.daemon.as_ref().map(|daemon| &daemon.installation)
    }

    /// Returns whether the node has a daemon that serves nobody until someone starts it.
    pub fn is_daemon_down(&self) -> bool {
        self.daemon.as_ref().is_some_and(|daemon| daemon.lifecycle.stays_down())
    }

    /// Returns how the node is to go down, once its daemon has stopped for that.
    pub fn finished_shutdown(&self) -> Option<Power> {
        self.shutdown.filter(|_| self.is_settled())
    }

    /// Returns the descriptors to wait for.
    pub fn interests(&self) -> Vec<BorrowedFd<'_>> {
        let mut fds = vec![self.listener.as_fd()];
        fds.extend(self.clients.iter().map(|client| client.socket.as_fd()));
        fds.extend(self.daemon.iter().flat_map(Daemon::interests));
        fds
    }

    /// Returns the time by which [`advance`](Self::advance) must be called.
    pub fn deadline(&self) -> Option<Instant> {
        self.daemon.as_ref()?.lifecycle.deadline()
    }

    /// Handles the descriptors that are readable.
    pub fn handle(&mut self, ready: &Readable) {
        if let Some(daemon) = &mut self.daemon {
            daemon.handle(ready);
        }

        for client in std::mem::take(&mut self.clients) {
            if !ready.has(&client.socket) {
                self.clients.push(client);
            } else if let Some(request) = receive(&client.socket) {
                self.serve(client.socket, request);
            }
        }

        if ready.has(&self.listener)
            && let Ok(socket) = protocol::accept(self.listener.as_fd())
            && self.clients.len() < MAX_CLIENTS
        {
            self.clients.push(Client { socket, is_waiting: false });
        }
    }

    /// Like a request of the node's users, but from the runner.
    pub fn serve_runner(&mut self, socket: OwnedFd, request: Request) {
        self.stays_stopped |= self.daemon.is_none() && matches!(request, Request::Run(Job::Stop, _));
        self.serve(socket, request);
    }

    fn serve(&mut self, socket: OwnedFd, request: Request) {
        let reply = match (request, &mut self.daemon) {
            (Request::ShutDown(power), daemon) => {
                self.shutdown = self.shutdown.or(Some(power));
                daemon.iter_mut().for_each(|daemon| daemon.run(Job::Stop, Unit::Socket));
                None
            }
            (_, None) => Some(Reply::NoDaemon),
            (Request::Status, Some(daemon)) => Some(Reply::Status(daemon.status())),
            (Request::ReadLog(offset), Some(daemon)) => Some(daemon.read_log(offset)),
            (Request::Run(..), Some(_)) if self.shutdown.is_some() => None,
            (Request::Run(job, unit), Some(daemon)) => {
                daemon.run(job, unit);
                None
            }
        };

        if reply.as_ref().is_none_or(|reply| transmit(&socket, reply)) {
            self.clients.push(Client { socket, is_waiting: reply.is_none() });
        }
    }

    /// Notes that a child of the init process has ended.
    pub fn reaped(&mut self, pid: Pid, exit: Exit) {
        if let Some(daemon) = &mut self.daemon {
            daemon.reaped(pid, exit);
        }
    }

    /// Starts or signals the daemon, if that is due.
    pub fn advance(&mut self, spawn: Spawn<'_>) {
        if let Some(daemon) = &mut self.daemon {
            daemon.advance(spawn);
        }
    }

    /// Replies to the clients whose jobs are done.
    pub fn finish_jobs(&mut self) {
        if !self.is_settled() || !self.clients.iter().any(|client| client.is_waiting) {
            return;
        }
        let reply = self.daemon.as_ref().map_or(Reply::NoDaemon, |daemon| Reply::Status(daemon.status()));
        self.clients.retain_mut(|client| !std::mem::take(&mut client.is_waiting) || transmit(&client.socket, &reply));
    }

    fn is_settled(&self) -> bool {
        self.daemon.as_ref().is_none_or(|daemon| daemon.lifecycle.is_settled())
    }
}

/// Reads a request, or returns `None` if the client has left or has sent something else. The kernel closes any attached files.
fn receive(socket: &OwnedFd) -> Option<Request> {
    let mut bytes = [0; MAX_REQUEST];
    let length = recv(socket.as_raw_fd(), &mut bytes, MsgFlags::MSG_DONTWAIT).ok()?;
    serde_json::from_slice(&bytes[..length]).ok()
}

/// Sends a reply, and returns `false` if the client has left or doesn't read.
fn transmit(socket: &OwnedFd, reply: &Reply) -> bool {
    let flags = MsgFlags::MSG_DONTWAIT | MsgFlags::MSG_NOSIGNAL;
    serde_json::to_vec(reply).is_ok_and(|bytes| send(socket.as_raw_fd(), &bytes, flags).is_ok())
}
