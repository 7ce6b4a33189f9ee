//! Keeps a node's bridge networks and overlay networks from sharing addresses.
//!
//! The managers choose an overlay's subnets without knowing the nodes' bridges, so only a node can see a conflict. As in
//! Docker, whichever network reaches the node second is refused.

use container_runtime::{Result, Status};
use swarm_types::{Cidr, SwarmAttachment};

use super::super::Engine;
use super::define::pool_overlaps;

impl Engine {
    /// Fails if a container's subnet on an overlay network overlaps one of this node's bridge networks.
    pub(in super::super) fn check_overlay_subnets(&self, overlay: &SwarmAttachment) -> Result<()> {
        let networks = self.networks();
        let pools = networks.iter().filter_map(|network| network.bridge.as_ref()).flat_map(|bridge| &bridge.pools);
        let taken: Vec<Cidr> = pools.map(|pool| pool.subnet).collect();
        check(&overlay.addresses, &taken)
    }

    /// Returns the overlay subnets on which this node has a running container.
    pub(super) fn overlay_subnets(&self) -> Vec<Cidr> {
        let running = self.list().into_iter().filter(|(inspect, ..)| inspect.state.status == Status::Running);
        let attachments = running.flat_map(|(_, record, _)| record.swarm.clone());
        attachments.flat_map(|attachment| attachment.addresses).map(|address| address.network()).collect()
    }
}

/// Fails if one of the `wanted` subnets overlaps one that is `taken`.
pub(super) fn check(wanted: &[Cidr], taken: &[Cidr]) -> Result<()> {
    let overlaps = wanted.iter().any(|wanted| taken.iter().any(|taken| wanted.network().overlaps(*taken)));
    if overlaps { Err(pool_overlaps()) } else { Ok(()) }
}
