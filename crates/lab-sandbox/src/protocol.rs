//! The protocol that clients use to talk to the sandbox's init process and to each node's init process.
//!
//! Each JSON message is one packet on a `SOCK_SEQPACKET` Unix socket, with file descriptors attached. Packets keep a
//! message and its descriptors together and need no framing.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout};
use nix::sys::socket::{
    AddressFamily, Backlog, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, UnixAddr, bind, listen,
    recvmsg, sendmsg, socket, socketpair,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::fault::{Fault, Protocol};
use crate::forwarded::Forwards;
use crate::{SandboxError, io_error, json_error, service};

/// The maximum message size, below the kernel's default socket buffer size. Longer command lines are refused.
const MAX_MESSAGE: usize = 160 * 1024;
/// The maximum number of descriptors per message: stdin, stdout, stderr and a few more.
const MAX_FILES: usize = 8;

/// A request. `Spawn`, `Signal` and `Service` go to a node's init process, and the other requests go to the sandbox's init
/// process.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Runs a program. Unless `tty` is set, the attached files become its descriptors 0, 1, 2 and so on.
    Spawn {
        argv: Vec<String>,
        env: Vec<(String, String)>,
        cwd: PathBuf,
        /// The program's role.
        who: Who,
        /// The size of a new terminal for the program, as (rows, columns). The terminal's master side is attached to
        /// the `Started` reply.
        tty: Option<(u16, u16)>,
        /// Whether the program keeps running after this connection closes.
        keep: bool,
    },
    /// Signals the program and its session.
    Signal { signal: i32 },
    /// Controls the node's daemon. The answer is a [`service::Reply`].
    Service { request: service::Request },
    /// Kills all processes of a node.
    KillNode { node: String },
    /// Stops all processes of a node with SIGSTOP.
    PauseNode { node: String },
    /// Resumes a paused node or recreates a killed one.
    StartNode { node: String },
    /// Writes a powered-off node's swarm state to the attached archive.
    BackUp { node: String },
    /// Restores the attached archive to a powered-off node.
    Restore { node: String },
    /// Copies the layers and small disks that are in memory to the disks, after powering the nodes off if `powers_off` is set.
    SaveLayers { powers_off: bool },
    /// Gives a powered-off node a small disk of this size, or resizes the one that a node has.
    LimitDisk { node: String, bytes: u64 },
    /// Injects a network fault.
    Fault { fault: Fault },
    /// Removes the faults that involve a node, or all faults.
    Heal { node: Option<String> },
    /// Lists the faults and the nodes that are down.
    Faults,
    /// Opens a socket in the lab's network and attaches it to the reply.
    Socket { protocol: Protocol },
    /// Stores the forwarded ports for as long as this connection is open.
    SetForwards { forwards: Forwards },
    /// Lists the forwarded ports.
    Forwards,
    /// Lets the sandbox outlive the process that booted it. Only valid on the socket that was used for the boot.
    Detach,
    /// Shuts the sandbox down.
    Shutdown,
}

/// A program's command line and surroundings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Invocation {
    pub argv: Vec<String>,
    pub env: Vec<(String, String)>,
    pub cwd: PathBuf,
}

/// A message from a node's init process to the sandbox's.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeReport {
    /// Whether the daemon serves nobody until someone starts it.
    DaemonDown(bool),
    /// The node is ready to lose power. Its `init.sock` is attached, followed by the daemon's files.
    ShutDown { power: service::Power, daemon: Option<Invocation> },
}

/// The role of a program in a node, which determines its namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Who {
    /// A user's program, which runs in the same namespaces as the node's shells.
    Guest,
    /// The node's daemon. It is isolated from the programs that learners run in the node.
    Daemon,
    /// A command that inspects the node for one of the lab's checks. Programs that learners run in the node can't see
    /// this command or interfere with it.
    Judge,
}

/// A reply to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The program or node is running. `fresh` is set if the node had to be recreated.
    Started { fresh: bool },
    /// The program exited with this code, or 128 plus the signal number.
    Exited { code: i32 },
    /// The request succeeded.
    Done,
    /// The active faults and the nodes that are down.
    Faults(FaultState),
    /// The forwarded ports, or `None` if no forwarder is running.
    Forwards(Option<Forwards>),
    /// The request failed.
    Failed { message: String },
    /// The request isn't possible in the current state. The message says what to do.
    Refused { message: String },
}

impl From<SandboxError> for Reply {
    fn from(error: SandboxError) -> Self {
        match error {
            SandboxError::Refused(message) => Self::Refused { message },
            error => Self::Failed { message: error.to_string() },
        }
    }
}

/// A lab's active faults and the nodes that are down.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FaultState {
    /// The network faults, oldest first.
    pub faults: Vec<Fault>,
    /// The nodes that are killed or paused.
    pub nodes: Vec<DownNode>,
    /// The nodes that have power, but whose daemon was stopped or failed to start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_daemons: Vec<String>,
    /// The size in bytes of each small disk, by node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub small_disks: BTreeMap<String, u64>,
}

impl FaultState {
    /// Returns whether a node is killed or paused.
    pub fn is_down(&self, node: &str) -> bool {
        self.nodes.iter().any(|down| down.name == node)
    }

    /// Returns whether a node's daemon was stopped or failed to start.
    pub fn has_stopped_daemon(&self, node: &str) -> bool {
        self.stopped_daemons.iter().any(|name| name == node)
    }

    /// Returns whether a node answers no API request and sends no heartbeat, because it or its daemon is down.
    pub fn is_silent(&self, node: &str) -> bool {
        self.is_down(node) || self.has_stopped_daemon(node)
    }
}

/// A node that is killed or paused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownNode {
    /// The node's name.
    pub name: String,
    /// Whether the node is paused rather than killed.
    pub paused: bool,
}

/// Creates a pair of connected sockets.
pub fn pair() -> Result<(OwnedFd, OwnedFd), SandboxError> {
    socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)
        .map_err(io_error("create a socket pair"))
}

/// Listens at `path`, replacing any existing socket.
pub fn listen_at(path: &Path) -> Result<OwnedFd, SandboxError> {
    bind_listener(path).map_err(io_error(format!("listen on {}", path.display())))
}

fn bind_listener(path: &Path) -> nix::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let fd = socket(AddressFamily::Unix, SockType::SeqPacket, flags, None)?;
    let _ = nix::unistd::unlink(path);
    bind(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
    listen(&fd, Backlog::new(64)?)?;
    Ok(fd)
}

/// Accepts a pending connection.
pub fn accept(listener: BorrowedFd<'_>) -> nix::Result<OwnedFd> {
    let raw = nix::sys::socket::accept4(listener.as_raw_fd(), SockFlag::SOCK_CLOEXEC)?;
    // SAFETY: `accept4` returned a new descriptor that nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(raw) })
}

/// Connects to the socket at `path`.
pub fn connect(path: &Path) -> io::Result<OwnedFd> {
    let fd = socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::SOCK_CLOEXEC, None)?;
    nix::sys::socket::connect(fd.as_raw_fd(), &UnixAddr::new(path)?)?;
    Ok(fd)
}

/// Sends one message with files.
pub fn send<T: Serialize>(fd: BorrowedFd<'_>, message: &T, files: &[BorrowedFd<'_>]) -> Result<(), SandboxError> {
    let bytes = serde_json::to_vec(message).map_err(json_error("encode message"))?;
    if bytes.len() > MAX_MESSAGE {
        return Err(SandboxError::Refused(format!(
            "the command is too long: {} bytes, and the limit is {MAX_MESSAGE}; put it in a script file",
            bytes.len()
        )));
    }

    let raw: Vec<RawFd> = files.iter().map(AsRawFd::as_raw_fd).collect();
    let rights = [ControlMessage::ScmRights(&raw)];
    let control = if raw.is_empty() { &[][..] } else { &rights[..] };
    sendmsg::<()>(fd.as_raw_fd(), &[IoSlice::new(&bytes)], control, MsgFlags::MSG_NOSIGNAL, None)
        .map(drop)
        .map_err(io_error("send a message to the sandbox"))
}

/// Receives one message with its files; `None` at the end of the connection.
pub fn recv<T: DeserializeOwned>(fd: BorrowedFd<'_>) -> Result<Option<(T, Vec<OwnedFd>)>, SandboxError> {
    // Wait for a message before allocating the buffer. A node's init process can wait here for as long as the node
    // runs, and the buffer would waste memory during that time.
    let size = await_message(fd)?.min(MAX_MESSAGE + 1);
    let mut bytes = vec![0u8; size];
    let mut control = nix::cmsg_space!([RawFd; MAX_FILES]);

    let mut slices = [IoSliceMut::new(&mut bytes)];
    let message = loop {
        match recvmsg::<()>(fd.as_raw_fd(), &mut slices, Some(&mut control), MsgFlags::MSG_CMSG_CLOEXEC) {
            Err(Errno::EINTR) => continue,
            Err(Errno::ECONNRESET) => return Ok(None),
            other => break other.map_err(io_error("receive a message from the sandbox"))?,
        }
    };

    let mut files = Vec::new();
    for item in message.cmsgs().map_err(io_error("receive files"))? {
        if let ControlMessageOwned::ScmRights(raw) = item {
            // SAFETY: The kernel has just installed these descriptors, and nothing else owns them.
            files.extend(raw.iter().map(|fd| unsafe { OwnedFd::from_raw_fd(*fd) }));
        }
    }

    let length = message.bytes;
    if length == 0 {
        return Ok(None);
    }
    let message = serde_json::from_slice(&bytes[..length]).map_err(json_error("unreadable message"))?;
    Ok(Some((message, files)))
}

/// Waits for the next message and returns its size without consuming it. Returns 0 at end of file.
fn await_message(fd: BorrowedFd<'_>) -> Result<usize, SandboxError> {
    loop {
        match nix::sys::socket::recv(fd.as_raw_fd(), &mut [], MsgFlags::MSG_PEEK | MsgFlags::MSG_TRUNC) {
            Err(Errno::EINTR) => {}
            Err(Errno::ECONNRESET) => return Ok(0),
            other => return other.map_err(io_error("receive a message from the sandbox")),
        }
    }
}

/// Like [`recv`], but with a timeout.
pub fn recv_timeout<T: DeserializeOwned>(
    fd: BorrowedFd<'_>,
    timeout: Duration,
) -> Result<Option<(T, Vec<OwnedFd>)>, SandboxError> {
    if !wait_readable(fd, Instant::now() + timeout) {
        return Err(SandboxError::Remote(format!("no reply within {} s", timeout.as_secs())));
    }
    recv(fd)
}

/// The descriptors that a poll found readable, or closed by their peer.
pub struct Readable(Vec<RawFd>);

impl Readable {
    /// Waits until at least one of `fds` is readable, or `timeout` has passed.
    pub fn poll(fds: &[BorrowedFd<'_>], timeout: PollTimeout) -> nix::Result<Self> {
        let mut polled: Vec<_> = fds.iter().map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
        nix::poll::poll(&mut polled, timeout)?;

        let ready = polled.iter().filter(|fd| fd.any().unwrap_or(false));
        Ok(Self(ready.map(|fd| fd.as_fd().as_raw_fd()).collect()))
    }

    /// Returns whether `fd` was polled and is readable. It must have been open since the poll.
    pub fn has(&self, fd: &impl AsFd) -> bool {
        self.0.contains(&fd.as_fd().as_raw_fd())
    }
}

/// Waits until `fd` is readable or its peer has closed it. Returns `false` if the deadline passes first.
pub fn wait_readable(fd: BorrowedFd<'_>, deadline: Instant) -> bool {
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let mut fds = [PollFd::new(fd.as_fd(), PollFlags::POLLIN)];
        match nix::poll::poll(&mut fds, poll_timeout(left)) {
            Err(Errno::EINTR) => {}
            Ok(0) if left.is_zero() => return false,
            Ok(0) => {}
            Ok(_) => return true,
            Err(_) => return false,
        }
    }
}

/// Converts a duration to a poll timeout of at most a minute. Rounds up, so that a sub-millisecond wait doesn't spin.
pub fn poll_timeout(left: Duration) -> PollTimeout {
    let millis = left.as_micros().div_ceil(1000).min(60_000);
    PollTimeout::try_from(i32::try_from(millis).unwrap_or(60_000)).unwrap_or(PollTimeout::ZERO)
}
