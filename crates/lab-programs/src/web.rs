//! The lab web server, which reports which swarm task served a request. It uses plain threads and `std::net` to stay
//! small and start quickly.
//!
//! - `/` returns the version, hostname, task slot, node and addresses, as JSON if `Accept` or `?format=json` asks for
//!   it. A UDP datagram to the same port gets the same text.
//! - `/health` returns 200 or 503.
//! - `/env` lists the environment.
//! - `/metrics` returns request metrics for Prometheus.
//! - Other paths are served from `/srv/www`.
//!
//! The header `X-Version` repeats the version. Each request is logged to stdout. Options, or the variables `SWARMLAB_WEB_DELAY`, `SWARMLAB_WEB_CRASH_AFTER` and
//! `SWARMLAB_WEB_EXIT_CODE`, make the server start late or crash. With `SWARMLAB_WEB_ASKS=host`, each request for `/`
//! first queries that upstream server, as a shop queries its inventory, and reports the latency.
//!
//! The server shuts down gracefully: it stops accepting connections and exits once the open ones are served.

use std::io::{self, Read};
use std::net::{IpAddr, TcpStream, UdpSocket};
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use prometheus::{Histogram, HistogramOpts, IntCounterVec, Opts, Registry, TextEncoder};
use serde_json::json;

use crate::addresses::Addresses;
use crate::connections::Connections;
use crate::fetch::{self, Server as Upstream};
use crate::server::{self, ListenError, Request, Response, SignalError};
use crate::{lock, variable};

/// The maximum number of connections. It is enough for a lab's load test. Each connection has its own thread, so
/// without a limit, clients could exhaust the memory.
const MAX_CONNECTIONS: usize = 64;
const THREAD_STACK_BYTES: usize = 128 << 10;
/// The timeout for requests to the upstream server.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// The directory for static files. Images that use the web server's image as their base can add files there.
const PAGES: &str = "/srv/www";
/// The maximum size of a static file, in bytes.
const MAX_PAGE_SIZE: u64 = 1 << 20;

struct Server {
    version: String,
    unhealthy: bool,
    started: Instant,
    addresses: Mutex<Addresses>,
    served: AtomicUsize,
    /// The upstream server that is queried for each request to `/`.
    upstream: Option<String>,
    metrics: Metrics,
}

/// The metrics served at `/metrics`. Health checks and scrapes are not counted.
struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    seconds: Histogram,
}

impl Metrics {
    fn new() -> prometheus::Result<Self> {
        let registry = Registry::new();
        let requests = Opts::new("http_requests_total", "How many requests were answered, by status code.");
        let requests = IntCounterVec::new(requests, &["code"])?;
        let seconds = HistogramOpts::new("http_request_duration_seconds", "How long the answers took.");
        let seconds = Histogram::with_opts(seconds)?;
        registry.register(Box::new(requests.clone()))?;
        registry.register(Box::new(seconds.clone()))?;
        Ok(Self { registry, requests, seconds })
    }
}

#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("{0} needs a number")]
    NotANumber(String),
    #[error("--version needs a value")]
    MissingVersion,
    #[error("unknown option {0}")]
    UnknownOption(String),
}

#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(transparent)]
    Metrics(#[from] prometheus::Error),
    #[error(transparent)]
    Signals(#[from] SignalError),
    #[error(transparent)]
    Listen(#[from] ListenError),
}

#[derive(Debug, thiserror::Error)]
enum UpstreamError {
    #[error("{host} returned status {code}")]
    Status { host: String, code: u16 },
    #[error("request to {host} failed: {source}")]
    Request { host: String, source: io::Error },
}

struct Options {
    version: String,
    port: u16,
    unhealthy: bool,
    /// The seconds to wait before listening.
    delay: f64,
    /// The seconds after which to exit with `exit_code`.
    crash_after: Option<f64>,
    exit_code: u8,
}

impl Options {
    fn read(args: Vec<String>) -> Result<Self, UsageError> {
        let mut options =
            Self { version: "1.0".to_owned(), port: 80, unhealthy: false, delay: 0.0, crash_after: None, exit_code: 1 };

        let mut args = args.into_iter();
        while let Some(name) = args.next() {
            let not_a_number = || UsageError::NotANumber(name.clone());
            match name.as_str() {
                "--unhealthy" => options.unhealthy = true,
                "--delay" => options.delay = number(args.next()).ok_or_else(not_a_number)?,
                "--crash-after" => options.crash_after = Some(number(args.next()).ok_or_else(not_a_number)?),
                "--exit-code" => options.exit_code = number(args.next()).ok_or_else(not_a_number)? as u8,
                "--port" => options.port = number(args.next()).ok_or_else(not_a_number)? as u16,
                "--version" => options.version = args.next().ok_or(UsageError::MissingVersion)?,
                _ => return Err(UsageError::UnknownOption(name)),
            }
        }

        // Environment variables override command-line options, because a service's environment is easier to change than
        // its command.
        options.delay = number(variable("SWARMLAB_WEB_DELAY")).unwrap_or(options.delay);
        options.crash_after = number(variable("SWARMLAB_WEB_CRASH_AFTER")).or(options.crash_after);
        options.exit_code = number(variable("SWARMLAB_WEB_EXIT_CODE")).map_or(options.exit_code, |code| code as u8);
        Ok(options)
    }
}

fn number(text: Option<String>) -> Option<f64> {
    text?.parse().ok().filter(|number: &f64| !number.is_nan())
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    match Options::read(args) {
        Ok(options) => crate::exit_code("web", run(options)),
        Err(error) => {
            eprintln!("web: {error}");
            ExitCode::from(2)
        }
    }
}

/// Serves requests until a stop signal arrives and the open connections have finished.
fn run(options: Options) -> Result<(), StartError> {
    let Options { version, port, unhealthy, delay, crash_after, exit_code } = options;
    let metrics = Metrics::new()?;

    server::stop_gracefully()?;

    sleep_secs(delay);
    let listener = server::listen_until_stopped(port)?;
    println!("web {version} listening on port {port}");
    if let Some(seconds) = crash_after {
        std::thread::spawn(move || crash(seconds, exit_code));
    }

    let server = Arc::new(Server {
        version,
        unhealthy,
        started: Instant::now(),
        addresses: Mutex::default(),
        served: AtomicUsize::new(0),
        upstream: variable("SWARMLAB_WEB_ASKS"),
        metrics,
    });
    spawn_udp_server(&server, port);

    let connections = Connections::new(MAX_CONNECTIONS, THREAD_STACK_BYTES);
    connections.serve(listener, server::too_many, |stream| drop(serve(&server, stream)));
    Ok(())
}

fn crash(seconds: f64, exit_code: u8) {
    sleep_secs(seconds);
    eprintln!("web: crashing on purpose after {seconds} s");
    std::process::exit(exit_code.into());
}

fn sleep_secs(seconds: f64) {
    std::thread::sleep(Duration::from_secs_f64(seconds.clamp(0.0, 86_400.0)));
}

fn spawn_udp_server(server: &Arc<Server>, port: u16) {
    match UdpSocket::bind(("::", port)).or_else(|_| UdpSocket::bind(("0.0.0.0", port))) {
        Ok(socket) => {
            let server = server.clone();
            std::thread::spawn(move || answer_datagrams(&server, &socket));
        }
        // Keep running, because most labs only need TCP.
        Err(e) => eprintln!("web: failed to listen on UDP port {port}: {e}"),
    }
}

/// Answers, counts and logs one request.
fn serve(server: &Server, stream: &TcpStream) -> io::Result<()> {
    let peer = stream.peer_addr()?;
    let local = stream.local_addr()?;
    let request = match server::read(stream)? {
        Ok(request) => request,
        Err(status) => {
            return server::respond(stream, status, "text/plain", "invalid request\n");
        }
    };

    let began = Instant::now();
    let method = request.head.method.as_str();
    let path = request.head.path();
    let Response { status, kind, body } = route(server, &request, local.ip(), peer.ip());
    let version = format!("X-Version: {}\r\n", server.version.escape_debug());
    server::respond_with(stream, status, kind, &version, if method == "HEAD" { "" } else { &body })?;

    if !matches!(path, "/health" | "/metrics") {
        server.metrics.requests.with_label_values(&[&status.to_string()]).inc();
        server.metrics.seconds.observe(began.elapsed().as_secs_f64());
    }
    println!("{} {method} {} {status}", peer.ip().to_canonical(), request.head.target);
    Ok(())
}

fn route(server: &Server, request: &Request, local: IpAddr, peer: IpAddr) -> Response {
    let served = server.served.fetch_add(1, Ordering::SeqCst) + 1;
    if !matches!(request.head.method.as_str(), "GET" | "HEAD") {
        return Response::text(405, "only GET and HEAD are supported\n");
    }

    match request.head.path() {
        "/" => front_page(server, request, local, peer, served),
        "/health" if server.unhealthy => Response::text(503, "unhealthy\n"),
        "/health" => Response::text(200, "ok\n"),
        "/metrics" => {
            let text = TextEncoder::new().encode_to_string(&server.metrics.registry.gather());
            Response { status: 200, kind: "text/plain; version=0.0.4", body: text.unwrap_or_default() }
        }
        "/env" => {
            let mut lines: Vec<String> = std::env::vars().map(|(name, value)| format!("{name}={value}\n")).collect();
            lines.sort();
            Response::text(200, lines.concat())
        }
        path => match page(Path::new(PAGES), path) {
            Some(body) if path.ends_with(".html") => Response { status: 200, kind: "text/html", body },
            Some(body) => Response::text(200, body),
            None => Response::text(404, "not found; try /, /health, /env or /metrics\n"),
        },
    }
}

fn front_page(server: &Server, request: &Request, local: IpAddr, peer: IpAddr, served: usize) -> Response {
    let asked = match server.query_upstream() {
        Ok(asked) => asked,
        Err(error) => return Response::text(502, format!("{error}\n")),
    };

    let mut identity = identity(server, &local.to_canonical().to_string(), &peer.to_canonical().to_string(), served);
    if let Some(asked) = asked {
        identity["asked"] = json!(asked);
    }

    if request.wants_json() || request.head.query().contains("format=json") {
        Response { status: 200, kind: "application/json", body: format!("{identity}\n") }
    } else {
        Response::text(200, plain(&identity))
    }
}

/// Reads up to [`MAX_PAGE_SIZE`] bytes of a text file directly inside `folder`.
fn page(folder: &Path, path: &str) -> Option<String> {
    let name =
        path.strip_prefix('/').filter(|name| !name.is_empty() && !name.starts_with('.') && !name.contains('/'))?;
    let mut text = String::new();
    let file = std::fs::File::open(folder.join(name)).ok().filter(|file| file.metadata().is_ok_and(|m| m.is_file()))?;
    file.take(MAX_PAGE_SIZE).read_to_string(&mut text).ok()?;
    Some(text)
}

impl Server {
    /// Queries the upstream server, if there is one, and returns its name and latency as text.
    fn query_upstream(&self) -> Result<Option<String>, UpstreamError> {
        let Some(host) = &self.upstream else { return Ok(None) };
        let began = Instant::now();
        match fetch::get(Upstream::Host(host), "/", UPSTREAM_TIMEOUT) {
            Ok((200, _)) => Ok(Some(format!("{host}, {} ms", began.elapsed().as_millis()))),
            Ok((code, _)) => Err(UpstreamError::Status { host: host.clone(), code }),
            Err(source) => Err(UpstreamError::Request { host: host.clone(), source }),
        }
    }
}

/// Replies to every UDP datagram with the same text as for `GET /`. The `local` field is omitted, because it is known
/// only for TCP connections.
fn answer_datagrams(server: &Server, socket: &UdpSocket) {
    let mut bytes = [0; 2048];
    loop {
        let Ok((length, peer)) = socket.recv_from(&mut bytes) else {
            // Receiving can fail because an earlier reply couldn't be delivered to its client. Sleep to avoid a busy loop.
            std::thread::sleep(Duration::from_millis(20));
            continue;
        };

        let served = server.served.fetch_add(1, Ordering::SeqCst) + 1;
        let ip = peer.ip().to_canonical();
        let mut identity = identity(server, "", &ip.to_string(), served);
        if let Some(fields) = identity.as_object_mut() {
            fields.remove("local");
        }

        if socket.send_to(plain(&identity).as_bytes(), peer).is_ok() {
            println!("{ip} datagram of {length} bytes");
        }
    }
}

/// Describes this server and its client.
fn identity(server: &Server, local: &str, peer: &str, served: usize) -> serde_json::Value {
    let var = |name: &str| std::env::var(name).unwrap_or_default();
    json!({
        "version": server.version,
        "hostname": nix::unistd::gethostname().map(|h| h.to_string_lossy().into_owned()).unwrap_or_default(),
        "slot": var("SWARMLAB_TASK_SLOT"),
        "node": var("SWARMLAB_NODE"),
        "addresses": lock(&server.addresses).current(),
        "local": local,
        "client": peer,
        "requests": served,
        "uptime_seconds": server.started.elapsed().as_secs(),
    })
}

/// Formats a JSON object with one `name: value` line per field.
fn plain(object: &serde_json::Value) -> String {
    object.as_object().into_iter().flatten().map(|(name, value)| format!("{name}: {}\n", plain_value(value))).collect()
}

fn plain_value(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => text.clone(),
        serde_json::Value::Array(items) => items.iter().filter_map(|item| item.as_str()).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

/// Runs `lab-image probe URL`, the health check client. Succeeds if the status is 200.
pub(super) fn probe(args: Vec<String>) -> ExitCode {
    match fetch_url(&args) {
        Ok((code, body)) => {
            print!("{}", String::from_utf8_lossy(&body));
            if code == 200 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(why) => {
            println!("{why}");
            ExitCode::FAILURE
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("expected a URL")]
    NoUrl,
    #[error("only http:// URLs are supported")]
    NotHttp,
    #[error("{url}: {source}")]
    Request { url: String, source: io::Error },
}

/// Requests the URL in the first argument, and returns the status and body.
fn fetch_url(args: &[String]) -> Result<(u16, Vec<u8>), ProbeError> {
    let url = args.first().ok_or(ProbeError::NoUrl)?;
    let rest = url.strip_prefix("http://").ok_or(ProbeError::NotHttp)?;
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    fetch::get(Upstream::Host(host), &format!("/{path}"), UPSTREAM_TIMEOUT)
        .map_err(|source| ProbeError::Request { url: url.clone(), source })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn server() -> Server {
        Server {
            version: "2.0".into(),
            unhealthy: false,
            started: Instant::now(),
            addresses: Mutex::default(),
            served: AtomicUsize::new(0),
            upstream: None,
            metrics: Metrics::new().unwrap(),
        }
    }

    #[test]
    fn a_time_of_nan_is_a_usage_error() {
        for option in ["--delay", "--crash-after"] {
            let read = Options::read(vec![option.to_owned(), "nan".to_owned()]);
            assert!(matches!(read, Err(UsageError::NotANumber(name)) if name == option));
        }
    }

    #[test]
    fn only_files_in_the_web_root_are_served() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("www")).unwrap();
        std::fs::write(folder.path().join("www/teas.txt"), "Assam\n").unwrap();
        std::fs::write(folder.path().join("key"), "secret").unwrap();
        let page = |path: &str| page(&folder.path().join("www"), path);
        assert_eq!(page("/teas.txt").as_deref(), Some("Assam\n"));
        for path in ["/", "/none", "/../key", "/.", "/..", "//teas.txt"] {
            assert_eq!(page(path), None, "{path}");
        }
    }

    #[test]
    fn a_datagram_gets_the_servers_identity_as_a_reply() {
        let server = server();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || answer_datagrams(&server, &socket));

        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let mut bytes = [0; 4096];
        for n in 1..=2 {
            client.send_to(&[0xff; 3000], address).unwrap();
            let (length, from) = client.recv_from(&mut bytes).unwrap();
            let text = String::from_utf8(bytes[..length].to_vec()).unwrap();
            assert_eq!(from, address);
            for line in ["version: 2.0", "client: 127.0.0.1", &format!("requests: {n}")] {
                assert!(text.lines().any(|seen| seen == line), "{line} in {text}");
            }
            assert!(!text.contains("local:"), "{text}");
        }
    }
}
