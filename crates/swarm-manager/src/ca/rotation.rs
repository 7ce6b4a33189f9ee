//! Completes a root CA rotation (`docker swarm ca --rotate`).
//!
//! During a rotation, the new root CA signs all new node certificates. Each node certificate comes with a copy of the
//! new root certificate, cross-signed by the old CA, so peers accept it whichever root they trust. The dispatcher asks
//! every node to renew its certificate. Once all nodes have done so, this component replaces the old root CA, and nodes
//! receive the new root certificate through their sessions. A node that is down blocks the rotation until the node
//! returns or is removed, because completing the rotation would lock that node out.

use std::sync::Arc;

use swarm_types::*;

use crate::component::Component;
use crate::store::{Event, Store, StoreAction};

/// The component that replaces the old root CA at the end of a rotation.
#[derive(Debug, Default)]
pub struct RootRotator {
    /// Whether a node or the cluster has changed since the last check.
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

/// Returns the cluster with the new root CA installed, or `None` if a node still depends on the old root CA.
fn finished(store: &Store) -> Option<Cluster> {
    let cluster = store.cluster()?;
    let new = cluster.root_ca.rotation.as_ref()?;
    for node in store.nodes().iter() {
        let description = node.description.as_ref()?;
        if description.tls.cert_issuer_public_key != new.public_key {
            return None;
        }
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
