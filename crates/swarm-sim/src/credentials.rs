//! A model of mutual TLS between nodes. For each node, it tracks only which root CA issued the node's certificate and
//! which root CA the node trusts.
//!
//! Not modelled: the certificate's subject and expiry.

use swarm_types::{Cluster, RootCa};

/// A node's certificate chain and the root CA that the node trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Credentials {
    /// The root CA that signed the node's certificate.
    root: String,
    /// The previous root CA, if it cross-signed `root`. The node presents the cross-signed certificate as an
    /// intermediate certificate.
    cross_signer: Option<String>,
    /// The root CA that the node trusts.
    pub trusts: String,
    /// The signer's public key, as the node reports it.
    pub issuer: Vec<u8>,
}

impl Credentials {
    /// Returns the credentials that the cluster currently issues.
    pub fn of(cluster: &Cluster) -> Self {
        let RootCa { certificate, rotation, .. } = &cluster.root_ca;
        let trusts = certificate.clone();
        match rotation {
            Some(new) => {
                let issuer = new.public_key.clone();
                Self { root: new.certificate.clone(), cross_signer: Some(certificate.clone()), trusts, issuer }
            }
            None => Self { root: certificate.clone(), cross_signer: None, trusts, issuer: public_key(certificate) },
        }
    }

    /// Makes the node trust the root CA that the managers announced. Returns whether the trusted root CA changed.
    pub fn trust(&mut self, root: &str) -> bool {
        !root.is_empty() && std::mem::replace(&mut self.trusts, root.to_owned()) != root
    }

    /// Describes the certificate's issuer and any cross-signer, for the trace.
    pub fn signer(&self) -> String {
        let cross_signer = self.cross_signer.as_ref().map(|old| format!(", cross-signed by {old}"));
        format!("{}{}", self.root, cross_signer.unwrap_or_default())
    }

    /// Installs a new certificate. If the node has a session with a manager, the root CA that it trusts stays
    /// unchanged. The session may already have announced a newer root CA than the one in `new`.
    pub fn renew(&mut self, new: Self, in_session: bool) {
        let trusts = if in_session { std::mem::take(&mut self.trusts) } else { new.trusts.clone() };
        *self = Self { trusts, ..new };
    }

    /// Returns whether two nodes accept each other's certificates.
    pub fn accept(&self, other: &Self) -> bool {
        self.is_trusted_by(other) && other.is_trusted_by(self)
    }

    fn is_trusted_by(&self, peer: &Self) -> bool {
        let chain = [Some(&self.root), self.cross_signer.as_ref()];
        // During a root CA rotation, a node with a cross-signed certificate trusts both the old root CA and the new
        // root CA.
        chain.contains(&Some(&peer.trusts)) || (peer.cross_signer.is_some() && chain.contains(&Some(&peer.root)))
    }
}

/// Returns a fake public key derived from a fake root certificate.
pub(crate) fn public_key(certificate: &str) -> Vec<u8> {
    certificate.as_bytes().to_vec()
}
