//! A built-in HTTP client for a lab's published ports, used by `lab$ curl` and by checks with `node = "lab"`.
//!
//! A request for `http://localhost:8080/` goes to the lab's published port 8080, even if the port forwarder exposes it
//! on a different local port. A chapter therefore works even if port 8080 is in use on this machine.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use lab::Reply;

use crate::engine::{Cluster, EngineError, Protocol};
use crate::probe::{Answer, ask};

/// How long a port may take to become reachable after it is published.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The error for a URL that isn't plain HTTP on localhost.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}`: the URL must use plain HTTP and point to localhost, such as http://localhost:8080/")]
pub struct NotLocalUrl(String);

/// Returns the port of an HTTP URL on localhost.
pub fn port(url: &str) -> Result<u16, NotLocalUrl> {
    let invalid = || NotLocalUrl(url.to_owned());
    let uri: hyper::Uri = with_scheme(url).parse().map_err(|_| invalid())?;
    let here = matches!(uri.host(), Some("localhost" | "127.0.0.1" | "[::1]"));
    if uri.scheme_str() == Some("http") && here { Ok(uri.port_u16().unwrap_or(80)) } else { Err(invalid()) }
}

/// Adds `http://` to a URL without a scheme, as `curl` does.
fn with_scheme(url: &str) -> String {
    if url.contains("://") { url.to_owned() } else { format!("http://{url}") }
}

/// Rewrites each `localhost:PORT` in `text` whose published port was forwarded to a different local port, so that the
/// text shows the local port.
pub fn with_local_ports(cluster: &dyn Cluster, text: &str) -> String {
    if !text.contains("localhost:") {
        return text.to_owned();
    }

    let forwards = cluster.forwards().ok().flatten().unwrap_or_default().ports;
    replace_ports(text, |published| {
        let of_port = forwards.iter().filter(|forward| forward.published == published);
        of_port.filter_map(|forward| Some(forward.at.as_ref().ok()?.port)).find(|local| *local != published)
    })
}

/// Replaces the port in each `localhost:PORT` for which `replacement` returns one.
fn replace_ports(text: &str, replacement: impl Fn(u16) -> Option<u16>) -> String {
    let mut pieces: Vec<String> = text.split("localhost:").map(str::to_owned).collect();
    for piece in &mut pieces[1..] {
        let digits = piece.bytes().take_while(u8::is_ascii_digit).count();
        if let Some(port) = piece[..digits].parse().ok().and_then(&replacement) {
            piece.replace_range(..digits, &port.to_string());
        }
    }
    pieces.join("localhost:")
}

/// Sends the given number of GET requests, each on a new connection. Stops at the first request that gets no response.
pub fn get(cluster: &dyn Cluster, url: &str, requests: u32) -> Result<Vec<Reply>, EngineError> {
    let published = port(url).map_err(|error| EngineError::Spec(error.to_string()))?;
    if cluster.is_strict() {
        return get_via_node(cluster, url, requests);
    }

    let Some(local) = forwarded(cluster, published)? else {
        return Ok(vec![Reply::Err(format!("localhost:{published}: no service or container publishes this port"))]);
    };
    let runtime = crate::engine::runtime()?;

    let mut replies = Vec::new();
    for _ in 0..requests {
        let reply = runtime.block_on(crate::probe::get(&with_scheme(url), local));
        let done = matches!(reply, Reply::Err(_));
        replies.push(reply);
        if done {
            break;
        }
    }
    Ok(replies)
}

/// Sends the requests from inside the first node, for clusters without port forwarding. Any node will do, because a
/// published port is served on every node.
fn get_via_node(cluster: &dyn Cluster, url: &str, requests: u32) -> Result<Vec<Reply>, EngineError> {
    let Some(node) = cluster.nodes().first() else { return Ok(Vec::new()) };
    match ask(cluster, &node.name, &["http", &with_scheme(url), &requests.to_string()])? {
        Answer::Lines(replies) => Ok(replies),
        Answer::Failed(why) => Err(EngineError::Spec(why)),
        // This can't happen, because no container was specified.
        Answer::NoContainer => Ok(Vec::new()),
    }
}

/// Waits until a published port is forwarded and returns its local address.
fn forwarded(cluster: &dyn Cluster, published: u16) -> Result<Option<SocketAddr>, EngineError> {
    let deadline = Instant::now() + FORWARD_TIMEOUT;
    loop {
        let forwards = cluster.forwards()?.unwrap_or_default();
        let found = forwards.ports.iter().filter(|f| f.published == published && f.protocol == Protocol::Tcp);
        if let Some(local) = found.filter_map(|forward| forward.at.as_ref().ok()).next() {
            if local.port != published {
                warn_port_in_use(published, local.port);
            }
            return Ok(Some(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), local.port)));
        }
        if Instant::now() > deadline {
            return Ok(None);
        }
        // Poll, because the forwarder doesn't notify anyone when it opens a port.
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Warns once that another program already uses the local port with the published port's number. A learner who types
/// the chapter's `curl` command would reach that program instead of the lab.
fn warn_port_in_use(published: u16, port: u16) {
    static WARNED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    if WARNED.lock().unwrap_or_else(PoisonError::into_inner).insert(published) {
        eprintln!(
            "note: port {published} on this machine is in use by another program; to reach the lab's port {published}, use http://localhost:{port}/"
        );
    }
}

/// Imitates `curl` and returns its exit code, stdout and stderr.
pub fn curl(cluster: &dyn Cluster, url: &str, silent: bool, fail: bool) -> Result<(i32, String, String), EngineError> {
    let reply = get(cluster, url, 1)?.pop();
    let unless_silent = |text: String| if silent { String::new() } else { text };
    Ok(match reply {
        Some(Reply::Ok { status, .. }) if fail && status >= 400 => {
            (22, String::new(), unless_silent(format!("curl: (22) The requested URL returned error: {status}\n")))
        }
        Some(Reply::Ok { body, .. }) => (0, body, String::new()),
        _ => {
            let port = port(url).unwrap_or(80);
            let message = format!(
                "curl: (7) Failed to connect to localhost port {port} after 0 ms: Couldn't connect to server\n"
            );
            (7, String::new(), unless_silent(message))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_ports_are_replaced() {
        let text = replace_ports("80 localhost:80/ localhost:8080 localhost:", |port| (port == 80).then_some(10_080));
        assert_eq!(text, "80 localhost:10080/ localhost:8080 localhost:");
    }

    #[test]
    fn only_local_http_urls_are_accepted() {
        for (url, found) in [
            ("localhost:8080", Some(8080)),
            ("http://localhost", Some(80)),
            ("http://127.0.0.1:81/path?x=1", Some(81)),
            ("http://[::1]:82/", Some(82)),
            ("https://localhost:8080", None),
            ("http://example.org/", None),
            ("http://localhost.example.org/", None),
            ("http://user@example.org:80/", None),
            ("file:///etc/passwd", None),
            ("", None),
        ] {
            assert_eq!(port(url).ok(), found, "{url}");
        }
    }
}
