//! Reconciles each node's role with its desired role.
//!
//! To promote a node, the leader only updates the role in the store. The node then obtains a manager certificate and
//! asks to join the Raft group. To demote a node, the leader removes it from the group before changing its role, so
//! that no Raft member ever holds a worker certificate. SwarmKit's role manager does the same.
//!
//! A node can't find the swarm if all of the managers that it knows about have been demoted. The leader therefore waits
//! until the nodes have the current list of managers before it removes a demoted member or transfers leadership.

use std::sync::Arc;

use swarm_types::*;

use super::Manager;
use super::in_flight::Proposer;
use super::members::MemberChange;
use crate::consensus::ConsensusError;
use crate::store::StoreAction;

/// The members that should be removed from the Raft group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leaving {
    /// The node ID and Raft ID of a demoted manager.
    demoted: Option<(NodeId, u64)>,
    /// The Raft ID of a member whose node was removed from the swarm. It must also be removed from the Raft group, so
    /// that it can no longer vote.
    removed: Option<u64>,
}

impl Manager {
    /// Reconciles roles and Raft membership. Returns whether anything was proposed.
    pub(super) fn reconcile_roles(&mut self, now: Timestamp) -> Result<bool, ConsensusError> {
        if self.in_flight.has(Proposer::Roles) {
            return Ok(false);
        }

        // The cache is cleared whenever a node or member changes, so while it's set, only the removals are left to do.
        if let Some(leaving) = self.cached_removals {
            self.remove_leaving_member(leaving)?;
            return Ok(false);
        }

        let (actions, leaving) = self.plan_role_changes();
        if actions.is_empty() {
            self.cached_removals = Some(leaving);
            self.remove_leaving_member(leaving)?;
            return Ok(false);
        }

        // Don't remove a demoted member yet. The actions below must first store each node's manager status, because
        // connected nodes get their list of managers from those statuses.
        self.remove_leaving_member(Leaving { demoted: None, ..leaving })?;
        Ok(self.propose_for(Proposer::Roles, now, actions))
    }

    /// Returns the actions that update node roles and manager statuses, along with the Raft members to remove.
    fn plan_role_changes(&self) -> (Vec<StoreAction>, Leaving) {
        let mut actions = Vec::new();
        let mut demoted = None;

        // Change roles. A demoted member keeps its role until it has left the Raft group, one member at a time.
        for node in self.store.nodes().iter().filter(|node| node.role != node.spec.desired_role) {
            let raft_id = self.members().iter().find(|(_, member)| member.node_id == node.id).map(|(id, _)| *id);
            if node.spec.desired_role == NodeRole::Worker
                && let Some(raft_id) = raft_id
            {
                demoted.get_or_insert((node.id, raft_id));
                continue;
            }

            let mut node = Node::clone(node);
            node.role = node.spec.desired_role;
            actions.push(StoreAction::Update(Object::Node(Arc::new(node))));
        }

        self.plan_manager_statuses(&mut actions);

        // A member whose node was removed from the swarm must leave the Raft group too.
        let removed = self.members().iter().find(|(_, member)| self.store.nodes().get(member.node_id).is_none());
        (actions, Leaving { demoted, removed: removed.map(|(raft_id, _)| *raft_id) })
    }

    /// Brings the manager statuses in line with the Raft group, for the nodes whose role isn't changing.
    fn plan_manager_statuses(&self, actions: &mut Vec<StoreAction>) {
        for node in self.store.nodes().iter().filter(|node| node.role == node.spec.desired_role) {
            let status = self.manager_status(node.id);
            if node.manager_status != status {
                let mut node = Node::clone(node);
                node.manager_status = status;
                actions.push(StoreAction::Update(Object::Node(Arc::new(node))));
            }
        }
    }

    /// Removes a demoted or removed node from the Raft group, if there is such a node and removing it is safe.
    fn remove_leaving_member(&mut self, Leaving { demoted, removed }: Leaving) -> Result<(), ConsensusError> {
        if !self.member_changes.waiting.is_empty() || self.in_flight.has(Proposer::Members) {
            return Ok(());
        }

        if let Some((node, raft_id)) = demoted
            && !self.awaits_reconnections(node, raft_id)
        {
            self.remove_member(raft_id)
        } else if let Some(raft_id) = removed {
            self.remove_member(raft_id)
        } else {
            Ok(())
        }
    }

    /// Returns whether a demoted member must stay because a node has yet to reconnect to this leader and learn which
    /// managers remain. The demoted node itself counts only if it's reachable.
    fn awaits_reconnections(&self, demoted: NodeId, raft_id: u64) -> bool {
        let is_reachable = self.consensus.recently_active(raft_id).unwrap_or(false);
        self.components.dispatcher.awaited().any(|node| node != demoted || is_reachable)
    }

    /// Returns the manager status to store for a node. Leadership and reachability aren't stored, because they are
    /// filled in when the node is read.
    fn manager_status(&self, node: NodeId) -> Option<ManagerStatus> {
        let (raft_id, member) = self.members().iter().find(|(_, member)| member.node_id == node)?;
        Some(ManagerStatus { raft_id: *raft_id, addr: member.addr.clone(), ..ManagerStatus::default() })
    }

    fn remove_member(&mut self, raft_id: u64) -> Result<(), ConsensusError> {
        let members = self.members().len();
        let reachable = |id: &u64| self.consensus.recently_active(*id).unwrap_or(false);
        let rest = self.members().keys().filter(|id| **id != raft_id && reachable(id)).count();
        // Don't remove the last member, or a member that the others need for a quorum.
        if members < 2 || rest < (members - 1) / 2 + 1 {
            return Ok(());
        }

        if raft_id == self.config.raft_id {
            // The leader doesn't remove itself. It transfers leadership, and the next leader removes it.
            let successor = self.members().keys().copied().find(|id| *id != raft_id && reachable(id));
            return successor.map_or(Ok(()), |successor| self.consensus.transfer_leader(successor));
        }
        self.member_changes.waiting.push_back(MemberChange { request: None, raft_id, member: None });
        Ok(())
    }
}
