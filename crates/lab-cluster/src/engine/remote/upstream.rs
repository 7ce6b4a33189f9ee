//! An HTTP client for a manager of a remote swarm.

use std::time::Duration;

use docker_endpoint::Endpoint;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;

use super::error::RemoteError;

/// How long to wait for a response to start.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for loading images, which can be hundreds of megabytes.
const LOAD_TIMEOUT: Duration = Duration::from_secs(180);
/// The maximum size of a buffered response.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The manager that requests are sent to.
#[derive(Debug)]
pub struct Upstream(pub Endpoint);

impl Upstream {
    /// Sends a request on a new connection. The response body can stream indefinitely.
    pub async fn send(&self, method: &Method, path: &str, body: Bytes) -> Result<Response<Incoming>, RemoteError> {
        self.send_within(TIMEOUT, method, path, body).await
    }

    /// Loads an archive in the format of `docker save`.
    pub async fn load(&self, archive: Bytes) -> Result<(), RemoteError> {
        let answer = self.send_within(LOAD_TIMEOUT, &Method::POST, "/images/load?quiet=1", archive).await?;
        let status = answer.status();
        let body_json = read_json(answer.into_body()).await?;
        if status.is_success() {
            return Ok(());
        }

        let message = body_json["message"].as_str().unwrap_or("the swarm's manager rejected the images");
        Err(RemoteError::Refused(message.to_owned()))
    }

    async fn send_within(
        &self,
        timeout: Duration,
        method: &Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response<Incoming>, RemoteError> {
        let answer = async {
            let stream = self.0.connect().await.map_err(RemoteError::Connect)?;
            exchange(stream, method, path, body).await
        };
        let answer = tokio::time::timeout(timeout, answer).await;
        answer.unwrap_or(Err(RemoteError::Timeout(timeout)))
    }

    /// Sends a request and returns the status and the JSON body, or `null` if the body isn't JSON.
    pub async fn ask(&self, method: &Method, path: &str, body: Bytes) -> Result<(StatusCode, Value), RemoteError> {
        let answer = self.send(method, path, body).await?;
        let status = answer.status();
        Ok((status, read_json(answer.into_body()).await?))
    }
}

/// Reads a response body as JSON.
pub async fn read_json(body: Incoming) -> Result<Value, RemoteError> {
    let bytes = tokio::time::timeout(TIMEOUT, Limited::new(body, MAX_RESPONSE_BYTES).collect()).await;
    let bytes = bytes.map_err(|_| RemoteError::BodyTimeout)?.map_err(RemoteError::Body)?;
    Ok(serde_json::from_slice(&bytes.to_bytes()).unwrap_or_default())
}

async fn exchange(
    stream: Box<dyn docker_endpoint::Stream>,
    method: &Method,
    path: &str,
    body: Bytes,
) -> Result<Response<Incoming>, RemoteError> {
    let request = Request::builder().method(method).uri(path).header("Host", "docker");
    let request = request.header("Content-Type", "application/json").body(Full::new(body));
    http_connection::send(stream, request?).await.map_err(RemoteError::Http)
}
