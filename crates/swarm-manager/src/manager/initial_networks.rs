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

    let mut actions = Vec::new();
    for spec in [ingress, predefined("bridge"), predefined("host")] {
        let network = Network {
            id: ids.id(),
            meta: Meta::default(),
            spec,
            driver_state: None,
            ipam: None,
            pending_delete: false,
        };
        actions.push(StoreAction::Create(Object::Network(Arc::new(network))));
    }
    actions
}

fn predefined(name: &str) -> NetworkSpec {
    let mut annotations = Annotations::named(name);
    annotations.labels.insert(PREDEFINED_LABEL.to_owned(), "true".to_owned());
    let driver = Some(Driver { name: name.to_owned(), ..Driver::default() });
    NetworkSpec { annotations, driver, scope: "swarm".to_owned(), ..NetworkSpec::default() }
}
