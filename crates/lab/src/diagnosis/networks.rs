//! Explains what a service can or can't reach, which depends on more than its own settings.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Finding, listed, mismatches};
use crate::Check;
use crate::object::service::texts;
use crate::object::snapshot::{Responses, name, text};

/// Explains a route to the outside, which is a setting of a network and not of the service.
pub(super) fn open_route(service: &Value, name: &str, check: &Check) -> Option<Finding> {
    mismatches(check, service).find(|(property, _)| property.key == "open_networks")?;
    let mut open = texts(service, "/open_networks").map(str::to_owned).peekable();
    open.peek()?;

    let networks = listed(open);
    Some(Finding::Cause(format!(
        "`{name}` has a route to the outside through {networks}. Only a network that was created with `--internal` (in a stack \
         file, `internal: true`) has none, and a network can't be changed afterwards."
    )))
}

/// Finds the one service that is missing from the networks of `service`, or is on them and mustn't be.
pub(super) fn wrong_peer(
    snapshot: &Responses<'_>,
    service: &Value,
    properties: &Value,
    check: &Check,
) -> Option<Finding> {
    let (_, wanted) = mismatches(check, properties).find(|(property, _)| property.key == "peers")?;
    let peers: BTreeSet<&str> = texts(properties, "/peers").collect();
    let would_pass = |other: &&Value| {
        let toggled = peers.symmetric_difference(&BTreeSet::from([name(other)])).copied().collect();
        other["ID"] != service["ID"] && wanted.test(Some(&toggled))
    };
    let other = snapshot.all("/services").find(would_pass)?;

    let describe = |service: &Value| {
        let networks = listed(snapshot.networks_of(service).iter().map(|network| text(network, "/Name").to_owned()));
        format!("`{}` (networks: {networks})", name(service))
    };
    let both = format!("{} and {}", describe(service), describe(other));
    Some(Finding::Cause(match peers.contains(name(other)) {
        true => format!("{both} share a network, so they can reach each other."),
        false => format!("{both} share no network, so they can't find each other."),
    }))
}
