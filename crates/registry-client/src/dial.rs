//! Opens a TCP connection by racing a host's addresses, as in RFC 8305 (Happy Eyeballs).
//!
//! hyper-util's `HttpConnector` races only IPv6 against IPv4, and would wait for a silent address within one family.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::server::is_public;

/// The head start that each address gets over the next. The value is the RFC's.
const HEAD_START: Duration = Duration::from_millis(250);

/// Why there is no TCP connection. The wording is Go's.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error("dial tcp: lookup {0}: no such host")]
    NoSuchHost(String),
    #[error("refusing to connect to {0}, which isn't a public address")]
    NotPublic(String),
    #[error("dial tcp {0}: connect: {reason}", reason = lowercase_reason(.1))]
    Connect(SocketAddr, io::Error),
}

/// Connects to the first of the host's addresses that answers. The caller sets the deadline.
pub(crate) async fn dial(host: &str, port: u16, public_only: bool) -> Result<TcpStream, DialError> {
    let found = tokio::net::lookup_host((host, port)).await.into_iter().flatten();
    let (allowed, refused): (Vec<_>, Vec<_>) = found.partition(|address| !public_only || is_public(address.ip()));

    race(alternate_families(allowed)).await.unwrap_or_else(|| match refused.first() {
        Some(address) => Err(DialError::NotPublic(address.ip().to_string())),
        None => Err(DialError::NoSuchHost(host.to_owned())),
    })
}

/// Starts an attempt whenever one fails or has used up its head start. Returns `None` if there are no addresses.
async fn race(addresses: Vec<SocketAddr>) -> Option<Result<TcpStream, DialError>> {
    let mut waiting = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut first_error = None;

    loop {
        attempts.extend(waiting.next().map(connect));
        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(socket))) => return Some(Ok(socket)),
            Ok(Some(Err(error))) => first_error = first_error.or(Some(error)),
            Ok(None) => return first_error.map(Err),
            Err(_) => {}
        }
    }
}

async fn connect(address: SocketAddr) -> Result<TcpStream, DialError> {
    let socket = TcpStream::connect(address).await.map_err(|error| DialError::Connect(address, error))?;
    let _ = socket.set_nodelay(true);
    Ok(socket)
}

/// Interleaves IPv6 and IPv4, so that a broken family costs one head start however many addresses it has.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);

    let mut others = others.into_iter();
    let mut ordered = Vec::new();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

fn lowercase_reason(error: &io::Error) -> String {
    error.to_string().split(" (os error").next().unwrap_or_default().to_lowercase()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_silent_address_does_not_hold_up_the_next() {
        // A listener whose queue is full ignores further attempts.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let silent = silent.listen(0).unwrap();
        let _queued = TcpStream::connect(silent.local_addr().unwrap()).await.unwrap();
        let working = TcpListener::bind("127.0.0.1:0").await.unwrap();

        let addresses = vec![silent.local_addr().unwrap(), working.local_addr().unwrap()];
        // The kernel alone would give up on the first address after two minutes.
        let socket = timeout(Duration::from_secs(60), race(addresses)).await.unwrap().unwrap().unwrap();
        assert_eq!(socket.peer_addr().unwrap(), working.local_addr().unwrap());
    }

    #[test]
    fn address_families_take_turns() {
        let parse = |list: &str| Vec::from_iter(list.split(' ').map(|address| address.parse::<SocketAddr>().unwrap()));
        let ordered = alternate_families(parse("[::1]:1 [::1]:2 127.0.0.1:1 127.0.0.1:2 127.0.0.1:3"));
        assert_eq!(ordered, parse("[::1]:1 127.0.0.1:1 [::1]:2 127.0.0.1:2 127.0.0.1:3"));
    }
}
