//! Security associations, which hold the keys for ESP packets to and from each node.
//!
//! All nodes share the secrets that the managers distribute. A sender derives a separate key for each receiver and each
//! secret, and derives new keys whenever its daemon starts. A random security parameter index (SPI) identifies the key.
//! The receiver derives the same key from the SPI and the two nodes' addresses, so no handshake is needed and packets
//! from a restarted node can be decrypted immediately. Initialization vectors count up from a random value, so even if
//! a restarted daemon picks the same SPI again, the chance of reusing a nonce is about 1 in 2^60.
//!
//! The first secret is used for encryption and any secret can be used for decryption, so key rotation loses no packets.
//! Replayed packets are rejected, with one exception: after the receiver restarts, an old packet can be replayed once
//! while its secret is valid. To containers, that looks like a duplicated packet.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::ops::Range;

use ring::hkdf;
use ring::rand::{SecureRandom, SystemRandom};
use swarm_types::SecretBytes;

use super::packet::{Association, KEY, RESERVED_SPIS, SALT, Window, spi_and_sequence};

/// The maximum number of incoming security associations (keys) kept per peer node. A peer normally needs one
/// association, and each restart of the peer adds another until the keys are rotated.
const MAX_INCOMING: usize = 64;

/// The security associations between this node and all others.
pub(super) struct Associations {
    /// This node's address.
    local: IpAddr,
    /// The shared secrets. The first is used for encryption.
    secrets: Vec<SecretBytes>,
    random: SystemRandom,
    to: BTreeMap<IpAddr, Outgoing>,
    /// Incoming associations by node, newest first.
    from: BTreeMap<IpAddr, VecDeque<Incoming>>,
}

struct Outgoing {
    association: Association,
    /// The sequence number of the last packet sent.
    sequence: u32,
    iv: u64,
}

struct Incoming {
    association: Association,
    secret: SecretBytes,
    window: Window,
}

impl Associations {
    pub fn new(local: IpAddr, secrets: Vec<SecretBytes>) -> Self {
        Self { local, secrets, random: SystemRandom::new(), to: BTreeMap::new(), from: BTreeMap::new() }
    }

    /// Replaces the secrets. Packets encrypted with a removed secret are rejected from then on.
    pub fn rotate(&mut self, secrets: Vec<SecretBytes>) {
        if secrets.first() != self.secrets.first() {
            self.to.clear();
        }
        for known in self.from.values_mut() {
            known.retain(|one| secrets.contains(&one.secret));
        }
        self.from.retain(|_, known| !known.is_empty());
        self.secrets = secrets;
    }

    /// Encrypts the payload in `buffer` into a packet for node `to`. Returns `None` in the same cases as
    /// [`Association::seal`], or if no secret has been set.
    pub fn seal(&mut self, to: IpAddr, protocol: u8, buffer: &mut [u8], payload: Range<usize>) -> Option<Range<usize>> {
        let exhausted = self.to.get(&to).is_none_or(|one| one.sequence == u32::MAX);
        if exhausted {
            let new = self.new_outgoing(to)?;
            self.to.insert(to, new);
        }

        let one = self.to.get_mut(&to)?;
        one.sequence += 1;
        one.iv = one.iv.wrapping_add(1);
        one.association.seal(one.sequence, one.iv, protocol, buffer, payload)
    }

    fn new_outgoing(&self, to: IpAddr) -> Option<Outgoing> {
        let secret = self.secrets.first()?;
        let mut drawn = [0; 12];
        let spi = loop {
            self.random.fill(&mut drawn).ok()?;
            let spi = u32::from_be_bytes(*drawn.first_chunk()?);
            if spi > RESERVED_SPIS {
                break spi;
            }
        };

        let association = derive(secret, self.local, to, spi)?;
        Some(Outgoing { association, sequence: 0, iv: u64::from_be_bytes(*drawn.last_chunk()?) })
    }

    /// Decrypts a packet in place, and returns the payload's protocol and position. Returns `None` in the same cases as
    /// [`Association::open`], or if the same packet has been received before.
    pub fn open(&mut self, from: IpAddr, packet: &mut [u8]) -> Option<(u8, Range<usize>)> {
        let (spi, sequence) = spi_and_sequence(packet)?;
        let known = self.from.get_mut(&from).into_iter().flatten().find(|one| one.association.spi() == spi);
        let Some(incoming) = known else { return self.open_first(from, spi, sequence, packet) };

        if !incoming.window.is_new(sequence) {
            return None;
        }
        let opened = incoming.association.open(packet)?;
        incoming.window.mark_seen(sequence);
        Some(opened)
    }

    /// Decrypts a packet with an unknown security parameter index (SPI), and remembers its association. The sender has
    /// restarted or switched secrets, so each secret is tried.
    fn open_first(&mut self, from: IpAddr, spi: u32, sequence: u32, packet: &mut [u8]) -> Option<(u8, Range<usize>)> {
        let mut window = Window::default();
        if !window.is_new(sequence) {
            return None;
        }
        window.mark_seen(sequence);

        for secret in &self.secrets {
            let Some(association) = derive(secret, from, self.local, spi) else { continue };

            // Decrypt a copy of the packet, because a wrong key destroys the data.
            let mut copy = packet.to_vec();
            let Some(opened) = association.open(&mut copy) else { continue };
            packet.copy_from_slice(&copy);

            let known = self.from.entry(from).or_default();
            known.push_front(Incoming { association, secret: secret.clone(), window });
            known.truncate(MAX_INCOMING);
            return Some(opened);
        }
        None
    }
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// Derives the security association (the key) with index `spi` for packets from node `from` to node `to`.
fn derive(secret: &SecretBytes, from: IpAddr, to: IpAddr, spi: u32) -> Option<Association> {
    let root = hkdf::Salt::new(hkdf::HKDF_SHA256, b"swarmlab esp 1").extract(&secret.0);
    let mut drawn = [0; KEY + SALT];
    let info = [&octets(from)[..], &octets(to), &spi.to_be_bytes()];
    root.expand(&info, Length(KEY + SALT)).ok()?.fill(&mut drawn).ok()?;
    Association::new(spi, drawn.first_chunk()?, *drawn.last_chunk()?)
}

fn octets(ip: IpAddr) -> [u8; 16] {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::packet::{HEADER_SIZE, MAX_TRAILER_SIZE};
    use super::*;

    fn ip(n: u8) -> IpAddr {
        [10, 0, 0, n].into()
    }

    fn secrets(ring: &[u8]) -> Vec<SecretBytes> {
        ring.iter().map(|byte| SecretBytes(vec![*byte; 16])).collect()
    }

    fn node(n: u8, ring: &[u8]) -> Associations {
        Associations::new(ip(n), secrets(ring))
    }

    fn seal(by: &mut Associations, to: u8) -> Vec<u8> {
        let mut buffer = vec![b'x'; HEADER_SIZE + 5 + MAX_TRAILER_SIZE];
        let packet = by.seal(ip(to), 17, &mut buffer, HEADER_SIZE..HEADER_SIZE + 5).unwrap();
        buffer[packet].to_vec()
    }

    fn opens(by: &mut Associations, from: u8, packet: &[u8]) -> bool {
        let mut packet = packet.to_vec();
        by.open(ip(from), &mut packet).is_some_and(|(protocol, range)| protocol == 17 && &packet[range] == b"xxxxx")
    }

    #[test]
    fn a_packet_decrypts_once_and_only_at_its_destination() {
        let mut one = node(1, &[1]);
        let mut two = node(2, &[1]);
        let mut three = node(3, &[1]);

        let packet = seal(&mut one, 2);
        assert!(!opens(&mut three, 1, &packet), "the packet is for another node");
        assert!(!opens(&mut two, 3, &packet), "the packet is from another sender");
        assert!(!opens(&mut node(2, &[2]), 1, &packet), "the packet uses another swarm's secret");
        assert!(opens(&mut two, 1, &packet));
        assert!(!opens(&mut two, 1, &packet), "the packet is a replay");
        let later = [seal(&mut one, 2), seal(&mut one, 2)];
        assert!(opens(&mut two, 1, &later[1]) && opens(&mut two, 1, &later[0]), "reordered packets should be accepted");
    }

    #[test]
    fn a_rotation_loses_no_packet_whichever_side_rotates_first() {
        // Order the secrets as the managers do: the second-newest secret comes first and is used for encryption. The
        // newest secret isn't used for encryption yet.
        let before = [2, 3, 1];
        let after = [3, 4, 2];
        let mut node1 = node(1, &before);
        let mut node2 = node(2, &before);

        // `seal` takes the number of the receiving node, and `opens` that of the sending node. Node 2 rotates first.
        let early = seal(&mut node1, 2);
        node2.rotate(secrets(&after));
        assert!(opens(&mut node2, 1, &early), "sent before, received after");
        assert!(opens(&mut node2, 1, &seal(&mut node1, 2)), "the sender has not rotated yet");
        let by_new = seal(&mut node2, 1);
        assert!(opens(&mut node1, 2, &by_new), "the receiver has not rotated yet");

        node1.rotate(secrets(&after));
        assert!(opens(&mut node1, 2, &seal(&mut node2, 1)) && opens(&mut node2, 1, &seal(&mut node1, 2)));

        // Node 2 gets two rotations ahead and drops secret 3, with which node 1 still encrypts.
        node2.rotate(secrets(&[5, 6, 4]));
        assert!(!opens(&mut node2, 1, &seal(&mut node1, 2)), "the packet's secret has been removed");
    }

    #[test]
    fn no_two_starts_use_the_same_key() {
        let heads: BTreeSet<Vec<u8>> = (0..100).map(|_| seal(&mut node(1, &[1]), 2)[..HEADER_SIZE].to_vec()).collect();
        assert_eq!(heads.len(), 100);
        let mut two = node(2, &[1]);
        assert!(
            (0..100).all(|_| opens(&mut two, 1, &seal(&mut node(1, &[1]), 2))),
            "every restarted sender should be accepted immediately"
        );
        assert_eq!(two.from[&ip(1)].len(), MAX_INCOMING);
    }

    #[test]
    fn a_new_association_starts_when_sequence_numbers_run_out() {
        let mut one = node(1, &[1]);
        let mut two = node(2, &[1]);
        let first = seal(&mut one, 2);
        one.to.get_mut(&ip(2)).unwrap().sequence = u32::MAX;
        let next = seal(&mut one, 2);
        assert_ne!(spi_and_sequence(&first).unwrap().0, spi_and_sequence(&next).unwrap().0);
        assert_eq!(spi_and_sequence(&next).unwrap().1, 1);
        assert!(opens(&mut two, 1, &first) && opens(&mut two, 1, &next));
    }

    #[test]
    fn nothing_is_sent_without_a_secret() {
        assert!(node(1, &[]).seal(ip(2), 17, &mut [0; 200], 50..60).is_none());
    }
}
