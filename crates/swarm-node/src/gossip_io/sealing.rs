//! Encrypts gossip payloads with the swarm's keys, using ChaCha20-Poly1305 because it is fast on any CPU.
//!
//! A sealed payload is `version (1) | key id (8) | nonce (12) | ciphertext | tag (16)`, and the header is authenticated
//! too. Nonces are random, so nodes that share a key don't need to coordinate. After 2^32 payloads under one key, the
//! chance of a collision is 2^-33, and managers rotate keys every 12 hours. A replayed payload decrypts successfully
//! but is harmless, because gossip only accepts newer versions.

use std::collections::BTreeMap;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf;
use ring::rand::{SecureRandom, SystemRandom};
use swarm_types::{EncryptionKey, SecretBytes};

/// The subsystem name of the gossip keys.
const SUBSYSTEM: &str = "networking:gossip";
/// The version of the payload format.
const VERSION: u8 = 2;
const KEY_ID: usize = 8;
const HEAD: usize = 1 + KEY_ID + NONCE_LEN;
/// The number of bytes that encryption adds.
pub(super) const OVERHEAD: usize = HEAD + 16;
/// The maximum number of keys kept. Managers distribute three.
const MAX_KEYS: usize = 8;

/// How a payload is sent. A payload that was encrypted for one transport can't be decrypted when it arrives on the
/// other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Transport {
    Datagram = 0,
    Stream = 1,
}

type KeyId = [u8; KEY_ID];

/// The keys in use.
#[derive(Debug, Default)]
pub(super) struct Keyring {
    seals: Option<KeyId>,
    keys: BTreeMap<KeyId, LessSafeKey>,
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

/// Derives the encryption key and a key ID from a secret. The ID reveals nothing about the key. Key derivation allows
/// secrets of any length (managers generate 16 bytes, as in SwarmKit) and makes the key specific to gossip.
fn derive(secret: &[u8]) -> Option<(KeyId, LessSafeKey)> {
    let root = hkdf::Salt::new(hkdf::HKDF_SHA256, b"swarmlab gossip 2").extract(secret);
    let mut id = [0; KEY_ID];
    let mut key = [0; 32];
    root.expand(&[b"id"], Length(KEY_ID)).ok()?.fill(&mut id).ok()?;
    root.expand(&[b"key"], Length(32)).ok()?.fill(&mut key).ok()?;
    Some((id, LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?)))
}

/// Returns the keys of a subsystem. The first key in the result is used for encryption, and all of them are valid for
/// decryption.
///
/// The encryption key is the second newest key, unless there is only one. As in SwarmKit's agents, the newest key isn't
/// used for encryption until the next rotation, by which time every node has received it (see
/// `swarm-manager/src/manager/keys.rs`).
pub(crate) fn in_use(keys: &[EncryptionKey], subsystem: &str) -> Vec<SecretBytes> {
    let mut keys: Vec<&EncryptionKey> =
        keys.iter().filter(|key| key.subsystem == subsystem && !key.key.0.is_empty()).collect();
    keys.sort_by_key(|key| std::cmp::Reverse(key.lamport_time));
    keys.truncate(MAX_KEYS);
    if keys.len() > 1 {
        keys.swap(0, 1);
    }
    keys.into_iter().map(|key| key.key.clone()).collect()
}

impl Keyring {
    /// Builds a keyring from the gossip keys. See [`in_use`].
    pub(super) fn new(keys: &[EncryptionKey]) -> Self {
        let derived: Vec<(KeyId, LessSafeKey)> =
            in_use(keys, SUBSYSTEM).iter().filter_map(|key| derive(&key.0)).collect();
        let seals = derived.first().map(|(id, _)| *id);
        Self { seals, keys: derived.into_iter().collect() }
    }

    /// Returns whether there is a key to encrypt with.
    pub(super) fn can_seal(&self) -> bool {
        self.seals.is_some()
    }

    /// Encrypts a payload. Returns `None` if there is no key.
    pub(super) fn seal(&self, random: &SystemRandom, transport: Transport, payload: &[u8]) -> Option<Vec<u8>> {
        let id = self.seals?;
        let key = self.keys.get(&id)?;
        let mut nonce = [0; NONCE_LEN];
        random.fill(&mut nonce).ok()?;

        let mut sealed = Vec::with_capacity(payload.len() + OVERHEAD);
        sealed.push(VERSION);
        sealed.extend_from_slice(&id);
        sealed.extend_from_slice(&nonce);
        let aad = aad(transport, &sealed);

        sealed.extend_from_slice(payload);
        let tag = key
            .seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(aad), sealed.get_mut(HEAD..)?)
            .ok()?;
        sealed.extend_from_slice(tag.as_ref());
        Some(sealed)
    }

    /// Decrypts a payload. Returns `None` if it is corrupt or its key isn't in this keyring.
    pub(super) fn open(&self, transport: Transport, mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let (head, _) = sealed.split_at_checked(HEAD)?;
        let (&VERSION, rest) = head.split_first()? else { return None };
        let (id, nonce) = rest.split_at_checked(KEY_ID)?;
        let key = self.keys.get(id)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let aad = aad(transport, head);
        let length = key.open_within(nonce, Aad::from(aad), &mut sealed, HEAD..).ok()?.len();
        sealed.truncate(length);
        Some(sealed)
    }
}

/// Returns the associated data that is authenticated with the payload.
fn aad(transport: Transport, head: &[u8]) -> Vec<u8> {
    [&[transport as u8], head].concat()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(byte: u8, lamport_time: u64) -> EncryptionKey {
        EncryptionKey { subsystem: SUBSYSTEM.into(), key: SecretBytes(vec![byte; 16]), lamport_time }
    }

    #[test]
    fn the_second_newest_key_seals_and_all_open() {
        let random = SystemRandom::new();
        let before = Keyring::new(&[key(1, 1), key(2, 3), key(3, 5)]);
        let after = Keyring::new(&[key(4, 7), key(2, 3), key(3, 5)]);
        let only = |byte| Keyring::new(&[key(byte, 9)]);
        for (ring, byte) in [(&before, 2), (&after, 3)] {
            let sealed = ring.seal(&random, Transport::Datagram, b"hello").unwrap();
            assert_eq!(sealed.len(), 5 + OVERHEAD);
            assert_eq!(only(byte).open(Transport::Datagram, sealed.clone()).unwrap(), b"hello");
            assert_eq!(before.open(Transport::Datagram, sealed.clone()).unwrap(), b"hello");
            assert_eq!(after.open(Transport::Datagram, sealed).unwrap(), b"hello");
        }
    }

    #[test]
    fn without_a_key_of_gossip_nothing_is_sealed() {
        let other = EncryptionKey { subsystem: "networking:ipsec".into(), ..key(1, 1) };
        for keys in [vec![], vec![other]] {
            assert!(Keyring::new(&keys).seal(&SystemRandom::new(), Transport::Datagram, b"hello").is_none());
        }
    }

    #[test]
    fn a_payload_does_not_open_on_the_other_transport() {
        let ring = Keyring::new(&[key(1, 1)]);
        let sealed = ring.seal(&SystemRandom::new(), Transport::Stream, b"hello").unwrap();
        assert!(ring.open(Transport::Datagram, sealed).is_none());
    }

    #[test]
    fn debug_output_hides_keys() {
        assert!(!format!("{:?}", Keyring::new(&[key(171, 1)])).contains("171"));
    }

    proptest! {
        #[test]
        fn any_damage_is_noticed(
            payload in proptest::collection::vec(any::<u8>(), 0..100),
            at in any::<proptest::sample::Index>(),
            mask in 1..=255u8,
        ) {
            let ring = Keyring::new(&[key(1, 1)]);
            let mut sealed = ring.seal(&SystemRandom::new(), Transport::Stream, &payload).unwrap();
            prop_assert_eq!(ring.open(Transport::Stream, sealed.clone()).unwrap(), payload);
            let at = at.index(sealed.len());
            sealed[at] ^= mask;
            prop_assert!(ring.open(Transport::Stream, sealed.clone()).is_none());
            sealed.truncate(at);
            prop_assert!(ring.open(Transport::Stream, sealed).is_none());
        }

        #[test]
        fn opening_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let ring = Keyring::new(&[key(1, 1)]);
            prop_assert!(ring.open(Transport::Datagram, bytes).is_none());
        }
    }
}
