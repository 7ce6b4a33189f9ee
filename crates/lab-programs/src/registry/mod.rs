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
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use disk::Store;
use response::{Code, Response};
use routes::{Failed, Payload};
use settings::Settings;
use uploads::Uploads;
use users::Users;

use crate::http::host_and_port;
use crate::server::{self, Connections, Head};

/// The maximum number of concurrent connections. Each engine pulls three layers at a time and pushes five.
const MAX_CLIENTS: usize = 256;
/// The interval between purges of abandoned uploads.
const PURGE_INTERVAL: Duration = Duration::from_secs(24 * 3600);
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

pub(crate) fn main(args: Vec<String>) -> ExitCode {
    match begin(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("registry: {why}");
            ExitCode::FAILURE
        }
    }
}

fn begin(args: &[String]) -> Result<(), String> {
    if let Some(arg) = args.first() {
        return Err(format!(
            "unknown argument {arg:?}; configure the registry with environment variables such as REGISTRY_HTTP_ADDR=:5000"
        ));
    }
    let settings = Settings::read(std::env::vars())?;
    for name in &settings.ignored {
        eprintln!("registry: {name} is not supported and will be ignored");
    }
    let failed = |what: String| move |error: io::Error| format!("{what}: {error}");
    let users = match settings.users {
        Some((realm, path)) => {
            let reading = failed(format!("failed to read the htpasswd file {}", path.display()));
            Some(Users::new(realm, path).map_err(reading)?)
        }
        None => None,
    };
    let tls = settings.tls.map(|(certificate, key)| tls_config(&certificate, &key)).transpose()?;
    let store = Store::open(&settings.folder)
        .map_err(failed(format!("failed to open the storage directory {}", settings.folder.display())))?;
    // It is safe to exit at any time, because uploads can be resumed after a restart.
    server::exit_on_stop_signal(|_| 0)?;
    let listener = listen(&settings.address).map_err(failed(format!("failed to listen on {}", settings.address)))?;
    println!("registry listening on {}, images in {}", settings.address, settings.folder.display());
    let registry = Arc::new(Registry { store, uploads: Uploads::default(), users, deletes: settings.deletes });
    let cleaned = registry.clone();
    std::thread::spawn(move || {
        loop {
            Uploads::clean(&cleaned.store);
            std::thread::sleep(PURGE_INTERVAL);
        }
    });
    serve(&registry, &listener, tls);
    Ok(())
}

fn tls_config(certificate: &Path, key: &Path) -> Result<Arc<ServerConfig>, String> {
    let load_failed = |path: &Path, why: String| format!("failed to load {}: {why}", path.display());
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain: Vec<CertificateDer<'_>> = chain.map_err(|error| load_failed(certificate, error.to_string()))?;
    let secret = PrivateKeyDer::from_pem_file(key).map_err(|error| load_failed(key, error.to_string()))?;
    let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let config = config.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
    let config = config.with_no_client_auth().with_single_cert(chain, secret);
    config.map(Arc::new).map_err(|error| load_failed(certificate, error.to_string()))
}

fn listen(address: &str) -> io::Result<TcpListener> {
    let (host, port) = host_and_port(address);
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "expected HOST:PORT or :PORT");
    let port = port.and_then(|port| port.parse().ok()).ok_or_else(invalid)?;
    match host.trim_matches(['[', ']']) {
        "" => server::listen(port),
        host => TcpListener::bind((host, port)),
    }
}

/// Serves requests forever.
fn serve(registry: &Arc<Registry>, listener: &TcpListener, tls: Option<Arc<ServerConfig>>) {
    let connections = Connections::new(MAX_CLIENTS, 1 << 20);
    let registry = registry.clone();
    // Ignore I/O errors, because they affect only this client's connection.
    connections.serve(listener, server::too_many, move |stream| drop(connection(&registry, stream, tls.clone())));
}

fn connection(registry: &Registry, stream: &TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<()> {
    server::set_timeouts(stream)?;
    let consumed = match tls {
        Some(config) => {
            let session = ServerConnection::new(config).map_err(io::Error::other)?;
            let mut secured = StreamOwned::new(session, stream.try_clone()?);
            let consumed = exchange(registry, &mut secured, stream)?;
            secured.conn.send_close_notify();
            secured.flush()?;
            consumed
        }
        None => exchange(registry, &mut stream.try_clone()?, stream)?,
    };
    if !consumed {
        // Read and discard the rest of the request before closing. If the connection closed while the client was still
        // sending, the client could lose the response.
        stream.shutdown(Shutdown::Write)?;
        let (end, mut stream) = (Instant::now() + DRAIN_TIMEOUT, stream.take(MAX_DRAIN_BYTES));
        let mut piece = vec![0; 16 << 10];
        while Instant::now() < end && stream.read(&mut piece)? > 0 {}
    }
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
    let stream = std::cell::RefCell::new(stream);
    let mut reader = BufReader::with_capacity(64 << 10, SharedStream(&stream));
    let head = match server::read_head(&mut reader)? {
        Ok(head) => head,
        Err(status) => {
            Response::new(status).write(*stream.borrow_mut(), false)?;
            return Ok(false);
        }
    };
    let admitted = registry.users.as_ref().map_or(Ok(true), |users| users.admits(head.header("authorization")));
    let payload = Payload::new(&head, &mut reader);
    let (response, consumed) = match (admitted, payload) {
        (Ok(true), Some(mut payload)) => {
            if head.header("expect").is_some_and(|what| what.eq_ignore_ascii_case("100-continue")) {
                stream.borrow_mut().write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            }
            let response = routes::handle(registry, &head, &mut payload).unwrap_or_else(|failed| match failed {
                Failed::Client(response) => *response,
                Failed::Internal(error) => internal_error(&head, &error),
            });
            (response, payload.consumed)
        }
        (Ok(false), payload) => {
            let realm = registry.users.as_ref().map_or("", |users| &users.realm);
            let response = Code::Unauthorized.about(json!(null));
            (
                response.with("WWW-Authenticate", format!("Basic realm=\"{realm}\"")),
                payload.is_some_and(|body| body.consumed),
            )
        }
        (Err(error), _) => (internal_error(&head, &error), false),
        (_, None) => (Response::new(400), false),
    };
    println!("{}", line(peer, &head, response.status));
    response.write(*stream.borrow_mut(), head.method == "HEAD")?;
    Ok(consumed)
}

/// Logs an internal error and returns a generic response that hides the details from the client.
fn internal_error(head: &Head, error: &io::Error) -> Response {
    eprintln!("registry: {} {}: {error}", head.method.escape_debug(), head.path().escape_debug());
    Code::Unknown.about(json!(null))
}

fn line(peer: &TcpStream, head: &Head, status: u16) -> String {
    let peer = peer.peer_addr().map(|address| address.ip().to_canonical().to_string()).unwrap_or_default();
    format!("{peer} {} {} {status}", head.method.escape_debug(), head.target.escape_debug())
}
