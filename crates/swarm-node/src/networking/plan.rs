//! Converts swarm types to data plane types. DNS names are handled here, and the rest is re-exported from
//! `network-plan`.

use overlay_network::dns::NameEntry;
use swarm_gossip::view::NetworkView;

pub(crate) use network_plan::desired::*;

/// Returns a network's DNS entries. The names for reverse lookups get the network's name as a suffix.
pub(super) fn names(view: &NetworkView, network: &str) -> Vec<NameEntry> {
    let entry = |name_view: &swarm_gossip::view::NameView| NameEntry {
        names: name_view.names.clone(),
        addresses: name_view.addresses.clone(),
        reverse: name_view.reverse.as_ref().map(|name| format!("{name}.{network}")),
    };
    view.names.iter().map(entry).collect()
}
