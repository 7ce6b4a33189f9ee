//! `ping [-46q] [-c COUNT] [-i SECONDS] [-W SECONDS] [-w SECONDS] HOST`, with BusyBox's output format.
//!
//! Uses a raw socket if permitted (Docker's default), and otherwise an unprivileged ping socket. The `ttl` of replies
//! is available only with raw IPv4 sockets.
//!
//! Not supported: other packet sizes, flood mode, route options, and ICMP errors from routers, which count as lost
//! packets.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

use super::{Argument, Arguments, reason};
use crate::installed::explain;
use crate::lock;
use crate::resolve::{Kind, Resolver};
use crate::server::{SignalError, exit_on_stop_signal};

const USAGE: &str = "usage: ping [-46q] [-c COUNT] [-i SECONDS] [-W SECONDS] [-w SECONDS] HOST";
/// The number of bytes after the ICMP header.
const PAYLOAD: usize = 56;
const ICMP_HEADER: usize = 8;
/// The minimum interval between echo requests.
const MIN_INTERVAL: Duration = Duration::from_millis(10);

struct Options {
    only: Option<Kind>,
    quiet: bool,
    count: Option<u64>,
    interval: Duration,
    /// How long to wait for replies after the last request.
    timeout: Duration,
    /// The time after which to exit, regardless of the number of replies.
    deadline: Option<Duration>,
    host: String,
}

/// An invalid or unsupported command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("option {0} needs a number")]
    NotANumber(String),
    #[error("unknown option {0}")]
    UnknownOption(String),
    #[error("missing host")]
    MissingHost,
    #[error("expected one host, but got several")]
    SeveralHosts,
}

#[derive(Debug, thiserror::Error)]
enum PingError {
    #[error("bad address '{0}'")]
    UnknownHost(String),
    #[error("cannot open a socket for ICMP: {}", reason(.0))]
    Open(#[source] io::Error),
    #[error("sendto: {}", reason(.0))]
    Send(#[source] io::Error),
    #[error(transparent)]
    Signals(#[from] SignalError),
}

pub(super) fn supports(args: &[String]) -> bool {
    read(args.to_vec()).is_ok()
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let options = match read(args) {
        Ok(options) => options,
        Err(what) => {
            explain("ping", &format!("ping: {what}\n{USAGE}"));
            return ExitCode::FAILURE;
        }
    };

    ping(&options).unwrap_or_else(|error| {
        eprintln!("ping: {error}");
        ExitCode::FAILURE
    })
}

fn ping(options: &Options) -> Result<ExitCode, PingError> {
    let addresses = Resolver::new().addresses(&options.host, options.only);
    let address = *addresses.first().ok_or_else(|| PingError::UnknownHost(options.host.clone()))?;
    let pinger = Pinger::open(address).map_err(PingError::Open)?;

    let tally = Arc::new(Mutex::new(Tally::default()));
    let so_far = Arc::clone(&tally);
    let host = options.host.clone();
    exit_on_stop_signal(move |_| print_summary(&so_far, &host).into())?;

    println!("PING {} ({address}): {PAYLOAD} data bytes", options.host);
    pinger.run(options, &tally).map_err(PingError::Send)?;
    Ok(print_summary(&tally, &options.host).into())
}

/// Prints the statistics, and returns the exit code.
fn print_summary(tally: &Mutex<Tally>, host: &str) -> u8 {
    let tally = lock(tally);
    print!("{}", tally.text(host));
    if tally.times.is_empty() { 1 } else { 0 }
}

fn read(args: Vec<String>) -> Result<Options, UsageError> {
    let mut options = Options {
        only: None,
        quiet: false,
        count: None,
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(10),
        deadline: None,
        host: String::new(),
    };

    let mut args = Arguments::new(args);
    while let Some(arg) = args.next() {
        let name = match arg {
            Argument::Option(name) => name,
            Argument::Operand(host) if options.host.is_empty() => {
                options.host = host;
                continue;
            }
            Argument::Operand(_) => return Err(UsageError::SeveralHosts),
        };

        let not_a_number = || UsageError::NotANumber(name.clone());
        match name.as_str() {
            "-4" => options.only = Some(Kind::A),
            "-6" => options.only = Some(Kind::Aaaa),
            "-q" => options.quiet = true,
            "-c" => options.count = Some(args.count().ok_or_else(not_a_number)?),
            "-i" => options.interval = args.seconds().ok_or_else(not_a_number)?.max(MIN_INTERVAL),
            "-W" => options.timeout = args.seconds().ok_or_else(not_a_number)?,
            "-w" => options.deadline = Some(args.seconds().ok_or_else(not_a_number)?),
            _ => return Err(UsageError::UnknownOption(name)),
        }
    }

    if options.host.is_empty() {
        return Err(UsageError::MissingHost);
    }
    Ok(options)
}

#[derive(Default)]
struct Tally {
    sent: u64,
    times: Vec<Duration>,
}

impl Tally {
    fn text(&self, host: &str) -> String {
        let received = self.times.len() as u64;
        let lost = (self.sent.saturating_sub(received) * 100).checked_div(self.sent).unwrap_or(0);
        let mut text = format!(
            "\n--- {host} ping statistics ---\n{} packets transmitted, {received} packets received, {lost}% packet loss\n",
            self.sent
        );

        if let Some(min) = self.times.iter().min()
            && let Some(max) = self.times.iter().max()
        {
            let all: Duration = self.times.iter().sum();
            let average = all / u32::try_from(received).unwrap_or(u32::MAX);
            let [min, average, max] = [*min, average, *max].map(milliseconds);
            _ = writeln!(text, "round-trip min/avg/max = {min}/{average}/{max} ms");
        }
        text
    }
}

fn milliseconds(time: Duration) -> String {
    format!("{}.{:03}", time.as_millis(), time.as_micros() % 1000)
}

/// The echo requests that have been sent.
#[derive(Default)]
struct Requests {
    sent_at: Vec<Instant>,
    /// Indexes into `sent_at`.
    answered: BTreeSet<usize>,
}

impl Requests {
    /// Marks a request as answered, and returns its round-trip time. Returns `None` for a duplicate or unknown reply.
    fn answer(&mut self, sequence: u16) -> Option<Duration> {
        // The 16-bit sequence number wraps around, so several requests can have the same number. Match the reply to the
        // most recent of them.
        let newest = self.sent_at.len().checked_sub(1)?;
        let back = usize::from((newest as u16).wrapping_sub(sequence));
        let index = newest.checked_sub(back)?;
        self.answered.insert(index).then(|| self.sent_at[index].elapsed())
    }

    fn all_answered(&self) -> bool {
        self.answered.len() == self.sent_at.len()
    }
}

struct Pinger {
    /// The ICMP socket. The `UdpSocket` type works for it, because ICMP and UDP sockets use the same system calls.
    socket: UdpSocket,
    to: IpAddr,
    id: u16,
    raw: bool,
}

impl Pinger {
    fn open(to: IpAddr) -> io::Result<Self> {
        let (family, protocol) = match to {
            IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp),
            IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6),
        };
        let open = |kind| socket(family, kind, SockFlag::SOCK_CLOEXEC, protocol);
        let (socket, raw) = match open(SockType::Raw) {
            Ok(socket) => (socket, true),
            Err(_) => (open(SockType::Datagram)?, false),
        };
        let id = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0) as u16;
        Ok(Self { socket: socket.into(), to, id, raw })
    }

    /// Sends echo requests and prints the replies, until the count or the deadline is reached.
    fn run(&self, options: &Options, tally: &Mutex<Tally>) -> io::Result<()> {
        let deadline = options.deadline.map(|limit| Instant::now() + limit);
        // On a datagram socket, the kernel chooses the ID and filters the replies itself.
        let expected_id = self.raw.then_some(self.id);

        let mut requests = Requests::default();
        loop {
            let now = Instant::now();
            let request = echo(self.to, self.id, requests.sent_at.len() as u16);
            self.socket.send_to(&request, SocketAddr::new(self.to, 0))?;
            requests.sent_at.push(now);
            lock(tally).sent += 1;

            // Receive replies until the next request is due or, after the last request, until the timeout.
            let is_last_request = options.count.is_some_and(|count| requests.sent_at.len() as u64 >= count);
            let pause = if is_last_request { options.timeout } else { options.interval };
            let until = deadline.map_or(now + pause, |deadline| deadline.min(now + pause));
            while let Some((bytes, ttl)) = self.receive(until) {
                let Some(sequence) = reply(&bytes, self.to, expected_id) else { continue };
                let Some(round_trip) = requests.answer(sequence) else { continue };

                // Count the reply before printing it. If a signal interrupts `ping` in between, the summary must not
                // count fewer replies than were printed.
                let mut tally = lock(tally);
                tally.times.push(round_trip);
                if !options.quiet {
                    self.print_reply(bytes.len(), sequence, ttl, round_trip);
                }

                if is_last_request && requests.all_answered() {
                    return Ok(());
                }
            }

            if is_last_request || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(());
            }
        }
    }

    fn print_reply(&self, length: usize, sequence: u16, ttl: Option<u8>, time: Duration) {
        let ttl = ttl.map(|ttl| format!(" ttl={ttl}")).unwrap_or_default();
        println!("{length} bytes from {}: seq={sequence}{ttl} time={} ms", self.to, milliseconds(time));
    }

    /// Returns the next ICMP message from the address being pinged, with the message's TTL if known. Returns `None` on
    /// timeout.
    fn receive(&self, until: Instant) -> Option<(Vec<u8>, Option<u8>)> {
        let mut buffer = [0; 2048];
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.socket.set_read_timeout(Some(left)).is_err() {
                return None;
            }
            let Ok((length, from)) = self.socket.recv_from(&mut buffer) else { continue };
            if from.ip() != self.to {
                continue;
            }

            let packet = &buffer[..length];
            // Only raw IPv4 sockets include the IP header.
            if !self.raw || self.to.is_ipv6() {
                return Some((packet.to_vec(), None));
            }
            // The low four bits of the first byte are the header's length in 32-bit words.
            let header_length = usize::from(packet.first()? & 15) * 4;
            let ttl = packet.get(8).copied();
            if let Some(message) = packet.get(header_length..) {
                return Some((message.to_vec(), ttl));
            }
        }
    }
}

/// Builds an echo request. The kernel fills in the checksum for IPv6 and for ping sockets.
fn echo(to: IpAddr, id: u16, sequence: u16) -> Vec<u8> {
    let mut message = vec![if to.is_ipv4() { 8 } else { 128 }, 0, 0, 0];
    message.extend(id.to_be_bytes());
    message.extend(sequence.to_be_bytes());
    message.resize(ICMP_HEADER + PAYLOAD, 0);
    if to.is_ipv4() {
        let sum = checksum(&message);
        message[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    message
}

/// Computes the Internet checksum (RFC 1071).
fn checksum(message: &[u8]) -> u16 {
    let words = message.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(*word.get(1).unwrap_or(&0)));
    let mut sum: u32 = words.sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

/// Returns the sequence number if `message` is a reply to one of our requests.
fn reply(message: &[u8], from: IpAddr, id: Option<u16>) -> Option<u16> {
    let [kind, 0, _, _, id_high, id_low, high, low] = *message.first_chunk::<ICMP_HEADER>()? else { return None };
    let expected = if from.is_ipv4() { 0 } else { 129 };
    let ours = id.is_none_or(|id| id.to_be_bytes() == [id_high, id_low]);
    (kind == expected && ours).then_some(u16::from_be_bytes([high, low]))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const V4: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const V6: IpAddr = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);

    #[test]
    fn an_echo_request_has_a_valid_checksum() {
        let message = echo(V4, 0x1234, 7);
        assert_eq!((message.len(), checksum(&message)), (64, 0));
        assert_eq!(message[..2], [8, 0]);
        assert_eq!(checksum(&[0xff]), !0xff00);
    }

    #[test]
    fn only_replies_to_our_own_echoes_count() {
        let mut message = echo(V4, 0x1234, 7);
        assert_eq!(reply(&message, V4, Some(0x1234)), None, "a request");
        message[0] = 0;
        assert_eq!(reply(&message, V4, Some(0x1234)), Some(7));
        assert_eq!(reply(&message, V4, Some(0x1235)), None);
        assert_eq!(reply(&message, V4, None), Some(7));
        assert_eq!(reply(&message[..7], V4, None), None);
        assert_eq!(reply(&message, V6, None), None);
    }

    #[test]
    fn the_summary_shows_loss_and_round_trip_times() {
        let times = [1500, 500, 1000].map(Duration::from_micros).to_vec();
        assert_eq!(
            Tally { sent: 4, times }.text("web"),
            "\n--- web ping statistics ---\n4 packets transmitted, 3 packets received, 25% packet loss\n\
             round-trip min/avg/max = 0.500/1.000/1.500 ms\n"
        );
        assert!(
            Tally { sent: 2, times: vec![] }
                .text("web")
                .ends_with("2 packets transmitted, 0 packets received, 100% packet loss\n")
        );
        assert!(Tally::default().text("web").contains(" 0% packet loss"));
    }

    #[test]
    fn options_are_parsed_or_rejected() {
        let read = |line: &str| read(line.split(' ').map(str::to_owned).collect());
        let options = read("-qc3 -W 0.5 -i .2 web").unwrap();
        assert_eq!((options.count, options.quiet, options.host.as_str()), (Some(3), true, "web"));
        assert_eq!((options.timeout, options.interval), (Duration::from_millis(500), Duration::from_millis(200)));
        let refused = |line| read(line).err().unwrap().to_string();
        assert_eq!(refused("-c 0 web"), "option -c needs a number");
        assert_eq!(refused("-W -1 web"), "option -W needs a number");
        assert_eq!(refused("-f web"), "unknown option -f");
        assert_eq!(refused("-q"), "missing host");
        assert_eq!(refused("a b"), "expected one host, but got several");
    }
}
