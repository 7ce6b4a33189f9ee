//! The port forwarder's persistent connection to sandbox-init. It delivers sockets from the lab's network and closes
//! when the lab exits.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use crate::fault::Protocol;
use crate::forwarded::Forwards;
use crate::protocol::{self, Reply, Request};
use crate::{SandboxError, io_error};

/// How long to wait for a reply. sandbox-init handles no requests while it starts a node.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A persistent connection to sandbox-init.
pub struct InitConnection(OwnedFd);

impl InitConnection {
    /// Connects to the sandbox whose state directory is `dir`.
    pub fn connect(dir: &Path) -> Result<Self, SandboxError> {
        protocol::connect(&dir.join("init.sock")).map(Self).map_err(io_error("connect to sandbox-init"))
    }

    /// Returns an unconnected, non-blocking socket in the lab's network.
    pub fn socket(&self, protocol: Protocol) -> Result<OwnedFd, SandboxError> {
        let (_, files) = self.request(&Request::Socket { protocol })?;
        files.into_iter().next().ok_or_else(|| SandboxError::Remote("sandbox-init didn't return a socket".into()))
    }

    /// Reports where the published ports are reachable. sandbox-init forgets this when the connection closes.
    pub fn report_forwards(&self, forwards: &Forwards) -> Result<(), SandboxError> {
        self.request(&Request::SetForwards { forwards: forwards.clone() }).map(drop)
    }

    /// Blocks until the sandbox exits.
    pub fn wait_for_exit(&self) {
        // sandbox-init never sends unsolicited messages, so this returns at end of file.
        let _ = protocol::recv::<Reply>(self.0.as_fd());
    }

    fn request(&self, request: &Request) -> Result<(Reply, Vec<OwnedFd>), SandboxError> {
        protocol::send(self.0.as_fd(), request, &[])?;
        match protocol::recv_timeout::<Reply>(self.0.as_fd(), TIMEOUT)? {
            Some((Reply::Failed { message } | Reply::Refused { message }, _)) => Err(SandboxError::Remote(message)),
            Some(answer) => Ok(answer),
            None => Err(SandboxError::Remote("sandbox-init has exited".into())),
        }
    }
}
