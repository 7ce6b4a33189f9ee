//! The ESP packet format in transport mode (RFC 4303) with AES-128-GCM (RFC 4106):
//!
//! ```text
//! SPI (4) | sequence number (4) | IV (8) | payload | padding | pad length (1) | next header (1) | ICV (16)
//!                                         '-------------------- encrypted ---------------------'
//! ```
//!
//! Packets are encrypted and decrypted in place. Key management is in `associations`.

use std::ops::Range;

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

/// The size of the ESP header before the payload, including the IV.
pub(super) const HEADER_SIZE: usize = AUTHENTICATED + IV;
/// The maximum number of bytes that ESP appends to the payload.
pub(super) const MAX_TRAILER_SIZE: usize = ALIGNMENT - 1 + TRAILER + ICV;

/// The size of the SPI and sequence number, which are authenticated but not encrypted.
const AUTHENTICATED: usize = 8;
const IV: usize = 8;
const TRAILER: usize = 2;
const ICV: usize = 16;
const ALIGNMENT: usize = 4;

/// Security parameter indexes (SPIs) up to this value are reserved (RFC 4303, 2.1).
pub(super) const RESERVED_SPIS: u32 = 255;

/// The sizes in bytes of the key and the salt. The salt is the part of the nonce that isn't transmitted.
pub(super) const KEY: usize = 16;
pub(super) const SALT: usize = 4;

/// A security association: the key for one direction between two nodes.
pub(super) struct Association {
    spi: u32,
    salt: [u8; SALT],
    key: LessSafeKey,
}

impl Association {
    /// Creates an association. Never returns `None` in practice, because the key length is fixed.
    pub fn new(spi: u32, key: &[u8; KEY], salt: [u8; SALT]) -> Option<Self> {
        Some(Self { spi, salt, key: LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key).ok()?) })
    }

    pub fn spi(&self) -> u32 {
        self.spi
    }

    fn nonce(&self, iv: [u8; IV]) -> Nonce {
        let mut nonce = [0; SALT + IV];
        nonce[..SALT].copy_from_slice(&self.salt);
        nonce[SALT..].copy_from_slice(&iv);
        Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts the payload in `buffer` in place, and returns the packet's position. Returns `None` unless there are
    /// [`HEADER_SIZE`] bytes of room before the payload and [`MAX_TRAILER_SIZE`] after it.
    ///
    /// Never reuse an `iv` within an association. An attacker who sees two packets with the same `iv` could decrypt
    /// both and forge other packets.
    pub fn seal(
        &self,
        sequence: u32,
        iv: u64,
        protocol: u8,
        buffer: &mut [u8],
        payload: Range<usize>,
    ) -> Option<Range<usize>> {
        // Lay out the packet around the payload: header | payload, padding, trailer | ICV.
        let sealed_length = (payload.len() + TRAILER).next_multiple_of(ALIGNMENT);
        let padding = sealed_length - payload.len() - TRAILER;
        let start = payload.start.checked_sub(HEADER_SIZE)?;
        let range = start..start + HEADER_SIZE + sealed_length + ICV;
        let (head, rest) = buffer.get_mut(range.clone())?.split_at_mut_checked(HEADER_SIZE)?;
        let (sealed, icv) = rest.split_at_mut_checked(sealed_length)?;

        // The header is the SPI, the sequence number and the IV. The first two are the associated data (AAD).
        let iv = iv.to_be_bytes();
        head[..4].copy_from_slice(&self.spi.to_be_bytes());
        head[4..AUTHENTICATED].copy_from_slice(&sequence.to_be_bytes());
        head[AUTHENTICATED..].copy_from_slice(&iv);

        // The padding bytes count up from 1, and the trailer follows them.
        for (byte, number) in sealed[payload.len()..].iter_mut().zip(1..=padding as u8) {
            *byte = number;
        }
        sealed[payload.len() + padding..].copy_from_slice(&[padding as u8, protocol]);

        let tag = self.key.seal_in_place_separate_tag(self.nonce(iv), Aad::from(&head[..AUTHENTICATED]), sealed);
        icv.copy_from_slice(tag.ok()?.as_ref());
        Some(range)
    }

    /// Decrypts a packet in place, and returns the payload's protocol and position. Returns `None` if authentication
    /// fails, in which case the packet's contents are garbage.
    pub fn open(&self, packet: &mut [u8]) -> Option<(u8, Range<usize>)> {
        let (head, sealed) = packet.split_at_mut_checked(HEADER_SIZE)?;
        let iv = head.last_chunk::<IV>()?;
        let opened = self.key.open_in_place(self.nonce(*iv), Aad::from(&head[..AUTHENTICATED]), sealed).ok()?;

        let (rest, &[padding, protocol]) = opened.split_last_chunk::<TRAILER>()?;
        let length = rest.len().checked_sub(usize::from(padding))?;
        Some((protocol, HEADER_SIZE..HEADER_SIZE + length))
    }
}

/// Returns a packet's SPI and sequence number, without authenticating them.
pub(super) fn spi_and_sequence(packet: &[u8]) -> Option<(u32, u32)> {
    let (spi, rest) = packet.split_first_chunk::<4>()?;
    Some((u32::from_be_bytes(*spi), u32::from_be_bytes(*rest.first_chunk()?)))
}

/// The anti-replay window, which tracks the sequence numbers that have been seen (RFC 4303, 3.4.3).
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Window {
    newest: u32,
    /// A bitmap of received sequence numbers. Bit `n` stands for `newest - n`.
    seen: u64,
}

impl Window {
    /// Returns whether the sequence number is unseen. Numbers older than the window count as seen.
    pub fn is_new(self, sequence: u32) -> bool {
        match self.newest.checked_sub(sequence) {
            _ if sequence == 0 => false,
            None => true,
            Some(back) => back < u64::BITS && self.seen >> back & 1 == 0,
        }
    }

    /// Marks a sequence number as seen. Only call this if [`is_new`](Self::is_new) returned `true` and the packet has
    /// been authenticated.
    pub fn mark_seen(&mut self, sequence: u32) {
        match self.newest.checked_sub(sequence) {
            Some(back) => self.seen |= 1u64.checked_shl(back).unwrap_or(0),
            None => {
                self.seen = self.seen.checked_shl(sequence - self.newest).unwrap_or(0) | 1;
                self.newest = sequence;
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex.chars().filter_map(|c| c.to_digit(16)).map(|digit| digit as u8).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    /// Uses the test vector for AES-128 with a 32-bit sequence number from "Test Cases for the use of GCM in ESP"
    /// (draft-mcgrew-gcm-test-01).
    #[test]
    fn packets_are_those_of_the_published_test_vector() {
        let key = *bytes("feffe992 8665731c 6d6a8f94 67308308").first_chunk().unwrap();
        let spi = 0xa5f8;
        let salt = [0xca, 0xfe, 0xba, 0xbe];
        let association = Association::new(spi, &key, salt).unwrap();
        let sequence = 10;
        let iv = 0xfaced_baddecaf888;
        let protocol = 1;
        let payload = bytes(
            "4500003e 698f0000 80114dcc c0a80102 c0a80101 0a980035 002a2343 b2d00100 00010000 00000000 03736970
             09637962 65726369 74790264 6b000001 0001",
        );
        let expected = bytes(
            "0000a5f8 0000000a facedbad decaf888
             deb22cd9 b07c72c1 6e3a65be eb8df304 a5a5897d 33ae530f 1ba76d5d 114d2a5c 3de81827 c10e9a4f 51330d0e ec416642
             cfbb85a5 b47e48a4 ec3b9ba9 5d918bd1 83b70d3a a8bc6ee4 c309e9d8 5a41ad4a",
        );

        let mut buffer = [vec![0; HEADER_SIZE], payload.clone(), vec![0; MAX_TRAILER_SIZE]].concat();
        let range = HEADER_SIZE..HEADER_SIZE + payload.len();
        let packet = association.seal(sequence, iv, protocol, &mut buffer, range.clone()).unwrap();
        assert_eq!(buffer[packet.clone()], expected);
        assert_eq!(spi_and_sequence(&buffer[packet.clone()]), Some((spi, sequence)));

        assert_eq!(association.open(&mut buffer[packet]), Some((protocol, range.clone())));
        assert_eq!(buffer[range], payload);
    }

    #[test]
    fn replayed_sequence_numbers_are_rejected() {
        let mut window = Window::default();
        let mut take = |sequence| {
            let new = window.is_new(sequence);
            if new {
                window.mark_seen(sequence);
            }
            new
        };

        assert!(!take(0), "sequence numbers start at 1");
        assert!(take(1) && !take(1) && take(3) && take(2) && !take(2) && !take(3));
        assert!(take(66) && take(4) && !take(3), "numbers older than the window are rejected");
        assert!(take(u32::MAX) && !take(u32::MAX) && take(u32::MAX - 63) && !take(u32::MAX - 64));
    }

    proptest! {
        #[test]
        fn payloads_round_trip_and_corruption_is_detected(
            payload in proptest::collection::vec(any::<u8>(), 0..100),
            at in any::<proptest::sample::Index>(),
            flipped_bits in 1..=255u8,
        ) {
            let association = Association::new(700, &[7; KEY], [9; SALT]).unwrap();
            let mut buffer = [vec![0; HEADER_SIZE], payload.clone(), vec![0; MAX_TRAILER_SIZE]].concat();
            let udp = 17;
            let sealed = association.seal(1, 2, udp, &mut buffer, HEADER_SIZE..HEADER_SIZE + payload.len()).unwrap();
            let packet = buffer[sealed].to_vec();
            prop_assert_eq!((packet.len() - HEADER_SIZE) % ALIGNMENT, 0);

            let mut intact = packet.clone();
            let (protocol, range) = association.open(&mut intact).unwrap();
            prop_assert_eq!((protocol, &intact[range]), (udp, &payload[..]));

            let mut damaged = packet.clone();
            // Corrupt one randomly chosen byte. It may be in the security parameter index (SPI), which the receiver
            // would normally use to select the key.
            damaged[at.index(packet.len())] ^= flipped_bits;
            prop_assert!(association.open(&mut damaged).is_none());
            let mut truncated = packet[..at.index(packet.len())].to_vec();
            prop_assert!(association.open(&mut truncated).is_none());
        }
    }
}
