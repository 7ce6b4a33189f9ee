//! Logs elections, nodes that come and go, and refused joins. The messages are those of SwarmKit and etcd's Raft, because people
//! search for them.

use std::net::SocketAddr;

use swarm_manager::manager::Manager;
use swarm_manager::store::{Event, Store};
use swarm_types::{NodeId, NodeState, Object, Reachability};
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use super::handle::Reply;
use crate::transport::wire::{Answer, Issued};

/// A manager's part in elections, as last logged.
#[derive(Default)]
pub(super) struct ElectionLog {
    /// The leader's Raft ID.
    leader: Option<u64>,
    is_candidate: bool,
    /// The Raft IDs of the members that don't answer this manager, while it is the leader.
    unreachable: Vec<u64>,
}

impl ElectionLog {
    /// Logs what has changed since the last call.
    pub fn observe(&mut self, manager: &Manager) {
        let id = manager.raft_id();
        let term = manager.term();
        let elected = manager.members().iter().find(|(_, member)| Some(*member) == manager.leader());
        let hostname = elected.and_then(|(_, member)| hostname(manager.store(), member.node_id));
        let leader = elected.map(|(raft_id, _)| *raft_id);

        match (self.leader, leader) {
            (old, new) if old == new => {}
            (_, Some(new)) if new == id => info!(module = "raft", "{id:x} became leader at term {term}"),
            (Some(old), Some(new)) => {
                info!(
                    module = "raft",
                    leader = hostname,
                    "raft.node: {id:x} changed leader from {old:x} to {new:x} at term {term}"
                );
            }
            (None, Some(new)) => {
                info!(module = "raft", leader = hostname, "raft.node: {id:x} elected leader {new:x} at term {term}");
            }
            (Some(old), None) => warn!(module = "raft", "raft.node: {id:x} lost leader {old:x} at term {term}"),
            (None, None) => {}
        }
        if manager.is_candidate() && !self.is_candidate {
            info!(module = "raft", "{id:x} is starting a new election at term {term}");
        }
        self.leader = leader;
        self.is_candidate = manager.is_candidate();
        self.observe_members(manager);
    }

    /// Logs the members that have stopped answering. A connection to a machine that has lost power doesn't fail for a long time.
    fn observe_members(&mut self, manager: &Manager) {
        let known = std::mem::take(&mut self.unreachable);
        for (node, status) in manager.manager_statuses() {
            if status.reachability != Reachability::Unreachable {
                continue;
            }
            if !known.contains(&status.raft_id) {
                let hostname = hostname(manager.store(), node);
                let error = "the manager is unreachable";
                error!(error, module = "raft", hostname, peer = status.addr, "error sending message to peer");
            }
            self.unreachable.push(status.raft_id);
        }
    }
}

/// Logs a change to the store, if a node has become ready or gone down.
pub(super) fn store_changed(event: &Event, store: &Store) {
    let Event::Updated { old: Object::Node(old), new: Object::Node(new) } = event else { return };
    if old.status.state == new.status.state {
        return;
    }

    let id = new.id;
    // A new node's description may come later in the same proposal.
    let hostname = hostname(store, id);
    let reason = &new.status.message;
    match new.status.state {
        NodeState::Ready => info!(module = "dispatcher", hostname, "worker {id} was successfully registered"),
        NodeState::Down => {
            warn!(module = "dispatcher", hostname, "{reason}: setting worker {id} status to NodeStatus_DOWN")
        }
        _ => {}
    }
}

/// Returns a channel that passes the answer to a join from `addr` on to `reply`, and logs a refusal.
pub(super) fn watch_join(addr: SocketAddr, reply: Reply<Issued>) -> Reply<Issued> {
    let (watched, answer) = oneshot::channel::<Answer<Issued>>();
    tokio::spawn(async move {
        let Ok(answer) = answer.await else { return };
        if let Err(error) = &answer {
            warn!(%error, module = "ca", remote = %addr.ip(), "refused a node's request to join the swarm");
        }
        let _ = reply.send(answer);
    });
    watched
}

fn hostname(store: &Store, node: NodeId) -> Option<&str> {
    store.nodes().get(node)?.description.as_ref().map(|description| description.hostname.as_str())
}
