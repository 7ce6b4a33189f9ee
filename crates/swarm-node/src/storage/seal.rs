//! Encrypts records with ChaCha20-Poly1305. Without the node's key, an attacker can't read a record on disk or swap it
//! for another record.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use swarm_types::SecretBytes;

/// The number of bytes that encryption adds.
pub(super) const OVERHEAD: usize = NONCE_LEN + 16;

/// The key that encrypts the Raft files.
pub struct SealKey {
    key: LessSafeKey,
    random: SystemRandom,
}

impl std::fmt::Debug for SealKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SealKey")
    }
}

impl SealKey {
    /// Creates a key from 32 bytes. Returns `None` for any other length.
    pub fn new(bytes: &SecretBytes) -> Option<Self> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes.0).ok()?;
        Some(Self { key: LessSafeKey::new(key), random: SystemRandom::new() })
    }

    /// Generates 32 random bytes for a new key.
    pub fn generate() -> std::io::Result<SecretBytes> {
        let mut bytes = vec![0; 32];
        let failed = |_| std::io::Error::other("the system's random number generator failed");
        SystemRandom::new().fill(&mut bytes).map_err(failed)?;
        Ok(SecretBytes(bytes))
    }

    /// Encrypts `content` with `label` as associated data, and appends the result to `out`.
    ///
    /// Each call uses a random 96-bit nonce. With at most 2^32 records in a node's lifetime, the chance of a collision
    /// is 2^-33.
    pub fn seal(&self, label: &[u8], content: &[u8], out: &mut Vec<u8>) -> std::io::Result<()> {
        let failed = |_| std::io::Error::other("encryption failed: no random numbers available, or input over 256 GiB");
        let mut nonce = [0; NONCE_LEN];
        self.random.fill(&mut nonce).map_err(failed)?;
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(content);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(label), &mut out[start..]).map_err(failed)?;
        out.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts a record. Returns `None` if the key or label is wrong, or if the data was modified.
    pub fn open(&self, label: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut bytes = rest.to_vec();
        let length = self.key.open_in_place(nonce, Aad::from(label), &mut bytes).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}
