//! The client side of running a program in a node.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::socket::{Shutdown, shutdown};

use crate::protocol::{Reply, Request, Who};
use crate::{SandboxError, io_error, protocol};

/// How long to wait for a node's init process to start a program. A timeout is needed because a paused or overloaded
/// node may never reply.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// A program to run in a node.
#[derive(Debug)]
pub struct SpawnSpec<'a> {
    /// The program, which is looked up in `PATH`, and its arguments.
    pub argv: Vec<String>,
    /// Variables to add to the node's environment.
    pub env: Vec<(String, String)>,
    /// The working directory.
    pub cwd: PathBuf,
    /// The program's role, which determines its namespaces.
    pub who: Who,
    /// If set, the program runs in a new terminal of this size (rows, columns), and `files` is ignored.
    pub tty: Option<(u16, u16)>,
    /// Whether the program keeps running after the [`Running`] is dropped. A [`Who::Daemon`] then becomes the
    /// node's [service](crate::service), which starts if it's enabled. Its exit isn't reported.
    pub keep: bool,
    /// The program's file descriptors 0, 1, 2 and so on. Ignored if `tty` is set.
    pub files: Vec<BorrowedFd<'a>>,
}

/// A running program. Dropping this kills the program's session, unless [`SpawnSpec::keep`] was set.
#[derive(Debug)]
pub struct Running {
    socket: OwnedFd,
    terminal: Option<OwnedFd>,
}

impl Running {
    pub(super) fn start(path: &Path, node: &str, spec: &SpawnSpec<'_>) -> Result<Self, SandboxError> {
        let down = |why: String| SandboxError::NodeDown { node: node.to_owned(), why };
        let socket = protocol::connect(path).map_err(|error| match error.raw_os_error() {
            Some(nix::libc::ECONNREFUSED | nix::libc::ENOENT) => {
                down(format!("the node is switched off; start it with `swarmlab fault start {node}`"))
            }
            _ => down(error.to_string()),
        })?;

        let request = Request::Spawn {
            argv: spec.argv.clone(),
            env: spec.env.clone(),
            cwd: spec.cwd.clone(),
            who: spec.who,
            tty: spec.tty,
            keep: spec.keep,
        };
        protocol::send(socket.as_fd(), &request, &spec.files)?;

        if !protocol::wait_readable(socket.as_fd(), Instant::now() + START_TIMEOUT) {
            return Err(down(format!(
                "the program didn't start within {} s; is the node paused?",
                START_TIMEOUT.as_secs()
            )));
        }
        match protocol::recv::<Reply>(socket.as_fd())? {
            Some((Reply::Started { .. }, files)) => Ok(Self { socket, terminal: files.into_iter().next() }),
            Some((Reply::Failed { message }, _)) => Err(SandboxError::Remote(message)),
            Some(_) => Err(SandboxError::Remote("unexpected reply".into())),
            None => Err(down("the node was switched off before the program could start".into())),
        }
    }

    /// Takes the master side of the program's terminal. Later calls return `None`.
    pub fn take_terminal(&mut self) -> Option<OwnedFd> {
        self.terminal.take()
    }

    /// Returns a descriptor that becomes readable when the program exits. Then call [`finish`](Self::finish).
    pub fn ended(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    /// Sends the program and its session a signal.
    pub fn signal(&self, signal: i32) -> Result<(), SandboxError> {
        protocol::send(self.socket.as_fd(), &Request::Signal { signal }, &[])
    }

    /// Kills the program's session, as dropping this value does. Also immediately wakes any thread that is waiting for
    /// the program, even if the node is paused.
    pub fn abandon(&self) {
        // This fails only if the node is already gone.
        let _ = shutdown(self.socket.as_raw_fd(), Shutdown::Both);
    }

    /// Waits for the program to exit and returns its exit code, or 128 plus the signal number.
    pub fn finish(&self) -> Result<i32, SandboxError> {
        match protocol::recv::<Reply>(self.socket.as_fd())? {
            Some((Reply::Exited { code }, _)) => Ok(code),
            Some((Reply::Failed { message }, _)) => Err(SandboxError::Remote(message)),
            Some(_) => Err(SandboxError::Remote("unexpected reply".into())),
            // The node was killed, and the program with it.
            None => Ok(128 + nix::libc::SIGKILL),
        }
    }
}

/// Creates a pipe for a program's input or output and returns its read and write ends.
pub fn pipe() -> Result<(OwnedFd, OwnedFd), SandboxError> {
    nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC).map_err(io_error("create a pipe"))
}
