//! Obtains a joining node's first certificate. The join token is the node's only means of authenticating the manager.

use std::sync::{Arc, OnceLock};

use swarm_types::{NodeAvailability, SecretString};

use super::forwarding::unreachable;
use super::messages::internal;
use super::{NodeError, NodeErrorKind};
use crate::ca::pinned_config;
use crate::transport::dial;
use crate::transport::wire::{IssueRequest, Issued, Request};

/// Requests a node certificate from `addr`, which must be a manager whose root CA certificate has the token's digest.
pub(super) async fn certificate_by_token(
    addr: &str,
    token: &SecretString,
    digest: &str,
    csr: Vec<u8>,
    availability: NodeAvailability,
) -> Result<Issued, NodeError> {
    let hops = 0;
    let found_root = Arc::new(OnceLock::new());
    let config = pinned_config(digest.to_owned(), found_root.clone()).map_err(internal)?;
    let (mut connection, root) = match (dial(addr, config).await, found_root.get()) {
        (Ok(connection), Some(Some(root))) => (connection, root.clone()),
        (Ok(_), _) | (Err(_), Some(None)) => {
            let message = format!("remote CA does not match fingerprint. Expected: {digest}");
            return Err(NodeError::new(NodeErrorKind::InvalidArgument, message));
        }
        (Err(error), _) => return Err(unreachable(&error)),
    };

    // The handshake has authenticated the manager, so it may see the token.
    let request = IssueRequest { request: csr, token: Some(token.clone()), availability, node: None };
    let response = connection.ask::<Issued>(Request::Issue(Box::new(request)), hops).await;
    let mut issued = response.map_err(|error| unreachable(&error))??;

    // Trust the root CA certificate that was verified against the join token, not the one in the response.
    issued.root = root;
    Ok(issued)
}
