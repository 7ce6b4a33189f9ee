//! Issues node certificates: authorizes each request, then signs it with the swarm's root CA or an external CA.

use std::sync::Arc;
use std::time::Duration;

use rcgen::CertificateSigningRequestParams;
use swarm_manager::ca::role_for_token;
use swarm_manager::manager::NO_LEADER;
use swarm_manager::store::StoreAction;
use swarm_types::{
    Cluster, ExternalCa, Node, NodeAvailability, NodeCertificate, NodeId, NodeRole, NodeSpec, Object, RootCa, Timestamp,
};
use tracing::{info, warn};

use super::active_node::ActiveNode;
use super::forwarding::Route;
use super::handle::Reply;
use super::managing::{RunningManager, Waiting, role_text};
use super::messages::internal;
use super::{LoopEvent, NodeError, NodeErrorKind, messages, random_id};
use crate::ca::{
    CaError, Credentials, Peer, Root, cfssl, check_issued, issue_node_certificate, read_request, root_digest,
};
use crate::transport::wire::{IssueRequest, Issued, Request};

/// An approved request: the contents of the certificate and its signer.
struct Granted {
    peer: Peer,
    /// The initial availability of a new node, or `None` for a renewal.
    new_node_availability: Option<NodeAvailability>,
    public_key_digest: String,
    signer: Signer,
}

/// The root CA that signs a certificate.
struct Signer {
    root: Root,
    /// During a root CA rotation, a copy of the new root certificate, signed by the old root CA. This copy is appended
    /// to each new node certificate, so that the node is also accepted by peers that only trust the old root CA.
    cross_signed: String,
    /// The root certificates that nodes currently trust.
    trusted: String,
}

/// Where a certificate is signed.
enum Authorities {
    Here {
        /// The certificate's lifetime. External CAs choose their own.
        expiry: Duration,
    },
    /// The URLs of the external CAs to try.
    Outside(Vec<String>),
}

/// The result of a signing request.
pub(crate) struct Signed {
    granted: Granted,
    certificate: Result<String, SigningError>,
    reply: Reply<Issued>,
}

/// Why signing didn't produce a usable certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum SigningError {
    #[error(transparent)]
    Ca(#[from] CaError),
    #[error(transparent)]
    External(#[from] cfssl::SignError),
    #[error("the certificate was issued for a different node, role or swarm")]
    WrongNode,
    #[error("the certificate was issued for a different key")]
    WrongKey,
}

impl Signer {
    /// Chooses the root CA that signs node certificates. During a rotation this is the new root CA, and its
    /// cross-signed certificate is appended to each node certificate.
    fn of(ca: &RootCa) -> Self {
        let trusted = ca.certificate.clone();
        match &ca.rotation {
            Some(new) => {
                let root = Root { certificate: new.certificate.clone(), key: new.key.clone() };
                Self { root, cross_signed: new.cross_signed.clone(), trusted }
            }
            None => Self { root: current_root(ca), cross_signed: String::new(), trusted },
        }
    }
}

impl ActiveNode {
    /// Issues a certificate to a new node that presents a join token, or renews an existing node's certificate.
    pub fn issue(
        &mut self,
        now: Timestamp,
        mut request: IssueRequest,
        peer: Option<Peer>,
        hops: u8,
        reply: Reply<Issued>,
    ) {
        // A request without a token is a renewal: for the node that it was forwarded for, or else for the sender.
        let renewing = if request.token.is_none() { request.node.or(peer.map(|peer| peer.node)) } else { None };
        match self.route(hops) {
            Ok(Route::Here) => self.issue_here(now, request, renewing, reply),
            Ok(Route::There(leader)) => {
                request.node = renewing;
                self.forward(leader, Request::Issue(Box::new(request)), hops, reply);
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
        }
    }

    fn issue_here(&mut self, now: Timestamp, request: IssueRequest, renewing: Option<NodeId>, reply: Reply<Issued>) {
        let Some(managing) = &self.managing else { return drop(reply.send(Err(messages::not_a_manager()))) };
        let (granted, csr, authorities) = match grant(managing, &request, renewing) {
            Ok(approved) => approved,
            Err(refusal) => return drop(reply.send(Err(refusal))),
        };

        match authorities {
            Authorities::Here { expiry } => {
                let Peer { cluster, node, role } = granted.peer;
                let signed = issue_node_certificate(&granted.signer.root, csr, cluster, node, role, now, expiry);
                self.signed(now, Signed { granted, certificate: signed.map_err(SigningError::Ca), reply });
            }
            Authorities::Outside(urls) => self.sign_outside(granted, request.request, urls, reply),
        }
    }

    fn sign_outside(&self, granted: Granted, csr: Vec<u8>, authorities: Vec<String>, reply: Reply<Issued>) {
        let credentials = self.credentials.borrow().clone();
        self.context.spawn(async move {
            let certificate = ask_authorities(&authorities, &credentials, &granted, &csr).await;
            LoopEvent::Signed(Box::new(Signed { granted, certificate, reply }))
        });
    }

    /// Handles the result of signing a node certificate. The certificate is recorded in the store before it is sent to
    /// the node that requested it.
    pub fn signed(&mut self, now: Timestamp, signed: Signed) {
        let Signed { granted, certificate, reply } = signed;
        let checked = certificate.and_then(|certificate| check(&granted, certificate, now));
        let (certificate, not_after) = match checked {
            Ok(checked) => checked,
            Err(error) => {
                warn!("failed to issue a certificate for node {}: {error}", granted.peer.node);
                let message = format!("rpc error: code = Internal desc = failed to sign CSR: {error}");
                return drop(reply.send(Err(NodeError::new(NodeErrorKind::Internal, message))));
            }
        };
        if !self.leads() {
            return drop(reply.send(Err(NodeError::new(NodeErrorKind::Unavailable, NO_LEADER))));
        }

        self.with_manager(|managing| match record(managing, &granted, certificate, not_after) {
            Err(refusal) => {
                let _ = reply.send(Err(refusal));
                Ok(())
            }
            Ok((issued, action)) => {
                info!("issuing a {} certificate to node {}", role_text(issued.role), issued.node);
                let pending = managing.manager.write(now, vec![action]);
                managing.wait(pending, Waiting::Issue(Box::new(issued), reply))
            }
        });
    }
}

async fn ask_authorities(
    urls: &[String],
    credentials: &Credentials,
    granted: &Granted,
    csr: &[u8],
) -> Result<String, SigningError> {
    let tls = credentials.for_authority(&[&granted.signer.trusted, &granted.signer.root.certificate])?;
    Ok(cfssl::sign(urls, &tls, &cfssl::node_request(csr, granted.peer)).await?)
}

pub(super) fn current_root(ca: &RootCa) -> Root {
    Root { certificate: ca.certificate.clone(), key: ca.key.clone() }
}

/// Returns the URLs of the external CAs that issue certificates under the root certificate `root`. If an external CA's
/// configuration names no root certificate, the swarm's current one is assumed.
pub(super) fn authorities(external: &[ExternalCa], root: &str, current: &str) -> Vec<String> {
    let Ok(wanted) = root_digest(root) else { return Vec::new() };
    let mut urls = Vec::new();
    for authority in external {
        let authority_root = if authority.certificate.trim().is_empty() { current } else { &authority.certificate };
        if root_digest(authority_root).is_ok_and(|digest| digest == wanted) {
            urls.push(authority.url.clone());
        }
    }
    urls
}

/// Authorizes a certificate request and chooses its signer.
fn grant(
    managing: &RunningManager,
    request: &IssueRequest,
    renewing: Option<NodeId>,
) -> Result<(Granted, CertificateSigningRequestParams, Authorities), NodeError> {
    let store = managing.manager.store();
    let cluster: &Cluster = store.cluster().ok_or_else(|| internal("the swarm is not initialised"))?;
    let (csr, public_key_digest) = read_request(&request.request)
        .map_err(|error| NodeError::new(NodeErrorKind::InvalidArgument, error.to_string()))?;

    // A new node gets a new ID and its token's role. A renewal keeps what the store says.
    let (node, role) = match (&request.token, renewing) {
        (Some(token), _) => (random_id(), role_for_token(cluster, &token.0).ok_or_else(messages::invalid_token)?),
        (None, Some(node)) => {
            let known = store.nodes().get(node).ok_or_else(messages::removed_node)?;
            (known.id, known.role)
        }
        (None, None) => return Err(messages::invalid_token()),
    };

    let signer = Signer::of(&cluster.root_ca);
    let urls = authorities(&cluster.spec.external_cas, &signer.root.certificate, &signer.trusted);
    let authorities = if !urls.is_empty() {
        Authorities::Outside(urls)
    } else if !signer.root.key.0.is_empty() {
        Authorities::Here { expiry: cluster.spec.node_cert_expiry }
    } else {
        return Err(internal("the swarm has no key for its root CA, and no external CA is configured for it"));
    };

    let is_new_node = request.token.is_some();
    let new_node_availability = is_new_node.then_some(request.availability);
    let peer = Peer { node, role, cluster: cluster.id };
    Ok((Granted { peer, new_node_availability, public_key_digest, signer }, csr, authorities))
}

/// Verifies that the certificate matches the request and that nodes will accept it. Returns the chain and its expiry
/// time.
fn check(granted: &Granted, certificate: String, now: Timestamp) -> Result<(String, Timestamp), SigningError> {
    let certificate = format!("{}\n{}", certificate.trim_end(), granted.signer.cross_signed);
    let facts = check_issued(&certificate, &granted.signer.trusted, now)?;
    if facts.peer != granted.peer {
        return Err(SigningError::WrongNode);
    }
    if facts.public_key_digest != granted.public_key_digest {
        return Err(SigningError::WrongKey);
    }
    Ok((certificate, facts.not_after))
}

/// Builds the response to a certificate request, and a store update. The update must be committed before the response
/// is sent.
fn record(
    managing: &RunningManager,
    granted: &Granted,
    certificate: String,
    not_after: Timestamp,
) -> Result<(Issued, StoreAction), NodeError> {
    let Granted { peer, new_node_availability, public_key_digest, signer } = granted;
    let Peer { node, role, .. } = *peer;
    let store = managing.manager.store();

    // The swarm's state, such as its root CA, may have changed while an external CA was signing the certificate.
    let cluster = store.cluster().ok_or_else(outdated)?;
    if Signer::of(&cluster.root_ca).root.certificate != signer.root.certificate
        || cluster.root_ca.certificate != signer.trusted
    {
        return Err(outdated());
    }

    // A renewal updates the stored node, and a first certificate creates it.
    let certified = NodeCertificate { role, not_after, public_key_digest: public_key_digest.clone() };
    let action = match new_node_availability {
        None => {
            let mut renewed = Node::clone(store.nodes().get(node).ok_or_else(messages::removed_node)?);
            if renewed.role != role {
                return Err(outdated());
            }
            renewed.certificate = certified;
            StoreAction::Update(Object::Node(Arc::new(renewed)))
        }
        Some(availability) => {
            StoreAction::Create(Object::Node(Arc::new(new_node(node, role, *availability, certified))))
        }
    };

    let managers = managing.managers();
    Ok((Issued { node, role, certificate, root: cluster.root_ca.certificate.clone(), managers }, action))
}

fn outdated() -> NodeError {
    let message =
        "rpc error: code = Aborted desc = the swarm changed while the certificate was being signed; try again";
    NodeError::new(NodeErrorKind::Unavailable, message)
}

/// Builds the store's `Node` object for a newly admitted node.
pub(super) fn new_node(
    id: NodeId,
    role: NodeRole,
    availability: NodeAvailability,
    certificate: NodeCertificate,
) -> Node {
    Node {
        spec: NodeSpec { desired_role: role, availability, ..NodeSpec::default() },
        certificate,
        ..Node::new(id, role)
    }
}
