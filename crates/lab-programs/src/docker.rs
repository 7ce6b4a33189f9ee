//! A minimal Docker API client for the programs that monitor or manage a swarm. Paths are unversioned, so the engine
//! uses its own API version.

use std::fmt;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use crate::fetch::{self, ClientRequest, Server};

/// The default address of the Docker engine. It works on most machines, and in a container that mounts the engine's
/// socket.
const SOCKET: &str = "unix:///var/run/docker.sock";

/// A client for one Docker engine.
#[derive(Debug, Clone)]
pub struct Docker(Host);

#[derive(Debug, Clone)]
enum Host {
    Socket(PathBuf),
    Tcp(String),
    Through(Connector),
}

/// A function that opens connections to the engine.
#[derive(Clone)]
struct Connector(Arc<dyn Fn() -> io::Result<UnixStream> + Send + Sync>);

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

/// A failed API request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("failed to reach the engine: {}", printable(&.0.to_string()))]
    Connection(#[source] io::Error),
    /// The engine's response, with its own message if it sent one.
    #[error("{}", printable(.message))]
    Response { status: u16, message: String },
    #[error("failed to parse the engine's task list: {}", printable(&.0.to_string()))]
    InvalidTaskList(#[source] serde_json::Error),
    #[error("the registry did not return a valid digest")]
    InvalidDigest,
}

impl ApiError {
    /// Returns whether the fault lies with a server rather than with the request.
    pub fn is_outage(&self) -> bool {
        !matches!(self, Self::Response { status: 1..500, .. })
    }

    /// Returns whether an update was based on an outdated version. The Engine API reports this only in its message.
    pub fn is_version_conflict(&self) -> bool {
        matches!(self, Self::Response { message, .. } if message.contains("out of sequence"))
    }
}

/// An engine address that isn't in `DOCKER_HOST` format.
#[derive(Debug, thiserror::Error)]
#[error("invalid engine address {address:?}; expected unix:///PATH or tcp://HOST:PORT")]
pub(crate) struct InvalidHost {
    address: String,
}

impl Docker {
    /// Creates a client for `DOCKER_HOST`, or for the default socket.
    pub(crate) fn from_env() -> Result<Self, InvalidHost> {
        Self::from_host(crate::variable("DOCKER_HOST").as_deref().unwrap_or(SOCKET))
    }

    /// Creates a client for an address in `DOCKER_HOST` format.
    pub(crate) fn from_host(host: &str) -> Result<Self, InvalidHost> {
        match host.split_once("://") {
            Some(("unix", path)) => Ok(Self(Host::Socket(path.into()))),
            Some(("http" | "tcp", host)) => Ok(Self(Host::Tcp(host.trim_end_matches('/').to_owned()))),
            _ => Err(InvalidHost { address: host.to_owned() }),
        }
    }

    /// Creates a client that opens its connections with `connect`.
    pub fn through(connect: impl Fn() -> io::Result<UnixStream> + Send + Sync + 'static) -> Self {
        Self(Host::Through(Connector(Arc::new(connect))))
    }

    /// Returns the server to send requests to.
    pub(crate) fn server(&self) -> Server<'_> {
        match &self.0 {
            Host::Through(connector) => Server::Through(&*connector.0),
            Host::Socket(path) => Server::Socket(path),
            Host::Tcp(host) => Server::Host(host),
        }
    }

    /// Sends a GET request and parses the JSON response.
    pub(crate) fn get(&self, target: &str, limit: Duration) -> Result<Value, ApiError> {
        self.send(ClientRequest { method: "GET", target, headers: &[], body: b"" }, limit)
    }

    /// Sends a request with a JSON body and extra header lines, and parses the JSON response.
    pub(crate) fn change(
        &self,
        method: &str,
        target: &str,
        headers: &[String],
        body: &Value,
        limit: Duration,
    ) -> Result<Value, ApiError> {
        let mut all = vec!["Content-Type: application/json".to_owned()];
        all.extend_from_slice(headers);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(ClientRequest { method, target, headers: &all, body: body.as_bytes() }, limit)
    }

    /// Sends a GET request and returns the raw response body.
    pub(crate) fn bytes(&self, target: &str, limit: Duration) -> Result<Vec<u8>, ApiError> {
        let (status, body) = fetch::get(self.server(), target, limit).map_err(ApiError::Connection)?;
        if status == 200 { Ok(body) } else { Err(status_error(status, &body)) }
    }

    /// Sends any request and parses the JSON response. An empty body is returned as `null`.
    pub(crate) fn send(&self, client_request: ClientRequest<'_>, limit: Duration) -> Result<Value, ApiError> {
        let (status, body) = fetch::send(self.server(), client_request, limit).map_err(ApiError::Connection)?;
        match status {
            200..300 if body.is_empty() => Ok(Value::Null),
            200..300 => serde_json::from_slice(&body).map_err(|_| status_error(status, &body)),
            _ => Err(status_error(status, &body)),
        }
    }
}

fn status_error(status: u16, body: &[u8]) -> ApiError {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = answer["message"].as_str().map(|message| message.trim().to_owned());
    ApiError::Response {
        status,
        message: message.unwrap_or_else(|| format!("the engine returned status {status} without an error message")),
    }
}

/// Replaces the control characters in untrusted text, so that it is safe to log.
pub(crate) fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect()
}

/// Builds a URL query string, including the leading `?`.
pub(crate) fn query(pairs: &[(&str, &str)]) -> String {
    let mut query = form_urlencoded::Serializer::for_suffix("?".to_owned(), 1);
    query.extend_pairs(pairs).finish()
}
