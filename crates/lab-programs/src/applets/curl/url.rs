//! The URL syntax that `curl` accepts.

use super::CurlError::{self, MalformedUrl, UnsupportedProtocol};
use crate::http::{Url, host_and_port};

/// Parses `[http://]host[:port][/path][?query]`.
pub(super) fn parse(text: &str) -> Result<Url, CurlError> {
    let rest = match text.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
        Some((scheme, _)) => return Err(UnsupportedProtocol(scheme.to_owned())),
        None => text,
    };
    if rest.bytes().any(|byte| byte == b' ' || byte.is_ascii_control()) {
        return Err(MalformedUrl("Malformed input to a URL function"));
    }

    let without_fragment = rest.split('#').next().unwrap_or_default();
    let authority_end = without_fragment.find(['/', '?']).unwrap_or(without_fragment.len());
    let (authority, target) = without_fragment.split_at(authority_end);
    if authority.contains('@') {
        return Err(MalformedUrl("the lab's curl does not support credentials in URLs"));
    }

    let (host, port) = host_and_port(authority);
    let port = match port {
        None | Some("") => 80,
        Some(port) => {
            port.parse().map_err(|_| MalformedUrl("Port number was not a decimal number between 0 and 65535"))?
        }
    };
    if host.is_empty() {
        return Err(MalformedUrl("No host part in the URL"));
    }

    let target = if target.starts_with('/') { target.to_owned() } else { format!("/{target}") };
    Ok(Url { host: host.to_owned(), port, target })
}
