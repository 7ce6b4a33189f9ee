//! The console's HTTP server. It serves static files, sends live updates as server-sent events and, if changes are
//! allowed, handles requests to change the swarm.
//!
//! Every path starts with a secret key, so other websites and other users can't reach the console.

use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use serde_json::{Value, json};

use super::changes::{self, Change, Inapplicable};
use super::hub::Hub;
use super::logs::Lines;
use crate::connections::Connections;
use crate::docker::{ApiError, Docker, query};
use crate::fetch::{self, ClientRequest};
use crate::http;
use crate::server::{self, Request};

/// The maximum number of concurrent connections.
const MAX_CLIENTS: usize = 64;
/// The interval between keepalive messages. A closed browser page is only detected when a write fails, so this interval
/// also limits how long the detection takes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The timeout for requests to the engine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of past log lines to show.
const TAIL: &str = "200";

const FILES: [(&str, &str, &str); 7] = [
    ("", "text/html", include_str!("page/index.html")),
    ("console.css", "text/css", include_str!("page/console.css")),
    ("console.js", "text/javascript", include_str!("page/console.js")),
    ("views.js", "text/javascript", include_str!("page/views.js")),
    ("changes.js", "text/javascript", include_str!("page/changes.js")),
    ("keep.js", "text/javascript", include_str!("page/keep.js")),
    ("elements.js", "text/javascript", crate::ELEMENTS),
];

/// The state shared by all request handlers.
pub struct AppState {
    pub hub: Hub,
    /// The access key, which is the first segment of every path.
    pub key: String,
    /// Whether services and nodes may be changed.
    pub changes: bool,
    /// Whether a request's `Host` header must name loopback. The port can be any, because it may be forwarded.
    pub local: bool,
}

impl AppState {
    /// Returns the part of `path` after the access key, or `None` if the key or the host is wrong.
    fn authorize<'p>(&self, host: &str, path: &'p str) -> Option<&'p str> {
        // Check the `Host` header to prevent DNS rebinding.
        let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
        if self.local && !["localhost", "127.0.0.1", "[::1]"].contains(&name) {
            return None;
        }
        path.strip_prefix('/')?.strip_prefix(self.key.as_str())
    }
}

/// Serves requests forever.
pub fn serve(state: &AppState, listener: &TcpListener) {
    let connections = Connections::new(MAX_CLIENTS, 1 << 20);
    // Ignore I/O errors, because they mean that the client has disconnected.
    connections.serve(listener, server::too_many, |stream| drop(answer(state, stream)));
}

/// Security headers for every response. They forbid caching, framing and loading resources from other origins.
const HEADERS: &str = "Cache-Control: no-store\r\nReferrer-Policy: no-referrer\r\nX-Content-Type-Options: nosniff\r\n\
    Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n";

fn respond(stream: &TcpStream, status: u16, kind: &str, body: &str) -> io::Result<()> {
    server::respond_with(stream, status, kind, HEADERS, body)
}

fn answer(state: &AppState, stream: &TcpStream) -> io::Result<()> {
    let request = match server::read(stream)? {
        Ok(request) => request,
        Err(status) => return respond(stream, status, "text/plain", "invalid request\n"),
    };

    let host = request.head.header("host").unwrap_or_default();
    let Some(path) = state.authorize(host, request.head.path()) else {
        let advice = "Not found. Check that you copied the whole URL, including the key.\n";
        return respond(stream, 404, "text/plain", advice);
    };

    match (request.head.method.as_str(), path) {
        ("GET", "") => {
            let headers = format!("{HEADERS}Location: /{}/\r\n", state.key);
            server::respond_with(stream, 308, "text/plain", &headers, "")
        }
        ("GET", "/live") => live(&state.hub, stream),
        ("GET", "/logs") => logs(&state.hub, &request, stream),
        ("POST", "/do") => {
            let (status, body) = match change(state, &request, host) {
                Ok(answer) => (200, json!({ "warnings": answer["Warnings"] })),
                Err(error) => (error.status(), json!({ "trouble": error.to_string() })),
            };
            respond(stream, status, "application/json", &body.to_string())
        }
        ("GET", path) => match FILES.iter().find(|(name, ..)| path.strip_prefix('/') == Some(name)) {
            Some((_, kind, text)) => respond(stream, 200, kind, text),
            None => respond(stream, 404, "text/plain", "The console has no such page.\n"),
        },
        _ => respond(stream, 405, "text/plain", "Method not allowed. This URL supports only GET.\n"),
    }
}

/// Starts an event stream, which lasts until the browser disconnects.
fn begin(mut stream: &TcpStream) -> io::Result<()> {
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n";
    stream.write_all(format!("{head}{HEADERS}\r\n").as_bytes())
}

fn send_event(mut stream: &TcpStream, what: Option<&Value>) -> io::Result<()> {
    // A newline would end the event early, but compact JSON contains no newlines.
    let text = what.map_or_else(|| ":\n\n".to_owned(), |what| format!("data: {what}\n\n"));
    stream.write_all(text.as_bytes())
}

fn live(hub: &Hub, stream: &TcpStream) -> io::Result<()> {
    begin(stream)?;
    let mut page = hub.page();
    loop {
        send_event(stream, page.next(KEEPALIVE_INTERVAL).as_ref())?;
    }
}

/// Streams the logs of a service or task to the browser.
fn logs(hub: &Hub, request: &Request, stream: &TcpStream) -> io::Result<()> {
    let wanted =
        form_urlencoded::parse(request.head.query().as_bytes()).find(|(name, _)| name == "service" || name == "task");
    let Some((kind, id)) = wanted else {
        return respond(stream, 400, "text/plain", "the URL must include ?service=ID or ?task=ID\n");
    };

    let options =
        [("stdout", "1"), ("stderr", "1"), ("timestamps", "1"), ("details", "1"), ("follow", "1"), ("tail", TAIL)];
    let target = format!("/{kind}s/{}/logs{}", changes::id(&id), query(&options));
    let engine = hub.engine();
    let client_request = ClientRequest { method: "GET", target: &target, headers: &[], body: b"" };

    begin(stream)?;
    match fetch::open(engine.server(), client_request, TIMEOUT) {
        Ok(reply) if reply.code == 200 => relay_logs(reply, stream),
        Ok(reply) => send_end(stream, &format!("the engine returned status {}", reply.code)),
        Err(error) => send_end(stream, &error.to_string()),
    }
}

/// Relays log lines until the engine or the browser disconnects.
fn relay_logs(reply: fetch::Reply, stream: &TcpStream) -> io::Result<()> {
    // Disable the timeout, because there may be no log output for days.
    reply.reader.get_ref().limit(None)?;
    let disconnect_engine = reply.reader.get_ref().end()?;

    // The channel is bounded, so a slow browser applies backpressure to the engine instead of filling this process's
    // memory.
    let (sender, receiver) = mpsc::sync_channel(100);
    let reading = std::thread::Builder::new().stack_size(1 << 20).spawn(move || read_lines(reply, &sender))?;
    let sent = send_lines(&receiver, stream);

    // The reading thread may be blocked on the channel or on the engine.
    drop(receiver);
    disconnect_engine();
    let _ = reading.join();
    sent
}

fn read_lines(mut reply: fetch::Reply, sender: &SyncSender<Value>) {
    let mut lines = Lines::default();
    let _ = http::copy(&mut reply.reader, reply.body, |bytes| {
        let mut disconnected = false;
        lines.take(bytes, |line| disconnected |= sender.send(line).is_err())?;
        if disconnected { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
    });
}

fn send_lines(lines: &Receiver<Value>, stream: &TcpStream) -> io::Result<()> {
    loop {
        match lines.recv_timeout(KEEPALIVE_INTERVAL) {
            Ok(line) => send_event(stream, Some(&line))?,
            Err(RecvTimeoutError::Timeout) => send_event(stream, None)?,
            Err(RecvTimeoutError::Disconnected) => return send_end(stream, "end of logs"),
        }
    }
}

fn send_end(stream: &TcpStream, reason: &str) -> io::Result<()> {
    send_event(stream, Some(&json!({ "end": reason })))
}

/// Adds to `image` the digest that its tag currently points to, if the registry provides a digest. The `docker service`
/// commands do the same, so that all nodes run the same image.
fn pin(engine: &Docker, image: &mut String) {
    let name = image.trim().to_owned();
    let known = |c: char| c.is_ascii_alphanumeric() || "._-/:".contains(c);
    if name.is_empty() || !name.chars().all(known) {
        // If the image reference is invalid or already has a digest, pass it to the managers unchanged.
        return;
    }
    let found = engine.get(&format!("/distribution/{name}/json"), TIMEOUT).unwrap_or_default();
    if let Some(digest) = found.pointer("/Descriptor/digest").and_then(Value::as_str) {
        let tag = if name.rsplit('/').next().is_some_and(|last| last.contains(':')) { "" } else { ":latest" };
        *image = format!("{name}{tag}@{digest}");
    }
}

/// The reason a change request failed.
#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error("cross-origin requests are not allowed to make changes")]
    CrossOrigin,
    #[error("this console is read-only; start it with --allow-changes to make changes")]
    ReadOnly,
    #[error("invalid change request: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error(transparent)]
    Inapplicable(#[from] Inapplicable),
    #[error(transparent)]
    Engine(#[from] ApiError),
}

impl ChangeError {
    fn status(&self) -> u16 {
        match self {
            Self::Malformed(_) | Self::Inapplicable(_) => 400,
            Self::CrossOrigin | Self::ReadOnly => 403,
            Self::Engine(_) => 502,
        }
    }
}

/// Applies a change request, and returns the engine's response.
fn change(state: &AppState, request: &Request, host: &str) -> Result<Value, ChangeError> {
    let origin = request.head.header("origin").and_then(|origin| origin.split_once("://"));
    let same_origin = origin.is_some_and(|(_scheme, origin_host)| origin_host == host);
    if !same_origin {
        return Err(ChangeError::CrossOrigin);
    }
    if !state.changes {
        return Err(ChangeError::ReadOnly);
    }

    let mut change: Change = serde_json::from_slice(&request.body)?;
    let engine = state.hub.engine();
    if let Some(image) = change.image() {
        pin(&engine, image);
    }

    // An update sends the whole spec, so it starts from the object's current state.
    let current = match change.reads() {
        Some(target) => engine.get(&target, TIMEOUT)?,
        None => Value::Null,
    };
    let api_request = change.request(&current)?;

    let done = engine.change(api_request.method, &api_request.target, &[], &api_request.body, TIMEOUT);
    state.hub.refresh();
    Ok(done?)
}
