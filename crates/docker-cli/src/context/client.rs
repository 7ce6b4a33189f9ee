//! The Engine API client: versioned requests, JSON or streaming responses, and Docker's error messages.

use super::{Conversation, Host, Local};
use crate::error::CliError;
use bytes::Bytes;
use docker_api::limits::{MAX_JSON_RESPONSE, MAX_STREAM_LINE};
use docker_api::query::{QueryParams, encode};
use docker_api::{ApiVersion, ErrorBody};
use futures_util::{Stream, StreamExt};
use serde_json::Value;
use std::cell::Cell;
use std::pin::Pin;

/// An asynchronous stream of byte chunks.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, String>> + Send>>;

/// A request's body.
pub enum Body {
    /// No body.
    Empty,
    /// A JSON document.
    Json(Value),
    /// A streamed body: its content type and its bytes.
    Stream(&'static str, ByteStream),
}

/// A request to the engine.
pub struct Request {
    /// The HTTP method.
    pub method: &'static str,
    /// The path, including the version prefix and the query.
    pub target: String,
    /// Additional headers.
    pub headers: Vec<(&'static str, String)>,
    /// The request body.
    pub body: Body,
}

/// A response whose body hasn't been read yet.
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// The headers, with lowercase names.
    pub headers: Vec<(String, String)>,
    /// The response body.
    pub body: ByteStream,
}

impl Response {
    /// Returns the value of a header. `name` must be lowercase.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    /// Reads the whole body. Fails if it exceeds [`MAX_JSON_RESPONSE`].
    pub async fn bytes(mut self) -> Result<Vec<u8>, ClientError> {
        let mut out = Vec::new();
        while let Some(chunk) = self.body.next().await {
            out.extend_from_slice(&chunk.map_err(ClientError::Broken)?);
            if out.len() > MAX_JSON_RESPONSE {
                return Err(ClientError::Broken(format!("response is longer than {MAX_JSON_RESPONSE} bytes")));
            }
        }
        Ok(out)
    }
}

/// An error from an engine request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// Nothing is listening at the engine's address.
    #[error("Cannot connect to the Docker daemon at {0}. Is the docker daemon running?")]
    Unreachable(String),
    /// Permission to open the socket was denied.
    #[error("permission denied while trying to connect to the Docker daemon socket at {0}: {1}")]
    Denied(String, String),
    /// The object name is empty, so no request was sent.
    #[error("invalid {0} name or ID: value is empty")]
    EmptyName(String),
    /// The engine returned an error status.
    #[error("Error response from daemon: {message}")]
    Refused {
        /// The HTTP status code.
        status: u16,
        /// The engine's error message.
        message: String,
    },
    /// The connection failed or the response is malformed.
    #[error("error during connect: {0}")]
    Broken(String),
}

impl ClientError {
    /// Returns `true` if the engine responded with 404 Not Found.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Classifies an error response. Docker Engine uses the same status for several of these, so only its message tells
    /// them apart.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        let Self::Refused { status, message } = self else { return None };
        let says = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
        match status {
            404 if says(&["No such image"]) => Some(Refusal::NoSuchImage),
            400 if message.starts_with("invalid reference format") => Some(Refusal::InvalidReference),
            _ if says(&["could not choose an IP address to advertise", "could not find the system's IP address"]) => {
                Some(Refusal::NoAdvertiseAddress)
            }
            _ if says(&["This node is not a swarm manager"]) => Some(Refusal::NotAManager),
            _ if says(&["not supported", "plugin "]) => Some(Refusal::Unsupported),
            _ => None,
        }
    }
}

/// The reasons for an error response that some command reacts to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    NoSuchImage,
    InvalidReference,
    NoAdvertiseAddress,
    NotAManager,
    Unsupported,
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        CliError::new(error.to_string())
    }
}

/// The result of a request.
pub type Answer<T = Value> = Result<T, ClientError>;

/// An Engine API client.
pub struct Client {
    host: Box<dyn Host>,
    version: Cell<Option<ApiVersion>>,
}

impl Client {
    /// Creates a client that sends requests through `host`. If `version` is `None`, the API version is negotiated on
    /// the first request.
    pub fn new(host: Box<dyn Host>, version: Option<ApiVersion>) -> Self {
        Self { host, version: Cell::new(version) }
    }

    /// Returns the [`Host`] through which the client sends its requests.
    pub fn host(&self) -> &dyn Host {
        &*self.host
    }

    /// Returns the API version, negotiating it on the first call.
    pub async fn version(&self) -> Answer<ApiVersion> {
        if let Some(version) = self.version.get() {
            return Ok(version);
        }

        let ping = Request { method: "HEAD", target: "/_ping".into(), headers: Vec::new(), body: Body::Empty };
        let response = self.host.send(ping).await?;
        let version = ApiVersion::negotiate(response.header("api-version").and_then(|v| v.parse().ok()));
        self.version.set(Some(version));
        Ok(version)
    }

    async fn request(&self, method: &'static str, path: &str, query: &str, body: Body) -> Answer<Request> {
        // Catch a path such as `/containers//json`, which would reach another endpoint.
        if let Some((kind, name)) = path.trim_start_matches('/').split_once('/')
            && (name.is_empty() || name.starts_with('/'))
        {
            return Err(ClientError::EmptyName(kind.trim_end_matches('s').to_owned()));
        }

        let version = self.version().await?;
        let mark = if query.is_empty() { "" } else { "?" };
        Ok(Request { method, target: format!("/v{version}{path}{mark}{query}"), headers: Vec::new(), body })
    }

    /// Sends a request and checks the status.
    pub async fn send(&self, method: &'static str, path: &str, query: &str, body: Body) -> Answer<Response> {
        let request = self.request(method, path, query, body).await?;
        check_status(self.host.send(request).await?).await
    }

    /// Like [`Self::send`], with additional headers.
    pub async fn send_with(
        &self,
        headers: Vec<(&'static str, String)>,
        method: &'static str,
        path: &str,
        query: &str,
        body: Body,
    ) -> Answer<Response> {
        let request = Request { headers, ..self.request(method, path, query, body).await? };
        check_status(self.host.send(request).await?).await
    }

    /// Sends a `POST` request and upgrades the connection to a bidirectional stream.
    pub async fn converse(&self, path: &str, query: &str, body: Body) -> Answer<Box<dyn Conversation>> {
        let request = self.request("POST", path, query, body).await?;
        self.host.converse(request).await
    }

    async fn json(&self, method: &'static str, path: &str, query: &str, body: Body) -> Answer {
        read_json(self.send(method, path, query, body).await?, path).await
    }

    /// Sends a `POST` request with a JSON body and additional headers.
    pub async fn post_with(
        &self,
        headers: Vec<(&'static str, String)>,
        path: &str,
        query: &str,
        body: Value,
    ) -> Answer {
        read_json(self.send_with(headers, "POST", path, query, Body::Json(body)).await?, path).await
    }

    /// Sends a `POST` request with a JSON body, and also returns the engine's [warning](docker_api::WARNING_HEADER).
    pub(crate) async fn post_with_warning(&self, path: &str, body: Value) -> Answer<(Value, Option<String>)> {
        let response = self.send("POST", path, "", Body::Json(body)).await?;
        let warning = response.header(docker_api::WARNING_HEADER).map(str::to_owned);
        Ok((read_json(response, path).await?, warning))
    }

    /// Sends a `GET` request with additional headers.
    pub async fn get_as(&self, headers: Vec<(&'static str, String)>, path: &str) -> Answer {
        read_json(self.send_with(headers, "GET", path, "", Body::Empty).await?, path).await
    }

    /// Sends a `GET` request.
    pub async fn get(&self, path: &str) -> Answer {
        self.json("GET", path, "", Body::Empty).await
    }

    /// Sends a `GET` request with query parameters.
    pub async fn get_with(&self, path: &str, query: &impl QueryParams) -> Answer {
        self.json("GET", path, &query.to_query(), Body::Empty).await
    }

    /// Sends a `POST` request with a query and an optional JSON body.
    pub async fn post(&self, path: &str, query: &str, body: Option<Value>) -> Answer {
        self.json("POST", path, query, body.map_or(Body::Empty, Body::Json)).await
    }

    /// Sends a `DELETE` request with a query.
    pub async fn delete(&self, path: &str, query: &str) -> Answer {
        self.json("DELETE", path, query, Body::Empty).await
    }

    /// Fetches a list. A `null` response is treated as an empty list.
    pub async fn list(&self, path: &str, query: &impl QueryParams) -> Answer<Vec<Value>> {
        match self.get_with(path, query).await? {
            Value::Array(items) => Ok(items),
            _ => Ok(Vec::new()),
        }
    }
}

async fn read_json(response: Response, path: &str) -> Answer {
    let bytes = response.bytes().await?;
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&bytes).map_err(|e| ClientError::Broken(format!("invalid JSON response from {path}: {e}")))
}

async fn check_status(response: Response) -> Answer<Response> {
    let status = response.status;
    if status < 400 {
        return Ok(response);
    }
    let message = ErrorBody::parse(&response.bytes().await?).message;
    Err(refused(status, message))
}

/// Builds the error for an error response. If the message is empty, the status code is reported instead.
pub fn refused(status: u16, message: String) -> ClientError {
    let message = message.trim().to_owned();
    if message.is_empty() {
        ClientError::Refused { status, message: format!("request returned status {status} without a message") }
    } else {
        ClientError::Refused { status, message }
    }
}

/// Builds a path such as `/services/NAME/logs`. The name is trimmed and percent-encoded.
pub fn path(prefix: &str, name: &str, suffix: &str) -> String {
    format!("{prefix}/{}{suffix}", encode(name.trim()))
}

/// A reader for a stream of JSON documents.
pub struct JsonLines {
    body: ByteStream,
    buffer: Vec<u8>,
}

impl JsonLines {
    /// Creates a reader for the response body.
    pub fn new(response: Response) -> Self {
        Self { body: response.body, buffer: Vec::new() }
    }

    /// Returns the next document, or `None` at the end of the stream.
    pub fn read(&mut self) -> Local<'_, Answer<Option<Value>>> {
        Box::pin(async move {
            loop {
                if let Some(document) = self.take_document()? {
                    return Ok(Some(document));
                }

                if self.buffer.len() > MAX_STREAM_LINE {
                    return Err(ClientError::Broken(format!(
                        "a line in the response stream is longer than {MAX_STREAM_LINE} bytes"
                    )));
                }
                match self.body.next().await {
                    Some(chunk) => self.buffer.extend_from_slice(&chunk.map_err(ClientError::Broken)?),
                    None => return Ok(None),
                }
            }
        })
    }

    /// Removes the first document from the buffer, if it is complete.
    fn take_document(&mut self) -> Answer<Option<Value>> {
        let mut documents = serde_json::Deserializer::from_slice(&self.buffer).into_iter::<Value>();
        match documents.next() {
            Some(Ok(value)) => {
                let used = documents.byte_offset();
                self.buffer.drain(..used);
                Ok(Some(value))
            }
            Some(Err(e)) if !e.is_eof() => {
                Err(ClientError::Broken(format!("invalid JSON in the response stream: {e}")))
            }
            _ => Ok(None),
        }
    }
}
