//! Sends HTTP requests. Each request uses a new connection, because a load balancer picks a backend per connection
//! rather than per request.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use lab::Reply;
use overlay_network::dns::{Wanted, lookup};

use super::container::Container;

/// The maximum size of a response body.
const MAX_BODY: usize = 64 << 10;
/// The timeout for one request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// An error from resolving a URL. The first field is the URL or its host.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    #[error("{0}: {1}")]
    InvalidUrl(String, hyper::http::uri::InvalidUri),
    #[error("{0}: no host")]
    NoHost(String),
    #[error("{0}: {1}")]
    System(String, std::io::Error),
    #[error("{0}: no address")]
    NoAddress(String),
    #[error("{0}: the container has no DNS server")]
    NoDnsServer(String),
    #[error("{0}: {1}")]
    Dns(String, String),
    #[error("{0}: couldn't resolve the hostname")]
    NotFound(String),
}

/// An error from sending a request or reading its response.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    InvalidUrl(#[from] hyper::http::uri::InvalidUri),
    #[error("{0}")]
    Connect(std::io::ErrorKind),
    #[error(transparent)]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("the connection ended without an HTTP reply")]
    NoReply,
    #[error("{0}")]
    Body(Box<dyn std::error::Error + Send + Sync>),
}

/// Resolves a URL's host and port. If a container is given, its hosts file and DNS server are used.
pub async fn address(url: &str, inside: Option<&Container>) -> Result<SocketAddr, ResolveError> {
    let uri: hyper::Uri = url.parse().map_err(|error| ResolveError::InvalidUrl(url.into(), error))?;
    let host = uri.host().ok_or_else(|| ResolveError::NoHost(url.into()))?.trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(80);
    if let Ok(ip) = host.parse() {
        return Ok(SocketAddr::new(ip, port));
    }

    let Some(container) = inside else {
        let found = tokio::net::lookup_host((host, port)).await;
        let chosen = preferred(found.map_err(|error| ResolveError::System(host.into(), error))?);
        return chosen.ok_or_else(|| ResolveError::NoAddress(host.into()));
    };

    if let Some(ip) = container.host(host) {
        return Ok(SocketAddr::new(ip, port));
    }

    let server = container.name_server().ok_or_else(|| ResolveError::NoDnsServer(host.into()))?;
    let server = SocketAddr::new(server, 53);
    for wanted in [Wanted::A, Wanted::Aaaa] {
        let found = lookup(server, host, wanted).await.map_err(|why| ResolveError::Dns(host.into(), why))?;
        if let Some(ip) = found.first().and_then(|text| text.parse::<IpAddr>().ok()) {
            return Ok(SocketAddr::new(ip, port));
        }
    }
    Err(ResolveError::NotFound(host.into()))
}

/// Returns the first IPv4 address, or else the first address. Docker Engine accepts IPv6 connections to a port of the
/// routing mesh but never answers them, and `localhost` usually resolves to `::1` first.
fn preferred(addresses: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    addresses.min_by_key(SocketAddr::is_ipv6)
}

/// Sends a GET request for `url` to `addr`.
pub async fn get(url: &str, addr: SocketAddr) -> Reply {
    match tokio::time::timeout(TIMEOUT, request(url, addr)).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(why)) => Reply::Err(format!("{}: {why}", peer(addr))),
        Err(_) => Reply::Err(format!("{}: no reply within {} s", peer(addr), TIMEOUT.as_secs())),
    }
}

fn peer(addr: SocketAddr) -> String {
    if addr.ip().is_loopback() { format!("localhost:{}", addr.port()) } else { addr.to_string() }
}

async fn request(url: &str, addr: SocketAddr) -> Result<Reply, RequestError> {
    let uri: hyper::Uri = url.parse()?;
    let stream = tokio::net::TcpStream::connect(addr).await.map_err(|error| RequestError::Connect(error.kind()))?;
    let path = uri.path_and_query().map_or("/", |p| p.as_str());
    let authority = uri.authority().map_or("localhost", |a| a.as_str());
    let request = hyper::Request::get(path)
        .header("Host", authority)
        .header("User-Agent", "swarmlab")
        .body(Empty::<Bytes>::new())?;
    let response = http_connection::send(stream, request).await.map_err(|_| RequestError::NoReply)?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), MAX_BODY).collect().await.map_err(RequestError::Body)?;
    Ok(Reply::Ok { status, body: String::from_utf8_lossy(&body.to_bytes()).into_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_ipv4_address_is_preferred() {
        let v4 = |last| SocketAddr::from(([127, 0, 0, last], 80));
        let v6 = |last| SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, last], 80));
        assert_eq!(preferred([v6(1), v4(1), v4(2)].into_iter()), Some(v4(1)));
        assert_eq!(preferred([v6(1), v6(2)].into_iter()), Some(v6(1)));
        assert_eq!(preferred([].into_iter()), None);
    }
}
