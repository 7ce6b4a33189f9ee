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
//! Each request is logged to stdout. Options, or the variables `SWARMLAB_WEB_DELAY`, `SWARMLAB_WEB_CRASH_AFTER` and
//! `SWARMLAB_WEB_EXIT_CODE`, make the server start late or crash. With `SWARMLAB_WEB_ASKS=host`, each request for `/`
//! first queries that upstream server, as a shop queries its inventory, and reports the latency.
//!
//! The server shuts down gracefully: it stops accepting connections and exits once the open ones are served.

use std::io::Read;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use prometheus::{Histogram, HistogramOpts, IntCounterVec, Opts, Registry, TextEncoder};
use serde_json::json;

use crate::fetch::{self, Server as Upstream};
use crate::server::{self, Connections};

/// The maximum number of connections. It is enough for a lab's load test. Each connection has its own thread, so
/// without a limit, clients could exhaust the memory.
const MAX_CONNECTIONS: usize = 64;
/// The timeout for requests to the upstream server.
const UPSTREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// The directory for static files. Images that use the web server's image as their base can add files there.
const PAGES: &str = "/srv/www";
/// The maximum size of a static file, in bytes.
const MAX_PAGE_SIZE: u64 = 1 << 20;
/// How long open connections may take to finish after a stop signal. Docker kills the server after ten seconds.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

struct Server {
    version: String,
    unhealthy: bool,
    started: Instant,
    connections: Connections,
    served: AtomicUsize,
    stopping: Arc<AtomicBool>,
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

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let (mut version, mut port, mut delay, mut crash, mut code, mut unhealthy) =
        ("1.0".to_owned(), 80u16, 0.0, None, 1u8, false);
    let mut args = args.into_iter();
    while let Some(a) = args.next() {
        let mut number =
            |what: &str| args.next().and_then(|v| v.parse::<f64>().ok()).ok_or(format!("{what} needs a number"));
        let parsed = match a.as_str() {
            "--unhealthy" => {
                unhealthy = true;
                Ok(())
            }
            "--delay" => number(&a).map(|n| delay = n),
            "--crash-after" => number(&a).map(|n| crash = Some(n)),
            "--exit-code" => number(&a).map(|n| code = n as u8),
            "--port" => number(&a).map(|n| port = n as u16),
            "--version" => args.next().map(|v| version = v).ok_or("--version needs a value".into()),
            other => Err(format!("unknown option {other}")),
        };
        if let Err(e) = parsed {
            eprintln!("web: {e}");
            return ExitCode::from(2);
        }
    }
    // Environment variables override command-line options, because a service's environment is easier to change than its
    // command.
    let number = |name: &str| std::env::var(name).ok().and_then(|v| v.parse::<f64>().ok());
    delay = number("SWARMLAB_WEB_DELAY").unwrap_or(delay);
    crash = number("SWARMLAB_WEB_CRASH_AFTER").or(crash);
    code = number("SWARMLAB_WEB_EXIT_CODE").map_or(code, |n| n as u8);
    let stopping = Arc::new(AtomicBool::new(false));
    let stop_flag = stopping.clone();
    let finish = move |signal: Signal| {
        println!("stopping: {signal}");
        stop_flag.store(true, Ordering::SeqCst);
        // Connect to our own port to wake the thread that is blocked in `accept`. If the server isn't listening yet,
        // exit immediately.
        if TcpStream::connect(("127.0.0.1", port)).is_ok() {
            std::thread::sleep(SHUTDOWN_GRACE);
        }
        0
    };
    let metrics = match Metrics::new().map_err(|error| error.to_string()) {
        Ok(metrics) => server::exit_on_stop_signal(finish).map(|()| metrics),
        Err(error) => Err(error),
    };
    let metrics = match metrics {
        Ok(metrics) => metrics,
        Err(error) => {
            eprintln!("web: {error}");
            return ExitCode::FAILURE;
        }
    };
    let sleep_secs = |seconds: f64| std::thread::sleep(Duration::from_secs_f64(seconds.clamp(0.0, 86_400.0)));
    sleep_secs(delay);
    let listener = match server::listen(port) {
        Ok(l) => l,
        Err(e) => {
            eprintln!("web: failed to listen on port {port}: {e}");
            return ExitCode::FAILURE;
        }
    };
    println!("web {version} listening on port {port}");
    if let Some(seconds) = crash {
        std::thread::spawn(move || {
            sleep_secs(seconds);
            eprintln!("web: crashing on purpose after {seconds} s");
            std::process::exit(i32::from(code));
        });
    }
    let server = Arc::new(Server {
        version,
        unhealthy,
        started: Instant::now(),
        connections: Connections::new(MAX_CONNECTIONS, 128 << 10),
        served: AtomicUsize::new(0),
        stopping,
        upstream: std::env::var("SWARMLAB_WEB_ASKS").ok().filter(|host| !host.is_empty()),
        metrics,
    });
    match UdpSocket::bind(("::", port)).or_else(|_| UdpSocket::bind(("0.0.0.0", port))) {
        Ok(socket) => {
            let server = server.clone();
            std::thread::spawn(move || answer_datagrams(&server, &socket));
        }
        // Keep running, because most labs only need TCP.
        Err(e) => eprintln!("web: failed to listen on UDP port {port}: {e}"),
    }
    answer_connections(&server, listener);
    while server.connections.open() > 0 {
        sleep_secs(0.01);
    }
    ExitCode::SUCCESS
}

/// Accepts connections until a stop signal arrives, then accepts only those that are already queued.
fn answer_connections(server: &Arc<Server>, listener: TcpListener) {
    loop {
        let stopping = server.stopping.load(Ordering::SeqCst);
        if stopping && listener.set_nonblocking(true).is_err() {
            return;
        }
        let stream = match listener.accept() {
            Ok((stream, _)) => stream,
            Err(_) if stopping => return,
            Err(_) => {
                std::thread::sleep(server::ACCEPT_BACKOFF);
                continue;
            }
        };
        let answering = server.clone();
        let accepted = server.connections.begin(stream, move |stream| {
            let _ = serve(&answering, stream);
        });
        if let Err(stream) = accepted {
            server::too_many(&stream);
        }
    }
}

fn serve(server: &Server, stream: &TcpStream) -> std::io::Result<()> {
    let (peer, local) = (stream.peer_addr()?, stream.local_addr()?);
    let request = match server::read(stream)? {
        Ok(request) => request,
        Err(status) => {
            return server::respond(stream, status, "text/plain", "invalid request\n");
        }
    };
    let began = Instant::now();
    let json = request.wants_json() || request.head.query().contains("format=json");
    let (method, path) = (request.head.method.as_str(), request.head.path());
    let n = server.served.fetch_add(1, Ordering::SeqCst) + 1;
    let (status, kind, body) = match (method, path) {
        ("GET" | "HEAD", "/") => match server.query_upstream() {
            Ok(asked) => {
                let mut me =
                    me(server, &local.ip().to_canonical().to_string(), &peer.ip().to_canonical().to_string(), n);
                if let Some(asked) = asked {
                    me["asked"] = json!(asked);
                }
                if json { (200, "application/json", format!("{me}\n")) } else { (200, "text/plain", plain(&me)) }
            }
            Err(why) => (502, "text/plain", format!("{why}\n")),
        },
        ("GET" | "HEAD", "/health") if server.unhealthy => (503, "text/plain", "unhealthy\n".into()),
        ("GET" | "HEAD", "/health") => (200, "text/plain", "ok\n".into()),
        ("GET" | "HEAD", "/metrics") => {
            let text = TextEncoder::new().encode_to_string(&server.metrics.registry.gather());
            (200, "text/plain; version=0.0.4", text.unwrap_or_default())
        }
        ("GET" | "HEAD", "/env") => {
            let mut vars: Vec<String> = std::env::vars().map(|(k, v)| format!("{k}={v}\n")).collect();
            vars.sort();
            (200, "text/plain", vars.concat())
        }
        ("GET" | "HEAD", _) => match page(Path::new(PAGES), path) {
            Some(text) => (200, if path.ends_with(".html") { "text/html" } else { "text/plain" }, text),
            None => (404, "text/plain", "not found; try /, /health, /env or /metrics\n".into()),
        },
        _ => (405, "text/plain", "only GET and HEAD are supported\n".into()),
    };
    server::respond(stream, status, kind, if method == "HEAD" { "" } else { &body })?;
    if !matches!(path, "/health" | "/metrics") {
        server.metrics.requests.with_label_values(&[&status.to_string()]).inc();
        server.metrics.seconds.observe(began.elapsed().as_secs_f64());
    }
    println!("{} {method} {} {status}", peer.ip().to_canonical(), request.head.target);
    Ok(())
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
    fn query_upstream(&self) -> Result<Option<String>, String> {
        let Some(host) = &self.upstream else { return Ok(None) };
        let began = Instant::now();
        match fetch::get(Upstream::Host(host), "/", UPSTREAM_TIMEOUT) {
            Ok((200, _)) => Ok(Some(format!("{host}, {} ms", began.elapsed().as_millis()))),
            Ok((code, _)) => Err(format!("{host} returned status {code}")),
            Err(error) => Err(format!("request to {host} failed: {error}")),
        }
    }
}

/// Replies to every UDP datagram with the same text as for `GET /`. The `local` field is omitted, because it is known
/// only for TCP connections.
fn answer_datagrams(server: &Server, socket: &UdpSocket) {
    let mut bytes = [0; 2048];
    loop {
        let (length, peer) = match socket.recv_from(&mut bytes) {
            Ok(received) => received,
            Err(_) => {
                // Receiving can fail because an earlier reply couldn't be delivered to its client. Sleep to avoid a
                // busy loop.
                std::thread::sleep(Duration::from_millis(20));
                continue;
            }
        };
        let n = server.served.fetch_add(1, Ordering::SeqCst) + 1;
        let ip = peer.ip().to_canonical();
        let mut me = me(server, "", &ip.to_string(), n);
        me.as_object_mut().map(|fields| fields.remove("local"));
        if socket.send_to(plain(&me).as_bytes(), peer).is_ok() {
            println!("{ip} datagram of {length} bytes");
        }
    }
}

fn me(server: &Server, local: &str, peer: &str, n: usize) -> serde_json::Value {
    let var = |name: &str| std::env::var(name).unwrap_or_default();
    json!({
        "version": server.version,
        "hostname": nix::unistd::gethostname().map(|h| h.to_string_lossy().into_owned()).unwrap_or_default(),
        "slot": var("SWARMLAB_TASK_SLOT"),
        "node": var("SWARMLAB_NODE"),
        "addresses": addresses(),
        "local": local,
        "client": peer,
        "requests": n,
        "uptime_seconds": server.started.elapsed().as_secs(),
    })
}

fn plain(me: &serde_json::Value) -> String {
    let text = |v: &serde_json::Value| match v {
        serde_json::Value::String(s) => s.clone(),
        serde_json::Value::Array(a) => a.iter().filter_map(|x| x.as_str()).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    };
    me.as_object().into_iter().flatten().map(|(k, v)| format!("{k}: {}\n", text(v))).collect()
}

fn addresses() -> Vec<String> {
    let mut all: Vec<String> = nix::ifaddrs::getifaddrs()
        .into_iter()
        .flatten()
        .filter_map(|i| {
            let a = i.address?;
            let ip = a
                .as_sockaddr_in()
                .map(|s| s.ip().to_string())
                .or_else(|| a.as_sockaddr_in6().map(|s| s.ip().to_string()))?;
            (i.interface_name != "lo").then_some(ip)
        })
        .collect();
    all.sort();
    all.dedup();
    all
}

/// Runs `lab-image probe URL`, the health check client. Succeeds if the status is 200.
pub(super) fn probe(args: Vec<String>) -> ExitCode {
    let result = args.first().ok_or_else(|| "expected a URL".to_owned()).and_then(|url| {
        let rest = url.strip_prefix("http://").ok_or("only http:// URLs are supported")?;
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        fetch::get(Upstream::Host(host), &format!("/{path}"), UPSTREAM_TIMEOUT)
            .map_err(|error| format!("{url}: {error}"))
    });
    match result {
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io::Write;

    use super::*;

    fn server() -> Server {
        Server {
            version: "2.0".into(),
            unhealthy: false,
            started: Instant::now(),
            connections: Connections::new(MAX_CONNECTIONS, 128 << 10),
            served: AtomicUsize::new(0),
            stopping: Arc::default(),
            upstream: None,
            metrics: Metrics::new().unwrap(),
        }
    }

    #[test]
    fn shutdown_serves_open_connections_and_refuses_new_ones() {
        let (server, listener) = (Arc::new(server()), TcpListener::bind("127.0.0.1:0").unwrap());
        let address = listener.local_addr().unwrap();
        let accepting = {
            let server = server.clone();
            std::thread::spawn(move || answer_connections(&server, listener))
        };
        let mut open: Vec<TcpStream> = (0..3).map(|_| TcpStream::connect(address).unwrap()).collect();
        server.stopping.store(true, Ordering::SeqCst);
        open.push(TcpStream::connect(address).unwrap());
        accepting.join().unwrap();
        assert!(TcpStream::connect(address).is_err());
        for mut stream in open {
            stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).unwrap();
            assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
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
