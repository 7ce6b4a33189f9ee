//! Serves the book over HTTP, with one WebSocket per page. The server responds only under
//! a secret path prefix, which keeps out other websites and other local users. Requests for a lab's published ports
//! have a secret of their own, and go to [`Ports`].

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, LOCATION, ORIGIN,
    REFERRER_POLICY, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use crate::files::Files;
use crate::hosts::AllowedHosts;
use crate::message::{self, ClientMessage, Envelope};
use crate::picture::PictureThread;
use crate::ports::{self, Ports};
use crate::requests;
use crate::state::AppState;
use crate::terminals::Sent;
use lab_runner::listener;

/// The maximum number of concurrent connections. A browser opens six to load a page, and keeps one open for the lab's
/// WebSocket.
const MAX_CONNECTIONS: usize = 100;
/// The timeout for reading a request's headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a message from the browser, in bytes. It is large enough for a work file as a JSON string.
const MAX_MESSAGE_BYTES: usize = 2 * lab_learner::work::MAX_JSON_BYTES;
/// The interval within which updates are batched.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The interval between pings. Proxies close a connection that stays idle, often after a minute.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// The state shared by all connections.
pub struct Served {
    /// The book.
    pub files: Files,
    /// The lab.
    pub app: Arc<AppState>,
    /// The secret first segment of every path.
    pub key: String,
    /// The names under which browsers may reach the server.
    pub hosts: AllowedHosts,
    picture: PictureThread,
    ports: Ports,
}

impl Served {
    /// Starts the picture's thread and the proxy for published ports.
    pub fn new(files: Files, app: Arc<AppState>, key: String, hosts: AllowedHosts) -> Self {
        Self { picture: PictureThread::spawn(&app), ports: Ports::new(&app, &key), files, app, key, hosts }
    }
}

type Answer = Response<Full<Bytes>>;

/// Accepts and serves connections forever.
pub async fn serve(listener: TcpListener, served: Arc<Served>) {
    let on_connection = |stream, _| {
        let served = served.clone();
        // A connection error affects only that client, so it is ignored.
        async move { drop(connection(stream, served).await) }
    };
    listener::connections(listener, MAX_CONNECTIONS, on_connection).await;
}

async fn connection(stream: TcpStream, served: Arc<Served>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let service = hyper::service::service_fn(move |request| {
        let served = served.clone();
        async move { Ok::<_, std::convert::Infallible>(dispatch(&served, request).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    http.serve_connection(TokioIo::new(stream), service).with_upgrades().await.map_err(io::Error::other)
}

/// Passes a request to a published port or to the book.
async fn dispatch(served: &Arc<Served>, request: Request<Incoming>) -> Response<Either<Full<Bytes>, ports::Body>> {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let Some(target) = served.ports.target(host, served.hosts.has_host(host), request.uri()) else {
        return answer(served, request).map(Either::Left);
    };

    match served.ports.forward(target, request).await {
        Ok(response) => response.map(Either::Right),
        Err(error) => text(error.status(), &format!("{error}\n")).map(Either::Left),
    }
}

fn answer(served: &Arc<Served>, request: Request<Incoming>) -> Answer {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let has_key = request.uri().path().split('/').nth(1) == Some(&served.key);
    let mut answer = match (has_key, served.hosts.has_host(host)) {
        (true, true) => route(served, request),
        (true, false) => {
            text(StatusCode::NOT_FOUND, "To use this host name, pass it to `swarmlab serve --allow-host`.\n")
        }
        (false, _) => text(StatusCode::NOT_FOUND, "Not found. Check that you copied the whole URL.\n"),
    };
    let headers = answer.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("frame-ancestors 'none'"));
    answer
}

fn route(served: &Arc<Served>, request: Request<Incoming>) -> Answer {
    let path = request.uri().path().get(served.key.len() + 1..).unwrap_or_default();
    match (request.method(), path) {
        (&Method::GET, "") => {
            // Pages use relative URLs, which need the trailing slash.
            let mut response = text(StatusCode::PERMANENT_REDIRECT, "");
            if let Ok(book) = HeaderValue::from_str(&format!("/{}/", served.key)) {
                response.headers_mut().insert(LOCATION, book);
            }
            response
        }
        (&Method::GET, "/live/socket") => socket(served, request),
        (&Method::GET | &Method::HEAD, path) => match served.files.get(path.trim_start_matches('/')) {
            Some((kind, bytes)) => {
                let mut response = Response::new(Full::new(bytes));
                response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
                response
            }
            None => text(StatusCode::NOT_FOUND, "The book has no such page.\n"),
        },
        _ => text(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed. The book is read-only.\n"),
    }
}

fn text(status: StatusCode, message: &str) -> Answer {
    let mut response = Response::new(Full::new(Bytes::from(message.to_owned())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Upgrades the connection to a WebSocket (RFC 6455, section 4.2.2). Only same-origin pages are accepted.
fn socket(served: &Arc<Served>, mut request: Request<Incoming>) -> Answer {
    let headers = request.headers();
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok()).unwrap_or_default();
    if !served.hosts.has_origin(origin, host) {
        return text(StatusCode::FORBIDDEN, "Only pages from this server can connect to the labs.\n");
    }
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY).cloned() else {
        return text(StatusCode::BAD_REQUEST, "This endpoint accepts only WebSocket connections.\n");
    };

    let upgrade = hyper::upgrade::on(&mut request);
    let served = Arc::clone(served);
    tokio::spawn(async move {
        let Ok(upgraded) = upgrade.await else { return };
        serve_page(TokioIo::new(upgraded), &served.app, &served.picture, Some(PING_INTERVAL)).await;
    });

    let mut response = text(StatusCode::SWITCHING_PROTOCOLS, "");
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(accept) = HeaderValue::from_str(&derive_accept_key(key.as_bytes())) {
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    }
    response
}

/// Serves a browser page over a WebSocket connection until the page disconnects. With `ping_after`, it sends a
/// ping whenever there has been no update for that long.
pub async fn serve_page(
    connection: impl Connection,
    app: &Arc<AppState>,
    picture: &PictureThread,
    ping_after: Option<Duration>,
) {
    let config =
        WebSocketConfig::default().max_message_size(Some(MAX_MESSAGE_BYTES)).max_frame_size(Some(MAX_MESSAGE_BYTES));
    let socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await;
    app.set_page_connected(true);
    picture.wake();
    // Ignore the error, because browsers often disconnect without a WebSocket close frame. Requests that the page has
    // already sent still run to completion.
    let _ = message_loop(socket, app, picture, ping_after).await;
    app.set_page_connected(false);
}

/// A byte stream to and from a browser page.
pub trait Connection: AsyncRead + AsyncWrite + Unpin {}
impl<C: AsyncRead + AsyncWrite + Unpin> Connection for C {}

type SocketError = tokio_tungstenite::tungstenite::Error;

/// Sends updates to a browser page and handles its requests until it disconnects.
async fn message_loop(
    socket: WebSocketStream<impl Connection>,
    app: &Arc<AppState>,
    picture: &PictureThread,
    ping_after: Option<Duration>,
) -> Result<(), SocketError> {
    let mut page = Page { socket, app, picture, session: Session::new(app) };
    let mut next_batch = Instant::now();

    loop {
        tokio::select! {
            biased;
            received = page.socket.next() => match received.transpose()? {
                Some(Message::Text(text)) => page.handle_text(&text).await?,
                Some(Message::Binary(frame)) => page.handle_keys(&frame),
                Some(Message::Close(_)) | None => return Ok(()),
                Some(_) => {}
            },
            Some(reply) = page.session.replies.recv() => {
                // The page sees a request's effects before its reply.
                page.send_updates().await?;
                page.send(&reply).await?;
            }
            () = change(&mut page.session.changes, next_batch) => {
                page.session.changes.mark_unchanged();
                page.send_updates().await?;
                next_batch = Instant::now() + BATCH_INTERVAL;
            }
            () = tokio::time::sleep_until(next_batch + ping_after.unwrap_or_default()), if ping_after.is_some() => {
                page.socket.send(Message::Ping(Bytes::new())).await?;
                next_batch = Instant::now();
            }
        }
    }
}

/// Waits until there is a change to send and the time `not_before` has passed. This is cancel safe: if the future is
/// dropped, the next call still sees the change.
async fn change(changes: &mut watch::Receiver<()>, not_before: Instant) {
    // This can't fail, because the sender outlives all connections.
    let _ = changes.changed().await;
    changes.mark_changed();
    tokio::time::sleep_until(not_before).await;
}

/// What a page has received since it was loaded, and what is waiting for it.
struct Session {
    revision: u64,
    sent: Sent,
    changes: watch::Receiver<()>,
    reply_to: mpsc::UnboundedSender<Value>,
    replies: mpsc::UnboundedReceiver<Value>,
}

impl Session {
    /// Creates a session in which the whole state is still to be sent.
    fn new(app: &AppState) -> Self {
        let mut changes = app.changes();
        changes.mark_changed();

        let (reply_to, replies) = mpsc::unbounded_channel();
        Self { revision: 0, sent: Sent::new(), changes, reply_to, replies }
    }
}

/// The connection to a browser page.
struct Page<'a, C> {
    socket: WebSocketStream<C>,
    app: &'a Arc<AppState>,
    picture: &'a PictureThread,
    session: Session,
}

impl<C: Connection> Page<'_, C> {
    async fn handle_text(&mut self, text: &str) -> Result<(), SocketError> {
        let request: Envelope = match serde_json::from_str(text) {
            Ok(request) => request,
            // The page was loaded from an older version of swarmlab.
            Err(error) => {
                let trouble = format!("the server didn't understand this page's request ({error}); reload the page");
                return self.send(&json!({ "trouble": trouble })).await;
            }
        };

        match request.message {
            ClientMessage::Seen { terminal, at } => {
                self.app.terminals.acknowledge(&mut self.session.sent, terminal, at);
                self.send_updates().await?;
            }
            ClientMessage::Attach { nonce } => {
                // Replies to the previous page would be mistaken for replies to this one.
                self.session = Session::new(self.app);
                self.send(&json!({ "attached": nonce })).await?;
            }
            ClientMessage::Picture(request) => self.picture.handle(request),
            _ => requests::handle(self.app, request, &self.session.reply_to),
        }
        Ok(())
    }

    fn handle_keys(&self, frame: &[u8]) {
        if let Some((terminal, keys)) = message::typed(frame) {
            self.app.send_input(terminal, keys);
        }
    }

    async fn send(&mut self, message: &Value) -> Result<(), SocketError> {
        self.socket.send(Message::text(message.to_string())).await
    }

    /// Sends the state changes and terminal output that the page hasn't received yet.
    async fn send_updates(&mut self) -> Result<(), SocketError> {
        let (revision, parts) = self.app.board().since(self.session.revision);
        self.session.revision = revision;
        if !parts.is_empty() {
            self.socket.feed(Message::text(Value::from(parts).to_string())).await?;
        }

        while let Some(frame) = self.app.terminals.next(&mut self.session.sent) {
            self.socket.feed(Message::binary(frame)).await?;
        }
        self.socket.flush().await
    }
}
