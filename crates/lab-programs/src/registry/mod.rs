//! A small image registry. It works with Docker's clients and engines, and uses the same storage layout and environment
//! variables as Docker's registry.
//!
//! Not supported: signatures, referrers, storage backends other than the filesystem, mirroring and garbage collection.
//! Deleted content is no longer served, but stays on disk unless you run the garbage collector of Docker's registry on
//! the same volume.

mod disk;
mod manifest;
mod names;
mod response;
mod routes;
mod settings;
#[cfg(test)]
mod tests;
mod uploads;
pub(crate) mod users;

use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use disk::Store;
use response::{Code, Response};
use routes::{Failed, Payload};
use settings::{Settings, SettingsError};
use uploads::Uploads;
use users::Users;

use crate::connections::Connections;
use crate::http::host_and_port;
use crate::server::{self, Head, SignalError};

/// The maximum number of concurrent connections. Each engine pulls three layers at a time and pushes five.
const MAX_CLIENTS: usize = 256;
/// The interval between purges of abandoned uploads.
const PURGE_INTERVAL: Duration = Duration::from_hours(24);
/// Limits on draining a rejected request: how long to keep reading, and how many bytes to read. A client may miss the
/// error response unless the server first reads and discards the rest of the request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DRAIN_BYTES: u64 = 64 << 20;

/// The registry's shared state.
struct Registry {
    store: Store,
    uploads: Uploads,
    users: Option<Users>,
    deletes: bool,
}

/// The reason the registry can't start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(
        "unknown argument {0:?}; configure the registry with environment variables such as REGISTRY_HTTP_ADDR=:5000"
    )]
    UnknownArgument(String),
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error("failed to read the htpasswd file {}: {source}", .path.display())]
    Users { path: PathBuf, source: io::Error },
    #[error("failed to load {}: {source}", .path.display())]
    Pem { path: PathBuf, source: pem::Error },
    #[error("failed to load {}: {source}", .path.display())]
    Certificate { path: PathBuf, source: rustls::Error },
    #[error(transparent)]
    Tls(rustls::Error),
    #[error("failed to open the storage directory {}: {source}", .path.display())]
    Storage { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Signals(#[from] SignalError),
    #[error("failed to listen on {address}: {source}")]
    Listen { address: String, source: io::Error },
}

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    crate::exit_code("registry", begin(&args))
}

fn begin(args: &[String]) -> Result<(), StartError> {
    if let Some(arg) = args.first() {
        return Err(StartError::UnknownArgument(arg.clone()));
    }
    let settings = Settings::read(std::env::vars())?;
    for name in &settings.ignored {
        eprintln!("registry: {name} is not supported and will be ignored");
    }

    let users = match settings.users {
        Some((realm, path)) => {
            Some(Users::new(realm, path.clone()).map_err(|source| StartError::Users { path, source })?)
        }
        None => None,
    };
    let tls = settings.tls.map(|(certificate, key)| tls_config(&certificate, &key)).transpose()?;
    let store = Store::open(&settings.folder)
        .map_err(|source| StartError::Storage { path: settings.folder.clone(), source })?;

    // It is safe to exit at any time, because uploads can be resumed after a restart.
    server::exit_on_stop_signal(|_| 0)?;
    let listener =
        listen(&settings.address).map_err(|source| StartError::Listen { address: settings.address.clone(), source })?;
    println!("registry listening on {}, images in {}", settings.address, settings.folder.display());

    let registry = Arc::new(Registry { store, uploads: Uploads::default(), users, deletes: settings.deletes });
    let cleaned = registry.clone();
    std::thread::spawn(move || purge_uploads_forever(&cleaned.store));
    serve(&registry, &listener, tls);
    Ok(())
}

fn purge_uploads_forever(store: &Store) {
    loop {
        Uploads::clean(store);
        std::thread::sleep(PURGE_INTERVAL);
    }
}

fn tls_config(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, StartError> {
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain: Vec<CertificateDer<'_>> =
        chain.map_err(|source| StartError::Pem { path: certificate.into(), source })?;
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|source| StartError::Pem { path: key.into(), source })?;

    let config = ServerConfig::builder_with_provider(tls_provider::provider().into());
    let config = config.with_safe_default_protocol_versions().map_err(StartError::Tls)?;
    let config = config.with_no_client_auth().with_single_cert(chain, secret);
    config.map(Arc::new).map_err(|source| StartError::Certificate { path: certificate.into(), source })
}

fn listen(address: &str) -> io::Result<TcpListener> {
    let (host, port) = host_and_port(address);
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "expected HOST:PORT or :PORT");
    let port = port.and_then(|port| port.parse().ok()).ok_or_else(invalid)?;
    match host.trim_matches(['[', ']']) {
        "" => server::listen(port).map_err(|error| error.source),
        host => TcpListener::bind((host, port)),
    }
}

/// Serves requests forever.
fn serve(registry: &Registry, listener: &TcpListener, tls: Option<Arc<ServerConfig>>) {
    let connections = Connections::new(MAX_CLIENTS, 1 << 20);
    // Ignore I/O errors, because they affect only this client's connection.
    connections.serve(listener, server::too_many, move |stream| drop(connection(registry, stream, tls.clone())));
}

fn connection(registry: &Registry, stream: &TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
    server::set_timeouts(stream)?;
    let read_whole_body = match tls {
        Some(config) => {
            let session = ServerConnection::new(config).map_err(io::Error::other)?;
            let mut secured = StreamOwned::new(session, stream.try_clone()?);
            let read_whole_body = exchange(registry, &mut secured, stream)?;
            secured.conn.send_close_notify();
            secured.flush()?;
            read_whole_body
        }
        None => exchange(registry, &mut stream.try_clone()?, stream)?,
    };

    if !read_whole_body {
        drain_request(stream)?;
    }
    Ok(())
}

/// Reads and discards the rest of a request. If the connection closed while the client was still sending, the client
/// could lose the response.
fn drain_request(stream: &TcpStream) -> io::Result<()> {
    stream.shutdown(Shutdown::Write)?;
    let end = Instant::now() + DRAIN_TIMEOUT;
    let mut stream = stream.take(MAX_DRAIN_BYTES);
    let mut piece = vec![0; 16 << 10];
    while Instant::now() < end && stream.read(&mut piece)? > 0 {}
    Ok(())
}

/// Shares a connection between a buffered reader and direct writes.
struct SharedStream<'a, S>(&'a std::cell::RefCell<&'a mut S>);

impl<S: Read> Read for SharedStream<'_, S> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.borrow_mut().read(bytes)
    }
}

/// Handles one request. Returns whether its body was read completely.
fn exchange(registry: &Registry, stream: &mut (impl Read + Write), peer: &TcpStream) -> io::Result<bool> {
    // The stream is shared, because `100 Continue` is written while the reader still needs it for the body.
    let stream = std::cell::RefCell::new(stream);
    let mut reader = BufReader::with_capacity(64 << 10, SharedStream(&stream));
    let head = match server::read_head(&mut reader)? {
        Ok(head) => head,
        Err(status) => {
            let head_only = false;
            Response::new(status).write(*stream.borrow_mut(), head_only)?;
            return Ok(false);
        }
    };

    // The payload is `None` if the headers that give its length are invalid.
    let mut payload = Payload::new(&head, &mut reader);
    let authorized = registry.admits(&head);
    let response = match (&authorized, &mut payload) {
        (Err(error), _) => internal_error(&head, error),
        (Ok(false), _) => registry.challenge(),
        (Ok(true), None) => Response::new(400),
        (Ok(true), Some(payload)) => {
            if head.header("expect").is_some_and(|what| what.eq_ignore_ascii_case("100-continue")) {
                stream.borrow_mut().write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            }
            route(registry, &head, payload)
        }
    };

    println!("{}", access_log_line(peer, &head, response.status));
    response.write(*stream.borrow_mut(), head.method == "HEAD")?;
    Ok(authorized.is_ok() && payload.is_some_and(|payload| payload.consumed))
}

/// Handles an authorized request, and turns any failure into a response.
fn route(registry: &Registry, head: &Head, payload: &mut Payload<'_>) -> Response {
    match routes::handle(registry, head, payload) {
        Ok(response) => response,
        Err(Failed::Client(response)) => *response,
        Err(Failed::Internal(error)) => internal_error(head, &error),
    }
}

impl Registry {
    /// Returns whether a request has valid credentials or needs none.
    fn admits(&self, head: &Head) -> io::Result<bool> {
        match &self.users {
            Some(users) => users.admits(head.header("authorization")),
            None => Ok(true),
        }
    }

    /// Returns the response that asks a client for credentials.
    fn challenge(&self) -> Response {
        let realm = self.users.as_ref().map_or("", |users| &users.realm);
        Code::Unauthorized.about(json!(null)).with("WWW-Authenticate", format!("Basic realm=\"{realm}\""))
    }
}

/// Logs an internal error and returns a generic response that hides the details from the client.
fn internal_error(head: &Head, error: &io::Error) -> Response {
    eprintln!("registry: {} {}: {error}", head.method.escape_debug(), head.path().escape_debug());
    Code::Unknown.about(json!(null))
}

fn access_log_line(peer: &TcpStream, head: &Head, status: u16) -> String {
    let peer = peer.peer_addr().map(|address| address.ip().to_canonical().to_string()).unwrap_or_default();
    format!("{peer} {} {} {status}", head.method.escape_debug(), head.target.escape_debug())
}
