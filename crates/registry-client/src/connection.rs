//! Sends one HTTP request on a new connection, with a timeout on every step. Authentication and redirects are handled
//! in `repository`.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::{Error, Result};

/// The timeout for each of DNS lookup, TCP connect and TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long to wait for a response to start, and then for each further piece of it.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum upload rate in bytes per second. Slower uploads time out.
const MIN_UPLOAD_RATE: u64 = 16 << 10;

/// A callback that receives the total number of bytes of a blob transferred so far.
pub type ProgressFn = Arc<dyn Fn(u64) + Send + Sync>;

/// A request body that can be sent more than once.
#[derive(Clone, Default)]
pub(crate) enum Body {
    #[default]
    Nothing,
    Bytes(Bytes),
    /// A file, its length, and a progress callback.
    File(PathBuf, u64, ProgressFn),
}

/// An HTTP request. `uri` must include the scheme and authority.
pub(crate) struct Request {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Body,
}

impl Request {
    pub fn new(method: Method, uri: Uri) -> Self {
        Self { method, uri, headers: HeaderMap::new(), body: Body::Nothing }
    }

    /// Formats the request as `Get "URL"`, like Docker Engine's errors. The query is omitted because it may contain
    /// credentials.
    pub fn describe(&self) -> String {
        let method = self.method.as_str();
        let method = format!("{}{}", &method[..1], method[1..].to_lowercase());
        let (scheme, path) = (self.uri.scheme_str().unwrap_or("http"), self.uri.path());
        format!("{method} \"{scheme}://{}{path}\"", self.uri.authority().map_or("", |authority| authority.as_str()))
    }

    pub fn failed(&self, reason: impl ToString) -> Error {
        Error::Failed { request: self.describe(), why: reason.to_string() }
    }
}

/// Sends a request. `tls` is required for HTTPS.
pub(crate) async fn exchange(request: &Request, tls: Option<&Arc<ClientConfig>>) -> Result<Response<Incoming>> {
    let secure = request.uri.scheme_str() == Some("https");
    let host = request.uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let port = request.uri.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let socket = connect(request, &host, port).await?;
    match tls {
        Some(config) if secure => {
            let name = ServerName::try_from(host).map_err(|error| request.failed(error))?;
            let connecting = TlsConnector::from(config.clone()).connect(name, socket);
            let socket =
                timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_| request.failed("TLS handshake timeout"))?;
            let socket = socket.map_err(|error| request.failed(describe_tls_error(&error)))?;
            send_over(request, socket).await
        }
        _ if secure => Err(request.failed("the URL requires HTTPS, but there are no trusted CA certificates")),
        _ => send_over(request, socket).await,
    }
}

/// Describes a TLS error. The most common cause, connecting to a private registry that only serves HTTP, gets its own
/// message.
fn describe_tls_error(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    match cause {
        Some(rustls::Error::InvalidMessage(_)) => "http: server gave HTTP response to HTTPS client".into(),
        _ => format!("tls: {error}"),
    }
}

async fn connect(request: &Request, host: &str, port: u16) -> Result<TcpStream> {
    let found = timeout(CONNECT_TIMEOUT, tokio::net::lookup_host((host, port))).await;
    let no_such_host = || request.failed(format_args!("dial tcp: lookup {host}: no such host"));
    let addresses: Vec<_> = found.map_err(|_| no_such_host())?.map_err(|_| no_such_host())?.collect();
    let mut last = no_such_host();
    for address in addresses {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => {
                let _ = socket.set_nodelay(true);
                return Ok(socket);
            }
            Ok(Err(error)) => {
                // Match Go's wording: lowercase, and without the error number.
                let why = error.to_string().to_lowercase();
                let why = why.split(" (os error").next().unwrap_or_default();
                last = request.failed(format_args!("dial tcp {address}: connect: {why}"));
            }
            Err(_) => last = request.failed(format_args!("dial tcp {address}: i/o timeout")),
        }
    }
    Err(last)
}

async fn send_over<S>(request: &Request, socket: S) -> Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let broken = |error: hyper::Error| {
        use std::error::Error;
        let cause = error.source().map_or(String::new(), |cause| format!(": {cause}"));
        request.failed(format_args!("{error}{cause}"))
    };
    let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
    let mut sent = http::Request::builder().method(&request.method).uri(target);
    sent = sent.header(HOST, request.uri.authority().map_or("", |authority| authority.as_str()));
    sent = sent.header(USER_AGENT, concat!("swarmlab/", env!("CARGO_PKG_VERSION")));
    let length = match &request.body {
        Body::Nothing => 0,
        Body::Bytes(bytes) => bytes.len() as u64,
        Body::File(_, length, _) => *length,
    };
    let body = match &request.body {
        Body::Nothing => full(Bytes::new()),
        Body::Bytes(bytes) => full(bytes.clone()),
        Body::File(path, length, progress) => {
            let file = tokio::fs::File::open(path).await;
            let file = file.map_err(|error| Error::Here(format!("failed to open the file to upload: {error}")))?;
            StreamBody::new(file_chunks(file.take(*length), progress.clone()).map(|piece| piece.map(Frame::data)))
                .boxed_unsync()
        }
    };
    if length > 0 || matches!(request.method, Method::POST | Method::PUT | Method::PATCH) {
        sent = sent.header(CONTENT_LENGTH, HeaderValue::from(length));
    }
    let mut sent = sent.body(body).map_err(|error| request.failed(error))?;
    sent.headers_mut().extend(request.headers.clone());
    let response_timeout = READ_TIMEOUT + Duration::from_secs(length / MIN_UPLOAD_RATE);
    let response = timeout(response_timeout, http_connection::send(socket, sent)).await;
    response.map_err(|_| request.failed("timeout awaiting response headers"))?.map_err(broken)
}

fn full(bytes: Bytes) -> UnsyncBoxBody<Bytes, io::Error> {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

fn file_chunks(
    reader: impl AsyncRead + Unpin + Send + 'static,
    progress: ProgressFn,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    stream::unfold((reader, 0, progress), |(mut reader, mut sent, progress)| async move {
        let mut buffer = vec![0; 64 << 10];
        match reader.read(&mut buffer).await {
            Ok(0) => None,
            Ok(count) => {
                buffer.truncate(count);
                sent += count as u64;
                progress(sent);
                Some((Ok(Bytes::from(buffer)), (reader, sent, progress)))
            }
            Err(error) => Some((Err(error), (reader, sent, progress))),
        }
    })
}

/// Reads a whole response body of at most `limit` bytes.
pub(crate) async fn read_body(request: &Request, response: Incoming, limit: usize) -> Result<Bytes> {
    let all = timeout(READ_TIMEOUT, Limited::new(response, limit).collect()).await;
    let all = all.map_err(|_| request.failed("timeout awaiting the response body"))?;
    all.map(|all| all.to_bytes()).map_err(|error| match error.is::<http_body_util::LengthLimitError>() {
        true => request.failed(format_args!("the response is longer than {limit} bytes")),
        false => request.failed("unexpected EOF"),
    })
}
