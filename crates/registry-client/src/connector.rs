//! Opens the connections for the pool: directly or through a proxy, with or without TLS, all under one deadline.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{StatusCode, Uri};
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use rustls::pki_types::{InvalidDnsNameError, ServerName};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::dial::{DialError, dial};
use crate::server::{Server, is_public};

/// The deadline for the DNS lookup, TCP, the proxy's tunnel and TLS together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long an insecure registry has to complete a TLS handshake before plain HTTP is used.
const TLS_PROBE_TIMEOUT: Duration = Duration::from_secs(5);

type Result<T> = std::result::Result<T, ConnectError>;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("dial tcp {0}: i/o timeout")]
    Timeout(String),
    #[error(transparent)]
    InvalidName(#[from] InvalidDnsNameError),
    #[error(transparent)]
    InvalidTarget(#[from] http::Error),
    #[error("http: server gave HTTP response to HTTPS client")]
    NotTls,
    #[error("tls: this machine has no trusted CA certificates (on Debian, run `apt-get install ca-certificates`)")]
    NoRoots,
    #[error("tls: {0}. To trust this registry, copy its CA certificate to /etc/docker/certs.d/{1}/ca.crt")]
    Untrusted(io::Error, String),
    #[error("tls: {0}")]
    Tls(io::Error),
    #[error("proxyconnect tcp: {0}")]
    Proxy(Box<ConnectError>),
    #[error("{0} proxies are not supported; use an HTTP proxy")]
    ProxyScheme(String),
    #[error("proxyconnect tcp: {0}")]
    Tunnel(hyper::Error),
    #[error("the proxy {proxy} responded with {status}; {}", proxy_advice(*status))]
    ProxyRefused { proxy: String, status: StatusCode },
}

impl ConnectError {
    pub fn refused_by(proxy: &Intercept, status: StatusCode) -> Self {
        Self::ProxyRefused { proxy: host_and_port(proxy.uri()), status }
    }
}

fn proxy_advice(status: StatusCode) -> &'static str {
    match status {
        StatusCode::PROXY_AUTHENTICATION_REQUIRED | StatusCode::UNAUTHORIZED => {
            "check the user and password in the proxy's URL (http://USER:PASSWORD@HOST:PORT)"
        }
        _ => "if this host doesn't need the proxy, add it to NO_PROXY",
    }
}

/// Connects with one registry's settings, also to its token server and to the targets of its redirects.
#[derive(Clone)]
pub(crate) struct Connector(pub Server);

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            let stream = timeout(CONNECT_TIMEOUT, connector.open(&target)).await;
            stream.map_err(|_| connector.timed_out(&target))?.map(TokioIo::new)
        })
    }
}

impl Connector {
    /// Opens a connection on which requests for `target` can be sent.
    pub async fn open(&self, target: &Uri) -> Result<Stream> {
        let Self(server) = self;
        let host = host(target);
        let Some(proxy) = server.proxies.for_request(target) else {
            let socket = Box::new(dial(host, port(target), server.public_only).await?);
            return Ok(Stream { socket: self.secure(target, socket).await?, ends_at_proxy: false });
        };

        // The proxy resolves names, so only its own rules can keep a name from leading to a private address.
        if server.public_only && (host == "localhost" || host.parse().is_ok_and(|address| !is_public(address))) {
            return Err(DialError::NotPublic(host.to_owned()).into());
        }
        let socket = self.open_proxy(proxy.uri()).await.map_err(|error| ConnectError::Proxy(Box::new(error)))?;

        // Plain HTTP requests go to the proxy itself. HTTPS needs a tunnel through it.
        if !is_https(target) {
            return Ok(Stream { socket, ends_at_proxy: true });
        }

        let socket = tunnel(target, &proxy, socket).await?;
        Ok(Stream { socket: self.secure(target, socket).await?, ends_at_proxy: false })
    }

    async fn open_proxy(&self, proxy: &Uri) -> Result<Box<dyn Socket>> {
        if let Some(scheme) = proxy.scheme_str().filter(|scheme| !["http", "https"].contains(scheme)) {
            return Err(ConnectError::ProxyScheme(scheme.to_owned()));
        }
        let socket = dial(host(proxy), port(proxy), false).await?;
        self.secure(proxy, Box::new(socket)).await
    }

    /// Starts TLS on a connection to `peer`, if its scheme is `https`.
    async fn secure(&self, peer: &Uri, socket: Box<dyn Socket>) -> Result<Box<dyn Socket>> {
        if !is_https(peer) {
            return Ok(socket);
        }
        let name = ServerName::try_from(host(peer).to_owned())?;
        let socket = TlsConnector::from(self.0.tls_for(peer)).connect(name, socket).await;
        Ok(Box::new(socket.map_err(|error| self.tls_failed(error))?))
    }

    fn tls_failed(&self, error: io::Error) -> ConnectError {
        use rustls::CertificateError::UnknownIssuer;
        use rustls::Error::{InvalidCertificate, InvalidMessage};

        match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(InvalidMessage(_)) => ConnectError::NotTls,
            Some(InvalidCertificate(_)) if !self.0.has_roots => ConnectError::NoRoots,
            Some(InvalidCertificate(UnknownIssuer)) => ConnectError::Untrusted(error, self.0.authority.clone()),
            _ => ConnectError::Tls(error),
        }
    }

    fn timed_out(&self, target: &Uri) -> ConnectError {
        match self.0.proxies.for_request(target) {
            Some(proxy) => ConnectError::Proxy(Box::new(ConnectError::Timeout(host_and_port(proxy.uri())))),
            None => ConnectError::Timeout(host_and_port(target)),
        }
    }
}

impl Server {
    /// Switches an [insecure](Self::insecure) registry from HTTP to HTTPS if it completes a TLS handshake.
    pub async fn prefer_tls(mut self) -> Self {
        if self.plain
            && self.insecure
            && let Ok(target) = Uri::try_from(format!("https://{}/", self.authority))
        {
            let connector = Connector(self.clone());
            let handshake = timeout(TLS_PROBE_TIMEOUT, connector.open(&target)).await;
            self.plain = !matches!(handshake, Ok(Ok(_)));
        }
        self
    }
}

/// Asks the proxy for a tunnel to the target. The proxy resolves the name.
async fn tunnel(target: &Uri, proxy: &Intercept, socket: Box<dyn Socket>) -> Result<Box<dyn Socket>> {
    let target = host_and_port(target);
    let mut request = http::Request::connect(&target).header(HOST, &target).body(String::new())?;
    request.headers_mut().extend(proxy.basic_auth().map(|login| (PROXY_AUTHORIZATION, login.clone())));

    let response = http_connection::send(socket, request).await.map_err(ConnectError::Tunnel)?;
    if !response.status().is_success() {
        return Err(ConnectError::refused_by(proxy, response.status()));
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(ConnectError::Tunnel)?)))
}

pub(crate) fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Returns the host, without an IPv6 address's brackets.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 })
}

fn host_and_port(uri: &Uri) -> String {
    format!("{}:{}", uri.host().unwrap_or_default(), port(uri))
}

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

/// An open connection.
pub(crate) struct Stream {
    socket: Box<dyn Socket>,
    /// Whether a proxy reads the requests, which then need absolute URLs.
    ends_at_proxy: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.ends_at_proxy)
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
