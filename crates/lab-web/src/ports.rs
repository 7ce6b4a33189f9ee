//! A reverse proxy to the lab's published ports, so that a browser can open them when it can reach only this server, as with
//! the container image.
//!
//! A port is named by a label, `PORT-NODE-TOKEN`, where the node is `mesh` for the routing mesh. The token is a hash of the
//! access key: it keeps strangers out, and a lab that reads it learns nothing about the key. Neither of a port's two
//! addresses gives its pages the book's origin:
//!
//! - `http://LABEL.localhost:7789/` is an origin of its own, where web applications work unchanged, with WebSockets.
//! - `/port/LABEL/` is for browsers that can't use such a name. Its responses are sandboxed, which gives them an opaque
//!   origin, and only harmless headers pass in either direction.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use http_body_util::combinators::BoxBody;
use hyper::body::{Bytes, Incoming};
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::state::AppState;
use lab_cluster::engine::Protocol;

/// The maximum number of concurrent requests, which leaves most of the server's connections to the book. Bodies are
/// streamed, so their size needs no limit.
const MAX_REQUESTS: usize = 32;
/// The timeout for a response's headers.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a response that is shown inside the online book.
pub const MAX_PREVIEW_MIB: usize = 1;

/// The board's entry for the token.
pub const TOKEN: &str = "picture:token";

/// The policy of a response under the book's host name. It must never include `allow-same-origin`.
const SANDBOX: &str = "sandbox allow-scripts allow-forms";
/// The headers that pass under the book's host name. Others, such as cookies and `Clear-Site-Data`, apply to the whole host.
const HARMLESS: [HeaderName; 9] = [
    header::ACCEPT,
    header::ACCEPT_ENCODING,
    header::CONTENT_ENCODING,
    header::CONTENT_LENGTH,
    header::CONTENT_RANGE,
    header::CONTENT_TYPE,
    header::HOST,
    header::LOCATION,
    header::RANGE,
];

/// A response body that is streamed from the lab.
pub type Body = BoxBody<Bytes, hyper::Error>;

/// The proxy.
pub struct Ports {
    app: Arc<AppState>,
    permits: Arc<Semaphore>,
}

/// Where a request goes.
pub struct Target {
    port: u16,
    node: Option<String>,
    path: Uri,
    /// `/port/LABEL`, if the request came under the book's host name.
    prefix: Option<String>,
}

/// Why a request couldn't be forwarded.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("The open lab doesn't publish port {0}. `swarmlab status` lists the published ports.")]
    NotPublished(u16),
    #[error("Port {0} is published, but no HTTP server answered on it.")]
    NoAnswer(u16),
    #[error(
        "The response from port {0} broke off, didn't end, or is larger than {MAX_PREVIEW_MIB} MiB. Try `curl` on a node."
    )]
    Incomplete(u16),
    #[error("The lab's ports already have {MAX_REQUESTS} open requests. Close some of their tabs.")]
    Busy,
}

impl PortError {
    /// Returns the status with which to report the error.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::NotPublished(_) => StatusCode::NOT_FOUND,
            Self::NoAnswer(_) | Self::Incomplete(_) => StatusCode::BAD_GATEWAY,
            Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// Returns the token that ends the labels of the ports of a server with this access key.
pub fn token(key: &str) -> String {
    lab_runner::digest::key(&[b"published ports", key.as_bytes()])
}

/// Returns whether a host name is one that a port may have to itself.
pub fn is_own_origin(host: &str) -> bool {
    host.split(':').next().is_some_and(|name| name.ends_with(".localhost"))
}

impl Ports {
    /// Creates the proxy, and gives pages its token.
    pub fn new(app: &Arc<AppState>, key: &str) -> Self {
        // A seat gets its token from the host.
        if app.seat.is_none() {
            app.show(TOKEN, token(key).into());
        }
        Self { app: Arc::clone(app), permits: Arc::new(Semaphore::new(MAX_REQUESTS)) }
    }

    /// Returns the port that a request names, if it has the right token. `is_book_host` says whether the book is served
    /// under `host`.
    pub fn target(&self, host: &str, is_book_host: bool, uri: &Uri) -> Option<Target> {
        let path = uri.path_and_query()?.as_str();
        let (label, path) = if is_book_host {
            let rest = path.strip_prefix("/port/")?;
            rest.split_at(rest.find('/')?)
        } else {
            (host.split(':').next()?.strip_suffix(".localhost")?, path)
        };

        let (place, _) = label.rsplit_once('-').filter(|(_, token)| self.app.board().get(TOKEN) == token)?;
        let (port, node) = place.split_once('-')?;
        Some(Target {
            port: port.parse().ok()?,
            node: (node != "mesh").then(|| node.to_owned()),
            path: path.parse().ok()?,
            prefix: is_book_host.then(|| format!("/port/{label}")),
        })
    }

    /// Forwards a request to the lab.
    pub async fn forward(&self, target: Target, mut request: Request<Incoming>) -> Result<Response<Body>, PortError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| PortError::Busy)?;

        let browser = hyper::upgrade::on(&mut request);
        *request.uri_mut() = target.path.clone();
        filter_headers(request.headers_mut(), &target);
        let mut response = send(&self.app, target.port, target.node.as_deref(), request).await?;

        filter_headers(response.headers_mut(), &target);
        if let Some(prefix) = &target.prefix {
            sandbox(response.headers_mut(), prefix);
        }

        if response.status() == StatusCode::SWITCHING_PROTOCOLS && response.headers().contains_key(header::UPGRADE) {
            tokio::spawn(tunnel(browser, hyper::upgrade::on(&mut response), permit));
            return Ok(response.map(BodyExt::boxed));
        }

        // The body owns the permit, so an endless response counts against the limit.
        let hold_permit = move |frame| {
            let _held = &permit;
            frame
        };
        Ok(response.map(|body| body.map_frame(hold_permit).boxed()))
    }
}

/// Passes bytes both ways between two connections that have switched protocols. They count as an open request until they close.
async fn tunnel(browser: OnUpgrade, lab: OnUpgrade, _permit: OwnedSemaphorePermit) {
    let Ok((browser, lab)) = tokio::try_join!(browser, lab) else { return };
    // An error closes both connections, which is how their ends learn of it.
    let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(browser), &mut TokioIo::new(lab)).await;
}

/// Sends a request to a published port on `node`, or through the routing mesh.
pub async fn send<B>(
    app: &Arc<AppState>,
    port: u16,
    node: Option<&str>,
    request: Request<B>,
) -> Result<Response<Incoming>, PortError>
where
    B: hyper::body::Body<Data = Bytes, Error: std::error::Error + Send + Sync> + Send + Unpin + 'static,
{
    let local_port = local_port(app, port, node).await.ok_or(PortError::NotPublished(port))?;
    let exchange = async {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, local_port)).await.ok()?;
        http_connection::send(stream, request).await.ok()
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok().flatten().ok_or(PortError::NoAnswer(port))
}

/// Returns the port on which the lab's forwarder listens for a published one. The proxy connects to nothing else.
async fn local_port(app: &Arc<AppState>, published: u16, node: Option<&str>) -> Option<u16> {
    let app = Arc::clone(app);
    let forwards = tokio::task::spawn_blocking(move || app.active().ok()?.cluster().ok()?.forwards().ok()?);

    let mut ports = forwards.await.ok()??.ports.into_iter().filter(|port| port.protocol == Protocol::Tcp);
    let forward = ports.find(|port| port.published == published && port.node.as_deref() == node)?;
    Some(forward.at.ok()?.port)
}

fn filter_headers(headers: &mut HeaderMap, target: &Target) {
    if target.prefix.is_some() {
        *headers = HARMLESS.iter().filter_map(|name| Some((name.clone(), headers.remove(name)?))).collect();
    }

    // The book's address contains the key. Its pages send no referrer, but that shouldn't be the only safeguard.
    headers.remove(header::REFERER);

    // Other protocols, such as HTTP/2, could carry further requests whose headers aren't filtered.
    if headers.get(header::UPGRADE).is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket")) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    } else {
        headers.remove(header::UPGRADE);
        headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
}

fn sandbox(headers: &mut HeaderMap, prefix: &str) {
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(SANDBOX));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // From an opaque origin, even a page's requests to its own server are cross-origin.
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));

    let location = headers.get(header::LOCATION).and_then(|location| location.to_str().ok());
    if let Some(path) = location.filter(|location| location.starts_with('/'))
        && let Ok(prefixed) = HeaderValue::from_str(&format!("{prefix}{path}"))
    {
        headers.insert(header::LOCATION, prefixed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_credentials_or_host_wide_settings_pass_under_the_books_host_name() {
        let dropped = ["authorization", "cookie", "referer", "set-cookie", "clear-site-data", "service-worker-allowed"];
        let names = dropped.into_iter().chain(["content-security-policy", "location"]);
        let mut headers = names.map(|name| (HeaderName::from_static(name), HeaderValue::from_static("/x"))).collect();
        let target = Target { port: 80, node: None, path: Uri::default(), prefix: Some("/port/label".into()) };

        filter_headers(&mut headers, &target);
        sandbox(&mut headers, "/port/label");

        assert!(dropped.iter().all(|name| !headers.contains_key(*name)), "{headers:?}");
        assert_eq!(headers["content-security-policy"], SANDBOX);
        assert_eq!(headers["location"], "/port/label/x");
    }
}
