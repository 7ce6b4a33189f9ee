//! Runs a learner's command against a mock HTTP server, in a network namespace of its own.
//!
//! A check can so show the command a failure or unfamiliar data, while the lab's real servers notice nothing.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use netlink::{Family, Socket, route};
use nix::ifaddrs::InterfaceAddress;
use nix::sched::{CloneFlags, unshare};

const POLL: Duration = Duration::from_millis(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REQUEST_BYTES: u64 = 16 << 10;

/// The mock's response to requests for one path. Other paths get status 404.
pub struct Route<'a> {
    pub path: &'a str,
    pub status: u16,
    pub body: &'a str,
}

/// What a command did.
pub struct Trial {
    /// `None` if the command timed out.
    pub exit: Option<ExitStatus>,
    /// The paths that it requested.
    pub requested: Vec<String>,
}

/// Moves this process into an empty network namespace. All addresses of its former IPv4 subnets are local there, so a
/// command reaches the mock by a host name as well as by `localhost`.
pub fn isolate() -> io::Result<()> {
    let subnets: Vec<_> = nix::ifaddrs::getifaddrs()?.filter_map(|interface| subnet(&interface)).collect();
    unshare(CloneFlags::CLONE_NEWNET)?;
    set_up_loopback(&subnets).map_err(io::Error::other)
}

fn subnet(interface: &InterfaceAddress) -> Option<(Ipv4Addr, u8)> {
    let address = interface.address?.as_sockaddr_in()?.ip();
    let mask = interface.netmask?.as_sockaddr_in()?.ip();
    let prefix = u8::try_from(mask.to_bits().count_ones()).ok()?;
    (!address.is_loopback()).then_some((address, prefix))
}

fn set_up_loopback(subnets: &[(Ipv4Addr, u8)]) -> Result<(), netlink::Error> {
    let socket = Socket::open(Family::Route)?;
    socket.execute(&route::set_up("lo", true))?;

    let index = socket.index_of("lo")?;
    for &(address, prefix) in subnets {
        socket.execute(&route::set_address(index, address.into(), prefix, None))?;
    }
    Ok(())
}

/// Runs `command`, and serves `routes` on `ports` until it exits. Call [`isolate`] first.
pub fn run(command: &mut Command, ports: &[u16], routes: &[Route<'_>], timeout: Duration) -> io::Result<Trial> {
    let listeners = ports.iter().copied().map(listen).collect::<io::Result<Vec<_>>>()?;

    // A thread can create only one PID namespace, so each trial gets a thread.
    std::thread::scope(|scope| {
        let trial = scope.spawn(|| supervise(command, &listeners, routes, timeout));
        trial.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn listen(port: u16) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(("::", port)).or_else(|_| TcpListener::bind(("0.0.0.0", port)))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

fn supervise(
    command: &mut Command,
    listeners: &[TcpListener],
    routes: &[Route<'_>],
    timeout: Duration,
) -> io::Result<Trial> {
    // In its own PID namespace, the command can't signal the lab's processes or leave any behind.
    unshare(CloneFlags::CLONE_NEWPID)?;
    let mut child = command.spawn()?;

    let deadline = Instant::now() + timeout;
    let mut requested = Vec::new();
    while Instant::now() < deadline {
        if let Some(exit) = child.try_wait()? {
            return Ok(Trial { exit: Some(exit), requested });
        }
        for (stream, _) in listeners.iter().filter_map(|listener| listener.accept().ok()) {
            requested.extend(respond(&stream, routes));
        }
        std::thread::sleep(POLL);
    }

    child.kill()?;
    child.wait()?;
    Ok(Trial { exit: None, requested })
}

/// Answers one request and returns its path, or `None` if the client sent none.
fn respond(mut stream: &TcpStream, routes: &[Route<'_>]) -> Option<String> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
    let lines = BufReader::new(stream.take(MAX_REQUEST_BYTES)).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let (method, target) = head.first()?.split_once(' ')?;
    let path = target.split([' ', '?']).next()?;

    let route = routes.iter().find(|route| route.path == path);
    let (status, body) = route.map_or((404, ""), |route| (route.status, route.body));
    let status = hyper::StatusCode::from_u16(status).ok()?;
    let mut response = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    if method != "HEAD" {
        response.push_str(body);
    }

    stream.write_all(response.as_bytes()).ok()?;
    Some(path.to_owned())
}
