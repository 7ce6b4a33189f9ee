//! The port forwarder's persistent connection to the sandbox's init process. The forwarder uses it to obtain sockets in
//! the lab's network. The connection closes when the lab exits.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use crate::fault::Protocol;
use crate::forwarded::Forwards;
use crate::protocol::{self, Reply, Request};
use crate::{SandboxError, io_error};

/// How long to wait for a reply. The sandbox's init process handles no requests while it is starting a node.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A persistent connection to the sandbox's init process.
pub struct InitConnection(OwnedFd);

impl InitConnection {
    /// Connects to the sandbox whose state directory is `dir`.
    pub fn connect(dir: &Path) -> Result<Self, SandboxError> {
        protocol::connect(&dir.join("init.sock")).map(Self).map_err(io_error("connect to the sandbox's init process"))
    }

    /// Returns an unconnected, non-blocking socket in the lab's network.
    pub fn socket(&self, protocol: Protocol) -> Result<OwnedFd, SandboxError> {
        let (_, files) = self.request(&Request::Socket { protocol })?;
        files.into_iter().next().ok_or_else(|| {
            SandboxError::Remote("the sandbox's init process replied without the requested socket".into())
        })
    }

    /// Reports where the published ports are reachable. The sandbox's init process discards the report when the
    /// connection closes.
    pub fn report_forwards(&self, forwards: &Forwards) -> Result<(), SandboxError> {
        self.request(&Request::SetForwards { forwards: forwards.clone() }).map(drop)
    }

    /// Blocks until the sandbox exits.
    pub fn wait_for_exit(&self) {
        // The sandbox's init process never sends unsolicited messages, so this call only returns when the connection
        // closes.
        let _ = protocol::recv::<Reply>(self.0.as_fd());
    }

    fn request(&self, request: &Request) -> Result<(Reply, Vec<OwnedFd>), SandboxError> {
        protocol::send(self.0.as_fd(), request, &[])?;
        match protocol::recv_timeout::<Reply>(self.0.as_fd(), TIMEOUT)? {
            Some((Reply::Failed { message } | Reply::Refused { message }, _)) => Err(SandboxError::Remote(message)),
            Some(answer) => Ok(answer),
            None => Err(SandboxError::Remote("the sandbox's init process has exited".into())),
        }
    }
}
