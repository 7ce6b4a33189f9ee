//! The HTTP transport. Each request uses a new connection, which works because the engine doesn't require a command's
//! requests to share a connection.

use super::terminal::Upgraded;
use crate::client::{Body, ByteStream, ClientError, Request, Response, refused};
use crate::context::Conversation;
use bytes::Bytes;
use docker_api::ErrorBody;
use docker_endpoint::{Address, ConnectError, Endpoint};
use futures_util::StreamExt;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, BodyStream, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use std::io;
use tokio::io::AsyncWriteExt;

type HttpBody = UnsyncBoxBody<Bytes, io::Error>;

/// Sends a request and resolves when the response headers arrive.
pub async fn send(endpoint: &Endpoint, request: Request) -> Result<Response, ClientError> {
    let response = exchange(endpoint, request, false).await?;
    let status = response.status().as_u16();
    let headers = response
        .headers()
        .iter()
        .map(|(name, value)| (name.as_str().to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
        .collect();
    Ok(Response { status, headers, body: stream(response.into_body()) })
}

/// Sends a request that upgrades its connection to a bidirectional stream.
pub async fn converse(endpoint: &Endpoint, request: Request) -> Result<Box<dyn Conversation>, ClientError> {
    let response = exchange(endpoint, request, true).await?;
    let status = response.status().as_u16();
    if status != 101 && status != 200 {
        let body = response.into_body().collect().await.map_err(broken)?.to_bytes();
        return Err(refused(status, ErrorBody::parse(&body).message));
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(broken)?;
    Ok(Box::new(Upgraded::new(TokioIo::new(upgraded))))
}

async fn exchange(
    endpoint: &Endpoint,
    request: Request,
    upgrade: bool,
) -> Result<http::Response<Incoming>, ClientError> {
    let mut builder = http::Request::builder().method(request.method).uri(&request.target);
    // Engines require a `Host` header. A connection over a Unix socket or SSH has no HTTP host name, so send a
    // placeholder in that case.
    let host = match &endpoint.address {
        Address::Tcp(address) => address.as_str(),
        _ => "docker",
    };
    builder = builder.header("Host", host);
    builder = builder.header("User-Agent", concat!("Docker-Client/swarmlab-", env!("CARGO_PKG_VERSION")));
    for (name, value) in request.headers {
        builder = builder.header(name, value);
    }
    if upgrade {
        builder = builder.header("Connection", "Upgrade").header("Upgrade", "tcp");
    }

    let (kind, body) = match request.body {
        Body::Empty if request.method == "POST" => (Some("text/plain"), boxed(Empty::new())),
        Body::Empty => (None, boxed(Empty::new())),
        Body::Json(value) => (Some("application/json"), boxed(Full::new(Bytes::from(value.to_string())))),
        Body::Stream(kind, stream) => {
            let frames = stream.map(|chunk| chunk.map(Frame::data).map_err(io::Error::other));
            (Some(kind), StreamBody::new(frames).boxed_unsync())
        }
    };
    if let Some(kind) = kind {
        builder = builder.header("Content-Type", kind);
    }

    let request = builder.body(body).map_err(|e| ClientError::Broken(e.to_string()))?;
    http_connection::send(connect(endpoint).await?, request).await.map_err(broken)
}

async fn connect(endpoint: &Endpoint) -> Result<Box<dyn docker_endpoint::Stream>, ClientError> {
    endpoint.connect().await.map_err(|error| match error {
        ConnectError::Unreached(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            ClientError::Denied(endpoint.to_string(), format!("connect: {}", super::stdio::reason(&error)))
        }
        ConnectError::Unreached(_) => ClientError::Unreachable(endpoint.to_string()),
        ConnectError::Refused(reason) => ClientError::Broken(reason),
    })
}

/// Connects standard input and output to the engine, and copies data both ways until the engine closes the connection.
pub async fn relay(endpoint: &Endpoint) -> Result<(), ClientError> {
    let (mut from, mut to) = tokio::io::split(connect(endpoint).await?);
    let input = async {
        // Keep running after EOF on standard input, because the last response may still be on its way.
        let _ = tokio::io::copy(&mut tokio::io::stdin(), &mut to).await;
        let _ = to.shutdown().await;
        std::future::pending().await
    };
    let mut output = tokio::io::stdout();
    let answers = async { tokio::io::copy(&mut from, &mut output).await };
    tokio::select! {
        () = input => Ok(()),
        done = answers => done.map(drop).map_err(|error| ClientError::Broken(docker_endpoint::reason(&error))),
    }
}

fn boxed<B>(body: B) -> HttpBody
where
    B: hyper::body::Body<Data = Bytes, Error = std::convert::Infallible> + Send + 'static,
{
    body.map_err(|never| match never {}).boxed_unsync()
}

fn stream(body: Incoming) -> ByteStream {
    Box::pin(BodyStream::new(body).filter_map(|frame| {
        std::future::ready(match frame {
            Ok(frame) => frame.into_data().ok().map(Ok),
            Err(error) => Some(Err(error.to_string())),
        })
    }))
}

fn broken(error: hyper::Error) -> ClientError {
    ClientError::Broken(docker_endpoint::reason(&error))
}
