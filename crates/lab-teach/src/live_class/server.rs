//! The server of a live class.
//!
//! Students and the teacher share one port. Students connect over TLS and present the class's secret. The teacher's
//! page is protected by a key in its URL, and is also served without TLS on loopback to avoid a certificate warning.
//!
//! Anyone on the network can connect, so connections, request sizes and durations are limited. A client that uses up
//! all connections delays others for at most `MAX_CONNECTION_AGE`, and students' machines retry automatically.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use classroom::room::code::{Code, digits};
use classroom::room::message::ClientMessage;
use classroom::room::{Room, limits};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue, LOCATION, REFERRER_POLICY, X_FRAME_OPTIONS,
};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use lab_learner::progress_file::student::now;
use lab_runner::listener;

/// The maximum number of concurrent connections: enough for all students at once, plus a few browsers that show the
/// teacher's page.
const MAX_CONNECTIONS: usize = 400;
/// The timeout for each stage of a request: the first byte, the TLS handshake, the headers and the body.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum lifetime of a connection.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(15);
/// The first byte of a TLS connection, which is the type of a handshake record.
const TLS_HANDSHAKE: u8 = 22;

/// The state of an open class, shared by all connections.
pub struct Class {
    room: Mutex<Room>,
    secret: [u8; 32],
    /// The secret key in the URL of the teacher's page.
    key: String,
    /// The command that students run to join.
    join: String,
}

type HttpResponse = Response<Full<Bytes>>;

impl Class {
    /// Creates a class that students join with `code`. `key` protects the teacher's web page, and `join` is the join
    /// command that the page displays.
    pub fn new(room: Room, code: Code, key: String, join: String) -> Self {
        let secret = Sha256::digest(digits(u128::from(code.secret), 8)).into();
        Self { room: Mutex::new(room), secret, key, join }
    }

    /// Locks the state of the students and their progress. Don't hold the guard across an `await` or a blocking call.
    pub fn room(&self) -> MutexGuard<'_, Room> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the request contains the secret part of the class code. It compares hashes instead of the
    /// secrets themselves, to prevent timing attacks.
    fn is_student(&self, request: &Request<Incoming>) -> bool {
        let token = request.headers().get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        token.is_some_and(|token| <[u8; 32]>::from(Sha256::digest(token)) == self.secret)
    }
}

/// Serves connections forever.
pub async fn serve(listener: TcpListener, tls: TlsAcceptor, class: Arc<Class>) {
    let on_connection = |stream, from| {
        let tls = tls.clone();
        let class = class.clone();
        // A client that disconnects or times out affects nobody else, so ignore the error.
        async move { drop(timeout(MAX_CONNECTION_AGE, connection(stream, from, tls, class)).await) }
    };
    listener::connections(listener, MAX_CONNECTIONS, on_connection).await;
}

async fn connection(mut stream: TcpStream, from: SocketAddr, tls: TlsAcceptor, class: Arc<Class>) -> io::Result<()> {
    let mut first = [0];
    timeout(READ_TIMEOUT, stream.peek(&mut first)).await??;

    if first == [TLS_HANDSHAKE] {
        let stream = timeout(READ_TIMEOUT, tls.accept(stream)).await??;
        return serve_http(stream, class, true).await;
    }
    if from.ip().to_canonical().is_loopback() {
        return serve_http(stream, class, false).await;
    }

    let message = "Use https:// to open this page from another machine.\n";
    let head = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length:";
    stream.write_all(format!("{head} {}\r\n\r\n{message}", message.len()).as_bytes()).await
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    class: Arc<Class>,
    is_tls: bool,
) -> io::Result<()> {
    let service = hyper::service::service_fn(move |request| {
        let class = class.clone();
        async move { Ok::<_, std::convert::Infallible>(answer(&class, request, is_tls).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    // Disable keep-alive, so that idle clients don't hold connections.
    http.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).max_buf_size(16 << 10).keep_alive(false);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}

async fn answer(class: &Class, request: Request<Incoming>, is_tls: bool) -> HttpResponse {
    let path = request.uri().path().to_owned();
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let mut answer = match parts.as_slice() {
        ["class" | "student"] if is_tls => student(class, request).await,
        ["projector"] => text(StatusCode::NOT_FOUND, "Open the address that `swarmlab class open` printed.\n"),
        [key, rest @ ..] if *key == class.key => teacher(class, &request, rest),
        _ => text(StatusCode::NOT_FOUND, "Page not found. Check that the address is complete.\n"),
    };

    let headers = answer.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    answer
}

/// Handles a request from a student's machine.
async fn student(class: &Class, request: Request<Incoming>) -> HttpResponse {
    if !class.is_student(&request) {
        return text(StatusCode::FORBIDDEN, "the last part of the class code is wrong; check it for typos");
    }
    if request.method() == Method::GET {
        return json(&class.room().welcome());
    }

    let Ok(Ok(body)) = timeout(READ_TIMEOUT, Limited::new(request.into_body(), limits::MESSAGE).collect()).await else {
        return text(StatusCode::PAYLOAD_TOO_LARGE, "the request is too large or timed out");
    };
    match serde_json::from_slice::<ClientMessage>(&body.to_bytes()) {
        Ok(message) => match class.room().receive(&message, now()) {
            Ok(reply) => json(&reply),
            Err(why) => text(StatusCode::CONFLICT, &why.to_string()),
        },
        Err(_) => text(
            StatusCode::BAD_REQUEST,
            "unrecognized message; the student and the teacher need the same version of swarmlab",
        ),
    }
}

/// Handles a request for the teacher's page. The caller has already checked the key.
fn teacher(class: &Class, request: &Request<Incoming>, path: &[&str]) -> HttpResponse {
    let mut room = class.room();
    room.mark_silent(now());

    match (request.method(), path) {
        (&Method::GET, []) => {
            // Redirect to add a trailing slash, because the page uses relative URLs.
            let mut response = text(StatusCode::PERMANENT_REDIRECT, "");
            if let Ok(page) = HeaderValue::from_str(&format!("/{}/", class.key)) {
                response.headers_mut().insert(LOCATION, page);
            }
            response
        }
        (&Method::GET, [""]) => reply(StatusCode::OK, "text/html; charset=utf-8", room.page(&class.join, now())),
        (&Method::GET, ["changes"]) => {
            let since = request.uri().query().and_then(|query| query.strip_prefix("since=")?.parse().ok());
            json(&room.changes(since.unwrap_or(0), now()))
        }
        (&Method::GET, ["class.json"]) => json(&room.document(now())),
        (&Method::POST, ["helped", number]) if number.parse().is_ok_and(|number| room.helped(number)) => {
            text(StatusCode::OK, "")
        }
        _ => text(StatusCode::NOT_FOUND, "Page not found.\n"),
    }
}

fn json(value: &impl serde::Serialize) -> HttpResponse {
    match serde_json::to_string(value) {
        Ok(body) => reply(StatusCode::OK, "application/json", body),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

fn text(status: StatusCode, message: &str) -> HttpResponse {
    reply(status, "text/plain; charset=utf-8", message.to_owned())
}

fn reply(status: StatusCode, kind: &'static str, body: String) -> HttpResponse {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
