//! The lab's load balancer: a round-robin TCP proxy. It doesn't parse HTTP or track backend health. A backend that
//! doesn't accept quickly is skipped for that connection only.
//!
//! The backends (`host:port`, or `unix:PATH` for a Unix socket) come from the arguments or the comma-separated
//! `BACKENDS` variable. Names are resolved for each connection and expand to all of their addresses, so `tasks.NAME:80`
//! covers every task of a service.
//!
//! The proxy listens on `PORT`, or 80 by default. For each connection it logs the client, the backend and any skipped
//! backends to stdout.

use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::connections::Connections;
use crate::deadline::Deadline;
use crate::resolve::Resolver;
use crate::server;

/// The timeout for connecting to a backend before trying the next one.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);

/// The time after which an idle connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum number of connections. It is enough for a lab and limits the number of threads.
const MAX_CONNECTIONS: usize = 128;
const THREAD_STACK_BYTES: usize = 128 << 10;

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let given = if args.is_empty() { std::env::var("BACKENDS").unwrap_or_default() } else { args.join(",") };
    let backends: Vec<String> = given.split(',').map(str::trim).filter(|b| !b.is_empty()).map(str::to_owned).collect();
    if backends.is_empty() {
        eprintln!("proxy: no backends given; set BACKENDS to host:port,host:port or unix:PATH");
        return ExitCode::from(2);
    }

    let port = match std::env::var("PORT").map(|text| text.parse::<u16>()) {
        Ok(Ok(port)) => port,
        Ok(Err(_)) => {
            eprintln!("proxy: the PORT variable is not a valid port number");
            return ExitCode::from(2);
        }
        Err(_) => 80,
    };

    if let Err(error) = server::exit_on_stop_signal(|_| 0) {
        eprintln!("proxy: {error}");
        return ExitCode::FAILURE;
    }
    let listener = match server::listen(port) {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("proxy: {error}");
            return ExitCode::FAILURE;
        }
    };
    println!("proxy listening on port {port}; backends: {}", backends.join(" "));

    let proxy = Proxy { backends, next: AtomicUsize::new(0) };
    let connections = Connections::new(MAX_CONNECTIONS, THREAD_STACK_BYTES);
    // Connections over the limit are closed without a response.
    connections.serve(&listener, |_| (), |stream| proxy.serve(stream));
    ExitCode::SUCCESS
}

struct Proxy {
    backends: Vec<String>,
    next: AtomicUsize,
}

impl Proxy {
    /// Relays a client's connection to the first backend that accepts it.
    fn serve(&self, client: &TcpStream) {
        let client_ip = client.peer_addr().map_or_else(|_| "?".to_owned(), |addr| addr.ip().to_canonical().to_string());
        let turn = self.next.fetch_add(1, Ordering::SeqCst);
        let mut skipped: Vec<String> = Vec::new();

        // Use a Unix socket as soon as one connects. Only collect the addresses of the other backends.
        let mut tcp_addresses = Vec::new();
        for backend in &self.backends {
            if let Some(path) = backend.strip_prefix("unix:") {
                if let Ok(server) = connect_unix(path) {
                    println!("{client_ip} -> {path}");
                    return copy_bidirectional(client, &server);
                }
                skipped.push(backend.clone());
            } else {
                let found = addresses(&Resolver::new(), backend);
                if found.is_empty() {
                    skipped.push(backend.clone());
                }
                tcp_addresses.extend(found);
            }
        }

        if let Some((address, server)) = connect_in_turn(&tcp_addresses, turn, &mut skipped) {
            let note = if skipped.is_empty() { String::new() } else { format!(" (skipped {})", skipped.join(" ")) };
            println!("{client_ip} -> {address}{note}");
            return copy_bidirectional(client, &server);
        }

        println!("{client_ip} -> no backend available (skipped {})", skipped.join(" "));
    }
}

/// Connects to a Unix socket. `TcpStream` can wrap it, because read, write and shutdown are the same system calls.
fn connect_unix(path: &str) -> std::io::Result<TcpStream> {
    Ok(OwnedFd::from(Deadline::after(Some(CONNECT_TIMEOUT)).connect_unix(path)?).into())
}

/// Tries each address once, starting with the one whose turn it is. Adds those that fail to `skipped`.
fn connect_in_turn(
    addresses: &[SocketAddr],
    turn: usize,
    skipped: &mut Vec<String>,
) -> Option<(SocketAddr, TcpStream)> {
    for offset in 0..addresses.len() {
        let address = addresses[(turn + offset) % addresses.len()];
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(server) => return Some((address, server)),
            Err(_) => skipped.push(address.to_string()),
        }
    }
    None
}

/// Resolves `host:port`. The addresses are sorted so that the round-robin order doesn't depend on the DNS server's
/// order.
fn addresses(resolver: &Resolver, backend: &str) -> Vec<SocketAddr> {
    let Some((host, port)) = backend.rsplit_once(':') else { return Vec::new() };
    let Ok(port) = port.parse() else { return Vec::new() };

    let mut found: Vec<SocketAddr> =
        resolver.addresses(host, None).into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
    found.sort();
    found
}

/// Copies data in both directions until both sides have finished.
fn copy_bidirectional(client: &TcpStream, server: &TcpStream) {
    for stream in [client, server] {
        let _ = stream.set_read_timeout(Some(IDLE_TIMEOUT)).and_then(|()| stream.set_write_timeout(Some(IDLE_TIMEOUT)));
    }
    std::thread::scope(|scope| {
        let back = std::thread::Builder::new().stack_size(128 << 10).spawn_scoped(scope, || forward(server, client));
        match back {
            Ok(_) => forward(client, server),
            // The thread that forwards the backend's responses failed to start, so close the client's connection.
            Err(_) => drop(client.shutdown(Shutdown::Both)),
        }
    });
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = std::io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Write);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backend_name_expands_to_all_of_its_addresses() {
        let resolver = Resolver::of("", "10.0.9.4 tasks.web\n10.0.9.3 tasks.web\n10.0.9.5 other\n".into());
        let found = |backend: &str| -> Vec<String> {
            addresses(&resolver, backend).iter().map(SocketAddr::to_string).collect()
        };
        assert_eq!(found("tasks.web:80"), ["10.0.9.3:80", "10.0.9.4:80"]);
        assert_eq!(found("10.77.0.11:8080"), ["10.77.0.11:8080"]);
        assert_eq!(found("[fd00::1]:80"), ["[fd00::1]:80"]);
        for invalid in ["tasks.web", "tasks.web:", "tasks.web:70000", ":"] {
            assert!(found(invalid).is_empty(), "{invalid}");
        }
    }
}
