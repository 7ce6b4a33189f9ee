//! The teacher's side: one port for students, who come by TLS with the class's secret, and for the teacher's page, which is known
//! by a key in its address. On the teacher's own machine the page needs no TLS, and so no browser warns of its certificate.
//!
//! Anybody in the network can connect, so connections, requests and times are bounded. Whoever opens as many connections as
//! there may be makes others wait, at most for [`LIFE`]; students' machines try again by themselves.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use classroom::room::code::{Code, digits};
use classroom::room::message::Word;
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

use lab_learner::session::student::now;
use lab_runner::listener;

/// Connections at the same time: a class that checks at the same moment, and a few pages.
const CONNECTIONS: usize = 400;
/// How long a client may take to begin: to say a first byte, to shake hands, to send a request's head.
const GREETING: Duration = Duration::from_secs(5);
/// How long a connection may last.
const LIFE: Duration = Duration::from_secs(15);
/// The first byte of TLS: a handshake record.
const HANDSHAKE: u8 = 22;

/// An open class, as connections see it.
pub struct Class {
    room: Mutex<Room>,
    secret: [u8; 32],
    /// The key of the teacher's page.
    key: String,
    /// What students type.
    join: String,
}

type Answer = Response<Full<Bytes>>;

impl Class {
    /// A class with this code; `key` opens its page, which shows `join`.
    pub fn new(room: Room, code: Code, key: String, join: String) -> Self {
        let secret = Sha256::digest(digits(u128::from(code.secret), 8)).into();
        Self { room: Mutex::new(room), secret, key, join }
    }

    /// The room. Nothing that holds it waits for anything.
    pub fn room(&self) -> MutexGuard<'_, Room> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the request shows the secret. Digests are compared: how long that takes tells nothing of the secret.
    fn is_student(&self, request: &Request<Incoming>) -> bool {
        let shown = request.headers().get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        shown.is_some_and(|shown| <[u8; 32]>::from(Sha256::digest(shown)) == self.secret)
    }
}

/// Answers whoever connects, for ever.
pub async fn serve(listener: TcpListener, tls: TlsAcceptor, class: Arc<Class>) {
    let one = |stream, from| {
        let (tls, class) = (tls.clone(), class.clone());
        // whoever hangs up or is too slow is told nothing, and nobody else is concerned
        async move { drop(timeout(LIFE, connection(stream, from, tls, class)).await) }
    };
    listener::connections(listener, CONNECTIONS, one).await;
}

async fn connection(mut stream: TcpStream, from: SocketAddr, tls: TlsAcceptor, class: Arc<Class>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut first = [0];
    timeout(GREETING, stream.peek(&mut first)).await??;
    if first == [HANDSHAKE] {
        let stream = timeout(GREETING, tls.accept(stream)).await??;
        return talk(stream, class, true).await;
    }
    if from.ip().to_canonical().is_loopback() {
        return talk(stream, class, false).await;
    }
    let words = "From another machine this page needs https:// in front.\n";
    let head = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length:";
    stream.write_all(format!("{head} {}\r\n\r\n{words}", words.len()).as_bytes()).await
}

async fn talk(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    class: Arc<Class>,
    sealed: bool,
) -> io::Result<()> {
    let service = hyper::service::service_fn(move |request| {
        let class = class.clone();
        async move { Ok::<_, std::convert::Infallible>(answer(&class, request, sealed).await) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    // one request each: nobody holds a connection between two of them
    http.timer(TokioTimer::new()).header_read_timeout(GREETING).max_buf_size(16 << 10).keep_alive(false);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}

async fn answer(class: &Class, request: Request<Incoming>, sealed: bool) -> Answer {
    let path = request.uri().path().to_owned();
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let mut answer = match parts.as_slice() {
        ["class" | "student"] if sealed => student(class, request).await,
        [key, rest @ ..] if *key == class.key => teacher(class, &request, rest),
        _ => text(StatusCode::NOT_FOUND, "Nothing is here. Look whether you have all of the address.\n"),
    };
    let headers = answer.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    answer
}

/// What students' machines ask.
async fn student(class: &Class, request: Request<Incoming>) -> Answer {
    if !class.is_student(&request) {
        return text(
            StatusCode::FORBIDDEN,
            "the end of the code is not that of this class; look whether you typed it right",
        );
    }
    if request.method() == Method::GET {
        return json(&class.room().welcome());
    }
    let Ok(Ok(body)) = timeout(GREETING, Limited::new(request.into_body(), limits::MESSAGE).collect()).await else {
        return text(StatusCode::PAYLOAD_TOO_LARGE, "that is too much, or came too slowly");
    };
    match serde_json::from_slice::<Word>(&body.to_bytes()) {
        Ok(word) => match class.room().hear(&word, now()) {
            Ok(reply) => json(&reply),
            Err(why) => text(StatusCode::CONFLICT, &why),
        },
        Err(_) => {
            text(StatusCode::BAD_REQUEST, "this is nothing that this swarmlab knows; both sides need the same one")
        }
    }
}

/// The page, and what it asks. Only whoever knows its key comes here.
fn teacher(class: &Class, request: &Request<Incoming>, path: &[&str]) -> Answer {
    let mut room = class.room();
    room.look(now());
    match (request.method(), path) {
        (&Method::GET, []) => {
            // the page asks for what stands beside it
            let mut answer = text(StatusCode::PERMANENT_REDIRECT, "");
            if let Ok(page) = HeaderValue::from_str(&format!("/{}/", class.key)) {
                answer.headers_mut().insert(LOCATION, page);
            }
            answer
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
        _ => text(StatusCode::NOT_FOUND, "Nothing is here.\n"),
    }
}

fn json(value: &impl serde::Serialize) -> Answer {
    match serde_json::to_string(value) {
        Ok(body) => reply(StatusCode::OK, "application/json", body),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

fn text(status: StatusCode, words: &str) -> Answer {
    reply(status, "text/plain; charset=utf-8", words.to_owned())
}

fn reply(status: StatusCode, kind: &'static str, body: String) -> Answer {
    let mut answer = Response::new(Full::new(Bytes::from(body)));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}
