//! A minimal HTTP/1.1 client with one request per connection. Unlike the `curl` applet, it prints nothing.

use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use crate::deadline::Deadline;
use crate::http::{self, BodyError, Url};
use crate::resolve::Resolver;

/// The maximum size of a response body, in bytes.
const MAX_BODY: usize = 32 << 20;

/// The server to send a request to.
#[derive(Clone, Copy)]
pub(crate) enum Server<'a> {
    /// `host` or `host:port`. The default port is 80.
    Host(&'a str),
    /// A Unix socket.
    Socket(&'a Path),
    /// A function that opens the connection.
    Through(&'a (dyn Fn() -> io::Result<UnixStream> + Send + Sync)),
}

/// An HTTP request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientRequest<'a> {
    pub method: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// Extra header lines.
    pub headers: &'a [String],
    pub body: &'a [u8],
}

/// A connection to a server.
pub(crate) trait Stream: Read + Write + Send {
    /// Sets the timeout for each read and write.
    fn limit(&self, piece: Option<Duration>) -> io::Result<()>;

    /// Returns a function that shuts the connection down from any thread.
    fn end(&self) -> io::Result<Box<dyn FnOnce() + Send>>;
}

macro_rules! stream {
    ($socket:ty) => {
        impl Stream for $socket {
            fn limit(&self, piece: Option<Duration>) -> io::Result<()> {
                self.set_read_timeout(piece)?;
                self.set_write_timeout(piece)
            }

            fn end(&self) -> io::Result<Box<dyn FnOnce() + Send>> {
                let clone = self.try_clone()?;
                Ok(Box::new(move || drop(clone.shutdown(Shutdown::Both))))
            }
        }
    };
}

stream!(TcpStream);
stream!(UnixStream);

/// A response whose body has not been read yet.
pub(crate) struct Reply {
    pub code: u16,
    pub body: http::Body,
    pub reader: BufReader<Box<dyn Stream>>,
}

/// Sends a GET request and returns the status and body. The whole response must arrive within `limit`.
pub(crate) fn get(server: Server<'_>, target: &str, limit: Duration) -> io::Result<(u16, Vec<u8>)> {
    send(server, ClientRequest { method: "GET", target, headers: &[], body: b"" }, limit)
}

/// Sends a request and returns the status and body. The whole response must arrive within `limit`.
pub(crate) fn send(
    server: Server<'_>,
    client_request: ClientRequest<'_>,
    limit: Duration,
) -> io::Result<(u16, Vec<u8>)> {
    let end = Deadline::after(Some(limit));
    // A socket reports a timeout as `WouldBlock`.
    let late = |error| if end.has_passed() { io::ErrorKind::TimedOut.into() } else { error };
    open(server, client_request, limit).and_then(|reply| read_body(reply, end)).map_err(late)
}

/// Sends a request and leaves the response body for the caller to read. `limit` applies to connecting and to each read
/// and write.
pub(crate) fn open(server: Server<'_>, client_request: ClientRequest<'_>, limit: Duration) -> io::Result<Reply> {
    let end = Deadline::after(Some(limit));
    let (mut stream, host, port) = connect(server, end)?;
    stream.limit(end.left())?;

    let mut headers = vec!["User-Agent: swarmlab".to_owned()];
    headers.extend_from_slice(client_request.headers);
    if client_request.method != "GET" {
        headers.push(format!("Content-Length: {}", client_request.body.len()));
    }
    let url = Url { host, port, target: client_request.target.to_owned() };
    stream.write_all(http::request(client_request.method, &url, &headers).as_bytes())?;
    stream.write_all(client_request.body)?;

    let mut reader = BufReader::new(stream);
    let head = http::read_head(&mut reader, client_request.method)?;
    Ok(Reply { code: head.code, body: head.body, reader })
}

/// Connects to a server. Also returns the host and port that the request should name.
fn connect(server: Server<'_>, end: Deadline) -> io::Result<(Box<dyn Stream>, String, u16)> {
    match server {
        Server::Socket(path) => Ok((Box::new(end.connect_unix(path)?), "docker".to_owned(), 80)),
        Server::Through(open_stream) => Ok((Box::new(open_stream()?), "docker".to_owned(), 80)),
        Server::Host(authority) => {
            let (host, port) = address(authority)?;
            let found = Resolver::new().addresses(&host, None);
            let ip = found.first().ok_or_else(|| io::Error::other(format!("could not resolve host {host}")))?;
            let stream = TcpStream::connect_timeout(&SocketAddr::new(*ip, port), end.cap(Duration::MAX))?;
            Ok((Box::new(stream), host, port))
        }
    }
}

/// Parses `host`, `host:port` or `[::1]:port`.
fn address(server: &str) -> io::Result<(String, u16)> {
    let (host, port) = http::host_and_port(server);
    let port = port.map_or(Ok(80), str::parse);
    let port =
        port.map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("invalid port number in {server}")))?;
    Ok((host.to_owned(), port))
}

fn read_body(mut reply: Reply, end: Deadline) -> io::Result<(u16, Vec<u8>)> {
    let mut body = Vec::new();
    let copied = http::copy(&mut reply.reader, reply.body, |bytes| {
        // Check the overall deadline, or a server that trickles bytes would block us forever.
        if end.has_passed() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if body.len() + bytes.len() > MAX_BODY {
            return Err(io::Error::other("the response is too large"));
        }
        body.extend_from_slice(bytes);
        Ok(())
    });

    match copied {
        Ok(()) => Ok((reply.code, body)),
        Err(BodyError::Read(error) | BodyError::Write(error)) => Err(error),
        Err(BodyError::Short(_) | BodyError::Damaged) => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_what_follows_the_last_colon_outside_brackets() {
        let read = |text| address(text).unwrap();
        assert_eq!(read("stock"), ("stock".to_owned(), 80));
        assert_eq!(read("10.0.1.3:8080"), ("10.0.1.3".to_owned(), 8080));
        assert_eq!(read("[fd00::1]:81"), ("[fd00::1]".to_owned(), 81));
        assert_eq!(read("[fd00::1]"), ("[fd00::1]".to_owned(), 80));
        assert!(address("stock:high").is_err());
    }

    #[test]
    fn a_unix_socket_with_a_full_backlog_times_out() {
        use nix::sys::socket::{Backlog, listen};

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("full.sock");
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        listen(&listener, Backlog::new(0).unwrap()).unwrap();
        let _queued = UnixStream::connect(&path).unwrap();

        let error = get(Server::Socket(&path), "/", Duration::from_millis(50)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[test]
    fn an_endless_response_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut client, _) = listener.accept().unwrap();
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            while client.write_all(b"x").is_ok() {
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let limit = Duration::from_millis(200);
        assert_eq!(get(Server::Host(&server), "/", limit).unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
