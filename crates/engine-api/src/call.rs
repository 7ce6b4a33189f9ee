//! A request as the handlers see it, with helpers for reading its query and its size-limited body.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use docker_api::query::{Query, QueryParams};
use docker_api::{ApiVersion, limits};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Limited};
use hyper::body::Body as HttpBody;
use serde_json::Value;
use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_types::{Object, Version};

use crate::Api;
use crate::reply::{ApiError, Result};

/// An API request.
pub(crate) struct Call {
    /// The API's shared state.
    pub api: Arc<Api>,
    /// The method, URI, headers and extensions.
    pub parts: Parts,
    /// The client's API version.
    pub version: ApiVersion,
    /// The request body. Only one caller can take it and read it.
    pub body: Body,
}

/// The maximum number of bytes to read and discard from the body of a rejected request. `DRAIN_TIMEOUT` limits the time
/// spent on this.
const MAX_DRAIN_BYTES: usize = 16 << 20;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A shared handle to a request body. Only one caller can take the body and read it.
#[derive(Clone)]
pub(crate) struct Body(Arc<Mutex<Option<BodyStream>>>);

/// A streaming request body.
pub(crate) type BodyStream = UnsyncBoxBody<Bytes, io::Error>;

/// The error type of an HTTP server's request body.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl Body {
    pub fn new(body: impl HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Some(body.map_err(io::Error::other).boxed_unsync()))))
    }

    /// Takes the body. Returns `None` if it has already been taken.
    pub fn take(&self) -> Option<BodyStream> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Reads and discards the body of a rejected request. Responding before the body is read would close the
    /// connection, and many clients would then report a broken pipe instead of showing the error response.
    pub async fn skip(&self) {
        let Some(body) = self.take() else { return };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, Limited::new(body, MAX_DRAIN_BYTES).collect()).await;
    }
}

impl Call {
    /// Parses the query parameters.
    pub fn query<Q: QueryParams>(&self) -> Result<Q> {
        Ok(Q::from_query(self.parts.uri.query().unwrap_or(""))?)
    }

    /// Returns all query parameters.
    pub fn parameters(&self) -> Result<Query> {
        Ok(Query::parse(self.parts.uri.query().unwrap_or(""))?)
    }

    /// Fails if one of these query parameters, which the engine doesn't support, has a value other than its default.
    pub fn refuse_parameters(&self, names: &[&str]) -> Result<()> {
        let query = self.parameters()?;
        let is_set = |value: &str| !["", "0", "false", "null", "[]", "{}"].contains(&value.to_lowercase().as_str());
        match names.iter().find(|name| query.get_all(name).any(is_set)) {
            Some(name) => Err(ApiError::bad_request(format!("the option {name:?} is not supported by this engine"))),
            None => Ok(()),
        }
    }

    /// Parses the body as JSON. Fails if the body is empty or too large, or if its content type isn't JSON.
    pub async fn json(&mut self) -> Result<Value> {
        match self.opt_json().await? {
            Some(value) => Ok(value),
            None => Err(ApiError::bad_request("invalid JSON: got EOF while reading request body")),
        }
    }

    /// Parses the body as JSON. Returns `None` if it is empty.
    pub async fn opt_json(&mut self) -> Result<Option<Value>> {
        let bytes = self.bytes(limits::MAX_JSON_BODY).await?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Ok(None);
        }

        let content_type = self.parts.headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("")).unwrap_or("");
        let mime = content_type.split(';').next().unwrap_or("").trim();
        if !content_type.is_empty() && !mime.eq_ignore_ascii_case("application/json") {
            return Err(ApiError::bad_request(format!(
                "unsupported Content-Type header ({content_type}): must be 'application/json'"
            )));
        }

        match serde_json::from_slice(&bytes) {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.is_eof() => Err(ApiError::bad_request("invalid JSON: unexpected EOF")),
            Err(error) => Err(ApiError::bad_request(format!("invalid JSON: {error}"))),
        }
    }

    /// Reads the body, failing if it is longer than `limit` bytes.
    pub async fn bytes(&mut self, limit: usize) -> Result<Bytes> {
        let Some(body) = self.body.take() else { return Ok(Bytes::new()) };
        match Limited::new(body, limit).collect().await {
            Ok(collected) => Ok(collected.to_bytes()),
            Err(error) if error.is::<http_body_util::LengthLimitError>() => Err(ApiError::new(
                http::StatusCode::PAYLOAD_TOO_LARGE,
                format!("request body is larger than {limit} bytes"),
            )),
            Err(error) => Err(ApiError::bad_request(format!("failed to read the request body: {error}"))),
        }
    }

    /// Sends a control API request to the managers.
    pub async fn control(&self, request: ControlRequest) -> Result<ControlResponse> {
        Ok(self.api.swarm.control(request).await?)
    }

    /// Sends a request that returns one object.
    pub async fn object(&self, request: ControlRequest) -> Result<Object> {
        match self.control(request).await? {
            ControlResponse::Object(object) => Ok(object),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a request that returns a list of objects.
    pub async fn objects(&self, request: ControlRequest) -> Result<Vec<Object>> {
        match self.control(request).await? {
            ControlResponse::Objects(objects) => Ok(objects),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends a request that creates an object. Returns its ID and any warnings.
    pub async fn create(&self, request: ControlRequest) -> Result<(String, Vec<String>)> {
        match self.control(request).await? {
            ControlResponse::Created { id, warnings } => Ok((bare_id(&id), warnings)),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the content type of a container's output stream. Clients older than API 1.42 always get `raw-stream`,
    /// because they don't know the `multiplexed-stream` type. Those clients assume that the stream is multiplexed
    /// unless the container has a TTY.
    pub fn stream_content_type(&self, tty: bool) -> &'static str {
        const MULTIPLEXED_SINCE: ApiVersion = ApiVersion { major: 1, minor: 42 };
        if tty || self.version < MULTIPLEXED_SINCE {
            "application/vnd.docker.raw-stream"
        } else {
            "application/vnd.docker.multiplexed-stream"
        }
    }
}

/// Returns an ID as a plain string, without the kind of object (such as service or node) that it identifies.
fn bare_id(id: &swarm_types::ObjectId) -> String {
    use swarm_types::ObjectId;
    match id {
        ObjectId::Cluster(id) => id.to_string(),
        ObjectId::Node(id) => id.to_string(),
        ObjectId::Service(id) => id.to_string(),
        ObjectId::Task(id) => id.to_string(),
        ObjectId::Network(id) => id.to_string(),
        ObjectId::Secret(id) => id.to_string(),
        ObjectId::Config(id) => id.to_string(),
    }
}

/// Logs and returns the error for a response of the wrong type, which indicates a bug.
pub(crate) fn unexpected(response: &ControlResponse) -> ApiError {
    tracing::error!(?response, "the manager's response does not match the request");
    ApiError::new(http::StatusCode::INTERNAL_SERVER_ERROR, "the managers returned an unexpected response")
}

/// Returns the object version given in an update request. The version is required, so this fails with Docker's error
/// message if the request has none.
pub(crate) fn required_version(version: Option<u64>, raw: &str, noun: &str) -> Result<Version> {
    match version {
        Some(version) => Ok(Version(version)),
        None => Err(ApiError::bad_request(format!(
            "invalid {noun} version '{raw}': strconv.ParseUint: parsing {raw:?}: invalid syntax"
        ))),
    }
}

/// Runs slow file operations on a separate thread, so that they don't block the node's event loop and delay its
/// heartbeats.
pub(crate) async fn blocking<T, E>(work: impl FnOnce() -> std::result::Result<T, E> + Send + 'static) -> Result<T>
where
    T: Send + 'static,
    E: Into<ApiError> + Send + 'static,
{
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| ApiError::new(http::StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?.map_err(Into::into)
}
