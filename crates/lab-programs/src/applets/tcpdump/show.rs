//! Formats packets as tcpdump does, without I/O.

use std::net::Ipv4Addr;

use super::packet::{ESP, ICMP, ICMP6, Ip, Packet, TCP, UDP, read_u16, read_u32};

/// The UDP port of VXLAN.
const VXLAN: u16 = 4789;
/// The ports on which tcpdump decodes HTTP.
const HTTP: [u16; 2] = [80, 8080];
/// The maximum depth of encapsulation to decode.
const MAX_DEPTH: usize = 4;

/// The flags of a TCP segment, and tcpdump's letters for them.
const FIN: u8 = 1;
const SYN: u8 = 2;
const RST: u8 = 4;
const ACK: u8 = 16;
const FLAG_LETTERS: [(u8, char); 8] =
    [(FIN, 'F'), (SYN, 'S'), (RST, 'R'), (8, 'P'), (ACK, '.'), (32, 'U'), (64, 'E'), (128, 'W')];

/// Formats a packet, with one more line for each encapsulated packet.
pub fn describe(packet: &Packet<'_>) -> String {
    wrapped(packet, 0)
}

fn wrapped(packet: &Packet<'_>, depth: usize) -> String {
    match packet {
        Packet::Ip(ip) => {
            let family = if ip.from.is_ipv4() { "IP" } else { "IP6" };
            let from = ip.from;
            let to = ip.to;
            let what = describe_payload(ip, depth).unwrap_or_else(|| "[|ip]".into());
            match ip.ports() {
                Some((source, destination)) => format!("{family} {from}.{source} > {to}.{destination}: {what}"),
                None => format!("{family} {from} > {to}: {what}"),
            }
        }
        Packet::Arp(message) => arp(message).unwrap_or_else(|| "ARP, [|arp]".into()),
        Packet::Other(kind, length) => format!("ethertype Unknown (0x{kind:04x}), length {length}"),
    }
}

/// Formats an IP packet's payload. Returns `None` if it is truncated.
fn describe_payload(ip: &Ip<'_>, depth: usize) -> Option<String> {
    let length = ip.payload.len();
    Some(match ip.protocol {
        UDP => {
            // The UDP header has 8 bytes.
            let data = ip.payload.get(8..)?;
            let (_, destination) = ip.ports()?;
            let tunneled = if destination == VXLAN { vxlan(data, depth) } else { None };
            tunneled.unwrap_or_else(|| format!("UDP, length {}", data.len()))
        }
        TCP => tcp(ip)?,
        ICMP => icmp(ip.payload)?,
        ICMP6 => format!("ICMP6, length {length}"),
        ESP => {
            let spi = read_u32(ip.payload, 0)?;
            let sequence = read_u32(ip.payload, 4)?;
            format!("ESP(spi=0x{spi:08x},seq=0x{sequence:x}), length {length}")
        }
        other => format!("ip-proto-{other} {length}"),
    })
}

/// Formats an ICMP message. Returns `None` if it is truncated.
fn icmp(message: &[u8]) -> Option<String> {
    let length = message.len();
    let name = match message.first()? {
        0 => "echo reply",
        8 => "echo request",
        kind => return Some(format!("ICMP type-#{kind}, length {length}")),
    };

    let id = read_u16(message, 4)?;
    let sequence = read_u16(message, 6)?;
    Some(format!("ICMP {name}, id {id}, seq {sequence}, length {length}"))
}

fn vxlan(data: &[u8], depth: usize) -> Option<String> {
    let (head, frame) = data.split_first_chunk::<8>()?;
    let sign = if head[0] & 8 == 0 { "." } else { "I" };
    let flags = head[0];
    let vni = read_u32(head, 4)? >> 8;
    let inner = match Packet::of_frame(frame) {
        Some(packet) if depth < MAX_DEPTH => wrapped(&packet, depth + 1),
        _ => "[|ether]".to_owned(),
    };
    Some(format!("VXLAN, flags [{sign}] (0x{flags:02x}), vni {vni}\n{inner}"))
}

/// Formats a TCP segment. Returns `None` if it is truncated.
fn tcp(ip: &Ip<'_>) -> Option<String> {
    let segment = ip.payload;
    let sequence = read_u32(segment, 4)?;
    let acknowledged = read_u32(segment, 8)?;
    // The high four bits are the header's length in 32-bit words. Options follow the fixed 20 bytes.
    let header_length = usize::from(segment.get(12)? >> 4) * 4;
    let flags = *segment.get(13)?;
    let window = read_u16(segment, 14)?;
    let options = options(segment.get(20..header_length)?);
    let data = segment.get(header_length..)?;

    let mut fields = vec![format!("Flags [{}]", flag_letters(flags))];
    if !data.is_empty() {
        fields.push(format!("seq {sequence}:{}", sequence.wrapping_add(data.len() as u32)));
    } else if flags & (FIN | SYN | RST) != 0 {
        fields.push(format!("seq {sequence}"));
    }
    if flags & ACK != 0 {
        fields.push(format!("ack {acknowledged}"));
    }
    fields.push(format!("win {window}"));
    if !options.is_empty() {
        fields.push(format!("options [{}]", options.join(",")));
    }
    fields.push(format!("length {}", data.len()));
    let line = fields.join(", ");

    let (from, to) = ip.ports()?;
    let is_http = !data.is_empty() && (HTTP.contains(&from) || HTTP.contains(&to));
    Some(if is_http { format!("{line}: {}", http(data)) } else { line })
}

fn flag_letters(flags: u8) -> String {
    if flags == 0 {
        return "none".to_owned();
    }
    FLAG_LETTERS.iter().filter(|(bit, _)| flags & bit != 0).map(|(_, letter)| letter).collect()
}

/// Formats HTTP data, with its first line if that starts a request or a response.
fn http(data: &[u8]) -> String {
    let first_line = data.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    let first_line = String::from_utf8_lossy(first_line);
    if ["GET ", "POST ", "HEAD ", "PUT ", "HTTP/"].iter().any(|start| first_line.starts_with(start)) {
        format!("HTTP: {}", first_line.escape_default())
    } else {
        "HTTP".to_owned()
    }
}

/// Formats TCP options, up to the first malformed one.
fn options(mut rest: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    loop {
        match rest {
            [0, ..] => {
                found.push("eol".to_owned());
                break;
            }
            [1, next @ ..] => {
                found.push("nop".to_owned());
                rest = next;
            }
            // All other options have a length, which includes their first two bytes.
            [kind, length @ 2..=u8::MAX, tail @ ..] => {
                let Some((value, next)) = tail.split_at_checked(usize::from(length - 2)) else { break };
                found.push(option(*kind, value));
                rest = next;
            }
            _ => break,
        }
    }
    found
}

fn option(kind: u8, value: &[u8]) -> String {
    match (kind, value.len()) {
        (2, 2) => format!("mss {}", read_u16(value, 0).unwrap_or(0)),
        (3, 1) => format!("wscale {}", value[0]),
        (4, 0) => "sackOK".to_owned(),
        (8, 8) => format!("TS val {} ecr {}", read_u32(value, 0).unwrap_or(0), read_u32(value, 4).unwrap_or(0)),
        _ => format!("unknown-{kind}"),
    }
}

fn arp(message: &[u8]) -> Option<String> {
    let ip = |at: usize| Some(Ipv4Addr::from(*message.get(at..)?.first_chunk::<4>()?));
    let length = message.len();
    Some(match read_u16(message, 6)? {
        1 => format!("ARP, Request who-has {} tell {}, length {length}", ip(24)?, ip(14)?),
        2 => {
            let mac: Vec<String> = message.get(8..14)?.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("ARP, Reply {} is-at {}, length {length}", ip(14)?, mac.join(":"))
        }
        other => format!("ARP, oper-#{other}, length {length}"),
    })
}

/// Formats a packet as ASCII, with a dot for each unprintable byte.
pub fn text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'\r' if matches!(bytes.get(at + 1), None | Some(b'\n')) => {}
            b' '..=b'~' | b'\n' | b'\t' => text.push(char::from(*byte)),
            _ => text.push('.'),
        }
    }
    text
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn ip(protocol: u8, payload: &[u8]) -> Vec<u8> {
        let length = (20 + payload.len() as u16).to_be_bytes();
        let head = [0x45, 0, length[0], length[1], 0, 0, 0, 0, 64, protocol, 0, 0, 10, 0, 1, 3, 10, 0, 1, 4];
        [&head[..], payload].concat()
    }

    fn line_text(packet: &[u8]) -> String {
        describe(&Packet::read(0x0800, packet))
    }

    /// Encodes 16-bit header fields in network byte order.
    fn u16_fields(fields: &[u16]) -> Vec<u8> {
        fields.iter().flat_map(|field| field.to_be_bytes()).collect()
    }

    /// The expected output matches that of tcpdump 4.99.3 for the same packets.
    #[test]
    fn packets_are_formatted_like_tcpdump() {
        // Source port, destination port, length and checksum.
        let udp_header = u16_fields(&[40000, 8000, 17, 0]);
        let udp = ip(UDP, &[&udp_header[..], b"card 4711"].concat());
        assert_eq!(line_text(&udp), "IP 10.0.1.3.40000 > 10.0.1.4.8000: UDP, length 9");

        let vxlan = in_vxlan(4097, udp);
        assert_eq!(
            line_text(&ip(UDP, &vxlan)),
            "IP 10.0.1.3.57845 > 10.0.1.4.4789: VXLAN, flags [I] (0x08), vni 4097\n\
             IP 10.0.1.3.40000 > 10.0.1.4.8000: UDP, length 9"
        );

        let spi_and_sequence = [0x8a1b_2c3d, 1].map(u32::to_be_bytes).concat();
        let esp = ip(ESP, &[spi_and_sequence, vec![7; 80]].concat());
        assert_eq!(line_text(&esp), "IP 10.0.1.3 > 10.0.1.4: ESP(spi=0x8a1b2c3d,seq=0x1), length 88");

        // Type 8 with code 0, checksum, ID and sequence number.
        let echo_header = u16_fields(&[0x0800, 0, 7, 1]);
        let echo = ip(ICMP, &[echo_header, vec![0; 56]].concat());
        assert_eq!(line_text(&echo), "IP 10.0.1.3 > 10.0.1.4: ICMP echo request, id 7, seq 1, length 64");
    }

    /// Wraps an IPv4 packet in an Ethernet frame, a VXLAN header, and a UDP header from port 57845 to 4789.
    fn in_vxlan(vni: u32, packet: Vec<u8>) -> Vec<u8> {
        let mac_addresses = vec![0; 12];
        let ether_type_ipv4 = u16_fields(&[0x0800]);
        let outer_udp_header = u16_fields(&[57845, 4789, 0, 0]);
        let vxlan_flags = vec![0x08, 0, 0, 0];
        let vni_field = (vni << 8).to_be_bytes().to_vec();
        [outer_udp_header, vxlan_flags, vni_field, mac_addresses, ether_type_ipv4, packet].concat()
    }

    #[test]
    fn tcp_segments_are_formatted_like_tcpdump() {
        let ports = u16_fields(&[43312, 80]);
        let sequence_and_ack = [1001, 2001].map(u32::to_be_bytes).concat();
        // A header length of 8 words with the flags PSH and ACK, then the window, checksum and urgent pointer.
        let control = u16_fields(&[0x8018, 502, 0, 0]);
        // Two NOPs, and a timestamp option of 10 bytes with the values 1 and 2.
        let options = vec![1, 1, 8, 10, 0, 0, 0, 1, 0, 0, 0, 2];
        let request = b"GET /?card=4711 HTTP/1.1\r\nHost: bank\r\n\r\n".to_vec();

        let tcp = ip(TCP, &[ports, sequence_and_ack, control, options, request].concat());
        assert_eq!(
            line_text(&tcp),
            "IP 10.0.1.3.43312 > 10.0.1.4.80: Flags [P.], seq 1001:1041, ack 2001, win 502, \
             options [nop,nop,TS val 1 ecr 2], length 40: HTTP: GET /?card=4711 HTTP/1.1"
        );
    }

    #[test]
    fn unprintable_bytes_are_shown_as_dots() {
        assert_eq!(text(b"\x45\0GET /\r\nHost: bank\tx\xff"), "E.GET /\nHost: bank\tx.");
    }

    #[test]
    fn malformed_packets_are_formatted_as_far_as_possible() {
        let whole = ip(TCP, &[0xff; 40]);
        for end in 0..whole.len() {
            line_text(&whole[..end]);
        }

        // Build a deeply nested VXLAN packet.
        let mut packet = ip(UDP, &[0; 8]);
        for _ in 0..20 {
            let frame = [&[0; 12][..], &[8, 0], &packet].concat();
            packet = ip(UDP, &[&[0, 0, 0x12, 0xb5, 0, 0, 0, 0, 8, 0, 0, 0, 0, 0, 1, 0][..], &frame].concat());
        }
        assert!(line_text(&packet).ends_with("[|ether]"));
    }
}
