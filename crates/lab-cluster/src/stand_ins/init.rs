//! The stand-ins' connection to the node's init process, which manages the daemon in place of systemd.

use lab_sandbox::service::{Reply, Request, Status};
use lab_sandbox::{SandboxError, ServiceConnection};

/// Why a stand-in couldn't do its job.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    #[error("{0}. This stand-in works only for root in a lab's node.")]
    Unreachable(#[from] SandboxError),
    #[error("Unit docker.service could not be found, because this lab runs no Docker daemon of its own.")]
    NoDaemon,
    #[error("the node's init process sent an unexpected reply")]
    Unexpected,
}

/// A connection.
pub struct Init(ServiceConnection);

impl Init {
    pub fn connect() -> Result<Self, InitError> {
        Ok(Self(ServiceConnection::open()?))
    }

    /// Sends a request that is answered with the units' status.
    pub fn ask(&self, request: Request) -> Result<Status, InitError> {
        match self.0.ask(request)? {
            Reply::Status(status) => Ok(status),
            Reply::NoDaemon => Err(InitError::NoDaemon),
            Reply::Log { .. } => Err(InitError::Unexpected),
        }
    }

    /// Returns the daemon's log from byte `offset` to its end, and moves `offset` there.
    pub fn read_log(&self, offset: &mut u64) -> Result<String, InitError> {
        let mut log = String::new();
        loop {
            let (text, next) = match self.0.ask(Request::ReadLog(*offset))? {
                Reply::Log { text, next } => (text, next),
                Reply::NoDaemon => return Err(InitError::NoDaemon),
                Reply::Status(_) => return Err(InitError::Unexpected),
            };
            *offset = next;
            if text.is_empty() {
                return Ok(log);
            }
            log.push_str(&text);
        }
    }
}
