//! The errors that stop the daemon.

use std::io;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::path::PathBuf;

use crate::daemon_json::{DAEMON_JSON, Mistake};

/// Why the daemon can't start or continue. Each message includes its cause.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DaemonError {
    #[error("failed to read {}: {source}", path.display())]
    ReadConfig { path: PathBuf, source: io::Error },
    #[error("{}: {source}", path.display())]
    ParseConfig { path: PathBuf, source: serde_json::Error },
    #[error("{}", .0.line(DAEMON_JSON))]
    DaemonJson(Mistake),
    #[error("failed to start cluster component: {0}")]
    LiveRestore(#[source] container_engine::LiveRestoreInSwarm),
    #[error("invalid daemon configuration: {0}")]
    InvalidOffer(#[source] container_engine::OfferError),
    #[error("invalid daemon configuration: listener must be a file descriptor above 2, not {0}")]
    InvalidListener(RawFd),

    #[error(transparent)]
    Claim(#[from] crate::state_dir::ClaimError),
    #[error("failed to start the event loop: {0}")]
    EventLoop(#[source] io::Error),
    #[error("failed to handle {0}: {1}")]
    Signal(&'static str, #[source] io::Error),
    #[error(transparent)]
    Engine(#[from] container_runtime::Error),
    #[error("failed to restore the checkpoint: {0}")]
    Checkpoint(#[source] io::Error),
    #[error(transparent)]
    Node(#[from] swarm_node::storage::StorageError),
    #[error("the swarm's event loop has crashed")]
    NodeCrashed,

    #[error("failed to listen on {}: {source}", path.display())]
    Listen { path: PathBuf, source: io::Error },
    #[error("failed to use inherited socket {fd}: {source}")]
    InheritSocket { fd: RawFd, source: io::Error },
    #[error("failed to serve metrics on {addr}: {source}")]
    Metrics { addr: SocketAddr, source: io::Error },
    #[error("the API socket failed: {0}")]
    Api(#[source] io::Error),
    #[error("the inherited API socket failed: {0}")]
    InheritedApi(#[source] io::Error),
}
