//! Sends HTTP requests over a pool of connections. Authentication and redirects are handled in `repository`.

use std::error::Error as _;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http::header::{CONTENT_LENGTH, HOST, PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::client::legacy;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioExecutor;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use crate::connector::{ConnectError, Connector, is_https};
use crate::error::{Error, Result};
use crate::proxy::Proxies;
use crate::retry::Retries;
use crate::server::Server;

/// How long an idle connection may be reused, as in Docker.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a request is sent again if its connection closes before the response. A server may close an idle connection
/// at any moment, and no registry request does harm when it's repeated.
const MAX_RESENDS: u32 = 2;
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
        let scheme = self.uri.scheme_str().unwrap_or("http");
        let authority = self.uri.authority().map_or("", |authority| authority.as_str());
        format!("{method} \"{scheme}://{authority}{}\"", self.uri.path())
    }

    pub fn failed(&self, reason: impl ToString) -> Error {
        Error::Failed { request: self.describe(), why: reason.to_string() }
    }
}

type OutgoingBody = UnsyncBoxBody<Bytes, io::Error>;

/// An HTTP client with one registry's TLS and proxy settings.
pub(crate) struct Client {
    pool: legacy::Client<Connector, OutgoingBody>,
    proxies: Proxies,
}

impl Client {
    pub fn new(server: &Server) -> Self {
        let connector = Connector(server.clone());
        let pool = legacy::Client::builder(TokioExecutor::new()).pool_idle_timeout(IDLE_TIMEOUT).build(connector);
        Self { pool, proxies: server.proxies.clone() }
    }

    /// Sends a request, and repeats it while the response says to try again.
    pub async fn exchange(&self, request: &Request) -> Result<Response<Incoming>> {
        let mut retries = Retries::default();
        loop {
            let response = self.exchange_once(request).await?;
            let Some(delay) = retries.after(response.status(), response.headers(), SystemTime::now()) else {
                return Ok(response);
            };
            drop(response);
            tokio::time::sleep(delay).await;
        }
    }

    /// Returns the first response to a request, whatever its status.
    pub async fn exchange_once(&self, request: &Request) -> Result<Response<Incoming>> {
        // A tunneled request is read by the registry, which must not see the proxy's credentials.
        let proxy = self.proxies.for_request(&request.uri).filter(|_| !is_https(&request.uri));
        let limit = READ_TIMEOUT + Duration::from_secs(request.body.length() / MIN_UPLOAD_RATE);

        let response = timeout(limit, self.send(request, proxy.as_ref())).await;
        let response = response.map_err(|_| request.failed("timeout awaiting response headers"))??;

        if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED
            && let Some(proxy) = proxy
        {
            return Err(request.failed(ConnectError::refused_by(&proxy, response.status())));
        }
        Ok(response)
    }

    async fn send(&self, request: &Request, proxy: Option<&Intercept>) -> Result<Response<Incoming>> {
        let mut resends = 0;
        loop {
            let outgoing = outgoing(request, proxy).await?;
            match self.pool.request(outgoing).await {
                Ok(response) => return Ok(response),
                Err(error) if !error.is_connect() && resends < MAX_RESENDS => resends += 1,
                Err(error) => return Err(request.failed(describe(&error))),
            }
        }
    }
}

/// Describes an error by its causes, because the pool's own message only names a stage.
fn describe(error: &legacy::Error) -> String {
    let cause = error.source().unwrap_or(error);
    match cause.source() {
        Some(detail) => format!("{cause}: {detail}"),
        None => cause.to_string(),
    }
}

/// Builds the message for one attempt, which goes to the request's host or to `proxy`.
async fn outgoing(request: &Request, proxy: Option<&Intercept>) -> Result<http::Request<OutgoingBody>> {
    let body = request.body.open().await?;
    let length = request.body.length();

    let mut head = http::Request::builder().method(&request.method).uri(&request.uri);
    head = head.header(HOST, request.uri.authority().map_or("", |authority| authority.as_str()));
    head = head.header(USER_AGENT, concat!("swarmlab/", env!("CARGO_PKG_VERSION")));
    if length > 0 || matches!(request.method, Method::POST | Method::PUT | Method::PATCH) {
        head = head.header(CONTENT_LENGTH, HeaderValue::from(length));
    }
    if let Some(login) = proxy.and_then(Intercept::basic_auth) {
        head = head.header(PROXY_AUTHORIZATION, login);
    }

    let mut message = head.body(body).map_err(|error| request.failed(error))?;
    message.headers_mut().extend(request.headers.clone());
    Ok(message)
}

impl Body {
    fn length(&self) -> u64 {
        match self {
            Self::Nothing => 0,
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(_, length, _) => *length,
        }
    }

    async fn open(&self) -> Result<OutgoingBody> {
        match self {
            Self::Nothing => Ok(full(Bytes::new())),
            Self::Bytes(bytes) => Ok(full(bytes.clone())),
            Self::File(path, length, progress) => {
                let file = tokio::fs::File::open(path).await;
                let file = file.map_err(|error| Error::Here(format!("failed to open the file to upload: {error}")))?;
                let chunks = file_chunks(file.take(*length), progress.clone());
                Ok(StreamBody::new(chunks.map(|chunk| chunk.map(Frame::data))).boxed_unsync())
            }
        }
    }
}

fn full(bytes: Bytes) -> OutgoingBody {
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
    match all {
        Ok(all) => Ok(all.to_bytes()),
        Err(error) if error.is::<http_body_util::LengthLimitError>() => {
            Err(request.failed(format_args!("the response is longer than {limit} bytes")))
        }
        Err(_) => Err(request.failed("unexpected EOF")),
    }
}
