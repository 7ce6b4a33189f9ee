//! Joining the Raft group: how a new manager requests membership, and how the leader adds it.

use std::time::Duration;

use swarm_manager::manager::NO_LEADER;
use swarm_types::{ManagerPeer, Node, NodeId, NodeRole, Timestamp};
use tracing::{info, warn};

use super::active_node::{ActiveNode, fresh_raft_dir};
use super::forwarding::{Route, ask_any};
use super::handle::Reply;
use super::managing::{RunningManager, Waiting};
use super::{LoopEvent, NodeError, NodeErrorKind, messages};
use crate::transport::wire::{Joined, Request};
use crate::transport::{TransportError, probe};

/// The delay before a new manager retries joining the Raft group.
const GROUP_RETRY: Duration = Duration::from_secs(2);

/// How long a manager that isn't in the member list waits before it asks to join the Raft group. Usually the manager
/// has just been added to the group, and the wait gives the list time to catch up.
const GROUP_RECHECK: Duration = Duration::from_secs(5);

/// The leader's response to a join request.
pub(crate) struct GroupJoined(Joined);

/// The result of checking that a prospective member is reachable.
pub(crate) struct GroupChecked {
    node: NodeId,
    addr: String,
    result: Result<(), TransportError>,
    reply: Reply<Joined>,
}

impl ActiveNode {
    /// Checks that a manager accepts connections, and then adds it to the Raft group. Adding an unreachable member
    /// could cost the group its quorum.
    pub fn add_to_group(&mut self, node: NodeId, addr: String, hops: u8, reply: Reply<Joined>) {
        match self.route(hops) {
            Err(refusal) => return drop(reply.send(Err(refusal))),
            Ok(Route::There(leader)) => {
                return self.forward(leader, Request::JoinGroup { addr, node: Some(node) }, hops, reply);
            }
            Ok(Route::Here) => {}
        }

        let Some(managing) = &self.managing else { return };
        let known = managing.manager.store().nodes().get(node);
        // Check the node's role in the store, so that a node that is being demoted can't rejoin the Raft group.
        // Its certificate isn't enough, because the node keeps its manager certificate for a while after it
        // leaves the group.
        let is_manager = |node: &Node| node.role == NodeRole::Manager && node.spec.desired_role == NodeRole::Manager;
        if !known.is_some_and(|node| is_manager(node)) {
            let message = "rpc error: code = FailedPrecondition desc = the node does not have the manager role";
            let _ = reply.send(Err(NodeError::new(NodeErrorKind::FailedPrecondition, message)));
            return;
        }

        let config = self.credentials.borrow().client.clone();
        self.context.spawn(async move {
            let result = probe(&addr, config).await;
            LoopEvent::GroupChecked(Box::new(GroupChecked { node, addr, result, reply }))
        });
    }

    pub fn group_checked(&mut self, now: Timestamp, checked: GroupChecked) {
        let GroupChecked { node, addr, result, reply } = checked;
        if let Err(error) = result {
            warn!("node {node} asked to join the Raft group but is unreachable at {addr}: {error}");
            let message = format!("rpc error: code = Unavailable desc = {}: {error}", messages::PROSPECTIVE_MEMBER);
            let _ = reply.send(Err(NodeError::new(NodeErrorKind::Unavailable, message)));
            return;
        }
        if !self.leads() {
            let _ = reply.send(Err(NodeError::new(NodeErrorKind::Unavailable, NO_LEADER)));
            return;
        }

        self.with_manager(|managing| {
            let raft = managing.manager.store().cluster().map(|cluster| cluster.spec.raft.clone());
            let pending = managing.manager.add_member(now, node, addr);
            managing.wait(pending, Waiting::Group(raft.unwrap_or_default(), reply))
        });
    }

    /// Returns whether this node should be a manager, according to its certificate and its latest session.
    fn should_manage(&self) -> bool {
        let roles = self.facts.as_ref().map(|facts| [facts.node.role, facts.node.spec.desired_role]);
        self.role() == NodeRole::Manager && roles == Some([NodeRole::Manager; 2])
    }

    /// Returns whether the managers list this node with a Raft ID other than its own, or with no Raft ID. This happens
    /// if the node was demoted and promoted again while it was offline. The other managers then ignore messages from
    /// its old Raft ID.
    fn has_other_raft_id(&self) -> bool {
        let Some(facts) = &self.facts else { return false };
        let Some(own_raft_id) = self.identity.raft_id else { return false };
        let raft_id = facts.node.manager_status.as_ref().map(|status| status.raft_id);
        self.managing.is_some() && !self.leads() && self.should_manage() && raft_id != Some(own_raft_id)
    }

    /// Schedules a join request if this node should be a Raft member but isn't.
    ///
    /// This covers a node that was removed from the group and promoted again before it received a worker certificate.
    /// Nothing else would make it rejoin.
    pub fn check_membership(&mut self, now: Timestamp) {
        if self.group_join.in_flight || self.group_join.at.is_some() {
            return;
        }
        let no_member = self.managing.is_none() && self.identity.raft_id.is_none() && self.should_manage();
        if no_member {
            self.manage();
        }
        if no_member || self.has_other_raft_id() {
            self.group_join.at = Some(now.plus(GROUP_RECHECK));
        }
    }

    /// Asks the managers to add this node to the Raft group.
    pub fn join_group(&mut self) {
        self.group_join.at = None;

        // After a failed attempt to join a forced new cluster, restart the manager in its old group instead.
        if std::mem::take(&mut self.group_join.rejoin_old_group) {
            return self.manage();
        }
        let is_member = self.managing.is_some() && !self.has_other_raft_id();
        if self.group_join.in_flight || is_member {
            return;
        }

        self.group_join.in_flight = true;
        let config = self.credentials.borrow().client.clone();
        let own_id = self.identity.node;
        let managers: Vec<_> = match &self.group_join.new_cluster_addr {
            // Only the address of the new cluster's manager is known, so the ID is a placeholder.
            Some(addr) => vec![ManagerPeer { node_id: own_id, addr: addr.clone() }],
            None => self.identity.managers.iter().filter(|peer| peer.node_id != own_id).cloned().collect(),
        };

        let addr = self.identity.advertise_addr.to_string();
        self.context.spawn(async move {
            let request = || Request::JoinGroup { addr: addr.clone(), node: None };
            LoopEvent::GroupJoined(ask_any(&managers, &config, request).await.map(GroupJoined))
        });
    }

    /// Handles the response to this node's request to join the Raft group: starts the manager, or schedules a retry.
    pub fn group_joined(&mut self, now: Timestamp, result: Result<GroupJoined, NodeError>) {
        self.group_join.in_flight = false;
        if self.role() != NodeRole::Manager || self.disk_retry.is_some() {
            return;
        }

        let joined = match result {
            Ok(GroupJoined(joined)) => joined,
            // The leader can't connect back to this node. Report that to the waiting user instead of retrying.
            Err(error) if self.is_activating() && error.message.contains(messages::PROSPECTIVE_MEMBER) => {
                return self.fail(format!("manager stopped: can't initialize raft node: {error}"));
            }
            Err(error) => {
                warn!("failed to join the Raft group: {error}");
                self.group_join.at = Some(now.plus(GROUP_RETRY));
                let was_joining_new_cluster = self.group_join.new_cluster_addr.take().is_some();
                self.group_join.rejoin_old_group = was_joining_new_cluster;
                return;
            }
        };
        self.group_join.new_cluster_addr = None;

        // A running manager continues, unless it was given a new Raft ID.
        if self.managing.is_some() {
            if self.identity.raft_id == Some(joined.raft_id) {
                return;
            }
            info!("this manager was removed from the Raft group and has rejoined it");
            self.drop_manager(now);
        }

        self.start_as_new_member(joined);
    }

    /// Starts the manager with its new Raft ID and an empty log.
    fn start_as_new_member(&mut self, joined: Joined) {
        info!("this node is now a manager, with {} others", joined.members.len().saturating_sub(1));
        if let Err(error) = fresh_raft_dir(&self.context.dir.join("raft")) {
            return self.storage_failed(&error);
        }
        self.identity.raft_id = Some(joined.raft_id);
        self.identity.raft.clone_from(&joined.raft);
        if let Err(error) = self.identity.store(&self.context.dir) {
            return self.storage_failed(&error);
        }

        let credentials = self.credentials.subscribe();
        match RunningManager::restore(&self.context, &self.identity, joined.raft_id, joined.members, credentials) {
            Ok(managing) => self.managing = Some(managing),
            Err(error) => self.start_failed(error),
        }
    }
}
