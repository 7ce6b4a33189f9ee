//! Serves files and one WebSocket under a secret path prefix, which keeps out other websites and other local users.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, LOCATION, ORIGIN,
    REFERRER_POLICY, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::files::Files;
use crate::hosts::AllowedHosts;

/// The maximum number of concurrent connections. A browser opens six to load a page, and keeps one open for the WebSocket.
pub const MAX_CONNECTIONS: usize = 100;
/// The timeout for reading a request's headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// What is served, and to whom.
pub struct Site {
    /// The pages.
    pub files: Arc<Files>,
    /// The secret first segment of every path.
    pub key: String,
    /// The names under which it may be reached.
    pub hosts: AllowedHosts,
}

/// A response that is all in memory.
pub type Answer = Response<Full<Bytes>>;

/// Serves one connection. An error affects only that client, so it is ignored.
pub async fn connection<F, B>(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    respond: impl Fn(Request<Incoming>) -> F,
) where
    F: Future<Output = Result<Response<B>, Infallible>>,
    B: Body<Error: Into<Box<dyn std::error::Error + Send + Sync>>> + 'static,
{
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let _ = http.serve_connection(TokioIo::new(stream), hyper::service::service_fn(respond)).with_upgrades().await;
}

/// Answers a request. If it opens the WebSocket, `on_socket` gets the connection.
pub fn answer(site: &Site, request: Request<Incoming>, on_socket: impl FnOnce(OnUpgrade)) -> Answer {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let has_key = request.uri().path().split('/').nth(1) == Some(&site.key);
    let mut answer = match (has_key, site.hosts.has_host(host)) {
        (true, true) => route(site, request, on_socket),
        (true, false) => {
            text(StatusCode::NOT_FOUND, "To use this host name, pass it to `swarmlab serve --allow-host`.\n")
        }
        (false, _) => text(StatusCode::NOT_FOUND, "Not found. Check that you copied the whole URL.\n"),
    };
    protect(&mut answer);
    answer
}

/// Keeps a response out of caches and frames, and its address out of other sites' logs.
pub fn protect(answer: &mut Answer) {
    let headers = answer.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("frame-ancestors 'none'"));
}

fn route(site: &Site, request: Request<Incoming>, on_socket: impl FnOnce(OnUpgrade)) -> Answer {
    let path = request.uri().path().get(site.key.len() + 1..).unwrap_or_default();
    match (request.method(), path) {
        (&Method::GET, "") => {
            // Pages use relative URLs, which need the trailing slash.
            let mut response = text(StatusCode::PERMANENT_REDIRECT, "");
            if let Ok(book) = HeaderValue::from_str(&format!("/{}/", site.key)) {
                response.headers_mut().insert(LOCATION, book);
            }
            response
        }
        (&Method::GET, "/live/socket") => socket(site, request, on_socket),
        (&Method::GET | &Method::HEAD, path) => match site.files.get(path.trim_start_matches('/')) {
            Some((kind, bytes)) => {
                let mut response = Response::new(Full::new(bytes));
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
                response
            }
            None => text(StatusCode::NOT_FOUND, "The book has no such page.\n"),
        },
        _ => text(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed. The book is read-only.\n"),
    }
}

/// Returns a response in plain text.
pub fn text(status: StatusCode, message: &str) -> Answer {
    let mut response = Response::new(Full::new(Bytes::from(message.to_owned())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Upgrades the connection to a WebSocket (RFC 6455, section 4.2.2). Only same-origin pages are accepted.
fn socket(site: &Site, mut request: Request<Incoming>, on_socket: impl FnOnce(OnUpgrade)) -> Answer {
    let headers = request.headers();
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()).unwrap_or_default();
    if !site.hosts.has_origin(origin, host) {
        return text(StatusCode::FORBIDDEN, "Only pages from this server can connect to the labs.\n");
    }
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY).cloned() else {
        return text(StatusCode::BAD_REQUEST, "This endpoint accepts only WebSocket connections.\n");
    };

    on_socket(hyper::upgrade::on(&mut request));

    let mut response = text(StatusCode::SWITCHING_PROTOCOLS, "");
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(accept) = HeaderValue::from_str(&derive_accept_key(key.as_bytes())) {
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    response
}
