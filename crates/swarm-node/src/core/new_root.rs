//! Decides which root CA the swarm should have after a cluster update, using the rules and messages of SwarmKit's
//! `manager/controlapi/ca_rotation.go`. The rotation itself is in `swarm_manager::ca`.

use std::sync::Arc;

use swarm_manager::control_api::{ControlRequest, FreshSecrets};
use swarm_types::{ExternalCa, GivenRoot, RootCa, RootRotation, Timestamp};
use tracing::warn;

use super::active_node::ActiveNode;
use super::forwarding::PendingRequest;
use super::issuing::{SigningError, authorities, current_root};
use super::messages::internal;
use super::secrets::fresh_secrets;
use super::{NodeError, NodeErrorKind};
use crate::ca::{Credentials, Root, cfssl, parse_root, root_digest};

/// A requested change of root CA, with the settings that it depends on.
struct RootChange {
    current: RootCa,
    external: Vec<ExternalCa>,
    given: Option<GivenRoot>,
    /// Whether to rotate the root CA even if the user supplied no new root certificate.
    force: bool,
    credentials: Arc<Credentials>,
}

impl ActiveNode {
    /// Determines the new root CA that a request asks for, before the request goes to the leader.
    ///
    /// If the request doesn't affect the root CA, it is returned to the caller. Otherwise this method keeps the request
    /// and returns `None`. The new root CA is then determined in the background, because that may involve external CAs,
    /// and the request is resubmitted afterwards.
    pub(super) fn decide_root(&self, now: Timestamp, mut pending: PendingRequest) -> Option<PendingRequest> {
        let Some(root_change) = self.root_change(&mut pending.request) else { return Some(pending) };

        // The future returns the request to resubmit, or `None` if it has already answered with an error.
        self.dispatch_later(async move {
            let decided = root_change.decide(now).await.and_then(|root| Ok(FreshSecrets { root, ..fresh_secrets()? }));
            let secrets = match decided {
                Ok(secrets) => secrets,
                Err(refusal) => {
                    let _ = pending.reply.send(Err(refusal));
                    return None;
                }
            };

            if let ControlRequest::UpdateCluster { fresh, .. } = pending.request.as_mut() {
                *fresh = Some(secrets);
            }
            Some(pending)
        });
        None
    }

    fn root_change(&self, request: &mut ControlRequest) -> Option<RootChange> {
        let cluster = self.managing.as_ref()?.manager.store().cluster()?;
        let ControlRequest::UpdateCluster { spec, rotate, fresh: None, .. } = request else { return None };
        let current = &cluster.root_ca;
        let force = spec.ca_force_rotate != cluster.spec.ca_force_rotate;
        let keyless = current.key.0.is_empty() || current.rotation.as_ref().is_some_and(|new| new.key.0.is_empty());
        if !force && !keyless && rotate.root.is_none() {
            return None;
        }
        Some(RootChange {
            current: current.clone(),
            external: spec.external_cas.clone(),
            given: rotate.root.take(),
            force,
            credentials: self.credentials.borrow().clone(),
        })
    }
}

fn invalid(message: impl std::fmt::Display) -> NodeError {
    let message = format!("rpc error: code = InvalidArgument desc = {message}");
    NodeError::new(NodeErrorKind::InvalidArgument, message)
}

fn is_same_root(one: &str, other: &str) -> bool {
    matches!((root_digest(one), root_digest(other)), (Ok(one), Ok(other)) if one == other)
}

impl RootChange {
    /// Returns the rotation to start, or `None` if the root CA stays the same.
    async fn decide(self, now: Timestamp) -> Result<Option<RootRotation>, NodeError> {
        let given_root = self.given.as_ref().filter(|given| !given.certificate.trim().is_empty());
        let key_given = self.given.as_ref().is_some_and(|given| !given.key.0.trim().is_empty());
        if key_given && given_root.is_none() {
            return Err(invalid("if a signing CA key is provided, the signing CA cert must also be provided"));
        }

        // A current root without a key needs an external CA, unless this request supplies that key.
        let current = &self.current;
        let current_is_external = current.key.0.is_empty();
        let keeps_certificate = given_root.is_some_and(|given| is_same_root(&given.certificate, &current.certificate));
        let supplies_current_key = keeps_certificate && key_given;
        let mut current_authorities = Vec::new();
        if current_is_external && !supplies_current_key {
            current_authorities = self.reachable_authorities(&current.certificate, "current").await?;
        }

        let Some(desired) = self.desired_root(given_root, now).await? else { return Ok(None) };
        if keeps_certificate {
            // The certificate stays the same, so there is nothing to cross-sign.
            return desired.replacing(current.digest.clone(), String::new()).map(Some).map_err(internal);
        }

        self.rotation_to(desired, &current_authorities, now).await.map(Some)
    }

    /// Prepares the rotation to a root with a different certificate, which the current root has to cross-sign.
    async fn rotation_to(
        &self,
        desired: Root,
        current_authorities: &[String],
        now: Timestamp,
    ) -> Result<RootRotation, NodeError> {
        let current = &self.current;
        if current_root(current).public_key().map_err(internal)? == desired.public_key().map_err(internal)? {
            return Err(invalid("Cannot update to a cert with an identical key"));
        }
        if current.key.0.is_empty() && desired.key.0.is_empty() {
            return Err(invalid("rotating from one external CA to a different external CA is not supported"));
        }

        let cross_signed = self.cross_sign(&desired, current_authorities, now).await.map_err(|error| {
            warn!("failed to cross-sign the new root certificate: {error}");
            internal(
                "rpc error: code = Internal desc = unable to generate a cross-signed certificate for root rotation",
            )
        })?;
        desired.replacing(current.digest.clone(), cross_signed).map_err(internal)
    }

    /// Returns the root CA that the request asks for, if any. A root without a key must have a reachable external CA.
    async fn desired_root(&self, given: Option<&GivenRoot>, now: Timestamp) -> Result<Option<Root>, NodeError> {
        if let Some(given) = given {
            let root = parse_root(given, now).map_err(invalid)?;
            if given.key.0.trim().is_empty() {
                self.reachable_authorities(&given.certificate, "desired").await?;
            }
            return Ok(Some(root));
        }
        if self.force {
            return Root::create(now).map(Some).map_err(internal);
        }

        // A rotation that is in progress must still be able to finish.
        if let Some(next) = &self.current.rotation
            && next.key.0.is_empty()
        {
            self.reachable_authorities(&next.certificate, "next").await?;
        }
        Ok(None)
    }

    /// Signs the new root with the current one, through its external CAs if the swarm doesn't have its key.
    async fn cross_sign(&self, new: &Root, authorities: &[String], now: Timestamp) -> Result<String, SigningError> {
        let cross_signed = if self.current.key.0.is_empty() {
            let tls = self.credentials.for_authority(&[&self.current.certificate])?;
            let request = cfssl::cross_request(new)?;
            cfssl::sign(authorities, &tls, &request).await?
        } else {
            current_root(&self.current).re_sign(&new.certificate)?
        };

        new.is_signed_as(&cross_signed, &self.current.certificate, now)?;
        Ok(cross_signed)
    }

    /// Returns the URLs of the external CAs for `root`, or an error if none of them is reachable.
    async fn reachable_authorities(&self, root: &str, which: &str) -> Result<Vec<String>, NodeError> {
        let urls = authorities(&self.external, root, &self.current.certificate);
        let tls = self.credentials.for_authority(&[root]).map_err(invalid)?;
        for url in &urls {
            match cfssl::reach(url, &tls).await {
                Ok(()) => return Ok(urls),
                Err(error) => warn!("external CA {url} is unreachable or invalid: {error}"),
            }
        }
        let message = "there must be at least one valid, reachable external CA corresponding to the";
        Err(invalid(format!("{message} {which} CA certificate")))
    }
}
