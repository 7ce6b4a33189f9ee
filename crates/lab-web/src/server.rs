//! Serves the book over HTTP, with one WebSocket per page. Requests for a lab's published ports
//! have a secret of their own, and go to [`Ports`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::HOST;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use crate::files::Files;
use crate::hosts::AllowedHosts;
use crate::message::{self, ClientMessage, Envelope};
use crate::picture::PictureThread;
use crate::ports::{self, Ports};
use crate::requests;
use crate::site::{self, MAX_CONNECTIONS, Site, text};
use crate::state::AppState;
use crate::terminals::Sent;
use lab_learner::hosted::Visitor;
use lab_runner::listener;

/// The maximum size of a message from the browser, in bytes. It is large enough for a work file as a JSON string.
const MAX_MESSAGE_BYTES: usize = 2 * lab_learner::work::MAX_JSON_BYTES;
/// The same in a seat, where the largest is a file from the editor.
const MAX_HOSTED_MESSAGE_BYTES: usize = 2 << 20;
/// The interval within which updates are batched.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The interval between pings. Proxies close a connection that stays idle, often after a minute.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// The state shared by all connections.
pub struct Served {
    site: Site,
    app: Arc<AppState>,
    picture: PictureThread,
    ports: Ports,
}

impl Served {
    /// Starts the picture's thread and the proxy for published ports.
    pub fn new(files: Files, app: Arc<AppState>, key: String, hosts: AllowedHosts) -> Self {
        Self {
            picture: PictureThread::spawn(&app),
            ports: Ports::new(&app, &key),
            app,
            site: Site { files: files.into(), key, hosts },
        }
    }

    /// Like [`new`](Self::new), for a seat. Its host serves the files, and has checked each request's host name.
    pub fn behind_host(app: Arc<AppState>) -> Self {
        // No path starts with this key, so only the ports answer.
        Self::new(Files::default(), app, "/".to_owned(), AllowedHosts { is_public: false, names: Vec::new() })
    }

    /// Serves a page whose WebSocket handshake is done.
    pub async fn serve_page(&self, connection: impl Connection, visitor: Visitor) {
        serve_page(connection, &self.app, &self.picture, Some(PING_INTERVAL), visitor).await;
    }
}

/// Accepts and serves connections forever.
pub async fn serve(listener: TcpListener, served: Arc<Served>) {
    listener::connections(listener, MAX_CONNECTIONS, |stream, _| connection(served.clone(), stream)).await;
}

/// Serves the HTTP requests of one connection.
pub async fn connection(served: Arc<Served>, stream: impl Connection + Send + 'static) {
    let respond = move |request| {
        let served = served.clone();
        async move { Ok(dispatch(&served, request).await) }
    };
    site::connection(stream, respond).await;
}

async fn serve_socket(served: Arc<Served>, upgrade: OnUpgrade) {
    let Ok(upgraded) = upgrade.await else { return };
    served.serve_page(TokioIo::new(upgraded), Visitor::Student).await;
}

/// Passes a request to a published port or to the book.
async fn dispatch(served: &Arc<Served>, request: Request<Incoming>) -> Response<Either<Full<Bytes>, ports::Body>> {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let is_book_host = served.site.hosts.has_host(host) || (served.app.seat.is_some() && !ports::is_own_origin(host));
    let Some(target) = served.ports.target(host, is_book_host, request.uri()) else {
        let on_socket = |upgrade| drop(tokio::spawn(serve_socket(served.clone(), upgrade)));
        return site::answer(&served.site, request, on_socket).map(Either::Left);
    };

    match served.ports.forward(target, request).await {
        Ok(response) => response.map(Either::Right),
        Err(error) => text(error.status(), &format!("{error}\n")).map(Either::Left),
    }
}

/// Serves a browser page over a WebSocket connection until the page disconnects. With `ping_after`, it sends a
/// ping whenever there has been no update for that long.
pub async fn serve_page(
    connection: impl Connection,
    app: &Arc<AppState>,
    picture: &PictureThread,
    ping_after: Option<Duration>,
    visitor: Visitor,
) {
    let limit = Some(if app.seat.is_some() { MAX_HOSTED_MESSAGE_BYTES } else { MAX_MESSAGE_BYTES });
    let config = WebSocketConfig::default().max_message_size(limit).max_frame_size(limit);
    let socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await;
    app.set_page_connected(true);
    picture.wake();
    // Ignore the error, because browsers often disconnect without a WebSocket close frame. Requests that the page has
    // already sent still run to completion.
    let _ = message_loop(Page { socket, app, picture, visitor, session: Session::new(app) }, ping_after).await;
    app.set_page_connected(false);
}

/// A byte stream to and from a browser page.
pub trait Connection: AsyncRead + AsyncWrite + Unpin {}
impl<C: AsyncRead + AsyncWrite + Unpin> Connection for C {}

type SocketError = tokio_tungstenite::tungstenite::Error;

/// Sends updates to a browser page and handles its requests until it disconnects.
async fn message_loop(mut page: Page<'_, impl Connection>, ping_after: Option<Duration>) -> Result<(), SocketError> {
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
    visitor: Visitor,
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

        // A watcher's page would resize the student's terminals. Only its clicks get an explanation.
        if self.visitor == Visitor::Watcher && !matches!(request.message, ClientMessage::Seen { .. }) {
            if request.id.is_some() && !matches!(request.message, ClientMessage::SyncNotes { .. }) {
                requests::reply(&self.session.reply_to, request.id, Err(requests::error::RequestError::OnlyWatching));
            }
            return Ok(());
        }
        if let Some(Err(refusal)) = self.app.seat.as_ref().map(|seat| seat.permit(&request.message)) {
            requests::reply(&self.session.reply_to, request.id, Err(refusal));
            return Ok(());
        }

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
        if let Some((terminal, keys)) = message::typed(frame).filter(|_| self.visitor != Visitor::Watcher) {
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
