//! TCP segmentation and coalescing (GSO and GRO) in userspace. The kernel sends and accepts VXLAN packets that hold up
//! to 64 KiB of a TCP stream. This module splits such packets to fit the MTU, and merges received segments again. It
//! does no I/O.
//!
//! Only headers are rewritten. Checksums aren't needed in transit, because ESP authenticates every byte. The receiving
//! kernel computes the inner checksums if it needs them. The outer UDP checksum isn't computed either, and its field is
//! reused to say which inner checksum is still missing.
//!
//! All offsets are relative to the outer UDP header: `UDP (8) | VXLAN (8) | Ethernet (14) | IP | TCP | payload`.

use std::net::IpAddr;

use super::datagram::UDP;

/// The value of ESP's next-header field for a datagram whose inner checksum hasn't been computed yet. RFC 3692 reserves
/// this number for experiments.
pub(super) const PARTIAL_CHECKSUM: u8 = 253;
/// The size of the virtio-net header before each packet (`struct virtio_net_hdr_v1_hash_tunnel`).
pub(super) const VNET_HEADER_SIZE: usize = 24;
/// The maximum size of a datagram in an IP packet.
pub(super) const MAX_DATAGRAM: usize = 65535 - 40;

/// The offsets of the UDP length and checksum fields.
const LENGTH: usize = 4;
const UDP_CHECKSUM: usize = 6;
/// The offset of the inner IP header, which follows the EtherType.
const IP: usize = 30;
/// The offsets of the checksum and flags within the TCP header, and some flag bits.
const TCP_CHECKSUM: usize = 16;
const FLAGS: usize = 13;
const FIN: u8 = 1;
const PUSH: u8 = 8;
const WINDOW_REDUCED: u8 = 128;

/// Values in the virtio-net header: the flag for a pending checksum, and the GSO types for TCPv4, TCPv6 and an IPv4 UDP
/// tunnel.
const NEEDS_CHECKSUM: u8 = 1;
const TCP_4: u8 = 1;
const TCP_6: u8 = 4;
const TUNNEL: u8 = 0x20;

fn number(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn put(bytes: &mut [u8], at: usize, number: u16) {
    if let Some(field) = bytes.get_mut(at..).and_then(|rest| rest.first_chunk_mut()) {
        *field = number.to_be_bytes();
    }
}

/// The checksum and segmentation work that the kernel has left undone (offloaded) for a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Offload {
    /// The location of a checksum that hasn't been computed yet, as (offset of the data to checksum, offset of the
    /// checksum field within that data).
    pub sum: Option<(usize, usize)>,
    /// The TCP payload size per segment, or 0 if the datagram needs no segmentation.
    pub segment: usize,
}

impl Offload {
    /// Parses a virtio-net header. `start` is the datagram's offset within the packet.
    pub fn read(vnet_header: &[u8], start: usize) -> Option<Self> {
        let word = |at: usize| Some(usize::from(u16::from_ne_bytes(*vnet_header.get(at..)?.first_chunk()?)));
        let sum = match vnet_header.first()? & NEEDS_CHECKSUM {
            0 => None,
            _ => Some((word(6)?.checked_sub(start)?, word(8)?)),
        };
        Some(Self { sum, segment: if *vnet_header.get(1)? == 0 { 0 } else { word(4)? } })
    }

    /// Builds the virtio-net header for a datagram that begins at offset `start` in its packet. The header includes the
    /// offset of the outer UDP header. `more` is a correction to that offset, which some kernel versions require.
    pub fn vnet_header(self, start: usize, more: usize, datagram: &[u8]) -> [u8; VNET_HEADER_SIZE] {
        let mut vnet_header = [0; VNET_HEADER_SIZE];
        let mut word = |at: usize, value: usize| vnet_header[at..at + 2].copy_from_slice(&(value as u16).to_ne_bytes());
        let Some((at, offset)) = self.sum else { return vnet_header };
        word(6, start + at);
        word(8, offset);

        if self.segment > 0 {
            let head = Headers::read(datagram, at).map_or(0, |head| head.end);
            word(2, start + head);
            word(4, self.segment);
            word(20, start + more);
            word(22, start + IP);
            vnet_header[1] = TUNNEL | if datagram.get(IP).is_some_and(|first| first >> 4 == 6) { TCP_6 } else { TCP_4 };
        }
        vnet_header[0] = NEEDS_CHECKSUM;
        vnet_header
    }
}

/// The layout of a segment's headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Headers {
    ipv6: bool,
    tcp: usize,
    end: usize,
}

impl Headers {
    /// Parses the headers. Returns `None` unless they are valid TCP over IPv4 or IPv6.
    fn read(datagram: &[u8], tcp: usize) -> Option<Self> {
        let (ipv6, shortest) = match number(datagram, IP - 2)? {
            0x0800 => (false, 20),
            0x86dd => (true, 40),
            _ => return None,
        };
        let end = tcp + usize::from(datagram.get(tcp + 12)? >> 4) * 4;
        (tcp >= IP + shortest && end >= tcp + 20 && end <= datagram.len()).then_some(Self { ipv6, tcp, end })
    }

    /// Updates the lengths and checksums in the headers for a payload of `payload` bytes.
    fn set_lengths(self, head: &mut [u8], payload: usize) {
        let total = self.end + payload;
        put(head, LENGTH, total as u16);
        let (at, length) = if self.ipv6 { (IP + 4, total - IP - 40) } else { (IP + 2, total - IP) };
        let before = self.set_ip_field(head, at, length as u16);
        // The checksum of the TCP pseudo-header covers the length, so adjust the checksum by the change in length.
        let sum = number(head, self.tcp + TCP_CHECKSUM).unwrap_or(0);
        put(head, self.tcp + TCP_CHECKSUM, update_checksum(sum, before, length as u16));
    }

    /// Replaces a 16-bit field of the IP header and updates the IPv4 checksum. Returns the old value.
    fn set_ip_field(self, head: &mut [u8], at: usize, new: u16) -> u16 {
        let before = number(head, at).unwrap_or(0);
        put(head, at, new);
        if !self.ipv6 {
            let sum = number(head, IP + 10).unwrap_or(0);
            put(head, IP + 10, !update_checksum(!sum, before, new));
        }
        before
    }

    fn sequence(self, head: &[u8]) -> u32 {
        head.get(self.tcp + 4..).and_then(|rest| rest.first_chunk()).map_or(0, |bytes| u32::from_be_bytes(*bytes))
    }

    /// Returns the headers with zeros in the fields that differ from segment to segment, so that the headers of two
    /// segments can be compared.
    fn common_fields(self, head: &[u8]) -> Vec<u8> {
        let mut head = head.to_vec();
        let lengths = if self.ipv6 { IP + 4..IP + 6 } else { IP + 2..IP + 6 };
        let sum = if self.ipv6 { IP..IP } else { IP + 10..IP + 12 };
        let tcp = self.tcp;
        for field in [LENGTH..UDP_CHECKSUM, lengths, sum, tcp + 4..tcp + 8, tcp + TCP_CHECKSUM..tcp + TCP_CHECKSUM + 2]
        {
            head[field].fill(0);
        }
        head[tcp + FLAGS] &= !(FIN | PUSH);
        head
    }
}

/// Updates a one's complement sum after a 16-bit word changes from `old` to `new` (RFC 1624).
fn update_checksum(sum: u16, old: u16, new: u16) -> u16 {
    let sum = u32::from(sum) + u32::from(!old) + u32::from(new);
    let sum = (sum & 0xffff) + (sum >> 16);
    ((sum & 0xffff) + (sum >> 16)) as u16
}

/// Splits a datagram into segments. Calls `each` with the ESP next-header value, the headers and the payload of each
/// one.
pub(super) fn split(datagram: &mut [u8], offload: Offload, mut each: impl FnMut(u8, &[u8], &[u8])) {
    let Some((at, offset)) = offload.sum else { return each(UDP, datagram, &[]) };

    // If only the outer UDP checksum is left to compute, omit it, because ESP authenticates the packet.
    if at == 0 {
        put(datagram, UDP_CHECKSUM, 0);
        return each(UDP, datagram, &[]);
    }

    // Tell the receiver where the missing inner checksum is.
    let Some(location) = pack_checksum_location(at, offset) else { return };
    put(datagram, UDP_CHECKSUM, location);

    if offload.segment == 0 {
        each(PARTIAL_CHECKSUM, datagram, &[]);
    } else if let Some(head) = Headers::read(datagram, at) {
        split_tcp(datagram, head, offload.segment, each);
    }
}

/// Packs [`Offload::sum`] into 16 bits, to travel in the outer UDP checksum field.
fn pack_checksum_location(at: usize, offset: usize) -> Option<u16> {
    u16::try_from((at << 6) | (offset & 63)).ok()
}

fn unpack_checksum_location(packed: u16) -> (usize, usize) {
    (usize::from(packed >> 6), usize::from(packed & 63))
}

/// Cuts the TCP payload into pieces of `segment_size` bytes, and calls `each` with every piece and its own headers.
fn split_tcp(datagram: &[u8], layout: Headers, segment_size: usize, mut each: impl FnMut(u8, &[u8], &[u8])) {
    let (headers, payload) = datagram.split_at(layout.end);
    let first_sequence = layout.sequence(headers);
    let last_index = payload.len().saturating_sub(1) / segment_size;

    for (index, piece) in payload.chunks(segment_size).enumerate() {
        let mut segment_headers = headers.to_vec();
        layout.set_lengths(&mut segment_headers, piece.len());

        // Advance the IPv4 packet ID and the TCP sequence number.
        if !layout.ipv6 {
            let id_offset = IP + 4;
            let id = number(headers, id_offset).unwrap_or(0);
            layout.set_ip_field(&mut segment_headers, id_offset, id.wrapping_add(index as u16));
        }
        let sequence = first_sequence.wrapping_add((index * segment_size) as u32);
        let sequence_field = layout.tcp + 4..layout.tcp + 8;
        segment_headers[sequence_field].copy_from_slice(&sequence.to_be_bytes());

        // Some flags belong only to the first or the last segment.
        if index > 0 {
            segment_headers[layout.tcp + FLAGS] &= !WINDOW_REDUCED;
        }
        if index < last_index {
            segment_headers[layout.tcp + FLAGS] &= !(FIN | PUSH);
        }

        each(PARTIAL_CHECKSUM, &segment_headers, piece);
    }
}

/// Merges consecutive TCP segments into one large datagram before they are passed to the kernel.
pub(super) struct Coalescer {
    /// Free space for prepending headers, followed by the datagram.
    pub buffer: Vec<u8>,
    headroom: usize,
    /// The length of the pending datagram, or 0 if no datagram is pending.
    length: usize,
    from: Option<IpAddr>,
    offload: Offload,
    /// `None` if no more segments can be appended to the pending datagram.
    expected: Option<ExpectedSegment>,
    /// Whether the kernel accepts coalesced packets.
    enabled: bool,
}

/// What a segment must match to be appended to the pending datagram.
struct ExpectedSegment {
    head: Headers,
    common_fields: Vec<u8>,
    sequence: u32,
}

impl ExpectedSegment {
    /// Describes the successor of a datagram's first segment. Returns `None` if that segment's flags allow none.
    fn after(datagram: &[u8], head: Headers) -> Option<Self> {
        if datagram[head.tcp + FLAGS] & (FIN | PUSH | WINDOW_REDUCED) != 0 {
            return None;
        }
        let (headers, payload) = datagram.split_at(head.end);
        let sequence = head.sequence(headers).wrapping_add(payload.len() as u32);
        Some(Self { head, common_fields: head.common_fields(headers), sequence })
    }
}

impl Coalescer {
    /// Creates an empty coalescer that leaves `headroom` free bytes before each datagram.
    pub fn new(headroom: usize, enabled: bool) -> Self {
        let buffer = vec![0; headroom + MAX_DATAGRAM];
        Self { buffer, headroom, length: 0, from: None, offload: Offload::default(), expected: None, enabled }
    }

    /// Starts a new datagram with this segment, or appends the segment to the pending datagram. Returns `false` if the
    /// pending datagram must be flushed first.
    pub fn take(&mut self, from: IpAddr, protocol: u8, datagram: &[u8]) -> bool {
        let sum = match protocol {
            PARTIAL_CHECKSUM => number(datagram, UDP_CHECKSUM).map(unpack_checksum_location),
            _ => None,
        };
        // Only TCP segments with a payload can be merged.
        let head = match sum {
            Some((at, TCP_CHECKSUM)) if self.enabled => {
                Headers::read(datagram, at).filter(|head| head.end < datagram.len())
            }
            _ => None,
        };

        if self.length == 0 {
            self.start(from, datagram, sum, head);
            return true;
        }
        head.is_some_and(|head| self.append(from, datagram, head))
    }

    /// Makes `datagram` the pending datagram, or drops it if it is too long.
    fn start(&mut self, from: IpAddr, datagram: &[u8], sum: Option<(usize, usize)>, head: Option<Headers>) {
        let Some(copy) = self.buffer.get_mut(self.headroom..self.headroom + datagram.len()) else { return };
        copy.copy_from_slice(datagram);
        if sum.is_some() {
            put(copy, UDP_CHECKSUM, 0);
        }

        self.length = datagram.len();
        self.from = Some(from);
        self.offload = Offload { sum, segment: 0 };
        self.expected = head.and_then(|head| ExpectedSegment::after(datagram, head));
    }

    /// Appends a TCP segment's payload to the pending datagram. Returns `false` if it doesn't continue that datagram.
    fn append(&mut self, from: IpAddr, datagram: &[u8], layout: Headers) -> bool {
        let Some(expected) = &mut self.expected else { return false };
        let (headers, payload) = datagram.split_at(layout.end);
        // The first segment's payload sets the size of all segments.
        let holds_one_segment = self.offload.segment == 0;
        let segment_size = if holds_one_segment { self.length - expected.head.end } else { self.offload.segment };

        let continues = self.from == Some(from)
            && layout == expected.head
            && layout.sequence(headers) == expected.sequence
            && payload.len() <= segment_size
            && self.length + payload.len() <= MAX_DATAGRAM
            && layout.common_fields(headers) == expected.common_fields;
        if !continues {
            return false;
        }

        let end = self.headroom + self.length;
        self.buffer[end..end + payload.len()].copy_from_slice(payload);
        self.length += payload.len();
        self.offload.segment = segment_size;
        expected.sequence = expected.sequence.wrapping_add(payload.len() as u32);

        // A segment that is short or has one of these flags is the datagram's last.
        let final_flags = datagram[layout.tcp + FLAGS] & (FIN | PUSH);
        self.buffer[self.headroom + layout.tcp + FLAGS] |= final_flags;
        if final_flags != 0 || payload.len() < segment_size {
            self.close();
        }
        true
    }

    fn close(&mut self) {
        if let Some(ExpectedSegment { head, .. }) = self.expected.take()
            && self.offload.segment > 0
        {
            head.set_lengths(&mut self.buffer[self.headroom..], self.length - head.end);
        }
    }

    /// Stops merging TCP segments, so that the kernel receives them one by one.
    pub fn stop_coalescing(&mut self) {
        self.enabled = false;
    }

    /// Removes the pending datagram, and returns its sender, its length, and the checksum and segmentation work that is
    /// left for the kernel. The datagram's bytes are in `buffer`, after the space reserved for headers.
    pub fn finish(&mut self) -> Option<(IpAddr, usize, Offload)> {
        self.close();
        let length = std::mem::take(&mut self.length);
        Some((self.from.take()?, length, self.offload))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ACK: u8 = 0x10;
    const FROM: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const ADDRESSES: [u8; 32] = [7; 32];

    fn folded(words: &[u8]) -> u16 {
        words.chunks(2).fold(0, |sum, word| update_checksum(sum, 0xffff, u16::from_be_bytes([word[0], word[1]])))
    }

    /// Builds a VXLAN datagram as the kernel would. The TCP checksum covers only the pseudo-header.
    fn datagram(ipv6: bool, options: usize, payload: &[u8], flags: u8) -> (Vec<u8>, Offload) {
        let tcp_length = 20 + options * 4 + payload.len();
        let ip = ip_header(ipv6, tcp_length);
        let tcp = tcp_header(ipv6, tcp_length, options, flags);

        // The UDP ports, length and checksum, then filler for the VXLAN header and the MAC addresses.
        let length = (IP + ip.len() + tcp_length) as u16;
        let ether_type = if ipv6 { [0x86, 0xdd] } else { [8, 0] };
        let outer = [&[5, 5, 18, 181][..], &length.to_be_bytes(), &[0, 0], &[8; 8 + 12], &ether_type].concat();

        let offload = Offload { sum: Some((IP + ip.len(), TCP_CHECKSUM)), segment: 0 };
        ([outer, ip, tcp, payload.to_vec()].concat(), offload)
    }

    fn ip_header(ipv6: bool, tcp_length: usize) -> Vec<u8> {
        if ipv6 {
            return [&[0x60, 0, 0, 0][..], &(tcp_length as u16).to_be_bytes(), &[6, 64], &ADDRESSES].concat();
        }

        let length = ((20 + tcp_length) as u16).to_be_bytes();
        let mut header = [&[0x45, 0][..], &length, &[1, 255, 0x40, 0, 64, 6, 0, 0], &ADDRESSES[..8]].concat();
        let sum = !folded(&header);
        put(&mut header, 10, sum);
        header
    }

    fn tcp_header(ipv6: bool, tcp_length: usize, options: usize, flags: u8) -> Vec<u8> {
        let addresses = &ADDRESSES[..if ipv6 { 32 } else { 8 }];
        let pseudo_header = [addresses, &[0, 6], &(tcp_length as u16).to_be_bytes()].concat();

        let mut header = vec![1, 2, 3, 4, 255, 255, 255, 0, 9, 9, 9, 9, (5 + options as u8) << 4, flags, 1, 1];
        header.extend(folded(&pseudo_header).to_be_bytes());
        header.extend([0, 0]);
        header.resize(20 + options * 4, 1);
        header
    }

    /// Sets the TCP sequence number to `bytes` past the one that [`tcp_header`] writes.
    fn advance_sequence(datagram: &mut [u8], offload: Offload, bytes: usize) {
        let (tcp, _) = offload.sum.unwrap();
        let sequence = 0xffff_ff00_u32.wrapping_add(bytes as u32);
        datagram[tcp + 4..tcp + 8].copy_from_slice(&sequence.to_be_bytes());
    }

    /// Sets the IPv4 ID to `packets` past the one that [`ip_header`] writes, and recomputes the header checksum.
    fn advance_ipv4_id(datagram: &mut [u8], packets: usize) {
        let id_offset = IP + 4;
        let checksum_offset = IP + 10;
        put(datagram, id_offset, 0x1ff + packets as u16);
        put(datagram, checksum_offset, 0);
        let sum = !folded(&datagram[IP..IP + 20]);
        put(datagram, checksum_offset, sum);
    }

    fn segments_of(whole: &[u8], offload: Offload) -> Vec<Vec<u8>> {
        let mut pieces = Vec::new();
        split(&mut whole.to_vec(), offload, |protocol, head, payload| {
            assert_eq!(protocol, PARTIAL_CHECKSUM);
            pieces.push([head, payload].concat());
        });
        pieces
    }

    proptest! {
        #[test]
        fn segments_are_valid_packets_and_coalesce_to_the_original(
            ipv6: bool,
            options in 0..10usize,
            payload in proptest::collection::vec(any::<u8>(), 1..3000),
            segment in 1..1500usize,
            flags in prop_oneof![Just(ACK), Just(ACK | PUSH), Just(ACK | FIN)],
        ) {
            let (whole, offload) = datagram(ipv6, options, &payload, flags);
            let offload = Offload { segment, ..offload };
            let pieces = segments_of(&whole, offload);
            let headroom = 9;
            let mut coalescer = Coalescer::new(headroom, true);
            let count = payload.len().div_ceil(segment);
            prop_assert_eq!(pieces.len(), count);

            for (index, (piece, payload_chunk)) in pieces.iter().zip(payload.chunks(segment)).enumerate() {
                // The segment must equal a segment built by the kernel, apart from the sequence number, the IP ID and
                // the marker for a pending checksum.
                let segment_flags = if index + 1 == count { flags } else { ACK };
                let (mut expected, _) = datagram(ipv6, options, payload_chunk, segment_flags);
                advance_sequence(&mut expected, offload, index * segment);
                if !ipv6 {
                    advance_ipv4_id(&mut expected, index);
                }
                put(&mut expected, UDP_CHECKSUM, number(piece, UDP_CHECKSUM).unwrap());

                prop_assert_eq!(piece, &expected);
                prop_assert!(coalescer.take(FROM, PARTIAL_CHECKSUM, piece), "{}", index);
            }

            // Merging all segments restores the original.
            let (from, length, merged_offload) = coalescer.finish().unwrap();
            prop_assert_eq!(from, FROM);
            prop_assert_eq!(&coalescer.buffer[headroom..headroom + length], &whole[..]);
            prop_assert_eq!(merged_offload, if count > 1 { offload } else { Offload { segment: 0, ..offload } });
            prop_assert_eq!(coalescer.finish(), None);
        }

        #[test]
        fn no_bytes_make_it_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
            at in 0..200usize,
            segment in 0..99usize,
            ipv6: bool,
        ) {
            let mut bytes = bytes;
            if let Some(field) = bytes.get_mut(IP - 2..IP) {
                field.copy_from_slice(if ipv6 { &[0x86, 0xdd] } else { &[8, 0] });
            }
            split(&mut bytes.clone(), Offload { sum: Some((at, TCP_CHECKSUM)), segment }, |_, _, _| {});
            let mut coalescer = Coalescer::new(0, true);
            coalescer.take(FROM, PARTIAL_CHECKSUM, &bytes);
            coalescer.take(FROM, PARTIAL_CHECKSUM, &bytes);
            let _ = coalescer.finish().map(|(_, length, offload)| offload.vnet_header(40, 0, &coalescer.buffer[..length]));
            let _ = Offload::read(&bytes, at);
        }
    }

    #[test]
    fn only_consecutive_segments_of_one_flow_are_coalesced() {
        // Split an IPv4 datagram into three segments.
        let (whole, offload) = datagram(false, 3, &[1; 300], ACK);
        let pieces = segments_of(&whole, Offload { segment: 100, ..offload });
        let (tcp_start, _) = offload.sum.unwrap();
        // Returns whether the second segment, after a change to it, merges with the first.
        let merges_after = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut coalescer = Coalescer::new(0, true);
            let mut next = pieces[1].clone();
            change(&mut next);
            coalescer.take(FROM, PARTIAL_CHECKSUM, &pieces[0]) && coalescer.take(FROM, PARTIAL_CHECKSUM, &next)
        };

        assert!(merges_after(&|_| {}));
        assert!(!merges_after(&|next| next[0] ^= 1), "the outer UDP port differs");
        assert!(!merges_after(&|next| next[tcp_start + 1] ^= 1), "the TCP port differs");
        assert!(!merges_after(&|next| *next = pieces[2].clone()), "a segment is missing");
        assert!(!merges_after(&|next| next.push(1)), "the segment is longer than the first");
    }

    #[test]
    fn nothing_is_coalesced_across_protocols_or_when_disabled() {
        let (whole, offload) = datagram(false, 3, &[1; 300], ACK);
        let pieces = segments_of(&whole, Offload { segment: 100, ..offload });

        let mut coalescer = Coalescer::new(0, true);
        assert!(coalescer.take(FROM, PARTIAL_CHECKSUM, &pieces[0]) && !coalescer.take(FROM, UDP, &pieces[1]));
        let mut disabled = Coalescer::new(0, false);
        assert!(
            disabled.take(FROM, PARTIAL_CHECKSUM, &pieces[0]) && !disabled.take(FROM, PARTIAL_CHECKSUM, &pieces[1])
        );
    }

    #[test]
    fn vnet_headers_round_trip() {
        let (whole, offload) = datagram(false, 0, &[1; 300], 0x10);
        for offload in [Offload::default(), offload, Offload { segment: 100, ..offload }] {
            assert_eq!(Offload::read(&offload.vnet_header(20, 0, &whole), 20), Some(offload));
        }
    }
}
