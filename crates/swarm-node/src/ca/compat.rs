//! Released functions that report their errors as text. The node itself uses the typed forms.

use swarm_types::{GivenRoot, Timestamp};

use super::{Root, parse_root};

/// Parses and validates a root certificate and its key. The key may be empty if an external CA holds it. Errors never
/// include key material.
pub fn read_root(given: &GivenRoot, now: Timestamp) -> Result<Root, String> {
    parse_root(given, now).map_err(|error| error.to_string())
}

/// A client for external CAs that use the CFSSL protocol (`POST /api/v1/cfssl/sign`).
///
/// The caller must verify the returned certificate with [`crate::ca::check_issued`].
pub mod external {
    use std::sync::Arc;

    use rustls::ClientConfig;
    use serde_json::Value;

    use crate::ca::cfssl;
    pub use crate::ca::cfssl::{cross_request, node_request};

    /// Sends the signing request to each CA in turn. Returns the first certificate issued, in PEM format, or the last
    /// error.
    pub async fn sign(urls: &[String], tls: &Arc<ClientConfig>, request: &Value) -> Result<String, String> {
        cfssl::sign(urls, tls, request).await.map_err(|error| error.to_string())
    }

    /// Checks that the CA accepts a connection and presents a trusted certificate.
    pub async fn reach(url: &str, tls: &Arc<ClientConfig>) -> Result<(), String> {
        cfssl::reach(url, tls).await.map_err(|error| error.to_string())
    }
}
