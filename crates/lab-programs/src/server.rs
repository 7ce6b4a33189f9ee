//! Code shared by the servers in this crate: stop signals, listening, and HTTP/1.1 with one request per connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::OnceLock;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};

/// The maximum sizes of a request's head and body, in bytes.
const MAX_HEAD: u64 = 16 << 10;
const MAX_BODY: u64 = 64 << 10;
/// The timeout for each read from and write to a client.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long open connections may take to finish after a stop signal. Docker kills the server after ten seconds.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

/// The listener of [`listen_until_stopped`].
static LISTENER: OnceLock<TcpListener> = OnceLock::new();

#[derive(Debug, thiserror::Error)]
#[error("failed to block signals: {0}")]
pub(crate) struct SignalError(#[source] nix::Error);

#[derive(Debug, thiserror::Error)]
#[error("failed to listen on port {port}: {source}")]
pub(crate) struct ListenError {
    port: u16,
    pub source: io::Error,
}

/// On a stop signal, runs `last` and exits with the code that `last` returns.
///
/// A handler is needed because a container's PID 1 ignores signals that it doesn't handle. Call this function before
/// starting any other thread.
pub(crate) fn exit_on_stop_signal(last: impl FnOnce(Signal) -> i32 + Send + 'static) -> Result<(), SignalError> {
    let stop: SigSet = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT].into_iter().collect();
    stop.thread_block().map_err(SignalError)?;
    std::thread::spawn(move || std::process::exit(last(stop.wait().unwrap_or(Signal::SIGTERM))));
    Ok(())
}

/// On a stop signal, stops accepting connections at the listener of [`listen_until_stopped`], and exits with 0 if the open ones
/// don't finish in time. Call this function before starting any other thread.
pub(crate) fn stop_gracefully() -> Result<(), SignalError> {
    exit_on_stop_signal(|signal| {
        println!("stopping: {signal}");
        if LISTENER.get().is_some_and(|listener| crate::connections::stop(listener).is_ok()) {
            std::thread::sleep(SHUTDOWN_GRACE);
        }
        0
    })
}

/// Like [`listen`], for a program that has called [`stop_gracefully`]. It can have only one such listener.
pub(crate) fn listen_until_stopped(port: u16) -> Result<&'static TcpListener, ListenError> {
    let listener = listen(port)?;
    Ok(LISTENER.get_or_init(|| listener))
}

/// Listens on all IPv4 and IPv6 addresses. If IPv6 is unavailable, listens on the IPv4 addresses alone.
pub(crate) fn listen(port: u16) -> Result<TcpListener, ListenError> {
    let bound = TcpListener::bind(("::", port)).or_else(|_| TcpListener::bind(("0.0.0.0", port)));
    bound.map_err(|source| ListenError { port, source })
}

/// The request line and headers of a request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub method: String,
    /// Path and query.
    pub target: String,
    /// The headers, with lowercase names.
    headers: Vec<(String, String)>,
}

impl Head {
    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or("/")
    }

    pub fn query(&self) -> &str {
        self.target.split_once('?').map_or("", |(_, query)| query)
    }

    /// Returns the first header called `name`, which must be lowercase.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// A complete request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Request {
    pub head: Head,
    pub body: Vec<u8>,
}

impl Request {
    /// Returns whether the `Accept` header includes JSON.
    pub fn wants_json(&self) -> bool {
        self.head.header("accept").is_some_and(|kinds| kinds.to_ascii_lowercase().contains("application/json"))
    }
}

/// Sets the read and write timeouts of a client connection.
pub(crate) fn set_timeouts(stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))
}

/// Reads a request head. If it is invalid, the inner `Err` holds the status to respond with.
pub(crate) fn read_head(reader: &mut impl BufRead) -> io::Result<Result<Head, u16>> {
    // Reject the request immediately if its first byte can't start an HTTP request, as in a TLS handshake. Otherwise
    // the client would wait for a response while we wait for a newline.
    if reader.fill_buf()?.first().is_some_and(|first| !first.is_ascii_alphabetic() && !first.is_ascii_whitespace()) {
        return Ok(Err(400));
    }

    // Read the request line.
    let mut reader = reader.take(MAX_HEAD + 1);
    let mut text = String::new();
    reader.read_line(&mut text)?;
    match text.split_whitespace().count() {
        ..2 => return Ok(Err(400)),
        // People who type a request by hand often leave out the version.
        2 => text = format!("{} HTTP/1.0\n", text.trim()),
        _ => text = format!("{}\n", text.trim()),
    }

    // Read the headers, up to an empty line or the size limit.
    loop {
        let start = text.len();
        reader.read_line(&mut text)?;
        if reader.limit() == 0 {
            return Ok(Err(431));
        }
        if text[start..].trim().is_empty() {
            break;
        }
    }

    // Append the empty line that ends the headers, in case the client closed the stream without sending it.
    text.push_str("\n\n");
    Ok(parse_head(text.as_bytes()).ok_or(400))
}

fn parse_head(text: &[u8]) -> Option<Head> {
    let mut headers = crate::http::header_slots(text);
    let mut request = httparse::Request::new(&mut headers);
    crate::http::lenient_parser().parse_request(&mut request, text).ok().filter(httparse::Status::is_complete)?;
    let header = |header: &httparse::Header<'_>| {
        (header.name.to_ascii_lowercase(), String::from_utf8_lossy(header.value).into_owned())
    };
    let headers = request.headers.iter().map(header).collect();
    Some(Head { method: request.method?.to_owned(), target: request.path?.to_owned(), headers })
}

/// Reads a request with a small body. Errors are reported as in [`read_head`].
pub(crate) fn read(stream: &TcpStream) -> io::Result<Result<Request, u16>> {
    set_timeouts(stream)?;
    let mut reader = BufReader::with_capacity(2048, stream);
    let head = match read_head(&mut reader)? {
        Ok(head) => head,
        Err(status) => return Ok(Err(status)),
    };

    let length = match head.header("content-length").map_or(Ok(0), str::parse) {
        Ok(claimed) if claimed <= MAX_BODY => claimed,
        Ok(_) => return Ok(Err(413)),
        Err(_) => return Ok(Err(400)),
    };

    let mut body = Vec::new();
    reader.take(length).read_to_end(&mut body)?;
    Ok(Ok(Request { head, body }))
}

/// Returns the reason phrase of an HTTP status.
pub(crate) fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        201 => "Created",
        202 => "Accepted",
        204 => "No Content",
        206 => "Partial Content",
        301 => "Moved Permanently",
        308 => "Permanent Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        413 => "Content Too Large",
        416 => "Range Not Satisfiable",
        422 => "Unprocessable Content",
        431 => "Request Header Fields Too Large",
        500 => "Internal Server Error",
        502 => "Bad Gateway",
        _ => "Service Unavailable",
    }
}

/// What a route answers.
#[derive(Debug)]
pub(crate) struct Response {
    pub status: u16,
    /// The media type.
    pub kind: &'static str,
    pub body: String,
}

impl Response {
    pub fn text(status: u16, body: impl Into<String>) -> Self {
        Self { status, kind: "text/plain", body: body.into() }
    }
}

/// Writes a response with `Connection: close`.
pub(crate) fn respond(stream: &TcpStream, status: u16, kind: &str, body: &str) -> io::Result<()> {
    respond_with(stream, status, kind, "", body)
}

/// Responds with 503 to a client that exceeds the connection limit.
pub(crate) fn too_many(stream: &TcpStream) {
    let _ = respond(stream, 503, "text/plain", "too many connections\n");
}

/// Like [`respond`], but with extra header lines.
pub(crate) fn respond_with(
    mut stream: &TcpStream,
    status: u16,
    kind: &str,
    headers: &str,
    body: &str,
) -> io::Result<()> {
    let reason = reason(status);
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: {kind}; charset=utf-8\r\nContent-Length: {length}\r\n\
         Connection: close\r\n{headers}\r\n"
    );
    stream.write_all((head + body).as_bytes())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn sent(text: &str) -> Result<Request, u16> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.write_all(text.as_bytes()).unwrap();
        client.shutdown(std::net::Shutdown::Write).unwrap();
        read(&listener.accept().unwrap().0).unwrap()
    }

    #[test]
    fn a_request_has_a_method_a_target_and_as_much_body_as_it_claims() {
        let request =
            sent("POST /q?a=1 HTTP/1.1\r\nAccept: application/json\r\ncontent-length: 3\r\n\r\nabcdef").unwrap();
        assert_eq!((request.head.path(), request.head.query(), &request.body[..]), ("/q", "a=1", &b"abc"[..]));
        assert!(request.wants_json());
        assert_eq!(sent("GET / HTTP/1.1\r\n\r\n").unwrap().body, b"");
    }

    #[test]
    fn hand_typed_requests_are_understood() {
        for text in ["GET /ä?a={\"b\"}\nHost: x\n\n", "GET  /ä?a={\"b\"} HTTP/1.0 \nnonsense\nhost:x"] {
            let head = read_head(&mut text.as_bytes()).unwrap().unwrap();
            assert_eq!((head.target.as_str(), head.header("host")), ("/ä?a={\"b\"}", Some("x")), "{text}");
        }
        assert_eq!(read_head(&mut &b"hello\n\n"[..]).unwrap(), Err(400));
    }

    #[test]
    fn malformed_and_oversized_requests_get_distinct_statuses() {
        assert_eq!(sent("\r\n"), Err(400));
        assert_eq!(sent("\u{16}\u{3}\u{1}"), Err(400), "a TLS handshake, which has no newline");
        assert_eq!(sent("POST / HTTP/1.1\r\nContent-Length: 70000\r\n\r\n"), Err(413));
        assert_eq!(sent("POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n"), Err(400));
        assert_eq!(sent(&format!("GET / HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(20_000))), Err(431));
    }
}
