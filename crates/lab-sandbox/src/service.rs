//! What a node's users may ask of its init process: to start and stop the daemon, to read its log, and to reboot.
//!
//! This is the only way from a node's host to its daemon's side, so a request carries no path, text or file, and a reply
//! carries no file. `systemctl`, `journalctl` and `reboot` are its clients.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The directory of the init process's sockets. A node's users can't change it.
pub const DIR: &str = "/run/swarmlab-init";
/// The name of the socket for [`Request`]s.
pub(crate) const SOCKET: &str = "service.sock";

/// What follows the time in the log lines that the init process writes.
pub const LOG_SOURCE: &str = " systemd: ";
/// The message with which the log of each boot begins.
pub const BOOTED: &str = "The node has booted.";

/// One of the two units that a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unit {
    /// The daemon.
    Service,
    /// The API's socket, which starts the daemon when a client connects.
    Socket,
}

impl Unit {
    /// Returns the unit's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Service => "docker.service",
            Self::Socket => "docker.socket",
        }
    }

    /// Returns the unit's name and description, as systemd's messages have them.
    pub fn title(self) -> &'static str {
        match self {
            Self::Service => "docker.service - Docker Application Container Engine",
            Self::Socket => "docker.socket - Docker Socket for the API",
        }
    }

    /// Returns the path that the unit's file has on Debian.
    pub fn file(self) -> PathBuf {
        Path::new("/usr/lib/systemd/system").join(self.name())
    }

    /// Returns the link, relative to `/etc`, that makes the unit start at boot.
    pub fn link_in_etc(self) -> PathBuf {
        let target = match self {
            Self::Service => "systemd/system/multi-user.target.wants",
            Self::Socket => "systemd/system/sockets.target.wants",
        };
        Path::new(target).join(self.name())
    }
}

/// A change to a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Starts it, unless it runs.
    Start,
    /// Stops it.
    Stop,
    /// Stops it if it runs, and starts it.
    Restart,
    /// Makes the daemon read its settings again.
    Reload,
    /// Forgets that it has failed.
    ResetFailed,
}

/// How a node goes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Power {
    /// It boots again.
    Reboot,
    /// It stays off.
    Off,
}

/// A request to a node's init process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for the [`Status`].
    Status,
    /// Changes a unit. The reply is the [`Status`] once the daemon runs, has stopped or has failed.
    Run(Job, Unit),
    /// Reads whole lines of the daemon's log, from this byte on.
    ReadLog(u64),
    /// Stops the daemon, replies, and shuts the node down.
    ShutDown(Power),
}

/// The answer to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The state of the units.
    Status(Status),
    /// A part of the log.
    Log {
        /// The lines, which are empty at the end of the log.
        text: String,
        /// Where to continue.
        next: u64,
    },
    /// The node has no daemon.
    NoDaemon,
}

/// The state of a node's units.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The daemon's state.
    pub state: State,
    /// When it entered that state, in seconds since the Unix epoch.
    pub since: i64,
    /// How its last process ended, unless another has started since.
    pub exit: Option<Exit>,
    /// Whether [`Unit::Socket`] is active.
    pub is_listening: bool,
    /// The units that start at boot.
    pub enabled: Vec<Unit>,
    /// Whether the node has something that can keep the daemon from starting and that its users can repair: a
    /// `daemon.json` or a full disk.
    pub has_local_cause: bool,
}

/// The daemon's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// It doesn't serve the API yet.
    Starting,
    /// It serves the API.
    Running,
    /// It has crashed, and is about to start again.
    AwaitingRestart,
    /// It has been asked to stop.
    Stopping,
    /// It has stopped on request, or was never started.
    Stopped,
    /// It exited while it was starting.
    Failed,
}

/// How a process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// It exited with this code.
    Code(i32),
    /// The signal with this number killed it.
    Signal(i32),
}

impl Exit {
    /// Returns the exit code as a shell reports it.
    pub fn code(self) -> i32 {
        match self {
            Self::Code(code) => code,
            Self::Signal(signal) => 128 + signal,
        }
    }

    /// Returns systemd's word for a failure of this kind.
    pub fn result(self) -> &'static str {
        match self {
            Self::Code(_) => "exit-code",
            Self::Signal(_) => "signal",
        }
    }
}

impl std::fmt::Display for Exit {
    /// Formats it as systemd does, such as `code=exited, status=1/FAILURE`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self::Code(0) => write!(f, "code=exited, status=0/SUCCESS"),
            Self::Code(1) => write!(f, "code=exited, status=1/FAILURE"),
            Self::Code(code) => write!(f, "code=exited, status={code}/n/a"),
            Self::Signal(number) => {
                let name = nix::sys::signal::Signal::try_from(number).map_or("n/a", |signal| signal.as_str());
                write!(f, "code=killed, status={number}/{}", name.trim_start_matches("SIG"))
            }
        }
    }
}
