//! The swarm's PKI: the root CA, node certificates and TLS configuration.
//!
//! A node certificate contains the node ID (`CN`), the role (`OU`, either `swarm-manager` or `swarm-worker`) and the
//! cluster ID (`O`). The role is also a DNS name in the certificate, so TLS itself rejects a worker when the client
//! expects `swarm-manager`. Servers take the peer's identity ([`Peer`]) from its certificate, and `transport` decides
//! what each role may do. Join tokens need no I/O and are in `swarm_manager::ca`.

pub(crate) mod cfssl;
mod compat;
mod der;
mod early;
mod given;
mod issue;
mod peer;
mod resumption;
mod tls;
mod verified;

#[cfg(test)]
mod tests;

pub use compat::{external, read_root};
pub(crate) use given::parse_root;
pub use issue::{NewKey, Root, issue_node_certificate, read_request};
pub use peer::{CertificateFacts, Peer};
use tls::pem;
pub(crate) use tls::pinned_config;
pub use tls::{Credentials, check_issued, joiner_config, root_digest};

use swarm_types::NodeRole;

/// Returns the name of a role as it appears in certificates.
pub const fn role_name(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Manager => MANAGER_NAME,
        NodeRole::Worker => "swarm-worker",
    }
}

/// The name of the manager role in certificates.
pub const MANAGER_NAME: &str = "swarm-manager";

/// An error creating, parsing or verifying a certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CaError {
    /// A cryptographic operation failed.
    #[error("failed to {what}: {reason}")]
    Crypto {
        /// The operation that was attempted.
        what: &'static str,
        /// Why it failed.
        reason: String,
    },
    /// The certificate lacks the fields of a node certificate.
    #[error("not a swarm node's certificate: {0}")]
    NotANode(&'static str),
}

impl CaError {
    fn new(what: &'static str) -> impl Fn(&dyn std::fmt::Display) -> Self {
        move |reason| Self::Crypto { what, reason: reason.to_string() }
    }
}
