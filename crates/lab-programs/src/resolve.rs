//! A stub resolver (RFC 1035, resolv.conf(5)) that uses `/etc/hosts` and the DNS servers in `/etc/resolv.conf`.
//! Addresses stay in the order that the server returned them.
//!
//! Not supported: EDNS (truncated responses are retried over TCP), caching, `nsswitch.conf`, and options other than
//! `ndots`.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use nix::sys::socket::{setsockopt, sockopt};

use crate::deadline::{Deadline, TimedReader};

/// The timeout for each query to one server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of attempts per server.
const ROUNDS: usize = 2;
/// The maximum number of servers, as in resolv.conf(5).
const MAX_SERVERS: usize = 3;
const SERVFAIL: u8 = 2;
const REFUSED: u8 = 5;

/// The record type of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    A,
    Aaaa,
    Ptr,
}

impl Kind {
    fn record_type(self) -> RecordType {
        match self {
            Self::A => RecordType::A,
            Self::Aaaa => RecordType::AAAA,
            Self::Ptr => RecordType::PTR,
        }
    }

    fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::A } else { Self::Aaaa }
    }
}

/// The data of a resource record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Data {
    Address(IpAddr),
    /// The target of a CNAME record.
    Alias(String),
    /// The target of a PTR record.
    Name(String),
}

/// A DNS response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reply {
    /// The response code: 0 is NOERROR, 2 is SERVFAIL and 3 is NXDOMAIN.
    pub code: u8,
    pub authoritative: bool,
    pub records: Vec<(String, Data)>,
    truncated: bool,
}

impl Reply {
    fn addresses(&self) -> Vec<IpAddr> {
        let addresses = self.records.iter().filter_map(|(_, data)| match data {
            Data::Address(ip) => Some(*ip),
            _ => None,
        });
        addresses.collect()
    }

    #[cfg(test)]
    pub fn of(code: u8, records: Vec<(String, Data)>) -> Self {
        Self { code, authoritative: false, records, truncated: false }
    }
}

/// A resolver configured from the container's `/etc/resolv.conf` and `/etc/hosts`.
#[derive(Debug, Default)]
pub(crate) struct Resolver {
    pub servers: Vec<IpAddr>,
    search: Vec<String>,
    ndots: usize,
    hosts: String,
    deadline: Deadline,
}

impl Resolver {
    pub fn new() -> Self {
        let read = |path| std::fs::read(path).map(|text| String::from_utf8_lossy(&text).into_owned());
        Self::of(&read("/etc/resolv.conf").unwrap_or_default(), read("/etc/hosts").unwrap_or_default())
    }

    /// Treats servers that haven't responded by `deadline` as silent.
    pub fn until(self, deadline: Deadline) -> Self {
        Self { deadline, ..self }
    }

    /// Creates a resolver from the contents of `/etc/resolv.conf` and `/etc/hosts`.
    pub fn of(resolv_conf: &str, hosts: String) -> Self {
        let mut resolver = Self { ndots: 1, hosts, ..Self::default() };
        for line in resolv_conf.lines() {
            let mut fields = line.split_whitespace();
            match fields.next() {
                Some("nameserver") => {
                    resolver.servers.extend(fields.next().and_then(|text| text.parse::<IpAddr>().ok()))
                }
                Some("search" | "domain") => resolver.search = fields.map(str::to_owned).collect(),
                Some("options") => {
                    // The last valid `ndots:N` wins.
                    let mut ndots = fields.filter_map(|option| option.strip_prefix("ndots:")?.parse().ok());
                    resolver.ndots = ndots.next_back().unwrap_or(resolver.ndots);
                }
                _ => {}
            }
        }

        resolver.servers.truncate(MAX_SERVERS);
        if resolver.servers.is_empty() {
            resolver.servers.push(Ipv4Addr::LOCALHOST.into());
        }
        resolver
    }

    /// Returns the names to query for `name`, in order, after applying the search list.
    pub fn candidates(&self, name: &str) -> Vec<String> {
        if let Some(absolute) = name.strip_suffix('.') {
            return vec![absolute.to_owned()];
        }
        let mut names: Vec<String> = self.search.iter().map(|domain| format!("{name}.{domain}")).collect();
        let at = if name.matches('.').count() >= self.ndots { 0 } else { names.len() };
        names.insert(at, name.to_owned());
        names
    }

    /// Queries the DNS servers and returns the first server that responds, together with its response.
    ///
    /// A SERVFAIL or REFUSED response is returned only if no other server gives a better response. Unreachable servers
    /// are not retried.
    pub fn ask(&self, name: &str, kind: Kind) -> Option<(IpAddr, Reply)> {
        let mut error_response = None;
        let mut servers = self.servers.clone();
        for _ in 0..ROUNDS {
            let mut timed_out = Vec::new();
            for server in servers {
                match ask(SocketAddr::new(server, 53), name, kind, self.deadline) {
                    Ok(reply) if matches!(reply.code, SERVFAIL | REFUSED) => error_response = Some((server, reply)),
                    Ok(reply) => return Some((server, reply)),
                    // A receive timeout is reported as `WouldBlock`.
                    Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                        timed_out.push(server);
                    }
                    Err(_) => {}
                }
            }

            // Try the servers that timed out again, unless another one has responded.
            if error_response.is_some() {
                break;
            }
            servers = timed_out;
        }
        error_response
    }

    /// Resolves a host name or IP literal. Returns an empty list if the host doesn't exist or no server responds.
    ///
    /// DNS is queried for IPv4 addresses first, and for IPv6 addresses if there are none. `only` restricts the result
    /// to one family.
    pub fn addresses(&self, host: &str, only: Option<Kind>) -> Vec<IpAddr> {
        let wanted = |kind: Kind| only.is_none_or(|only| only == kind);

        let bare = host.strip_circumfix('[', ']').unwrap_or(host);
        if let Ok(address) = bare.parse::<IpAddr>() {
            return if wanted(Kind::of(address)) { vec![address] } else { Vec::new() };
        }

        // `/etc/hosts` takes precedence over DNS.
        let mut local: Vec<IpAddr> = hosts_lines(&self.hosts, host).filter(|ip| wanted(Kind::of(*ip))).collect();
        local.sort_by_key(IpAddr::is_ipv6);
        if !local.is_empty() {
            return local;
        }

        for name in self.candidates(host).into_iter().filter(|name| is_name(name)) {
            for kind in [Kind::A, Kind::Aaaa].into_iter().filter(|kind| wanted(*kind)) {
                // If no server responds, trying the next name is pointless.
                let Some((_, reply)) = self.ask(&name, kind) else { return Vec::new() };
                let found = reply.addresses();
                if !found.is_empty() {
                    return found;
                }
            }
        }
        Vec::new()
    }
}

fn hosts_lines<'a>(hosts: &'a str, host: &'a str) -> impl Iterator<Item = IpAddr> + 'a {
    hosts.lines().filter_map(move |line| {
        let mut fields = line.split('#').next()?.split_whitespace();
        let address = fields.next()?.parse().ok()?;
        fields.any(|name| name.eq_ignore_ascii_case(host)).then_some(address)
    })
}

/// Returns the reverse lookup name of an address (RFC 1035, 3.5 and RFC 3596, 2.5).
pub(super) fn arpa(address: IpAddr) -> String {
    printable(&Name::from(address))
}

/// Queries one server over UDP, and retries over TCP if the response is truncated.
fn ask(server: SocketAddr, name: &str, kind: Kind, deadline: Deadline) -> io::Result<Reply> {
    let id = RandomState::new().build_hasher().finish() as u16;
    let query = question(id, name, kind)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, format!("'{name}' is not a valid DNS name")))?;

    let reply = ask_over_udp(server, &query, deadline.cap(TIMEOUT))?;
    if reply.truncated { ask_over_tcp(server, &query, deadline.cap(TIMEOUT)) } else { Ok(reply) }
}

fn ask_over_udp(server: SocketAddr, query: &[u8], timeout: Duration) -> io::Result<Reply> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;

    // Ask the kernel to report an unreachable host as an error. By default it only reports a closed port. Failing to
    // set the option is harmless: a query to an unreachable host then just waits for the timeout.
    let _ = match server {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true),
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true),
    };
    socket.send(query)?;

    let deadline = Deadline::after(Some(timeout));
    let mut buffer = [0; 4096];
    while !deadline.has_passed() {
        socket.set_read_timeout(deadline.left())?;
        let length = socket.recv(&mut buffer)?;

        // Ignore malformed responses and responses to earlier queries.
        if let Some(reply) = parse(&buffer[..length], query) {
            return Ok(reply);
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn ask_over_tcp(server: SocketAddr, query: &[u8], timeout: Duration) -> io::Result<Reply> {
    let deadline = Deadline::after(Some(timeout));
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;

    let mut framed = u16::try_from(query.len()).unwrap_or(0).to_be_bytes().to_vec();
    framed.extend(query);
    stream.write_all(&framed)?;

    let mut stream = TimedReader(stream, deadline);
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes)?;
    parse(&bytes, query).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Returns whether `name` is a valid DNS name: labels of 1 to 63 bytes, and at most 253 bytes in total.
pub(super) fn is_name(name: &str) -> bool {
    question(0, name, Kind::A).is_some()
}

fn question(id: u16, name: &str, kind: Kind) -> Option<Vec<u8>> {
    // Send the name's labels exactly as the user typed them, because a container's name doesn't have to be a valid host
    // name.
    let name = Name::from_labels(name.split('.').map(str::as_bytes)).ok()?;
    let mut message = Message::new(id, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name, kind.record_type()));
    message.to_vec().ok()
}

/// Parses the response to `query`. Returns `None` if it is malformed or belongs to another query.
fn parse(bytes: &[u8], query: &[u8]) -> Option<Reply> {
    let response = Message::from_vec(bytes).ok()?;
    let query = Message::from_vec(query).ok()?;
    let header = &response.metadata;

    // An error response may leave out the question.
    let same_question = response.queries == query.queries
        || (response.queries.is_empty() && header.response_code != ResponseCode::NoError);
    if header.id != query.metadata.id || header.message_type != MessageType::Response || !same_question {
        return None;
    }

    let records = response.answers.iter().filter_map(|record| {
        let data = match &record.data {
            RData::A(address) => Data::Address(address.0.into()),
            RData::AAAA(address) => Data::Address(address.0.into()),
            RData::CNAME(target) => Data::Alias(printable(target)),
            RData::PTR(target) => Data::Name(printable(target)),
            _ => return None,
        };
        Some((printable(&record.name), data))
    });

    Some(Reply {
        code: header.response_code.low(),
        authoritative: header.authoritative,
        truncated: header.truncation,
        records: records.collect(),
    })
}

/// Formats a name without its final dot. Unprintable bytes are replaced, so that a server can't inject terminal escape
/// sequences.
fn printable(name: &Name) -> String {
    let character = |byte: &u8| if byte.is_ascii_graphic() { char::from(*byte) } else { '?' };
    name.iter().map(|label| label.iter().map(character).collect::<String>()).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a DNS response and the query that it answers. The query asks for the A records of `alias.`, and the
    /// response has a CNAME and two A records.
    fn answer() -> (Vec<u8>, Vec<u8>) {
        let query = question(7, "alias", Kind::A).unwrap();
        let mut bytes = query.clone();
        (bytes[2], bytes[3], bytes[7]) = (0x85, 0x80, 3);
        bytes.extend(b"\xc0\x0c\0\x05\0\x01\0\0\x02\x58\0\x08\x03web\x01x\xc0\x12"); // CNAME web.x.
        let target = bytes.len() - 8;
        for last in [3, 2] {
            bytes.extend([0xc0, target as u8, 0, 1, 0, 1, 0, 0, 2, 0x58, 0, 4, 10, 0, 1, last]);
        }
        (bytes, query)
    }

    #[test]
    fn records_keep_their_order() {
        let (bytes, query) = answer();
        let reply = parse(&bytes, &query).unwrap();
        assert_eq!((reply.code, reply.authoritative, reply.truncated), (0, true, false));
        let address = |last| Data::Address(IpAddr::from([10, 0, 1, last]));
        let expected = [("alias", Data::Alias("web.x".into())), ("web.x", address(3)), ("web.x", address(2))];
        assert_eq!(reply.records, expected.map(|(name, data)| (name.to_owned(), data)));
    }

    /// Returns the full response, with the ID of `query`.
    fn reply_to(query: &[u8]) -> Vec<u8> {
        let (mut reply, _) = answer();
        reply[..2].copy_from_slice(&query[..2]);
        reply
    }

    #[test]
    fn a_truncated_response_is_retried_over_tcp() {
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        let server = udp.local_addr().unwrap();
        let tcp = std::net::TcpListener::bind(server).unwrap();

        std::thread::spawn(move || {
            let length = answer_wrongly_then_truncated(&udp);

            // Over TCP, send the full response. Each message starts with a two-byte length.
            let (mut stream, _) = tcp.accept().unwrap();
            let mut query = [0; 512];
            stream.read_exact(&mut query[..2 + length]).unwrap();
            let reply = reply_to(&query[2..]);
            stream.write_all(&(reply.len() as u16).to_be_bytes()).unwrap();
            stream.write_all(&reply).unwrap();
        });

        let reply = ask(server, "alias", Kind::A, Deadline::default()).unwrap();
        assert_eq!((reply.records.len(), reply.truncated), (3, false));
    }

    /// Receives a query, answers a different question, and then sends a truncated response. Returns the query's length.
    fn answer_wrongly_then_truncated(udp: &UdpSocket) -> usize {
        let mut query = [0; 512];
        let (length, from) = udp.recv_from(&mut query).unwrap();

        let mut other_question = reply_to(&query);
        // The name's first letter follows the 12-byte header and a length byte.
        other_question[13] = b'x';
        udp.send_to(&other_question, from).unwrap();

        let mut truncated = query[..length].to_vec();
        // These flags mark a response with the TC (truncated) bit set.
        truncated[2..4].copy_from_slice(&[0x83, 0x80]);
        udp.send_to(&truncated, from).unwrap();
        length
    }

    #[test]
    fn responses_to_other_queries_are_ignored() {
        let (bytes, query) = answer();
        for at in [0, 2, 13] {
            let mut other = bytes.clone();
            other[at] ^= 0x81;
            assert_eq!(parse(&other, &query), None, "byte {at}");
        }
    }

    #[test]
    fn a_refusal_may_come_without_the_question() {
        let query = question(7, "web", Kind::A).unwrap();
        let bytes = [0, 7, 0x81, 0x82, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(parse(&bytes, &query).unwrap().code, 2);
    }

    #[test]
    fn invalid_names_are_rejected() {
        for name in ["", "a..b", &"a".repeat(64), &["abcdefghi"; 30].join(".")] {
            assert!(!is_name(name), "{name}");
        }
    }

    #[test]
    fn the_search_list_comes_first_for_names_with_few_dots() {
        let resolver = |text: &str| Resolver::of(text, String::new());
        let names = |text: &str, name: &str| resolver(text).candidates(name).join(" ");
        assert_eq!(names("search x y", "web"), "web.x web.y web");
        assert_eq!(names("search x y", "web.z"), "web.z web.z.x web.z.y");
        assert_eq!(names("search x\noptions timeout:1 ndots:0", "web"), "web web.x");
        assert_eq!(names("search x", "web."), "web");
        assert_eq!(resolver("").servers, [IpAddr::from([127, 0, 0, 1])]);
        assert_eq!(resolver("nameserver 10.0.0.1\nnameserver x\nnameserver ::1").servers.len(), 2);
    }

    #[test]
    fn hosts_and_addresses_need_no_server() {
        let resolver = Resolver::of("", "127.0.0.1 localhost\n::1\tlocalhost ip6 # loop web\n10.0.1.9 Web\n".into());
        let found = |host, only| resolver.addresses(host, only).iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(found("localhost", None), ["127.0.0.1", "::1"]);
        assert_eq!(found("localhost", Some(Kind::Aaaa)), ["::1"]);
        assert_eq!(found("web", None), ["10.0.1.9"]);
        assert_eq!(found("10.1.1.1", None), ["10.1.1.1"]);
        assert_eq!(found("[fd00::1]", None), ["fd00::1"]);
        assert!(found("10.1.1.1", Some(Kind::Aaaa)).is_empty());
    }

    #[test]
    fn addresses_map_to_reverse_lookup_names() {
        assert_eq!(arpa("10.0.1.3".parse().unwrap()), "3.1.0.10.in-addr.arpa");
        let v6 = arpa("fd00:1::a3".parse().unwrap());
        assert!(v6.starts_with("3.a.0.0.") && v6.ends_with(".1.0.0.0.0.0.d.f.ip6.arpa"), "{v6}");
    }

    proptest! {
        #[test]
        fn arbitrary_responses_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let (_, query) = answer();
            let _ = parse(&bytes, &query);
        }

        #[test]
        fn a_corrupted_response_is_parsed_or_rejected(changes in proptest::collection::vec((12usize..80, any::<u8>()), 1..4)) {
            let (mut bytes, query) = answer();
            for (at, value) in changes {
                let length = bytes.len();
                bytes[at % length] = value;
            }
            if let Some(reply) = parse(&bytes, &query) {
                prop_assert!(reply.records.iter().all(|(name, _)| name.len() <= 255));
            }
        }
    }
}
