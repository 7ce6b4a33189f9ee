//! Turns an observation into a picture. This module does no I/O and knows nothing about riddles.

mod nodes;
mod services;
mod stores;

use super::model::{Network, Picture};
use super::observe::ClusterView;
use super::spec::Layer;

/// The maximum number of services, of networks and of stores. The rest are shown as a count.
const MAX_ROWS: usize = 60;
/// The maximum number of tasks, of all services together.
const MAX_TASKS: usize = 1000;

/// Draws the nodes, the services and the given layers.
pub fn draw(seen: &ClusterView, layers: &[Layer]) -> Picture {
    let manager = seen.swarm.as_ref().map(|swarm| &swarm.source).or(seen.nodes.first());
    let nodes = nodes::draw(seen, layers);
    let mut picture = Picture {
        layers: layers.to_vec(),
        manager: manager.cloned().unwrap_or_default(),
        quorum: nodes::quorum(seen, &nodes),
        nodes,
        services: services::draw(seen, layers),
        networks: networks(seen),
        stores: stores::draw(seen),
        faults: seen.broken.faults.iter().map(ToString::to_string).collect(),
        ..Picture::default()
    };

    picture.more = truncate(&mut picture.services, MAX_ROWS)
        + truncate(&mut picture.networks, MAX_ROWS)
        + truncate(&mut picture.stores, MAX_ROWS);

    // Small services come first, so that a huge one doesn't crowd them out.
    let mut by_size: Vec<_> = picture.services.iter_mut().collect();
    by_size.sort_by_key(|service| service.tasks.len());
    let mut room = MAX_TASKS;
    for service in by_size {
        service.more = truncate(&mut service.tasks, room);
        room -= service.tasks.len();
    }
    picture
}

fn networks(seen: &ClusterView) -> Vec<Network> {
    let all = seen.swarm.iter().flat_map(|swarm| &swarm.networks);
    let mut networks: Vec<Network> = all
        .filter(|network| network.scope == "swarm" && !network.ingress)
        .map(|network| Network {
            name: network.name.clone(),
            internal: network.internal,
            encrypted: network.options.contains_key("encrypted"),
        })
        .collect();
    networks.sort_by(|a, b| a.name.cmp(&b.name));
    networks
}

/// Truncates a list, and returns the number of items removed.
fn truncate<T>(items: &mut Vec<T>, limit: usize) -> usize {
    items.drain(limit.min(items.len())..).count()
}
