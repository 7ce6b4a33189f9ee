//! Extracts a node's identity from its certificate.

use sha2::{Digest, Sha256};
use swarm_types::{ClusterId, NodeId, NodeRole, Timestamp};
use x509_parser::prelude::{FromDer, X509Certificate, X509Name};

use super::{CaError, MANAGER_NAME, role_name};

/// The identity of the other end of a connection, according to its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// The node ID.
    pub node: NodeId,
    /// The role that the certificate was issued for.
    pub role: NodeRole,
    /// The ID of the node's swarm.
    pub cluster: ClusterId,
}

/// The parsed contents of a node certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The node that the certificate identifies.
    pub peer: Peer,
    /// The start of the validity period.
    pub not_before: Timestamp,
    /// The end of the validity period.
    pub not_after: Timestamp,
    /// The issuer's name, in DER format.
    pub issuer: Vec<u8>,
    /// The hex SHA-256 digest of the public key.
    pub public_key_digest: String,
}

impl CertificateFacts {
    /// Parses a node certificate in DER format.
    pub fn read(der: &[u8]) -> Result<Self, CaError> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|_| CaError::NotANode("it cannot be parsed"))?;

        let subject = certificate.subject();
        let node = single_value(subject.iter_common_name()).and_then(|name| name.parse().ok());
        let cluster = single_value(subject.iter_organization()).and_then(|name| name.parse().ok());
        let role = match single_value(subject.iter_organizational_unit()) {
            Some(MANAGER_NAME) => Some(NodeRole::Manager),
            Some(name) if name == role_name(NodeRole::Worker) => Some(NodeRole::Worker),
            _ => None,
        };

        let validity = certificate.validity();
        Ok(Self {
            peer: Peer {
                node: node.ok_or(CaError::NotANode("its common name is not a node ID"))?,
                role: role.ok_or(CaError::NotANode("its organizational unit is not a swarm role"))?,
                cluster: cluster.ok_or(CaError::NotANode("its organization is not a cluster ID"))?,
            },
            not_before: Timestamp::from_secs(validity.not_before.timestamp()),
            not_after: Timestamp::from_secs(validity.not_after.timestamp()),
            issuer: issuer_der(certificate.issuer()),
            public_key_digest: hex::encode(Sha256::digest(&certificate.public_key().subject_public_key.data)),
        })
    }
}

/// Returns the subject and public key of a root certificate, both in DER format. A node reports these two values to the
/// managers to identify the CA that issued its certificate.
pub(super) fn subject_and_key(der: &[u8]) -> Result<(Vec<u8>, Vec<u8>), CaError> {
    let (_, certificate) =
        X509Certificate::from_der(der).map_err(|_| CaError::NotANode("the root cannot be parsed"))?;
    Ok((issuer_der(certificate.subject()), certificate.public_key().raw.to_vec()))
}

fn issuer_der(name: &X509Name<'_>) -> Vec<u8> {
    name.as_raw().to_vec()
}

fn single_value<'a>(
    mut names: impl Iterator<Item = &'a x509_parser::x509::AttributeTypeAndValue<'a>>,
) -> Option<&'a str> {
    let first = names.next()?.as_str().ok()?;
    names.next().is_none().then_some(first)
}
