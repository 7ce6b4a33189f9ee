//! The networks that a new swarm starts with: the ingress network and the predefined node-local networks.

use std::sync::Arc;

use swarm_types::*;

use crate::store::StoreAction;

/// Returns the actions that create the initial networks in a new swarm's first proposal.
///
/// The operator may remove and recreate `ingress`. `bridge` and `host` are placeholders for each node's networks of the
/// same names (SwarmKit's predefined networks), so that `docker service create --network host` finds a network with
/// that name.
pub(super) fn initial_networks(ids: &mut IdSource) -> Vec<StoreAction> {
    let ingress = NetworkSpec {
        annotations: Annotations::named("ingress"),
        driver: Some(Driver::default()),
        ingress: true,
        ..NetworkSpec::default()
    };
    let predefined = ["bridge", "host"].map(|name| {
        let mut annotations = Annotations::named(name);
        annotations.labels.insert(PREDEFINED_LABEL.to_owned(), "true".to_owned());
        let driver = Some(Driver { name: name.to_owned(), ..Driver::default() });
        NetworkSpec { annotations, driver, scope: "swarm".to_owned(), ..NetworkSpec::default() }
    });
    let specs = std::iter::once(ingress).chain(predefined);
    specs
        .map(|spec| {
            let (id, meta) = (ids.id(), Meta::default());
            let network = Network { id, meta, spec, driver_state: None, ipam: None, pending_delete: false };
            StoreAction::Create(Object::Network(Arc::new(network)))
        })
        .collect()
}
