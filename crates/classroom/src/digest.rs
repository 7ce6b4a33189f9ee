//! SHA-256 over several inputs, and the HMAC (RFC 2104) from which each student's placeholder values are derived.

use sha2::{Digest, Sha256};

/// Returns the hex digest of `parts`. Each part is prefixed with its length, so `["ab", "c"]` and `["a", "bc"]` get
/// different digests.
pub(crate) fn hex(parts: &[&[u8]]) -> String {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    hex::encode(digest.finalize())
}

/// Returns the start of [`hex`], for a digest that people read.
pub(crate) fn short(parts: &[&[u8]]) -> String {
    hex(parts).chars().take(8).collect()
}

/// Returns the HMAC-SHA256 of `text` under `key`.
pub(crate) fn keyed(key: &[u8], text: &[u8]) -> [u8; 32] {
    let mut block = [0u8; 64];
    let short = Sha256::digest(key);
    let key = if key.len() > block.len() { short.as_slice() } else { key };
    for (to, from) in block.iter_mut().zip(key) {
        *to = *from;
    }
    let inner = Sha256::new().chain_update(block.map(|byte| byte ^ 0x36)).chain_update(text).finalize();
    Sha256::new().chain_update(block.map(|byte| byte ^ 0x5c)).chain_update(inner).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keyed_digest_is_that_of_rfc_4231() {
        assert_eq!(
            hex::encode(keyed(b"Jefe", b"what do ya want for nothing?")),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
        assert_eq!(
            hex::encode(keyed(&[0xaa; 131], b"Test Using Larger Than Block-Size Key - Hash Key First")),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }
}
