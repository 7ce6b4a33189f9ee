//! A subset of OpenBSD's `nc`, with its options and messages.
//!
//! - `nc -u [-46v] [-w SECONDS] [-W COUNT] HOST PORT` sends stdin as one datagram and prints the replies.
//! - `nc -z [-46v] [-w SECONDS] HOST PORT` checks whether a TCP port accepts connections.
//!
//! Unlike netcat, it always exits, by default after five idle seconds, and it fails if there was no reply, because labs
//! test for that.
//!
//! Not supported: listening, sending data over TCP (labs use `curl` for that), and `-z` over UDP, which can't
//! distinguish a silent open port from a firewalled one.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use super::{Argument, Arguments, reason};
use crate::installed::explain;
use crate::resolve::{Kind, Resolver};

const USAGE: &str = "usage: nc -u [-46v] [-w SECONDS] [-W COUNT] HOST PORT\n       nc -z [-46v] [-w SECONDS] HOST PORT";
/// The default idle timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum payload of an IPv4 UDP datagram.
const MAX_DATAGRAM: usize = 65_507;

/// An invalid or unsupported command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("the timeout (-w) must be a positive number")]
    InvalidTimeout,
    #[error("the receive limit (-W) must be a positive integer")]
    InvalidLimit,
    #[error("option {0} is not supported by the lab's nc")]
    UnknownOption(String),
    #[error("expected a host and a port")]
    Operands,
    #[error("port number invalid: {0}")]
    InvalidPort(String),
    #[error("-z can't test a UDP port; use -u alone and send data that the server replies to")]
    BothModes,
    #[error("the lab's nc requires -u (send a datagram) or -z (test a TCP port)")]
    NoMode,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Options {
    udp: bool,
    only: Option<Kind>,
    verbose: bool,
    timeout: Duration,
    /// The number of replies after which to exit.
    replies: Option<u64>,
    host: String,
    port: u16,
}

pub(super) fn supports(args: &[String]) -> bool {
    read(args.to_vec()).is_ok()
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let options = match read(args) {
        Ok(options) => options,
        Err(what) => {
            explain("nc", &format!("nc: {what}\n{USAGE}"));
            return ExitCode::FAILURE;
        }
    };

    let addresses = Resolver::new().addresses(&options.host, options.only);
    let Some(address) = addresses.first().map(|ip| SocketAddr::new(*ip, options.port)) else {
        eprintln!("nc: getaddrinfo for host \"{}\" port {}: Name or service not known", options.host, options.port);
        return ExitCode::FAILURE;
    };

    let succeeded = if options.udp { run_udp(&options, address) } else { run_tcp(&options, address) };
    if !succeeded {
        return ExitCode::FAILURE;
    }

    if options.verbose {
        let kind = if options.udp { "udp" } else { "tcp" };
        eprintln!("Connection to {} ({}) {} port [{kind}/*] succeeded!", options.host, address.ip(), options.port);
    }
    ExitCode::SUCCESS
}

/// Sends the datagram, and reports any failure. Returns whether there was a reply.
fn run_udp(options: &Options, address: SocketAddr) -> bool {
    let server = format!("{} ({}) {}", options.host, address.ip(), options.port);
    match exchange(options, address) {
        Ok(true) => return true,
        Ok(false) if options.verbose => eprintln!("nc: no answer from {server} (udp)"),
        Ok(false) => {}
        Err(error) => eprintln!("nc: {server} (udp): {}", describe(&error)),
    }
    false
}

/// Returns whether the port accepts a connection. Reports a failure only with `-v`, as OpenBSD's `nc` does.
fn run_tcp(options: &Options, address: SocketAddr) -> bool {
    let Err(error) = TcpStream::connect_timeout(&address, options.timeout) else { return true };
    if options.verbose {
        let server = format!("{} ({}) port {}", options.host, address.ip(), options.port);
        eprintln!("nc: connect to {server} (tcp) failed: {}", describe(&error));
    }
    false
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::TimedOut => "Connection timed out".to_owned(),
        _ => reason(error),
    }
}

fn read(args: Vec<String>) -> Result<Options, UsageError> {
    let mut options = Options { timeout: DEFAULT_TIMEOUT, ..Options::default() };
    let mut test_tcp = false;
    let mut operands = Vec::new();

    let mut args = Arguments::new(args);
    while let Some(arg) = args.next() {
        let name = match arg {
            Argument::Option(name) => name,
            Argument::Operand(text) => {
                operands.push(text);
                continue;
            }
        };
        match name.as_str() {
            "-u" => options.udp = true,
            "-z" => test_tcp = true,
            "-v" => options.verbose = true,
            "-4" => options.only = Some(Kind::A),
            "-6" => options.only = Some(Kind::Aaaa),
            "-w" => {
                options.timeout = args.seconds().filter(|time| !time.is_zero()).ok_or(UsageError::InvalidTimeout)?
            }
            "-W" => options.replies = Some(args.count().ok_or(UsageError::InvalidLimit)?),
            _ => return Err(UsageError::UnknownOption(name)),
        }
    }

    let [host, port] = <[String; 2]>::try_from(operands).map_err(|_| UsageError::Operands)?;
    options.host = host;
    options.port = port.parse().ok().filter(|port| *port > 0).ok_or(UsageError::InvalidPort(port))?;

    match (options.udp, test_tcp) {
        (true, true) => Err(UsageError::BothModes),
        (false, false) => Err(UsageError::NoMode),
        _ => Ok(options),
    }
}

/// Sends stdin as one datagram and prints the replies. Returns whether there was a reply.
fn exchange(options: &Options, address: SocketAddr) -> io::Result<bool> {
    let mut datagram = Vec::new();
    io::stdin().lock().take(MAX_DATAGRAM as u64 + 1).read_to_end(&mut datagram)?;
    send_and_print(options, address, &datagram, &mut io::stdout().lock())
}

/// Sends one datagram and copies the replies to `sink`. Returns whether there was a reply.
fn send_and_print(options: &Options, to: SocketAddr, datagram: &[u8], sink: &mut dyn Write) -> io::Result<bool> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    // A connected socket accepts replies only from this address and reports a closed port as an error.
    socket.connect(to)?;
    socket.send(datagram)?;

    // Each reply restarts the timeout.
    let mut bytes = vec![0; MAX_DATAGRAM];
    let mut seen = 0;
    let mut until = Instant::now() + options.timeout;
    while options.replies.is_none_or(|max| seen < max) {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }

        socket.set_read_timeout(Some(left))?;
        match socket.recv(&mut bytes) {
            Ok(length) => {
                sink.write_all(bytes.get(..length).unwrap_or_default())?;
                sink.flush()?;
                seen += 1;
                until = Instant::now() + options.timeout;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(seen > 0)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Options, UsageError> {
        read(line.split_whitespace().map(str::to_owned).collect())
    }

    #[test]
    fn options_are_netcats_and_others_are_refused() {
        let options = parse("-uvw2 -W 1 web 80").unwrap();
        assert!(options.udp && options.verbose && options.host == "web" && options.port == 80);
        assert_eq!((options.timeout, options.replies), (Duration::from_secs(2), Some(1)));
        assert!(!parse("-zv manager1 2377").unwrap().udp);
        for invalid in ["-u web", "-u web 0", "-u web 80 81", "-u web 70000", "web 80", "-uz web 80", "-ul web 80"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
        for invalid in ["-u -w 0 web 80", "-u -w x web 80", "-u -W 0 web 80", "-u -w"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_datagram_is_sent_and_the_replies_printed_up_to_the_limit() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let mut options = parse("-u -w 20 -W 2 localhost 1").unwrap();
        let answer = std::thread::spawn(move || {
            let mut bytes = [0; 100];
            let (length, from) = server.recv_from(&mut bytes).unwrap();
            for _ in 0..3 {
                server.send_to(&bytes[..length], from).unwrap();
            }
            server
        });

        let mut out = Vec::new();
        assert!(send_and_print(&options, address, b"one\n", &mut out).unwrap());
        assert_eq!(out, b"one\none\n");

        // Without a reply, the exchange times out and fails.
        let _server = answer.join().unwrap();
        options.timeout = Duration::from_millis(50);
        options.replies = None;
        assert!(!send_and_print(&options, address, b"", &mut out).unwrap());
    }

    #[test]
    fn a_closed_port_is_reported_immediately() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        drop(socket);
        let options = parse("-u -w 20 localhost 1").unwrap();
        let error = send_and_print(&options, address, b"x", &mut Vec::new()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
