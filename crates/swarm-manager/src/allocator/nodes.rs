//! Allocates each node's load balancer addresses: one on the ingress network and one on each overlay network that the
//! node's tasks use.
//!
//! When a node forwards a connection from a virtual IP to a task, it uses its load balancer address as the source
//! address, so that replies return through the same node.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

use super::Allocator;
use super::ipam::Owner;
use super::networks::{ingress, is_overlay};
use crate::component::MAX_ACTIONS;
use crate::store::{Store, StoreAction};

impl Allocator {
    pub(super) fn claim_node(&mut self, node: &Node) {
        for attachment in node.attachments.values() {
            for address in &attachment.addresses {
                self.networks.claim(attachment.network_id, *address, Owner::Node(node.id));
            }
        }
    }

    pub(super) fn release_node(&mut self, node: &Node) {
        for attachment in node.attachments.values() {
            for address in &attachment.addresses {
                self.networks.release(attachment.network_id, *address, Owner::Node(node.id));
            }
        }
    }

    /// Reconciles each node's attachments with the networks that its tasks use.
    pub(super) fn node_actions(&mut self, store: &Store, actions: &mut Vec<StoreAction>) {
        while actions.len() < MAX_ACTIONS {
            let Some(id) = self.new_nodes.pop_first() else { break };
            let Some(node) = store.nodes().get(id) else { continue };

            let mut attachments = BTreeMap::new();
            for network in wanted(id, store) {
                if let Some(existing) = node.attachments.get(&network.id) {
                    attachments.insert(network.id, existing.clone());
                } else if let Ok(addresses) = self.networks.allocate(network, &[]) {
                    let new = NetworkAttachment { network_id: network.id, addresses, aliases: Vec::new() };
                    attachments.insert(network.id, new);
                } else {
                    // The node's tasks still run, but can't reach this network's virtual IPs until a retry succeeds.
                    self.blocked_nodes.insert(id);
                }
            }

            if attachments != node.attachments {
                actions.push(StoreAction::SetNodeAttachments { id, attachments });
                self.in_flight.push_back(ObjectId::Node(id));
            }
        }
    }
}

/// Returns the networks on which a node needs an address: the ingress network, and every allocated overlay network that
/// a live task on the node uses. This includes tasks of global services that haven't reached `ASSIGNED` yet, because
/// their node is already known.
fn wanted(node: NodeId, store: &Store) -> Vec<&Network> {
    let tasks = store.node_tasks(node).filter(|task| !task.status.state.is_terminal());
    let task_networks: BTreeSet<NetworkId> =
        tasks.flat_map(|task| task.networks.iter().map(|a| a.network_id)).collect();
    let networks = task_networks.into_iter().filter_map(|id| store.networks().get(id).map(|network| network.as_ref()));
    let mut wanted: Vec<&Network> = networks.chain(ingress(store)).collect();
    wanted.retain(|network| network.ipam.is_some() && is_overlay(network));
    wanted.sort_by_key(|network| network.id);
    wanted.dedup_by_key(|network| network.id);
    wanted
}
