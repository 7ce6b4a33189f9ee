//! Strips the outer IP header of a VXLAN packet before encryption, and rebuilds the header after decryption. Rebuilding
//! it takes only the two addresses and the length, because ESP transport mode carries the rest of the packet unchanged.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;

/// The number of bytes to reserve before a payload, so that the largest IP header can be prepended.
pub(super) const HEADROOM: usize = V6;
const V4: usize = 20;
const V6: usize = 40;
/// The kernel's default TTL.
const TIME_TO_LIVE: u8 = 64;
/// The IP protocol number of UDP.
pub(super) const UDP: u8 = 17;

/// Returns the destination of a UDP packet and the position of its IP payload. Returns `None` for other protocols,
/// fragments and malformed packets.
pub(super) fn read(packet: &[u8]) -> Option<(IpAddr, Range<usize>)> {
    let number = |at: usize| Some(usize::from(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?)));
    let (to, start, end) = match packet.first()? >> 4 {
        4 => {
            let fragment = number(6)? & 0x3fff != 0;
            if packet.get(9) != Some(&UDP) || fragment {
                return None;
            }
            let to = *packet.get(16..)?.first_chunk::<4>()?;
            (IpAddr::from(to), usize::from(packet.first()? & 15) * 4, number(2)?)
        }
        6 if packet.get(6) == Some(&UDP) => {
            (IpAddr::from(*packet.get(24..)?.first_chunk::<16>()?), V6, V6 + number(4)?)
        }
        _ => return None,
    };
    (start >= V4 && start <= end && end <= packet.len()).then_some((to, start..end))
}

/// Returns the payload offset in a packet from a raw socket. IPv4 raw sockets include the IP header, and IPv6 ones
/// don't.
pub(super) fn received(from: IpAddr, packet: &[u8]) -> Option<usize> {
    match from {
        IpAddr::V4(_) => Some(usize::from(packet.first()? & 15) * 4),
        IpAddr::V6(_) => Some(0),
    }
}

/// Prepends an IP header to the payload in `buffer`, and returns the packet's position. Returns `None` if there is no
/// room before the payload, or if one address is IPv4 and the other is IPv6.
pub(super) fn write(from: IpAddr, to: IpAddr, buffer: &mut [u8], payload: Range<usize>) -> Option<Range<usize>> {
    match (from, to) {
        (IpAddr::V4(from), IpAddr::V4(to)) => prepend(&ipv4_header(from, to, payload.len())?, buffer, payload),
        (IpAddr::V6(from), IpAddr::V6(to)) => prepend(&ipv6_header(from, to, payload.len())?, buffer, payload),
        _ => None,
    }
}

fn prepend(header: &[u8], buffer: &mut [u8], payload: Range<usize>) -> Option<Range<usize>> {
    let start = payload.start.checked_sub(header.len())?;
    buffer.get_mut(start..payload.start)?.copy_from_slice(header);
    Some(start..payload.end)
}

fn ipv4_header(from: Ipv4Addr, to: Ipv4Addr, payload_length: usize) -> Option<[u8; V4]> {
    let mut header = [0; V4];
    header[0] = 0x45; // version 4, five words long
    header[2..4].copy_from_slice(&u16::try_from(V4 + payload_length).ok()?.to_be_bytes());
    header[8..10].copy_from_slice(&[TIME_TO_LIVE, UDP]);
    header[12..16].copy_from_slice(&from.octets());
    header[16..].copy_from_slice(&to.octets());

    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum.to_be_bytes());
    Some(header)
}

fn ipv6_header(from: Ipv6Addr, to: Ipv6Addr, payload_length: usize) -> Option<[u8; V6]> {
    let mut header = [0; V6];
    header[0] = 0x60; // version 6
    header[4..6].copy_from_slice(&u16::try_from(payload_length).ok()?.to_be_bytes());
    header[6..8].copy_from_slice(&[UDP, TIME_TO_LIVE]);
    header[8..24].copy_from_slice(&from.octets());
    header[24..].copy_from_slice(&to.octets());
    Some(header)
}

/// Computes the Internet checksum (RFC 1071).
fn checksum(header: &[u8; V4]) -> u16 {
    let words = header.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word)));
    let sum: u32 = words.sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    !((sum & 0xffff) + (sum >> 16)) as u16
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn headers_round_trip() {
        for (from, to) in [("10.0.0.1", "10.0.0.2"), ("fd00::1", "fd00::2")] {
            let from = from.parse().unwrap();
            let to = to.parse().unwrap();
            let mut buffer = [vec![0; HEADROOM], b"payload".to_vec()].concat();
            let packet = write(from, to, &mut buffer, HEADROOM..HEADROOM + 7).unwrap();
            let (seen, payload) = read(&buffer[packet.clone()]).unwrap();
            assert_eq!((seen, &buffer[packet][payload]), (to, &b"payload"[..]));
        }
        let mixed = write("10.0.0.1".parse().unwrap(), "fd00::2".parse().unwrap(), &mut [0; 99], 50..60);
        assert_eq!(mixed, None);
    }

    #[test]
    fn the_checksum_matches_a_known_example() {
        // The example from Wikipedia's "Internet checksum" article.
        let header = [0x45, 0, 0, 0x73, 0, 0, 0x40, 0, 0x40, 0x11, 0, 0, 0xc0, 0xa8, 0, 1, 0xc0, 0xa8, 0, 0xc7];
        assert_eq!(checksum(&header), 0xb861);
    }

    proptest! {
        #[test]
        fn no_bytes_make_reading_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80), six in any::<bool>()) {
            let mut bytes = bytes;
            if let Some(first) = bytes.first_mut() {
                *first = if six { 0x60 } else { 0x40 | *first & 15 };
            }
            if let Some((_, range)) = read(&bytes) {
                prop_assert!(range.end <= bytes.len());
            }
        }
    }
}
