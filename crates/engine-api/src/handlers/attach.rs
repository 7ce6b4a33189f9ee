//! Attaches clients to containers and to `docker exec` processes, either by taking over the HTTP connection (`Upgrade:
//! tcp`) or by streaming the output as the response body.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use container_runtime::{Attached, Input, Output};
use docker_api::frame::{Stream, encode};
use docker_api::query::AttachContainer;
use futures_util::StreamExt;
use http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use http::{HeaderValue, Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

use super::logs;
use crate::call::Call;
use crate::reply::{self, Answer, ApiError, Result};

/// `POST /containers/{id}/attach`
pub(crate) async fn container(mut call: Call, id: &str) -> Result {
    let query: AttachContainer = call.query()?;
    let engine = call.api.engine.clone();
    let id = engine.resolve(id)?;
    let inspect = engine.runtime().inspect(&id)?;
    if !(query.stdin || query.stdout || query.stderr) {
        return Err(ApiError::bad_request("at least one of stdin, stdout, stderr must be attached"));
    }

    let tty = inspect.config.tty;
    let stdin = query.stdin && inspect.config.open_stdin;
    let past = if query.logs { logs::stored(&engine, &id, query.stdout, query.stderr, tty).await? } else { Vec::new() };
    if !query.stream {
        let body = futures_util::stream::once(std::future::ready(Bytes::from(past)));
        return Ok(reply::stream(call.stream_content_type(tty), body));
    }

    let attached = engine.attach(&id, stdin, query.stdout, query.stderr).await?;
    Ok(hijack(&mut call, Source::Pending(attached), past, tty, stdin))
}

/// The standard streams of a container or of a `docker exec` process.
pub(crate) enum Source {
    /// The streams are already open.
    Open(Attached),
    /// The streams will be opened when the container starts.
    Pending(oneshot::Receiver<Attached>),
}

impl Source {
    async fn get(self) -> Option<Attached> {
        match self {
            Self::Open(attached) => Some(attached),
            Self::Pending(receiver) => receiver.await.ok(),
        }
    }
}

/// Responds with status 101 and then copies data in both directions between the client and the process. If the client
/// didn't request an upgrade, responds with status 200 and streams only the output.
///
/// `past` is stored output, which is sent before the live output.
pub(crate) fn hijack(call: &mut Call, source: Source, past: Vec<u8>, tty: bool, stdin: bool) -> Answer {
    if !call.parts.headers.contains_key(UPGRADE) {
        return output_only(call, source, past, tty);
    }

    let unread = call.parts.extensions.get::<Unread>().cloned();
    // The `hyper` HTTP library looks for the pending connection upgrade in the request's extensions.
    let mut request = Request::new(call.body.take());
    *request.extensions_mut() = std::mem::take(&mut call.parts.extensions);
    tokio::spawn(async move {
        match hyper::upgrade::on(request).await {
            Ok(upgraded) => {
                wait_for_headers_read(unread).await;
                proxy(TokioIo::new(upgraded), source, past, tty, stdin).await;
            }
            Err(error) => tracing::debug!("connection upgrade failed: {error}"),
        }
    });

    let mut answer = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(call.stream_content_type(tty)));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
    answer
}

fn output_only(call: &Call, source: Source, past: Vec<u8>, tty: bool) -> Answer {
    let past_chunk = if past.is_empty() { None } else { Some(Bytes::from(past)) };
    // There is no live output if the process's streams never open.
    let opened = futures_util::stream::once(source.get()).filter_map(std::future::ready);
    let live = opened.flat_map(move |attached| output(attached, tty));
    let body = futures_util::stream::iter(past_chunk).chain(live);
    reply::stream(call.stream_content_type(tty), body)
}

/// A callback that returns `true` while the client's socket holds data that the client hasn't read yet. The HTTP server
/// adds this callback to each request's extensions.
#[derive(Clone)]
pub struct Unread(pub Arc<dyn Fn() -> bool + Send + Sync>);

/// The longest wait for a client to read the response headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until the client has read the response headers.
///
/// Some clients, such as Docker's Python SDK, have a bug that loses any output that arrives together with the headers.
/// Docker Engine doesn't trigger the bug, because its first output comes late enough. This function has to poll,
/// because the kernel sends no notification when the client reads from the socket.
async fn wait_for_headers_read(unread: Option<Unread>) {
    let Some(Unread(unread)) = unread else { return };
    let end = Instant::now() + HEADER_READ_TIMEOUT;
    while unread() && Instant::now() < end {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns a process's output as a stream of chunks, and keeps the process's input open until the output ends.
fn output(attached: Attached, tty: bool) -> impl futures_util::Stream<Item = Bytes> {
    futures_util::stream::unfold(attached, move |mut attached| async move {
        let bytes = framed(attached.output.recv().await?, tty)?;
        Some((bytes, attached))
    })
}

/// Encodes one chunk of output for the wire. Returns `None` when the process exits.
fn framed(output: Output, tty: bool) -> Option<Bytes> {
    let (stream, bytes) = match output {
        Output::Stdout(bytes) => (Stream::Stdout, bytes),
        Output::Stderr(bytes) => (Stream::Stderr, bytes),
        Output::Exit(_) => return None,
    };
    if tty {
        return Some(bytes);
    }
    let mut frame = Vec::new();
    encode(stream, &bytes, &mut frame);
    Some(frame.into())
}

/// Sends the `past` output, and then copies data in both directions until the process's output ends.
async fn proxy(io: TokioIo<hyper::upgrade::Upgraded>, source: Source, past: Vec<u8>, tty: bool, stdin: bool) {
    let (reader, mut writer) = tokio::io::split(io);
    if writer.write_all(&past).await.is_err() {
        return;
    }
    let Some(Attached { input, output }) = source.get().await else {
        let _ = writer.shutdown().await;
        return;
    };

    // `input` stays open after the client's input has ended, because the process may still produce output.
    let mut to_client = std::pin::pin!(copy_output(output, writer, tty));
    tokio::select! {
        () = &mut to_client => {}
        () = copy_input(reader, &input, stdin) => to_client.await,
    }
}

/// Reads from the client until its input ends. The data is discarded unless `stdin` is attached.
async fn copy_input(mut client: impl AsyncRead + Unpin, input: &mpsc::Sender<Input>, stdin: bool) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(read) = client.read(&mut buffer).await {
        let message = if read == 0 { Input::Eof } else { Input::Data(Bytes::copy_from_slice(&buffer[..read])) };
        let process_is_gone = stdin && input.send(message).await.is_err();
        if process_is_gone || read == 0 {
            break;
        }
    }
}

async fn copy_output(mut output: mpsc::Receiver<Output>, mut client: impl AsyncWrite + Unpin, tty: bool) {
    while let Some(piece) = output.recv().await {
        let Some(bytes) = framed(piece, tty) else { break };
        if client.write_all(&bytes).await.is_err() || client.flush().await.is_err() {
            break;
        }
    }
    let _ = client.shutdown().await;
}
