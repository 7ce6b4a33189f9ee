//! A minimal HTTP client for a node's Docker socket, with one connection per request.
//!
//! [`call`] and [`upload`] block. Each call creates its own runtime, so they work both inside and outside an async
//! context. Async code can use [`get`]. Code that asks repeatedly uses the [shared view](super::view).

use std::path::Path;
use std::time::Duration;

use docker_api::frame;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use serde_json::Value;

/// The maximum response size. It is far larger than the response to `GET /nodes` on the largest cluster.
const MAX_BODY: usize = 8 << 20;

/// An error from a Docker API request.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// Docker responded with an error.
    #[error("{message} (HTTP {status})")]
    Refused {
        /// HTTP status.
        status: u16,
        /// The message of the error body.
        message: String,
    },
    /// There was no valid HTTP response.
    #[error("{0}")]
    Transport(String),
}

/// Sends a request with an optional JSON body. Returns the response, or `null` if it isn't JSON.
pub fn call(
    socket: &Path,
    method: &str,
    path: &str,
    body: Option<&Value>,
    timeout: Duration,
) -> Result<Value, ApiError> {
    let bytes = body.map(Value::to_string).unwrap_or_default();
    send(socket, method, path, "application/json", Bytes::from(bytes), timeout)
}

/// Returns the last line that a task without a terminal has printed, or nothing if its log is empty. Ask a manager.
pub fn last_log_line(socket: &Path, task: &str, timeout: Duration) -> Result<String, ApiError> {
    let frames = block_on(get_bytes(socket, &format!("/tasks/{task}/logs?stdout=1&stderr=1&tail=1"), timeout))?;

    let mut line = Vec::new();
    let decoded = frame::Decoder::new().decode(&frames, |piece| {
        if piece.stream != frame::Stream::SystemError {
            line.extend_from_slice(piece.data);
        }
    });
    decoded.map_err(|error| ApiError::Transport(error.to_string()))?;
    Ok(String::from_utf8_lossy(&line).trim().to_owned())
}

/// Posts a tar archive.
pub fn upload(socket: &Path, path: &str, archive: Bytes, timeout: Duration) -> Result<Value, ApiError> {
    send(socket, "POST", path, "application/x-tar", archive, timeout)
}

fn send(
    socket: &Path,
    method: &str,
    path: &str,
    kind: &str,
    body: Bytes,
    timeout: Duration,
) -> Result<Value, ApiError> {
    parse_body(&block_on(with_timeout(timeout, exchange(socket, method, path, kind, body)))?)
}

/// Waits for a request.
pub(crate) fn block_on<T: Send>(request: impl Future<Output = Result<T, ApiError>> + Send) -> Result<T, ApiError> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| ApiError::Transport(error.to_string()))?;
        runtime.block_on(request)
    };

    // Tokio runtimes can't nest, so send the request from a separate thread if a runtime is already running. Otherwise
    // stay on this thread, because starting a thread takes longer than the request.
    if tokio::runtime::Handle::try_current().is_err() {
        return run();
    }
    std::thread::scope(|scope| {
        scope
            .spawn(run)
            .join()
            .unwrap_or_else(|_| Err(ApiError::Transport("the thread that sent the request panicked".into())))
    })
}

/// Sends a GET request and returns the JSON response.
pub async fn get(socket: &Path, path: &str, timeout: Duration) -> Result<Value, ApiError> {
    parse_body(&get_bytes(socket, path, timeout).await?)
}

/// Sends a GET request and returns the response's body.
pub(super) async fn get_bytes(socket: &Path, path: &str, timeout: Duration) -> Result<Bytes, ApiError> {
    with_timeout(timeout, exchange(socket, "GET", path, "application/json", Bytes::new())).await
}

async fn with_timeout<T>(timeout: Duration, call: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
    let late = || ApiError::Transport(format!("no response within {} s", timeout.as_secs_f32()));
    tokio::time::timeout(timeout, call).await.map_err(|_| late())?
}

async fn exchange(socket: &Path, method: &str, path: &str, kind: &str, body: Bytes) -> Result<Bytes, ApiError> {
    let transport = |error: &dyn std::fmt::Display| ApiError::Transport(error.to_string());
    let stream = tokio::net::UnixStream::connect(socket)
        .await
        .map_err(|error| ApiError::Transport(format!("{}: {error}", socket.display())))?;

    let request = hyper::Request::builder()
        .method(method)
        .uri(path)
        .header("Host", "docker")
        .header(node_daemon::audit::OWN_REQUEST, "1")
        .header("Content-Type", kind)
        .body(Full::new(body))
        .map_err(|error| transport(&error))?;
    let response = http_connection::send(stream, request).await.map_err(|error| transport(&error))?;

    let status = response.status();
    let bytes =
        Limited::new(response.into_body(), MAX_BODY).collect().await.map_err(|error| transport(&error))?.to_bytes();

    // Treat status 304 as success. Docker returns it when there is nothing to do, such as when asked to start a
    // container that its restart policy has already started.
    if !status.is_success() && status != hyper::StatusCode::NOT_MODIFIED {
        let json: Value = serde_json::from_slice(&bytes).unwrap_or(Value::Null);
        let text = String::from_utf8_lossy(&bytes);
        let message = json["message"].as_str().unwrap_or(text.trim()).to_owned();
        return Err(ApiError::Refused { status: status.as_u16(), message });
    }
    Ok(bytes)
}

fn parse_body(body: &[u8]) -> Result<Value, ApiError> {
    let json: Value = serde_json::from_slice(body).unwrap_or(Value::Null);

    // A streaming response can report an error in any line, even after a success status.
    let error_in = |line: &Value| line["error"].as_str().map(str::to_owned);
    let error = match &json {
        Value::Null => body.split(|byte| *byte == b'\n').find_map(|line| error_in(&serde_json::from_slice(line).ok()?)),
        whole => error_in(whole),
    };
    match error {
        Some(message) => Err(ApiError::Refused { status: 200, message }),
        None => Ok(json),
    }
}
