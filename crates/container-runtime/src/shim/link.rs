//! The socket between the shim and a container process that hasn't called `exec` yet. The kernel attaches the sender's
//! credentials to each message. The socket closes on `exec`.

use std::io::{IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, UnixCredentials, recv, recvmsg,
    send, sendmsg, setsockopt, socketpair, sockopt,
};

use crate::error::{Context, Error, Result};

/// The maximum size of a message in bytes. Error reports are the longest messages.
const MAX_MESSAGE: usize = 64 << 10;

/// The shim's end of the socket.
pub(super) struct ToChild(OwnedFd);

/// The container process's end of the socket.
pub(super) struct ToShim(OwnedFd);

/// A process that is fully set up and ready to call `exec`.
pub(super) struct Ready {
    /// The PID in the shim's PID namespace.
    pub pid: i32,
    /// The master end of the process's terminal, if it has one.
    pub terminal: Option<OwnedFd>,
}

/// Creates both ends of the socket.
pub(super) fn pair() -> Result<(ToChild, ToShim)> {
    let what = || "failed to create a socket pair".to_owned();
    let (ours, theirs) =
        socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC).context(what)?;
    setsockopt(&ours, sockopt::PassCred, &true).context(what)?;
    Ok((ToChild(ours), ToShim(theirs)))
}

impl ToChild {
    /// Waits for the process's next message, which says either that it is ready or that it failed. Returns `None` once
    /// the process has called `exec` or died.
    pub(super) fn receive(&self) -> Result<Option<Ready>> {
        let what = || "failed to read a message from the container's process".to_owned();
        let mut bytes = vec![0; MAX_MESSAGE];
        let mut space = nix::cmsg_space!(UnixCredentials, RawFd);
        let mut slices = [IoSliceMut::new(&mut bytes)];
        let message = loop {
            match recvmsg::<()>(self.0.as_raw_fd(), &mut slices, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC) {
                Err(Errno::EINTR) => {}
                other => break other.context(what)?,
            }
        };

        // The sender's PID and its terminal arrive as control messages.
        let mut pid = 0;
        let mut terminal = None;
        for control in message.cmsgs().context(what)? {
            match control {
                ControlMessageOwned::ScmCredentials(sender) => pid = sender.pid(),
                // SAFETY: the kernel has just passed these descriptors to this process, so nothing else owns them.
                ControlMessageOwned::ScmRights(fds) => {
                    terminal = fds.first().map(|fd| unsafe { OwnedFd::from_raw_fd(*fd) });
                }
                _ => {}
            }
        }

        let length = message.bytes;
        if length == 0 {
            return Ok(None);
        }
        let result: Result<()> = serde_json::from_slice(&bytes[..length]).map_err(|error| {
            Error::internal(format!("failed to decode a message from the container's process: {error}"))
        })?;
        result.map(|()| Some(Ready { pid, terminal }))
    }

    /// Tells the init process to execute its program.
    pub(super) fn start(&self) -> Result<()> {
        send(self.0.as_raw_fd(), b"start", MsgFlags::MSG_NOSIGNAL)
            .map(drop)
            .context(|| "failed to start the container's process".into())
    }
}

impl AsFd for ToChild {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl ToShim {
    /// Reports that the process is ready to call `exec`.
    pub(super) fn ready(&self, terminal: Option<&OwnedFd>) -> Result<()> {
        let terminal: Vec<RawFd> = terminal.iter().map(|terminal| terminal.as_raw_fd()).collect();
        let rights = [ControlMessage::ScmRights(&terminal)];
        self.send_result(&Ok(()), if terminal.is_empty() { &[] } else { &rights })
    }

    /// Reports why the program can't be started.
    pub(super) fn failed(&self, error: Error) -> Result<()> {
        self.send_result(&Err(error), &[])
    }

    fn send_result(&self, what: &Result<()>, with: &[ControlMessage<'_>]) -> Result<()> {
        let bytes = serde_json::to_vec(what).map_err(|error| Error::internal(error.to_string()))?;
        sendmsg::<()>(self.0.as_raw_fd(), &[IoSlice::new(&bytes)], with, MsgFlags::MSG_NOSIGNAL, None)
            .map(drop)
            .context(|| "failed to send a message to the shim".into())
    }

    /// Waits for [`ToChild::start`].
    pub(super) fn wait_for_start(&self) -> Result<()> {
        loop {
            match recv(self.0.as_raw_fd(), &mut [0; 8], MsgFlags::empty()) {
                Err(Errno::EINTR) => {}
                Ok(0) => return Err(Error::internal("the shim exited before starting the container")),
                other => return other.map(drop).context(|| "failed to wait for the start request".into()),
            }
        }
    }
}

impl AsRawFd for ToShim {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}
