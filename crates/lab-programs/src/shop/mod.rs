//! The tea shop: a storefront, an order service, and customers who remember what was confirmed.
//!
//! ```text
//! customers --POST /checkout--> storefront --POST /orders--> orders --> the order book, sealed with a key
//! ```
//!
//! Each part fails as a real one would. A storefront is healthy even if it can't reach the order service, and an order service
//! without its volume starts with an empty book. Only the customers notice. `book/src/shop.md` lists the settings and the routes.

pub(crate) mod customers;
mod ledger;
mod order;
mod order_book;
pub(crate) mod orders;
mod pages;
mod release;
pub(crate) mod storefront;
#[cfg(test)]
mod tests;
mod visits;

use std::io;
use std::net::TcpStream;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::connections::Connections;
use crate::fetch::{self, ClientRequest, Server};
use crate::server::{self, ListenError, Request, Response, SignalError};

const PORT: u16 = 80;
const MAX_CONNECTIONS: usize = 64;
const THREAD_STACK_BYTES: usize = 256 << 10;
/// How much of another server's error message is passed on, in characters.
const MAX_REASON: usize = 200;

/// Why one of the shop's programs can't start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("{0}")]
    Setting(String),
    #[error(transparent)]
    Ledger(#[from] ledger::LedgerError),
    #[error(transparent)]
    Book(#[from] order_book::BookError),
    #[error("with the key in {origin}: {source}")]
    Opening { origin: String, source: order_book::BookError },
    #[error(transparent)]
    Signals(#[from] SignalError),
    #[error(transparent)]
    Listen(#[from] ListenError),
}

/// The form in which a client wants its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Html,
    Json,
    Text,
}

impl Format {
    fn of(request: &Request) -> Self {
        if request.wants_json() || parameter(request.head.query().as_bytes(), "format").as_deref() == Some("json") {
            Self::Json
        } else if request.head.header("accept").is_some_and(|kinds| kinds.contains("text/html")) {
            Self::Html
        } else {
            Self::Text
        }
    }
}

/// The JSON body of every error.
#[derive(Serialize, Deserialize)]
struct Refusal {
    error: String,
}

impl Response {
    fn line(status: u16, text: impl std::fmt::Display) -> Self {
        Self::text(status, format!("{text}\n"))
    }

    fn json(status: u16, value: &impl Serialize) -> Self {
        Self { kind: "application/json", ..Self::line(status, serde_json::to_string(value).unwrap_or_default()) }
    }

    fn html(status: u16, page: maud::Html) -> Self {
        Self { status, kind: "text/html", body: page.into_string() }
    }

    fn refusal(status: u16, error: impl ToString) -> Self {
        Self::json(status, &Refusal { error: error.to_string() })
    }
}

/// Returns a field of a query or a form.
fn parameter(encoded: &[u8], name: &str) -> Option<String> {
    form_urlencoded::parse(encoded).find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// Answers requests until a stop signal arrives and the open connections have finished. The caller must have called
/// [`server::stop_gracefully`].
fn serve(name: &str, route: impl Fn(&Request) -> Response + Sync) -> Result<(), ListenError> {
    let listener = server::listen_until_stopped(PORT)?;
    println!("{name} listening on port {PORT}");

    let connections = Connections::new(MAX_CONNECTIONS, THREAD_STACK_BYTES);
    connections.serve(listener, server::too_many, |stream| drop(answer(stream, &route)));
    Ok(())
}

fn answer(stream: &TcpStream, route: impl Fn(&Request) -> Response) -> io::Result<()> {
    let peer = stream.peer_addr()?.ip().to_canonical();
    let mut request = match server::read(stream)? {
        Ok(request) => request,
        Err(status) => return server::respond(stream, status, "text/plain", "invalid request\n"),
    };

    let method = request.head.method.clone();
    if method == "HEAD" {
        request.head.method = "GET".into();
    }
    let Response { status, kind, body } = route(&request);

    // Health checks would bury the orders in the log.
    if request.head.path() != "/health" || status != 200 {
        println!("{peer} {method} {} {status}", request.head.target);
    }
    server::respond(stream, status, kind, if method == "HEAD" { "" } else { &body })
}

/// Why a request to another part of the shop had no result.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{0}")]
    NoAnswer(#[from] io::Error),
    #[error("status {status}: {reason}")]
    Refused { status: u16, reason: String },
    #[error("the answer isn't from a tea shop")]
    Foreign,
}

/// Sends a request to `host`, and parses its JSON answer. The request is a POST if it has a body.
fn call<T: DeserializeOwned>(host: &str, target: &str, body: &[u8], limit: Duration) -> Result<T, CallError> {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let request = ClientRequest { method, target, headers: &["Accept: application/json".to_owned()], body };
    let (status, answer) = fetch::send(Server::Host(host), request, limit)?;
    if (200..300).contains(&status) {
        return serde_json::from_slice(&answer).map_err(|_| CallError::Foreign);
    }

    let refusal = serde_json::from_slice::<Refusal>(&answer);
    let reason = refusal.map_or_else(|_| server::reason(status).to_owned(), |refusal| refusal.error);
    Err(CallError::Refused { status, reason: reason.chars().filter(|c| !c.is_control()).take(MAX_REASON).collect() })
}

/// Returns the seconds since the Unix epoch.
fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// Returns the `HOST[:PORT]` in the value of a setting, which may also be written as a URL.
fn address(setting: &str, value: &str) -> Result<String, StartError> {
    let authority = value.trim().trim_start_matches("http://").trim_end_matches('/');
    let (host, port) = crate::http::host_and_port(authority);
    let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-[]:".contains(c));
    if !is_host || authority.len() > 260 || port.is_some_and(|port| port.parse::<u16>().is_err()) {
        return Err(StartError::Setting(format!("{setting} has {value:?}, but needs HOST or HOST:PORT")));
    }
    Ok(authority.to_owned())
}
