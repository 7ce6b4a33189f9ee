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
use super::{LoopEvent, NodeError, NodeErrorKind, messages, random_id};
use crate::ca::{Peer, Root, check_issued, external, issue_node_certificate, read_request, root_digest};
use crate::transport::wire::{IssueRequest, Issued, Request};

/// An approved request: the contents of the certificate and its signer.
struct Granted {
    peer: Peer,
    /// The initial availability. Only set for a new node.
    availability: Option<NodeAvailability>,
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
    certificate: Result<String, String>,
    reply: Reply<Issued>,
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
        let on_behalf = request.node.or(peer.map(|peer| peer.node)).filter(|_| request.token.is_none());
        let refusal = match (self.route(hops), &self.managing) {
            (Err(refusal), _) => refusal,
            (Ok(Route::There(leader)), _) => {
                request.node = on_behalf;
                return self.forward(leader, Request::Issue(Box::new(request)), hops, reply);
            }
            (Ok(Route::Here), None) => messages::not_a_manager(),
            (Ok(Route::Here), Some(managing)) => match grant(managing, &request, on_behalf) {
                Ok((granted, csr, Authorities::Here { expiry })) => {
                    let Granted { peer, signer, .. } = &granted;
                    let (cluster, node, role) = (peer.cluster, peer.node, peer.role);
                    let signed = issue_node_certificate(&signer.root, csr, cluster, node, role, now, expiry);
                    let certificate = signed.map_err(|error| error.to_string());
                    return self.signed(now, Signed { granted, certificate, reply });
                }
                Ok((granted, _, Authorities::Outside(urls))) => {
                    return self.sign_outside(granted, request.request, urls, reply);
                }
                Err(refusal) => refusal,
            },
        };
        let _ = reply.send(Err(refusal));
    }

    fn sign_outside(&self, granted: Granted, csr: Vec<u8>, authorities: Vec<String>, reply: Reply<Issued>) {
        let credentials = self.credentials.borrow().clone();
        self.context.spawn(async move {
            let signer = &granted.signer;
            let certificate = match credentials.for_authority(&[&signer.trusted, &signer.root.certificate]) {
                Ok(tls) => external::sign(&authorities, &tls, &external::node_request(&csr, granted.peer)).await,
                Err(error) => Err(error.to_string()),
            };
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

pub(super) fn current_root(ca: &RootCa) -> Root {
    Root { certificate: ca.certificate.clone(), key: ca.key.clone() }
}

/// Returns the URLs of the external CAs that issue certificates under the root certificate `root`. If an external CA's
/// configuration names no root certificate, the swarm's current one is assumed.
pub(super) fn authorities(external: &[ExternalCa], root: &str, current: &str) -> Vec<String> {
    let Ok(wanted) = root_digest(root) else { return Vec::new() };
    let signs = |authority: &&ExternalCa| {
        let authority_root = if authority.certificate.trim().is_empty() { current } else { &authority.certificate };
        root_digest(authority_root).is_ok_and(|digest| digest == wanted)
    };
    external.iter().filter(signs).map(|authority| authority.url.clone()).collect()
}

/// Authorizes a certificate request and chooses its signer.
fn grant(
    managing: &RunningManager,
    request: &IssueRequest,
    on_behalf: Option<NodeId>,
) -> Result<(Granted, CertificateSigningRequestParams, Authorities), NodeError> {
    let internal = |message: &str| NodeError::new(NodeErrorKind::Internal, message);
    let store = managing.manager.store();
    let cluster: &Cluster = store.cluster().ok_or_else(|| internal("the swarm is not initialised"))?;
    let (csr, public_key_digest) = read_request(&request.request)
        .map_err(|error| NodeError::new(NodeErrorKind::InvalidArgument, error.to_string()))?;
    let known = match (&request.token, on_behalf) {
        (None, Some(node)) => Some(store.nodes().get(node).ok_or_else(messages::removed_node)?),
        _ => None,
    };
    let (node, role) = match (&request.token, known) {
        (_, Some(known)) => (known.id, known.role),
        (Some(token), None) => (random_id(), role_for_token(cluster, &token.0).ok_or_else(messages::invalid_token)?),
        (None, None) => return Err(messages::invalid_token()),
    };
    let signer = Signer::of(&cluster.root_ca);
    let urls = authorities(&cluster.spec.external_cas, &signer.root.certificate, &signer.trusted);
    let authorities = match (urls.is_empty(), signer.root.key.0.is_empty()) {
        (false, _) => Authorities::Outside(urls),
        (true, false) => Authorities::Here { expiry: cluster.spec.node_cert_expiry },
        (true, true) => {
            return Err(internal("the swarm has no key for its root CA, and no external CA is configured for it"));
        }
    };
    let availability = known.is_none().then_some(request.availability);
    let peer = Peer { node, role, cluster: cluster.id };
    Ok((Granted { peer, availability, public_key_digest, signer }, csr, authorities))
}

/// Verifies that the certificate matches the request and that nodes will accept it. Returns the chain and its expiry
/// time.
fn check(granted: &Granted, certificate: String, now: Timestamp) -> Result<(String, Timestamp), String> {
    let certificate = format!("{}\n{}", certificate.trim_end(), granted.signer.cross_signed);
    let facts = check_issued(&certificate, &granted.signer.trusted, now).map_err(|error| error.to_string())?;
    if facts.peer != granted.peer {
        return Err("the certificate was issued for a different node, role or swarm".into());
    }
    if facts.public_key_digest != granted.public_key_digest {
        return Err("the certificate was issued for a different key".into());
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
    let Granted { peer: Peer { node, role, .. }, availability, public_key_digest, signer, .. } = granted;
    let (node, role) = (*node, *role);
    let store = managing.manager.store();
    // The swarm's state, such as its root CA, may have changed while an external CA was signing the certificate.
    let outdated = || {
        let message =
            "rpc error: code = Aborted desc = the swarm changed while the certificate was being signed; try again";
        NodeError::new(NodeErrorKind::Unavailable, message)
    };
    let cluster = store.cluster().ok_or_else(outdated)?;
    if Signer::of(&cluster.root_ca).root.certificate != signer.root.certificate
        || cluster.root_ca.certificate != signer.trusted
    {
        return Err(outdated());
    }
    let certified = NodeCertificate { role, not_after, public_key_digest: public_key_digest.clone() };
    let action = match availability {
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
