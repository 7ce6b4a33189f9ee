//! The cryptography behind every TLS connection.

use rustls::crypto::CryptoProvider;

/// Returns rustls's provider that is based on `ring`. It has no post-quantum key exchange.
#[expect(deprecated, reason = "the alternative is AWS-LC, a large C library that every first build would compile")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
