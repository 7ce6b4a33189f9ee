//! The client side of a [`service`](crate::service) request.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use crate::service::{DIR, Reply, Request, SOCKET};
use crate::{SandboxError, io_error, protocol};

/// A connection from a program in a node to the node's init process.
pub struct ServiceConnection(OwnedFd);

impl ServiceConnection {
    /// Connects.
    ///
    /// # Errors
    /// Fails outside a lab's node, and for users other than root.
    pub fn open() -> Result<Self, SandboxError> {
        let socket = protocol::connect(&Path::new(DIR).join(SOCKET));
        socket.map(Self).map_err(io_error("connect to the node's init process"))
    }

    /// Sends a request, and waits for as long as it takes.
    ///
    /// # Errors
    /// Fails if the init process has too many connections.
    pub fn ask(&self, request: Request) -> Result<Reply, SandboxError> {
        protocol::send(self.0.as_fd(), &request, &[])?;
        let closed = || SandboxError::Remote("the node's init process has closed the connection".into());
        protocol::recv(self.0.as_fd())?.map(|(reply, _)| reply).ok_or_else(closed)
    }
}
