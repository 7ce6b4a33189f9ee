//! Logs the changes that clients request through the inherited socket. In a lab, that is the socket outside the node.

use hyper::{Method, Request};

/// A request with this header isn't logged, because swarmlab itself sent it.
pub const OWN_REQUEST: &str = "X-Swarmlab-Runner";
/// What precedes the method and the path in a line of the log.
pub const MARKER: &str = "change from outside: ";

pub(crate) fn log<B>(request: &Request<B>) {
    let only_reads = [Method::GET, Method::HEAD].contains(request.method());
    if !only_reads && !request.headers().contains_key(OWN_REQUEST) {
        tracing::info!("{MARKER}{} {:.100}", request.method(), request.uri().path());
    }
}

/// Returns the time and the request in a line of the log that records such a change. Other lines may quote a user's text, so
/// only the start of a line counts.
pub fn parse(line: &str) -> Option<(&str, &str)> {
    let (time, rest) = line.strip_prefix("time=\"")?.split_once('"')?;
    let (request, _) = rest.strip_prefix(" level=info msg=\"")?.strip_prefix(MARKER)?.rsplit_once('"')?;
    Some((time, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_marker_is_no_change() {
        assert_eq!(parse(r#"time="T" level=info msg="change from outside: POST /a""#), Some(("T", "POST /a")));
        assert_eq!(parse(r#"time="T" level=error msg="fatal task error" error="change from outside: POST /a""#), None);
    }
}
