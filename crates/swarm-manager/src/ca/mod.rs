//! The I/O-free part of the certificate authority: join tokens, the roles that they grant, and the unlock key format.
//!
//! A token has the form `SWMTKN-1-<digest>-<secret>`. The joining node uses the digest to verify the swarm's root
//! certificate. The secret proves to the managers that the node may join, and determines the node's role. The I/O layer
//! generates secrets and signs certificates, using a cryptographic random source.

mod rotation;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use swarm_types::{Cluster, NodeRole, SecretBytes, SecretString};

pub use rotation::RootRotator;

/// The length of the root CA certificate's digest in a join token: 256 bits written in base 36.
pub const DIGEST_DIGITS: usize = 50;

/// The length of a token's secret: 128 bits in base 36.
pub const SECRET_DIGITS: usize = 25;

/// A parsed join token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The root certificate's digest, 50 base-36 digits.
    pub digest: String,
    /// The secret, 25 base-36 digits.
    pub secret: SecretString,
}

/// The error returned for a malformed join token. The error doesn't include the input, because the input may be a real,
/// secret token with a typo.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid join token")]
pub struct InvalidToken;

impl JoinToken {
    /// Parses a join token.
    pub fn parse(text: &str) -> Result<Self, InvalidToken> {
        let parts: Vec<&str> = text.trim().splitn(5, '-').collect();
        let ["SWMTKN", "1", digest, secret] = parts[..] else { return Err(InvalidToken) };

        if !base36(digest, DIGEST_DIGITS) || !base36(secret, SECRET_DIGITS) {
            return Err(InvalidToken);
        }
        Ok(Self { digest: digest.to_owned(), secret: SecretString(secret.to_owned()) })
    }
}

/// Formats a join token from its digest and secret.
pub fn format_token(digest: &str, secret: &SecretString) -> SecretString {
    SecretString(format!("SWMTKN-1-{digest}-{}", secret.0))
}

/// The prefix of an unlock key, including the format version.
const UNLOCK_KEY: &str = "SWMKEY-1-";

/// Formats an unlock key for display. Returns an empty string if `key` is empty.
pub fn format_unlock_key(key: &[u8]) -> String {
    if key.is_empty() { String::new() } else { format!("{UNLOCK_KEY}{}", STANDARD_NO_PAD.encode(key)) }
}

/// Parses an unlock key, or returns `None` if it is malformed.
pub fn parse_unlock_key(text: &str) -> Option<SecretBytes> {
    STANDARD_NO_PAD.decode(text.strip_prefix(UNLOCK_KEY)?).ok().map(SecretBytes)
}

/// Encodes a root certificate's SHA-256 as the digest part of a token (50 base-36 digits).
pub fn token_digest(sha256: [u8; 32]) -> String {
    base36_digits(&sha256, DIGEST_DIGITS)
}

/// Encodes 16 random bytes as the secret part of a token.
pub fn token_secret(random: [u8; 16]) -> SecretString {
    SecretString(base36_digits(&random, SECRET_DIGITS))
}

/// Parses a digest of the form `sha256:<hex>`.
pub(crate) fn sha256_of(digest: &str) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(digest.strip_prefix("sha256:")?).ok()
}

/// Encodes a big-endian number in base 36, zero-padded to `digits`.
fn base36_digits(bytes: &[u8], digits: usize) -> String {
    let mut number = bytes.to_vec();
    let mut text = vec![b'0'; digits];
    for digit in text.iter_mut().rev() {
        let mut rest = 0u32;
        for byte in &mut number {
            let value = (rest << 8) | u32::from(*byte);
            *byte = (value / 36) as u8;
            rest = value % 36;
        }
        *digit = b"0123456789abcdefghijklmnopqrstuvwxyz"[rest as usize];
    }
    text.into_iter().map(char::from).collect()
}

fn base36(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_lowercase())
}

/// Returns the role that a token grants, or `None` if it isn't one of this swarm's tokens. Uses a constant-time
/// comparison.
pub fn role_for_token(cluster: &Cluster, token: &str) -> Option<NodeRole> {
    let tokens = &cluster.root_ca.join_tokens;
    let worker = same(token, &tokens.worker.0);
    let manager = same(token, &tokens.manager.0);
    match (manager, worker) {
        (true, _) => Some(NodeRole::Manager),
        (_, true) => Some(NodeRole::Worker),
        _ => None,
    }
}

fn same(a: &str, b: &str) -> bool {
    !b.is_empty() && a.len() == b.len() && a.bytes().zip(b.bytes()).fold(0, |diff, (a, b)| diff | (a ^ b)) == 0
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_token_round_trips_through_its_string(digest: [u8; 32], secret: [u8; 16]) {
            let text = format_token(&token_digest(digest), &token_secret(secret));
            let token = JoinToken::parse(&text.0).unwrap();
            prop_assert_eq!(token.digest, token_digest(digest));
            prop_assert_eq!(token.secret, token_secret(secret));
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = JoinToken::parse(&text);
        }
    }

    #[test]
    fn a_token_secret_is_encoded_like_an_id() {
        let bits = 0x0123_4567_89ab_cdef_0011_2233_4455_6677_u128;
        let id = swarm_types::TaskId::from_bits(bits);
        assert_eq!(token_secret(bits.to_be_bytes()).0, id.to_string());
    }

    #[test]
    fn a_tokens_debug_text_hides_its_secret() {
        let token = JoinToken { digest: "d".to_owned(), secret: SecretString("s3cr3t".to_owned()) };
        assert!(!format!("{token:?}").contains("s3cr3t"));
    }
}
