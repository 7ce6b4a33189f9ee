//! Turns a DNS query into a reply, without any I/O. Every possible input yields an [`Answer`].

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};

use super::DnsView;
use super::names::{Family, Names, Rotation};
use super::wire::{self, HEADER};

/// The TTL of answers in seconds. Docker uses the same value.
const TTL: u32 = 600;
/// The maximum size of a UDP reply without EDNS (RFC 1035, 2.3.4).
const DEFAULT_UDP_SIZE: u16 = 512;
/// The maximum size of a UDP reply, even if the client advertises more. Longer replies need TCP.
const MAX_UDP_SIZE: u16 = 4096;
/// The maximum length of a name in wire format, in bytes (RFC 1035, 2.3.4).
const MAX_NAME_LENGTH: usize = 255;
/// The length of an OPT record without options (RFC 6891, 6.1.2).
const OPT: usize = 11;
/// A compression pointer to the question's name, which directly follows the header (RFC 1035, 4.1.4).
const POINTER_TO_QUESTION: [u8; 2] = [0xc0, HEADER as u8];
/// The length of the fields before a record's data: name pointer, type, class, TTL and data length.
const RECORD_HEADER: usize = 12;
/// The flag in the header's third byte that marks a message as a response.
const QR: u8 = 0x80;

/// The transport over which a query arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// UDP. A reply that exceeds the client's limit is truncated, and the client retries over TCP.
    Udp,
    /// TCP, which allows replies of up to 65,535 bytes.
    Tcp,
}

/// The action to take for a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Send this message.
    Reply(Vec<u8>),
    /// Forward the query to an upstream DNS server. Only returned if the container's [`DnsView`] allows forwarding and
    /// lists an upstream server.
    Forward,
    /// Send nothing, because the message is shorter than a header or is itself a response.
    Ignore,
}

/// Answers one DNS query by looking up the name on the container's networks. `view` lists those networks.
pub fn answer(names: &Names, view: &DnsView, query: &[u8], transport: Transport, rotation: &mut Rotation) -> Answer {
    let parsed = match parse(query) {
        Ok(parsed) => parsed,
        Err(answer) => return answer,
    };
    let Some(question) = parsed.queries.first() else { return Answer::Ignore };
    if parsed.edns.as_ref().is_some_and(|edns| edns.version() != 0) {
        return reply(&parsed, query, ResponseCode::BADVERS, &[], transport);
    }

    match records(names, view, question, rotation) {
        Some(records) => reply(&parsed, query, ResponseCode::NoError, &records, transport),
        None if view.forward && !view.upstream.is_empty() => Answer::Forward,
        None => reply(&parsed, query, ResponseCode::ServFail, &[], transport),
    }
}

/// Builds an error reply to a well-formed query.
pub(super) fn failure(query: &[u8], code: ResponseCode) -> Option<Vec<u8>> {
    match reply(&parse(query).ok()?, query, code, &[], Transport::Udp) {
        Answer::Reply(bytes) => Some(bytes),
        _ => None,
    }
}

/// Parses a DNS query that has exactly one question. For any other message, returns `Err` with the action to take
/// instead.
fn parse(query: &[u8]) -> Result<Message, Answer> {
    let Some(header) = query.first_chunk::<HEADER>() else { return Err(Answer::Ignore) };
    let is_reply = header[2] & QR != 0;
    if is_reply {
        return Err(Answer::Ignore);
    }

    // The opcode is the four bits after the QR flag.
    let opcode = (header[2] >> 3) & 0xf;
    if opcode != u8::from(OpCode::Query) {
        return Err(Answer::Reply(header_only(header, ResponseCode::NotImp)));
    }

    // A valid query has one question and no answer or authority records. It may have up to two records in its
    // additional section: EDNS and a signature.
    let [questions, answers, authorities, additionals] =
        [4, 6, 8, 10].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
    let has_valid_counts = questions == 1 && answers == 0 && authorities == 0 && additionals <= 2;
    if has_valid_counts
        && wire::question(query).is_some()
        && let Ok(message) = Message::from_vec(query)
    {
        return Ok(message);
    }
    Err(Answer::Reply(header_only(header, ResponseCode::FormErr)))
}

/// Builds a header-only reply, for a message whose body can't be trusted.
fn header_only(header: &[u8; HEADER], code: ResponseCode) -> Vec<u8> {
    let mut reply = [0; HEADER];
    reply[..2].copy_from_slice(&header[..2]);
    // Set the response flag (QR), and copy the opcode and the recursion desired flag (RD) from the query.
    reply[2] = QR | (header[2] & 0x79);
    reply[3] = code.low();
    reply.to_vec()
}

/// An answer record's type and its data in wire format.
struct Data(RecordType, Vec<u8>);

impl Data {
    fn address(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(ip) => Self(RecordType::A, ip.octets().to_vec()),
            IpAddr::V6(ip) => Self(RecordType::AAAA, ip.octets().to_vec()),
        }
    }
}

/// Returns the records that answer the question. The list is empty if the name exists but has no records of the
/// requested type. Returns `None` if the name is unknown.
fn records(names: &Names, view: &DnsView, question: &Query, rotation: &mut Rotation) -> Option<Vec<Data>> {
    if !matches!(question.query_class(), DNSClass::IN | DNSClass::ANY) {
        return None;
    }

    let name = question.name();
    let family = match question.query_type() {
        RecordType::A => Family::V4,
        RecordType::AAAA => Family::V6,
        RecordType::PTR => {
            let target = names.reverse(view, arpa_address(name)?)?;
            return Some(vec![Data(RecordType::PTR, wire_name(target)?)]);
        }
        _ if names.knows(view, &text(name)?) => return Some(Vec::new()),
        _ => return None,
    };

    let host = text(name)?;
    let mut addresses = names.resolve(view, &host, family)?;
    rotation.turn(&host, family, &mut addresses);
    Some(addresses.into_iter().map(Data::address).collect())
}

/// Normalizes a DNS name for lookup: lowercase, without a trailing dot. Returns `None` if the name can't be in the name
/// tables, for example because one of its DNS labels contains a dot.
fn text(name: &Name) -> Option<String> {
    let mut text = String::with_capacity(64);
    for label in name.iter() {
        let label = std::str::from_utf8(label).ok()?;
        if label.contains('.') {
            return None;
        }
        if !text.is_empty() {
            text.push('.');
        }
        text.push_str(&label.to_ascii_lowercase());
    }
    (!text.is_empty()).then_some(text)
}

/// Returns the IP address that a reverse lookup name (`in-addr.arpa` or `ip6.arpa`) stands for. Returns `None` unless
/// the name spells out a complete address.
fn arpa_address(name: &Name) -> Option<IpAddr> {
    let network = name.parse_arpa_name().ok()?;
    (network.prefix_len() == network.max_prefix_len()).then(|| network.addr())
}

/// Encodes a name in wire format. Returns `None` if a label is empty or over 63 bytes, or the name is over 255 bytes.
fn wire_name(text: &str) -> Option<Vec<u8>> {
    let mut wire = Vec::with_capacity(text.len() + 2);
    for label in text.trim_suffix('.').split('.') {
        wire.push(u8::try_from(label.len()).ok().filter(|length| (1..=63).contains(length))?);
        wire.extend(label.as_bytes());
    }
    wire.push(0);
    (wire.len() <= MAX_NAME_LENGTH).then_some(wire)
}

/// Builds a reply from the header, the original question, as many records as fit, and an OPT record if the query had
/// one.
fn reply(parsed: &Message, query: &[u8], code: ResponseCode, records: &[Data], transport: Transport) -> Answer {
    let Some((name, type_and_class)) = wire::question(query) else { return Answer::Ignore };
    let edns = parsed.edns.as_ref();
    let limit = match transport {
        Transport::Tcp => u16::MAX,
        Transport::Udp => edns.map_or(DEFAULT_UDP_SIZE, Edns::max_payload).clamp(DEFAULT_UDP_SIZE, MAX_UDP_SIZE),
    };
    let opt_record_size = if edns.is_some() { OPT } else { 0 };
    let room = usize::from(limit) - opt_record_size;

    // The header is filled in last, because it counts the records.
    let mut reply = Vec::with_capacity(DEFAULT_UDP_SIZE.into());
    reply.extend([0; HEADER]);
    reply.extend(name);
    reply.extend(type_and_class);

    let mut answers = 0_u16;
    for Data(kind, data) in records {
        if reply.len() + RECORD_HEADER + data.len() > room {
            break;
        }
        append_record(&mut reply, *kind, data);
        answers += 1;
    }
    if let Some(edns) = edns {
        append_opt_record(&mut reply, edns, code);
    }

    let truncated = usize::from(answers) < records.len();
    reply[..HEADER].copy_from_slice(&reply_header(parsed, code, answers, truncated));
    Answer::Reply(reply)
}

/// Builds the header of a reply to `query` (RFC 1035, 4.1.1).
fn reply_header(query: &Message, code: ResponseCode, answers: u16, truncated: bool) -> [u8; HEADER] {
    let truncated = u8::from(truncated) << 1;
    let recursion_desired = u8::from(query.metadata.recursion_desired);
    let recursion_available = u8::from(code == ResponseCode::NoError) << 7;
    let checking_disabled = u8::from(query.metadata.checking_disabled) << 4;

    let mut header = [0; HEADER];
    header[..2].copy_from_slice(&query.metadata.id.to_be_bytes());
    header[2] = QR | truncated | recursion_desired;
    header[3] = recursion_available | checking_disabled | code.low();

    // The numbers of questions, answers and additional records.
    header[5] = 1;
    header[6..8].copy_from_slice(&answers.to_be_bytes());
    header[11] = u8::from(query.edns.is_some());
    header
}

/// Appends an answer record for the question's name.
fn append_record(reply: &mut Vec<u8>, kind: RecordType, data: &[u8]) {
    reply.extend(POINTER_TO_QUESTION);
    reply.extend(u16::from(kind).to_be_bytes());
    reply.extend(u16::from(DNSClass::IN).to_be_bytes());
    reply.extend(TTL.to_be_bytes());
    // The length can't overflow, because the record fits in the message.
    reply.extend(u16::try_from(data.len()).unwrap_or(0).to_be_bytes());
    reply.extend(data);
}

/// Appends the EDNS (OPT) record. Its fields are the empty DNS root name, the record type, our maximum payload size (in
/// the class field), the extended response code, version 0, the query's DNSSEC OK bit and an empty list of options.
fn append_opt_record(reply: &mut Vec<u8>, edns: &Edns, code: ResponseCode) {
    reply.push(0);
    reply.extend(u16::from(RecordType::OPT).to_be_bytes());
    reply.extend(MAX_UDP_SIZE.to_be_bytes());
    reply.extend([code.high(), 0, u8::from(edns.flags().dnssec_ok) << 7, 0, 0, 0]);
}
