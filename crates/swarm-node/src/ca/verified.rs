//! A cache of verified certificate signatures. Nodes see the same few certificates repeatedly, and verifying them takes
//! nearly half of a handshake.
//!
//! Only the signature check is cached, because it depends on nothing but the key, the message and the signature. Trust,
//! expiry and possession of the private key are checked on every handshake.

use std::collections::BTreeSet;
use std::sync::{LazyLock, Mutex, PoisonError};

use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use sha2::{Digest, Sha256};

/// The maximum number of cached signatures per algorithm. A full cache is cleared.
const MAX_CACHED: usize = 4096;

/// Returns the `ring` crate's certificate signature algorithms, each wrapped in a cache.
pub(super) fn algorithms() -> &'static [&'static dyn SignatureVerificationAlgorithm] {
    static OWNED: LazyLock<Vec<CachingVerifier>> = LazyLock::new(|| {
        let all = tls_provider::provider().signature_verification_algorithms.all;
        all.iter().map(|inner| CachingVerifier { inner: *inner, verified: Mutex::default() }).collect()
    });
    static ALL: LazyLock<Vec<&dyn SignatureVerificationAlgorithm>> =
        LazyLock::new(|| OWNED.iter().map(|verifier| verifier as _).collect());
    &ALL
}

#[derive(Debug)]
struct CachingVerifier {
    inner: &'static dyn SignatureVerificationAlgorithm,
    verified: Mutex<BTreeSet<[u8; 32]>>,
}

impl SignatureVerificationAlgorithm for CachingVerifier {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // Prefix each part with its length, so that moving bytes between parts changes the digest.
        let add = |digest: Sha256, part: &[u8]| digest.chain_update(part.len().to_le_bytes()).chain_update(part);
        let digest: [u8; 32] = [key, message, signature].into_iter().fold(Sha256::new(), add).finalize().into();

        let verified = || self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if verified().contains(&digest) {
            return Ok(());
        }

        self.inner.verify_signature(key, message, signature)?;
        let mut verified = verified();
        if verified.len() >= MAX_CACHED {
            verified.clear();
        }
        verified.insert(digest);
        Ok(())
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{KeyPair, SigningKey};

    #[test]
    fn a_cached_signature_does_not_match_another_key_or_message() {
        let key = KeyPair::generate().unwrap();
        let other = KeyPair::generate().unwrap();
        let signature = key.sign(b"worker").unwrap();
        let count_valid = |key: &KeyPair, message: &[u8], signature: &[u8]| {
            super::algorithms()
                .iter()
                .filter(|verifier| verifier.verify_signature(key.public_key_raw(), message, signature).is_ok())
                .count()
        };

        for _ in 0..2 {
            assert_eq!(count_valid(&key, b"worker", &signature), 1);
            assert_eq!(count_valid(&other, b"worker", &signature), 0);
            assert_eq!(count_valid(&key, b"manager", &signature), 0);
            assert_eq!(count_valid(&key, b"worke", &[b"r", &signature[..]].concat()), 0);
        }
    }
}
