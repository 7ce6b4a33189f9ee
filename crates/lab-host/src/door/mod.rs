//! The one port at which students and the teacher reach a hosted class. Anyone on the network can connect, so everything has a limit.

mod joining;
mod teacher;
mod workbench;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http_body_util::{Either, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, LOCATION};
use hyper::{Request, Response, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::host::Host;
use crate::links::Link;
use lab_web::site::{self, Answer, text};
use lab_web::{AllowedHosts, Files};

/// The most connections, apart from WebSockets, which each link has a limit for.
const MAX_CONNECTIONS: usize = 2000;
/// The most of them from one address. A whole class may share one, and a browser opens six.
const MAX_PER_ADDRESS: usize = 400;
/// The timeout for the first byte, and for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 22;
const UNKNOWN_LINK: &str =
    "This link doesn't work. Check that you have all of it, or ask your teacher for a new one.\n";

/// What all connections share.
pub struct Door {
    host: Arc<Host>,
    files: Arc<Files>,
    hosts: AllowedHosts,
    /// `None` behind a proxy, which has done the encryption.
    tls: Option<TlsAcceptor>,
    connections: Mutex<BTreeMap<IpAddr, usize>>,
    guesses: Mutex<joining::Attempts>,
}

type Reply = Response<Either<Full<Bytes>, Incoming>>;

impl Door {
    pub fn new(host: Arc<Host>, files: Files, hosts: AllowedHosts, tls: Option<TlsAcceptor>) -> Arc<Self> {
        Arc::new(Self {
            host,
            files: files.into(),
            hosts,
            tls,
            connections: Mutex::default(),
            guesses: Mutex::default(),
        })
    }

    /// Serves connections forever.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let on_connection = |stream, from: SocketAddr| Arc::clone(&self).counted(stream, from.ip().to_canonical());
        lab_runner::listener::connections(listener, MAX_CONNECTIONS, on_connection).await;
    }

    async fn counted(self: Arc<Self>, stream: TcpStream, from: IpAddr) {
        // A proxy has all students' connections, and limits its own clients.
        if self.count(from, 1) <= MAX_PER_ADDRESS || self.tls.is_none() {
            // An error affects only this client.
            let _ = self.connection(stream, from).await;
        }
        self.count(from, -1);
    }

    fn count(&self, from: IpAddr, change: isize) -> usize {
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        let count = connections.remove(&from).unwrap_or(0).saturating_add_signed(change);
        connections.extend((count > 0).then_some((from, count)));
        count
    }

    async fn connection(self: &Arc<Self>, mut stream: TcpStream, from: IpAddr) -> io::Result<()> {
        let mut first = [0];
        timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await??;
        match &self.tls {
            Some(tls) if first == [TLS_HANDSHAKE] => {
                self.serve_http(timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await??, from).await;
            }
            Some(_) if !from.is_loopback() => {
                let message = "Put https:// in front of this address.\n";
                let head =
                    "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length:";
                stream.write_all(format!("{head} {}\r\n\r\n{message}", message.len()).as_bytes()).await?;
            }
            _ => self.serve_http(stream, from).await,
        }
        Ok(())
    }

    async fn serve_http(self: &Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, from: IpAddr) {
        let respond = |request| {
            let door = Arc::clone(self);
            async move { Ok(door.answer(request, from).await) }
        };
        site::connection(stream, respond).await;
    }

    async fn answer(self: Arc<Self>, request: Request<Incoming>, from: IpAddr) -> Reply {
        let name = request.headers().get(HOST).and_then(|name| name.to_str().ok()).unwrap_or_default();
        let path = request.uri().path().to_owned();
        let parts = Vec::from_iter(path.split('/').skip(1));
        let find = |secret: &str| self.host.lock().links.find(secret);

        // What a lab serves never gets further than this, so it can't pass for a page of ours.
        let label = match parts[..] {
            _ if lab_web::is_own_origin(name) => name.split('.').next(),
            ["port", label, _, ..] => Some(label),
            _ => None,
        };
        let mut answer = match (label.map(|label| find(label.rsplit('-').next().unwrap_or_default())), &parts[..]) {
            (Some(Some(Link::Ports(seat))), _) => return self.forward_to_port(seat, request).await,
            (Some(_), _) => text(StatusCode::NOT_FOUND, UNKNOWN_LINK),
            (None, [""]) => self.joining(request, from).await,
            (None, [key, rest @ ..]) => match find(key) {
                Some(Link::Teacher) => self.teacher(&request, rest).await,
                Some(Link::Workbench(seat, visitor)) => self.workbench(request, key, rest, seat, visitor),
                None if matches!(find(&normalized(key)), Some(Link::Workbench(..))) => {
                    redirect(&format!("/{}", normalized(key)))
                }
                Some(Link::Ports(_)) | None => text(StatusCode::NOT_FOUND, UNKNOWN_LINK),
            },
            (None, []) => text(StatusCode::NOT_FOUND, UNKNOWN_LINK),
        };
        site::protect(&mut answer);
        answer.map(Either::Left)
    }

    /// Writes the store before a change is confirmed.
    async fn saved(&self, answer: Answer) -> Answer {
        let host = Arc::clone(&self.host);
        match tokio::task::spawn_blocking(move || host.save()).await {
            Ok(Ok(())) => answer,
            _ => text(StatusCode::INTERNAL_SERVER_ERROR, "The class can't be saved. Its disk may be full.\n"),
        }
    }
}

/// Undoes the usual slips in copying a code or a key, which has no `I`, `L` or `O`.
fn normalized(code: &str) -> String {
    code.to_uppercase().replace(['-', ' '], "").replace(['I', 'L'], "1").replace('O', "0")
}

fn typed(kind: &'static str, body: String) -> Answer {
    let mut answer = Response::new(Full::new(Bytes::from(body)));
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

fn page(html: String) -> Answer {
    typed("text/html; charset=utf-8", html)
}

fn json(value: &serde_json::Value) -> Answer {
    typed("application/json", value.to_string())
}

fn redirect(path: &str) -> Answer {
    let mut answer = text(StatusCode::SEE_OTHER, "");
    answer.headers_mut().extend(HeaderValue::from_str(path).ok().map(|path| (LOCATION, path)));
    answer
}

fn cookie<'r>(request: &'r Request<Incoming>, name: &str) -> Option<&'r str> {
    let all = request.headers().get(hyper::header::COOKIE)?.to_str().ok()?;
    let value = all.split("; ").find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    (value.len() <= 32 && value.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(value)
}

/// Sets a cookie that no script can read. Published ports get none, because their headers are filtered.
fn set_cookie(answer: &mut Answer, name: &str, value: &str, path: &str) {
    let cookie = format!("{name}={value}; Path={path}; Max-Age=31536000; HttpOnly; SameSite=Lax");
    answer.headers_mut().extend(HeaderValue::from_str(&cookie).ok().map(|cookie| (hyper::header::SET_COOKIE, cookie)));
}
