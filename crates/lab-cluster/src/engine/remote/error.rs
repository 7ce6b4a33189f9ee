//! The error type for requests to a remote swarm.

use std::path::PathBuf;
use std::time::Duration;

use hyper::StatusCode;
use lab_sandbox::SandboxError;

/// An error from using a remote swarm.
#[derive(Debug, thiserror::Error)]
pub enum RemoteError {
    #[error("{0}")]
    Connect(docker_endpoint::ConnectError),
    #[error("{}", docker_endpoint::reason(.0))]
    Http(hyper::Error),
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("no response within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("timed out reading the response")]
    BodyTimeout,
    #[error("{0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
    /// The swarm's own message for a rejected request.
    #[error("{0}")]
    Refused(String),
    #[error("{message} (HTTP {status})")]
    ListNodes { status: StatusCode, message: String },
    #[error(
        "the swarm already has a {kind} named `{name}`, and the chapter needs that name. {owner}. Remove the {kind} \
             (`docker {kind} rm {name}`), or use another swarm"
    )]
    NameTaken { kind: &'static str, name: String, owner: String },
    #[error(transparent)]
    PackImages(#[from] SandboxError),
    #[error("the swarm's nodes don't have the lab's images. Copy this file to each node and load it with `docker load -i`: {}", .0.display())]
    ImagesMissing(PathBuf),
    #[error("couldn't load the lab's images: {0}")]
    LoadImages(Box<Self>),
    #[error(transparent)]
    Listen(std::io::Error),
    #[error("{path} cannot be removed: {message}")]
    InUse { path: String, message: String },
    #[error("the cleanup thread panicked")]
    CleanupPanicked,
    #[error(
        "{error}. To list the leftover objects, run `docker TYPE ls --filter label={label}`, where TYPE is one of {kinds}"
    )]
    Leftovers { error: Box<Self>, kinds: String, label: String },
}
