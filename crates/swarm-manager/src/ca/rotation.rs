//! The end of a root's rotation (`docker swarm ca --rotate`).
//!
//! Once there is a new root, it signs all certificates, with a cross-signed copy of itself beside them: so they are good for those
//! that trust the old root and for those that trust the new one. The dispatcher has every node ask for a new certificate. When all
//! have one, nobody needs the old root: the new one takes its place here, and the nodes learn to trust it from their sessions.
//! A node that is down holds that up until it comes back or is removed, as it would be locked out.

use std::sync::Arc;

use swarm_types::*;

use crate::component::Component;
use crate::store::{Event, Store, StoreAction};

/// Puts the new root in the old one's place.
#[derive(Debug, Default)]
pub struct RootRotator {
    /// Whether a node or the swarm changed since the last look.
    changed: bool,
}

impl Component for RootRotator {
    fn name(&self) -> &'static str {
        "root rotator"
    }

    fn start(&mut self, _: Timestamp, _: &Store) {
        self.changed = true;
    }

    fn handle(&mut self, _: Timestamp, event: &Event, _: &Store) {
        self.changed |= matches!(event.object(), Object::Node(_) | Object::Cluster(_));
    }

    fn tick(&mut self, _: Timestamp, _: &Store) {}

    fn poll_actions(&mut self, _: Timestamp, store: &Store) -> Vec<StoreAction> {
        if !std::mem::take(&mut self.changed) {
            return Vec::new();
        }
        let finished = finished(store).map(|cluster| StoreAction::Update(Object::Cluster(Arc::new(cluster))));
        finished.into_iter().collect()
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        None
    }
}

/// The swarm with its new root alone, if nobody needs the old one any more.
fn finished(store: &Store) -> Option<Cluster> {
    let cluster = store.cluster()?;
    let new = cluster.root_ca.rotation.as_ref()?;
    let has_new = |node: &Arc<Node>| {
        node.description.as_ref().is_some_and(|found| found.tls.cert_issuer_public_key == new.public_key)
    };
    if !store.nodes().iter().all(has_new) {
        return None;
    }
    let mut cluster = Cluster::clone(cluster);
    cluster.root_ca = RootCa {
        key: new.key.clone(),
        certificate: new.certificate.clone(),
        digest: new.digest.clone(),
        join_tokens: new.join_tokens.clone(),
        rotation: None,
    };
    Some(cluster)
}
