//! Builds HTTP responses and maps errors to status codes.

use std::io;

use bytes::Bytes;
use docker_api::query::QueryError;
use docker_api::version::VersionError;
use docker_api::{ErrorBody, FilterError};
use futures_util::stream::poll_fn;
use futures_util::{Stream, StreamExt};
use http::header::CONTENT_TYPE;
use http::{Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde_json::Value;
use swarm_manager::control_api::{ControlError, ControlErrorKind};
use swarm_manager::manager::NO_LEADER;
use tokio::sync::mpsc;

use crate::convert::InvalidField;

/// A response body. An error while streaming it closes the connection, so that the client can't mistake a partial body
/// for a complete one.
pub type Body = UnsyncBoxBody<Bytes, io::Error>;

/// An HTTP response.
pub type Answer = Response<Body>;

/// The result of a handler.
pub(crate) type Result<T = Answer> = std::result::Result<T, ApiError>;

/// An error response, with a status and a message worded as in Docker.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ApiError {
    /// The HTTP status code.
    pub status: StatusCode,
    /// The message for the client.
    pub message: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, message)
    }

    pub(crate) fn page_not_found() -> Self {
        Self::not_found("page not found")
    }

    pub(crate) fn into_answer(self) -> Answer {
        let body = full(ErrorBody::new(self.message).to_json());
        with(self.status, "application/json", body)
    }
}

impl From<ControlError> for ApiError {
    fn from(error: ControlError) -> Self {
        let status = match error.kind {
            // Docker reports the "no leader" error as an internal server error, because SwarmKit gives that error no
            // gRPC status code.
            ControlErrorKind::Unavailable if error.message == NO_LEADER => StatusCode::INTERNAL_SERVER_ERROR,
            ControlErrorKind::InvalidArgument | ControlErrorKind::FailedPrecondition => StatusCode::BAD_REQUEST,
            ControlErrorKind::NotFound => StatusCode::NOT_FOUND,
            ControlErrorKind::AlreadyExists => StatusCode::CONFLICT,
            ControlErrorKind::PermissionDenied => StatusCode::FORBIDDEN,
            ControlErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ControlErrorKind::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            ControlErrorKind::OutOfSequence | ControlErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.message)
    }
}

impl From<container_runtime::Error> for ApiError {
    fn from(error: container_runtime::Error) -> Self {
        use container_runtime::Kind;
        let status = match error.kind {
            Kind::NotFound => StatusCode::NOT_FOUND,
            Kind::Conflict => StatusCode::CONFLICT,
            Kind::Forbidden => StatusCode::FORBIDDEN,
            // If a container's command can't be run, respond with status 400. Clients choose exit code 126 or 127 based
            // on the error message.
            Kind::InvalidArgument | Kind::CommandNotFound | Kind::CommandNotExecutable => StatusCode::BAD_REQUEST,
            Kind::Unsupported => StatusCode::NOT_IMPLEMENTED,
            Kind::Corrupt | Kind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error.message)
    }
}

macro_rules! bad_requests {
    ($($error:ty),*) => { $(impl From<$error> for ApiError {
        fn from(error: $error) -> Self {
            Self::bad_request(error.to_string())
        }
    })* };
}
bad_requests!(
    InvalidField,
    QueryError,
    FilterError,
    VersionError,
    image_reference::ReferenceError,
    docker_api::time::TimeError
);

fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn with(status: StatusCode, content_type: &'static str, body: Body) -> Answer {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, http::HeaderValue::from_static(content_type));
    answer
}

/// Returns a 200 response with a JSON body.
pub(crate) fn json(value: impl Into<Value>) -> Answer {
    json_with(StatusCode::OK, value)
}

/// Returns a JSON response with the given status.
pub(crate) fn json_with(status: StatusCode, value: impl Into<Value>) -> Answer {
    // This can't fail for a `Value`, and takes half the time of its `Display`.
    formatted_json(status, serde_json::to_string(&value.into()).unwrap_or_default())
}

/// Returns a response with JSON that is already formatted.
pub(crate) fn formatted_json(status: StatusCode, json: String) -> Answer {
    with(status, "application/json", full(json + "\n"))
}

/// Returns a 200 response with a plain text body.
pub(crate) fn text(text: &'static str) -> Answer {
    plain(StatusCode::OK, text)
}

/// Returns a plain text response with the given status.
pub(crate) fn plain(status: StatusCode, text: impl Into<Bytes>) -> Answer {
    with(status, "text/plain; charset=utf-8", full(text))
}

/// Returns a response without a body.
pub(crate) fn empty(status: StatusCode) -> Answer {
    let mut answer = Response::new(full(Bytes::new()));
    *answer.status_mut() = status;
    answer
}

/// Returns a 204 response.
pub(crate) fn no_content() -> Answer {
    empty(StatusCode::NO_CONTENT)
}

/// Returns a 200 response that streams `chunks`.
pub(crate) fn stream(content_type: &'static str, chunks: impl Stream<Item = Bytes> + Send + 'static) -> Answer {
    stream_or_fail(content_type, chunks.map(Ok))
}

/// Like `stream`, but an error in the stream closes the connection.
pub(crate) fn stream_or_fail(
    content_type: &'static str,
    chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) -> Answer {
    let body = StreamBody::new(chunks.map(|chunk| chunk.map(Frame::data)));
    with(StatusCode::OK, content_type, BodyExt::boxed_unsync(body))
}

/// Returns a 200 response that streams a tar archive. An error closes the connection.
pub(crate) fn archive<E>(pieces: mpsc::Receiver<std::result::Result<Bytes, E>>) -> Answer
where
    E: Into<Box<dyn std::error::Error + Send + Sync>> + Send + 'static,
{
    stream_or_fail("application/x-tar", received(pieces).map(|piece| piece.map_err(io::Error::other)))
}

/// Returns a channel's messages as a stream.
pub(crate) fn received<T>(mut channel: mpsc::Receiver<T>) -> impl Stream<Item = T> {
    poll_fn(move |context| channel.poll_recv(context))
}
