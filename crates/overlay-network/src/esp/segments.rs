//! TCP segmentation and coalescing (GSO and GRO) in userspace. The kernel passes up to 64 KiB of a TCP stream as one
//! VXLAN packet, in both directions. This module splits such packets to fit the MTU, and merges received segments
//! again. It does no I/O.
//!
//! Only headers are rewritten. ESP authenticates every byte in transit, so inner checksums are left for the receiving
//! kernel to complete if it needs them. The outer UDP checksum isn't computed either; its field records which inner
//! checksum is pending.
//!
//! All offsets are relative to the outer UDP header: `UDP (8) | VXLAN (8) | Ethernet (14) | IP | TCP | payload`.

use std::net::IpAddr;

use super::datagram::UDP;

/// The ESP next-header value for a datagram with a pending checksum. RFC 3692 reserves this number for experiments.
pub(super) const UNFINISHED: u8 = 253;
/// The size of the virtio-net header before each packet (`struct virtio_net_hdr_v1_hash_tunnel`).
pub(super) const NOTE: usize = 24;
/// The maximum size of a datagram in an IP packet.
pub(super) const LONGEST: usize = 65535 - 40;

/// The offsets of the UDP length and checksum fields.
const LENGTH: usize = 4;
const SUM: usize = 6;
/// The offset of the inner IP header, which follows the EtherType.
const IP: usize = 30;
/// The offsets of the checksum and flags within the TCP header, and some flag bits.
const TCP_SUM: usize = 16;
const FLAGS: usize = 13;
const FIN: u8 = 1;
const PUSH: u8 = 8;
const WINDOW_REDUCED: u8 = 128;

/// Values in the virtio-net header: the flag for a pending checksum, and the GSO types for TCPv4, TCPv6 and an IPv4 UDP
/// tunnel.
const NEEDS_SUM: u8 = 1;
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

/// The offload work that is pending for a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Left {
    /// A pending checksum: the offset where the summed data starts, and the checksum field's offset from there.
    pub sum: Option<(usize, usize)>,
    /// The TCP payload size per segment, or 0 if the datagram needs no segmentation.
    pub segment: usize,
}

impl Left {
    /// Parses a virtio-net header. `start` is the datagram's offset within the packet.
    pub fn read(note: &[u8], start: usize) -> Option<Self> {
        let word = |at: usize| Some(usize::from(u16::from_ne_bytes(*note.get(at..)?.first_chunk()?)));
        let sum = match note.first()? & NEEDS_SUM {
            0 => None,
            _ => Some((word(6)?.checked_sub(start)?, word(8)?)),
        };
        Some(Self { sum, segment: if *note.get(1)? == 0 { 0 } else { word(4)? } })
    }

    /// Builds the virtio-net header for a datagram at offset `start`. `more` is added to the outer UDP offset.
    pub fn note(self, start: usize, more: usize, datagram: &[u8]) -> [u8; NOTE] {
        let mut note = [0; NOTE];
        let mut word = |at: usize, value: usize| note[at..at + 2].copy_from_slice(&(value as u16).to_ne_bytes());
        let Some((at, offset)) = self.sum else { return note };
        word(6, start + at);
        word(8, offset);
        if self.segment > 0 {
            let head = Head::read(datagram, at).map_or(0, |head| head.end);
            word(2, start + head);
            word(4, self.segment);
            word(20, start + more);
            word(22, start + IP);
            note[1] = TUNNEL | if datagram.get(IP).is_some_and(|first| first >> 4 == 6) { TCP_6 } else { TCP_4 };
        }
        note[0] = NEEDS_SUM;
        note
    }
}

/// The layout of a segment's headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Head {
    six: bool,
    tcp: usize,
    end: usize,
}

impl Head {
    /// Parses the headers. Returns `None` unless they are valid TCP over IPv4 or IPv6.
    fn read(datagram: &[u8], tcp: usize) -> Option<Self> {
        let (six, shortest) = match number(datagram, IP - 2)? {
            0x0800 => (false, 20),
            0x86dd => (true, 40),
            _ => return None,
        };
        let end = tcp + usize::from(datagram.get(tcp + 12)? >> 4) * 4;
        (tcp >= IP + shortest && end >= tcp + 20 && end <= datagram.len()).then_some(Self { six, tcp, end })
    }

    /// Updates the lengths and checksums in the headers for a payload of `payload` bytes.
    fn fit(self, head: &mut [u8], payload: usize) {
        let whole = self.end + payload;
        put(head, LENGTH, whole as u16);
        let (at, length) = if self.six { (IP + 4, whole - IP - 40) } else { (IP + 2, whole - IP) };
        let before = self.change(head, at, length as u16);
        // The TCP pseudo-header sum includes the length, so adjust it by the same amount.
        let sum = number(head, self.tcp + TCP_SUM).unwrap_or(0);
        put(head, self.tcp + TCP_SUM, exchange(sum, before, length as u16));
    }

    /// Replaces a 16-bit field of the IP header and updates the IPv4 checksum. Returns the old value.
    fn change(self, head: &mut [u8], at: usize, new: u16) -> u16 {
        let before = number(head, at).unwrap_or(0);
        put(head, at, new);
        if !self.six {
            let sum = number(head, IP + 10).unwrap_or(0);
            put(head, IP + 10, !exchange(!sum, before, new));
        }
        before
    }

    fn sequence(self, head: &[u8]) -> u32 {
        head.get(self.tcp + 4..).and_then(|rest| rest.first_chunk()).map_or(0, |bytes| u32::from_be_bytes(*bytes))
    }

    /// Returns the headers with the per-segment fields zeroed, for comparison.
    fn in_common(self, head: &[u8]) -> Vec<u8> {
        let mut head = head.to_vec();
        let lengths = if self.six { IP + 4..IP + 6 } else { IP + 2..IP + 6 };
        let sum = if self.six { IP..IP } else { IP + 10..IP + 12 };
        let tcp = self.tcp;
        for field in [LENGTH..SUM, lengths, sum, tcp + 4..tcp + 8, tcp + TCP_SUM..tcp + TCP_SUM + 2] {
            head[field].fill(0);
        }
        head[tcp + FLAGS] &= !(FIN | PUSH);
        head
    }
}

/// Updates a one's complement sum after a 16-bit word changes from `old` to `new` (RFC 1624).
fn exchange(sum: u16, old: u16, new: u16) -> u16 {
    let sum = u32::from(sum) + u32::from(!old) + u32::from(new);
    let sum = (sum & 0xffff) + (sum >> 16);
    ((sum & 0xffff) + (sum >> 16)) as u16
}

/// Splits a datagram into segments. Calls `each` with the ESP next-header value, the headers and the payload of each
/// one.
pub(super) fn cut(datagram: &mut [u8], left: Left, mut each: impl FnMut(u8, &[u8], &[u8])) {
    let Some((at, offset)) = left.sum else { return each(UDP, datagram, &[]) };
    // An offset of 0 means the outer UDP checksum, which ESP makes unnecessary.
    let missing = if at == 0 { Some(0) } else { u16::try_from(at << 6 | offset & 63).ok() };
    let Some(missing) = missing else { return };
    put(datagram, SUM, missing);
    if left.segment == 0 || at == 0 {
        return each(if at == 0 { UDP } else { UNFINISHED }, datagram, &[]);
    }
    let Some(head) = Head::read(datagram, at) else { return };
    let (whole, payload) = datagram.split_at(head.end);
    let (first, last) = (head.sequence(whole), payload.len().saturating_sub(1) / left.segment);
    for (index, piece) in payload.chunks(left.segment).enumerate() {
        let mut own = whole.to_vec();
        head.fit(&mut own, piece.len());
        if !head.six {
            let id = number(whole, IP + 4).unwrap_or(0);
            head.change(&mut own, IP + 4, id.wrapping_add(index as u16));
        }
        let sequence = first.wrapping_add((index * left.segment) as u32);
        own[head.tcp + 4..head.tcp + 8].copy_from_slice(&sequence.to_be_bytes());
        let later = if index > 0 { WINDOW_REDUCED } else { 0 };
        let earlier = if index < last { FIN | PUSH } else { 0 };
        own[head.tcp + FLAGS] &= !(later | earlier);
        each(UNFINISHED, &own, piece);
    }
}

/// A datagram on its way to the kernel, to which consecutive TCP segments are appended.
pub(super) struct Joined {
    /// The headroom, followed by the datagram.
    pub buffer: Vec<u8>,
    room: usize,
    /// The datagram's length, or 0 if there is none.
    length: usize,
    from: Option<IpAddr>,
    left: Left,
    /// While segments can be appended: the header layout, the fields that must match, and the next TCP sequence number.
    open: Option<(Head, Vec<u8>, u32)>,
    /// Whether the kernel accepts coalesced packets.
    grows: bool,
}

impl Joined {
    /// Creates an empty coalescer that leaves `room` bytes of headroom before each datagram.
    pub fn new(room: usize, grows: bool) -> Self {
        let buffer = vec![0; room + LONGEST];
        Self { buffer, room, length: 0, from: None, left: Left::default(), open: None, grows }
    }

    /// Starts a new datagram or appends to the pending one. Returns `false` if the pending one must be flushed first.
    pub fn take(&mut self, from: IpAddr, protocol: u8, datagram: &[u8]) -> bool {
        let sum = match (protocol, number(datagram, SUM)) {
            (UNFINISHED, Some(missing)) => Some((usize::from(missing >> 6), usize::from(missing & 63))),
            _ => None,
        };
        let of_tcp = sum.filter(|(_, offset)| *offset == TCP_SUM && self.grows);
        let head = of_tcp.and_then(|(at, _)| Head::read(datagram, at)).filter(|head| head.end < datagram.len());
        if self.length == 0 {
            let Some(copy) = self.buffer.get_mut(self.room..self.room + datagram.len()) else { return true };
            copy.copy_from_slice(datagram);
            if sum.is_some() {
                put(copy, SUM, 0);
            }
            self.length = datagram.len();
            self.from = Some(from);
            self.left = Left { sum, segment: 0 };
            self.open =
                head.filter(|head| datagram[head.tcp + FLAGS] & (FIN | PUSH | WINDOW_REDUCED) == 0).map(|head| {
                    let next = head.sequence(datagram).wrapping_add((datagram.len() - head.end) as u32);
                    (head, head.in_common(&datagram[..head.end]), next)
                });
            return true;
        }
        let (Some(head), Some((first, in_common, next))) = (head, &mut self.open) else { return false };
        let payload = &datagram[head.end..];
        let segment = if self.left.segment > 0 { self.left.segment } else { self.length - first.end };
        let belongs = self.from == Some(from)
            && head == *first
            && head.sequence(datagram) == *next
            && payload.len() <= segment
            && self.length + payload.len() <= LONGEST
            && head.in_common(&datagram[..head.end]) == *in_common;
        if !belongs {
            return false;
        }
        let end = self.room + self.length;
        self.buffer[end..end + payload.len()].copy_from_slice(payload);
        self.length += payload.len();
        self.left.segment = segment;
        *next = next.wrapping_add(payload.len() as u32);
        let flags = datagram[head.tcp + FLAGS] & (FIN | PUSH);
        self.buffer[self.room + head.tcp + FLAGS] |= flags;
        if flags != 0 || payload.len() < segment {
            self.close();
        }
        true
    }

    fn close(&mut self) {
        if let Some((head, ..)) = self.open.take()
            && self.left.segment > 0
        {
            head.fit(&mut self.buffer[self.room..], self.length - head.end);
        }
    }

    /// Disables coalescing, so that the kernel receives single segments.
    pub fn stop_growing(&mut self) {
        self.grows = false;
    }

    /// Takes the pending datagram, and returns its sender, length and pending offloads. Its bytes are in `buffer`,
    /// after the headroom.
    pub fn finish(&mut self) -> Option<(IpAddr, usize, Left)> {
        self.close();
        let length = std::mem::take(&mut self.length);
        Some((self.from.take()?, length, self.left))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FROM: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const ADDRESSES: [u8; 32] = [7; 32];

    fn folded(words: &[u8]) -> u16 {
        words.chunks(2).fold(0, |sum, word| exchange(sum, 0xffff, u16::from_be_bytes([word[0], word[1]])))
    }

    /// Builds a VXLAN datagram as the kernel would. The TCP checksum covers only the pseudo-header.
    fn datagram(six: bool, options: usize, payload: &[u8], flags: u8) -> (Vec<u8>, Left) {
        let tcp_length = 20 + options * 4 + payload.len();
        let mut ip = match six {
            false => {
                [&[0x45, 0][..], &((20 + tcp_length) as u16).to_be_bytes(), &[1, 255, 0x40, 0, 64, 6, 0, 0]].concat()
            }
            true => [&[0x60, 0, 0, 0][..], &(tcp_length as u16).to_be_bytes(), &[6, 64]].concat(),
        };
        ip.extend(&ADDRESSES[..if six { 32 } else { 8 }]);
        if !six {
            let sum = !folded(&ip);
            put(&mut ip, 10, sum);
        }
        let pseudo = [&ADDRESSES[..if six { 32 } else { 8 }], &[0, 6], &(tcp_length as u16).to_be_bytes()].concat();
        let mut tcp = [
            &[1, 2, 3, 4, 255, 255, 255, 0, 9, 9, 9, 9, (5 + options as u8) << 4, flags, 1, 1][..],
            &folded(&pseudo).to_be_bytes(),
            &[0, 0],
        ]
        .concat();
        tcp.resize(20 + options * 4, 1);
        let left = Left { sum: Some((IP + ip.len(), TCP_SUM)), segment: 0 };
        let length = (IP + ip.len() + tcp_length) as u16;
        let ethernet = if six { [0x86, 0xdd] } else { [8, 0] };
        let udp = [&[5, 5, 18, 181][..], &length.to_be_bytes(), &[0, 0], &[8; 8 + 12], &ethernet];
        ([udp.concat(), ip, tcp, payload.to_vec()].concat(), left)
    }

    fn cut_up(whole: &[u8], left: Left) -> Vec<Vec<u8>> {
        let mut pieces = Vec::new();
        cut(&mut whole.to_vec(), left, |protocol, head, payload| {
            assert_eq!(protocol, UNFINISHED);
            pieces.push([head, payload].concat());
        });
        pieces
    }

    proptest! {
        #[test]
        fn each_segment_is_a_packet_of_its_own_and_together_they_are_the_stream(
            six: bool,
            options in 0..10usize,
            payload in proptest::collection::vec(any::<u8>(), 1..3000),
            segment in 1..1500usize,
            flags in prop_oneof![Just(0x10), Just(0x18), Just(0x11)],
        ) {
            let (whole, left) = datagram(six, options, &payload, flags);
            let left = Left { segment, ..left };
            let pieces = cut_up(&whole, left);
            let mut joined = Joined::new(9, true);
            let count = payload.len().div_ceil(segment);
            prop_assert_eq!(pieces.len(), count);
            for (index, (piece, part)) in pieces.iter().zip(payload.chunks(segment)).enumerate() {
                // The segment must equal a kernel-built one, apart from the sequence number, the IP ID and the
                // pending-checksum marker.
                let (mut own, _) = datagram(six, options, part, if index + 1 < count { 0x10 } else { flags });
                let tcp = left.sum.unwrap().0;
                let sequence = 0xffff_ff00_u32.wrapping_add((index * segment) as u32);
                own[tcp + 4..tcp + 8].copy_from_slice(&sequence.to_be_bytes());
                own[SUM..SUM + 2].copy_from_slice(&piece[SUM..SUM + 2]);
                if !six {
                    put(&mut own, IP + 4, 0x1ff + index as u16);
                    put(&mut own, IP + 10, 0);
                    let sum = !folded(&own[IP..IP + 20]);
                    put(&mut own, IP + 10, sum);
                }
                prop_assert_eq!(piece, &own);
                prop_assert!(joined.take(FROM, UNFINISHED, piece), "{}", index);
            }
            let (from, length, back) = joined.finish().unwrap();
            prop_assert_eq!(from, FROM);
            prop_assert_eq!(&joined.buffer[9..9 + length], &whole[..]);
            prop_assert_eq!(back, if count > 1 { left } else { Left { segment: 0, ..left } });
            prop_assert_eq!(joined.finish(), None);
        }

        #[test]
        fn no_bytes_make_it_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
            at in 0..200usize,
            segment in 0..99usize,
            six: bool,
        ) {
            let mut bytes = bytes;
            if let Some(field) = bytes.get_mut(IP - 2..IP) {
                field.copy_from_slice(if six { &[0x86, 0xdd] } else { &[8, 0] });
            }
            cut(&mut bytes.clone(), Left { sum: Some((at, TCP_SUM)), segment }, |_, _, _| {});
            let mut joined = Joined::new(0, true);
            joined.take(FROM, UNFINISHED, &bytes);
            joined.take(FROM, UNFINISHED, &bytes);
            let _ = joined.finish().map(|(_, length, left)| left.note(40, 0, &joined.buffer[..length]));
            let _ = Left::read(&bytes, at);
        }
    }

    #[test]
    fn only_what_belongs_together_is_joined() {
        let (whole, left) = datagram(false, 3, &[1; 300], 0x10);
        let pieces = cut_up(&whole, Left { segment: 100, ..left });
        let after = |change: &dyn Fn(&mut Vec<u8>)| {
            let (mut joined, mut next) = (Joined::new(0, true), pieces[1].clone());
            change(&mut next);
            joined.take(FROM, UNFINISHED, &pieces[0]) && joined.take(FROM, UNFINISHED, &next)
        };
        assert!(after(&|_| {}));
        assert!(!after(&|next| next[0] ^= 1), "the outer UDP port differs");
        assert!(!after(&|next| next[51] ^= 1), "the TCP port differs");
        assert!(!after(&|next| *next = pieces[2].clone()), "a segment is missing");
        assert!(!after(&|next| next.push(1)), "the segment is longer than the first");
        let mut joined = Joined::new(0, true);
        assert!(joined.take(FROM, UNFINISHED, &pieces[0]) && !joined.take(FROM, UDP, &pieces[1]));
        let mut single = Joined::new(0, false);
        assert!(single.take(FROM, UNFINISHED, &pieces[0]) && !single.take(FROM, UNFINISHED, &pieces[1]));
    }

    #[test]
    fn the_kernel_is_told_what_it_told() {
        let (whole, left) = datagram(false, 0, &[1; 300], 0x10);
        for left in [Left::default(), left, Left { segment: 100, ..left }] {
            assert_eq!(Left::read(&left.note(20, 0, &whole), 20), Some(left));
        }
    }
}
