//! Implements `docker swarm init --force-new-cluster` on a manager.
//!
//! The manager keeps its state and becomes the only member of a new Raft group. It refuses Raft messages from the other
//! members of the old group. A manager whose message is refused then joins the new group, as in Docker Engine.

use swarm_types::{ClusterSpec, ManagerPeer, NodeId, Timestamp};
use tracing::{info, warn};

use super::active_node::{ActiveNode, GroupJoin};
use super::handle::Reply;
use super::joining::Addresses;
use super::managing::RunningManager;
use super::messages::internal;
use super::{Core, InitOptions, JOIN_TIMEOUT, NodeError, messages};
use crate::transport::Loss;

impl Core {
    pub(super) fn force_new_cluster(&mut self, options: InitOptions, reply: Reply<NodeId>) {
        let checked = match &self.active {
            Some(active) if active.is_manager() => self.check_init(&options),
            _ => Err(messages::not_a_manager()),
        };
        let Some(active) = &mut self.active else { return };
        let now = self.context.now();
        match checked.and_then(|addresses| active.force_new_cluster(now, addresses, &options.spec)) {
            Ok(()) => active.set_returning(reply, now.plus(JOIN_TIMEOUT)),
            Err(error) => drop(reply.send(Err(error))),
        }
    }
}

impl ActiveNode {
    fn force_new_cluster(&mut self, now: Timestamp, addresses: Addresses, spec: &ClusterSpec) -> Result<(), NodeError> {
        let raft_id = self.identity.raft_id.ok_or_else(messages::no_state)?;
        if spec.auto_lock_managers && self.identity.unlock_key.is_none() {
            return Err(messages::lock_later());
        }

        let mut identity = self.identity.clone();
        identity.listen_addr = addresses.listen;
        identity.advertise_addr = addresses.advertise;
        identity.address_was_detected = false;
        identity.data_path = addresses.data_path;
        identity.raft.clone_from(&spec.raft);
        identity.managers = vec![ManagerPeer { node_id: identity.node, addr: addresses.advertise.to_string() }];

        let mut new_listener = None;
        if !self.listens_at(addresses.listen) {
            let failed = |error| internal(messages::cannot_listen(addresses.listen, &error));
            new_listener = Some(self.listen_at(addresses.listen).map_err(failed)?);
        }

        // Dropping the manager flushes its pending writes to disk.
        self.drop_manager(now);
        let written = match identity.store(&self.context.dir) {
            Ok(()) => RunningManager::write_state_of_one(&self.context, &identity, raft_id, spec),
            Err(error) => Err(error.into()),
        };
        if let Err(error) = written {
            // Go back to the old identity and the old group.
            self.store_identity();
            self.manage();
            return Err(internal(error));
        }

        info!("forced a new cluster with this node as its only manager");
        self.identity = identity;
        if new_listener.is_some() {
            self.listener = new_listener;
        }
        self.error = None;
        self.group_join = GroupJoin::default();

        // Disconnect the other managers of the old Raft group. When they reconnect, they are told to join the new
        // group.
        self.raft_readers.abort_all();
        self.drop_session(now);
        self.manage();
        Ok(())
    }

    /// Handles a failure to deliver Raft messages to a peer.
    pub fn raft_loss(&mut self, now: Timestamp, loss: Loss) {
        let Some(managing) = &mut self.managing else { return };
        if loss.refusal != Some(messages::left_behind()) {
            return managing.manager.unreachable(loss.to);
        }
        // Ignore the failure if it concerns messages that this manager sent under an earlier Raft ID.
        if managing.manager.raft_id() != loss.from {
            return;
        }
        warn!("the manager at {} has forced a new cluster; asking to join it", loss.addr);
        self.drop_manager(now);
        self.group_join.new_cluster_addr = Some(loss.addr);
        self.group_join.at = Some(now);
    }
}
