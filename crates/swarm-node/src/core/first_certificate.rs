//! Obtains a joining node's first certificate. The join token is the node's only means of authenticating the manager.

use swarm_types::{NodeAvailability, SecretString};

use super::forwarding::unreachable;
use super::messages::internal;
use super::{NodeError, NodeErrorKind};
use crate::ca::{joiner_config, root_digest};
use crate::transport::dial;
use crate::transport::wire::{IssueRequest, Issued, Request};

/// Fetches the root CA certificate from `addr`, verifies it against the token's digest, and requests a node
/// certificate.
pub(super) async fn certificate_by_token(
    addr: &str,
    token: &SecretString,
    digest: &str,
    csr: Vec<u8>,
    availability: NodeAvailability,
) -> Result<Issued, NodeError> {
    let hops = 0;
    let anonymous = joiner_config(None).map_err(internal)?;
    let mut connection = dial(addr, anonymous).await.map_err(|error| unreachable(&error))?;
    let root: String = connection.ask(Request::Root, hops).await.map_err(|error| unreachable(&error))??;
    let actual_digest = swarm_manager::ca::token_digest(root_digest(&root).map_err(internal)?);
    if actual_digest != digest {
        let message = format!("remote CA does not match fingerprint. Expected: {digest}");
        return Err(NodeError::new(NodeErrorKind::InvalidArgument, message));
    }

    // The manager can be authenticated now, so it may see the token.
    let trusting = joiner_config(Some(&root)).map_err(internal)?;
    let mut connection = dial(addr, trusting).await.map_err(|error| unreachable(&error))?;
    let request = IssueRequest { request: csr, token: Some(token.clone()), availability, node: None };
    let response = connection.ask::<Issued>(Request::Issue(Box::new(request)), hops).await;
    let mut issued = response.map_err(|error| unreachable(&error))??;

    // Trust the root CA certificate that was verified against the join token, not the one in the response.
    issued.root = root;
    Ok(issued)
}
