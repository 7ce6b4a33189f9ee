//! Tracks IP addresses that have two owners. Such duplicates are unavoidable for a while after a restore from a backup.
//!
//! The simulator's checks allow traffic to such an address to reach either owner. All other addresses must lead to
//! exactly one owner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::{EndpointRecord, NetworkId, NodeId};

use crate::gossip::GossipSim;

/// The addresses that currently have two owners. Empty by default.
#[derive(Debug, Default)]
pub(crate) struct Disputes(BTreeSet<(NetworkId, IpAddr)>);

/// The owner of an address: an endpoint (its ID and node) or a service. All services count as the same owner.
#[derive(Clone, Copy, PartialEq)]
enum Owner<'a> {
    Endpoint(&'a str, Option<NodeId>),
    AnyService,
}

impl Disputes {
    /// Finds the addresses that belong to two endpoints, or to an endpoint and a service. A withdrawn endpoint still
    /// counts as long as any host has a record of it.
    ///
    /// A task that runs on two nodes counts as two endpoints. This happens when a restored manager reschedules a task
    /// that was pending in the backup.
    pub fn find(gossip_sim: &GossipSim) -> Self {
        let mut owners = BTreeMap::new();
        let mut disputed = BTreeSet::new();
        for (node, record) in all_records(gossip_sim) {
            let endpoint = Owner::Endpoint(record.id.as_str(), node);
            let own_addresses = record.addresses.iter().map(|ip| (ip, endpoint));
            let vips = record.service.iter().flat_map(|service| &service.virtual_ips).map(|ip| (ip, Owner::AnyService));
            for (ip, owner) in own_addresses.chain(vips) {
                let first_owner = *owners.entry((record.network, *ip)).or_insert(owner);
                if first_owner != owner {
                    disputed.insert((record.network, *ip));
                }
            }
        }
        Self(disputed)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, network: NetworkId, ip: IpAddr) -> bool {
        self.0.contains(&(network, ip))
    }

    /// Returns whether any of `addresses`, which belong to one endpoint or service, has a second owner. One such
    /// address is enough to misdirect all of an endpoint's traffic, because its IPv4 and IPv6 addresses share a MAC
    /// address.
    pub fn affect(&self, network: NetworkId, addresses: &[IpAddr]) -> bool {
        addresses.iter().any(|ip| self.contains(network, *ip))
    }
}

/// Returns the records that hosts publish and their copies on all hosts, each with its owner's node.
fn all_records(gossip_sim: &GossipSim) -> impl Iterator<Item = (Option<NodeId>, &EndpointRecord)> {
    let members = &gossip_sim.members;
    let published =
        members.iter().flat_map(|member| member.published.values().map(|published| (member.node, &published.record)));
    let replicated = members.iter().flat_map(|member| &member.gossip).flat_map(|gossip| gossip.records());
    published.chain(replicated.map(|(node, record)| (Some(node), record)))
}
