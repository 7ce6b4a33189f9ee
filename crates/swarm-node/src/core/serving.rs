//! Serves requests from other nodes on the swarm port, subject to what their certificates allow.

use std::net::SocketAddr;

use swarm_types::{NodeId, NodeRole, Timestamp};
use tokio::sync::oneshot;
use tracing::warn;

use super::active_node::ActiveNode;
use super::handle::Reply;
use super::{LoopEvent, NodeError, messages};
use crate::ca::Peer;
use crate::transport::wire::{Answer, Request};
use crate::transport::{Connection, Incoming};

impl ActiveNode {
    /// Dispatches a request on the swarm port. The listener has already authorized it for the peer's certificate.
    pub fn incoming(&mut self, now: Timestamp, incoming: Incoming) {
        let Incoming { peer, addr, hops, request, mut connection, again } = incoming;
        if let Some(peer) = &peer
            && let Err(refusal) = self.check_standing(peer, addr, &request)
        {
            return refuse(connection, refusal);
        }

        match (request, peer) {
            // Requests with one response.
            (Request::Root, _) => {
                let root: Answer<String> = Ok(self.identity.root.clone());
                tokio::spawn(async move {
                    let _ = connection.send(&root).await;
                });
            }
            (Request::Issue(request), peer) => {
                let mut reply = reply_over(connection, None);
                if peer.is_none() {
                    reply = super::manager_log::watch_join(addr, reply);
                }
                self.issue(now, *request, peer, hops, reply);
            }
            (Request::JoinGroup { addr, node }, Some(peer)) => {
                let reply = reply_over(connection, None);
                self.add_to_group(node.unwrap_or(peer.node), addr, hops, reply);
            }
            (Request::Control(request), Some(_)) => {
                // After a read, `again` hands the connection back to the listener for another request.
                let reply = reply_over(connection, request.is_read().then_some(again));
                self.control(now, request, hops, reply);
            }

            // Requests that open a stream.
            (Request::Raft { from }, Some(peer)) => self.accept_raft(peer.node, from, connection),
            (Request::Session, Some(peer)) => match &mut self.managing {
                Some(managing) => managing.add_session(&self.context, peer, addr.ip().to_string(), connection),
                None => refuse(connection, self.not_managing()),
            },
            (Request::Logs(request), Some(_)) => self.logs_for(*request, hops, connection),
            (Request::LogStream { stream }, Some(peer)) => {
                if let Some(managing) = &mut self.managing {
                    managing.logs.connected(peer.node, stream, connection);
                }
            }

            (_, None) => refuse(connection, messages::removed_node()),
        }
    }

    /// Refuses a node that has been removed or demoted since its certificate was issued.
    fn check_standing(&self, peer: &Peer, addr: SocketAddr, request: &Request) -> Result<(), NodeError> {
        let Some(managing) = &self.managing else { return Ok(()) };
        if !managing.knows(peer) {
            warn!("refused node {} at {}: it was removed from the swarm", peer.node, addr.ip());
            return Err(messages::removed_node());
        }

        // A demoted manager may do what a worker may. Raft requests are exempt, because they are checked against the
        // member list.
        let as_worker = Peer { role: NodeRole::Worker, ..*peer };
        if matches!(request, Request::Control(_) | Request::Logs(_) | Request::Issue(_))
            && managing.demoted(peer)
            && !request.allowed(Some(&as_worker))
        {
            warn!("refused node {} at {}: it is no longer a manager", peer.node, addr.ip());
            return Err(messages::former_manager(request.name()));
        }
        Ok(())
    }

    /// Passes another manager's Raft messages to the event loop, until the connection closes.
    fn accept_raft(&mut self, node: NodeId, raft_id: u64, connection: Connection) {
        if self.managing.as_ref().is_some_and(|managing| managing.manager.has_left_behind(raft_id)) {
            return refuse(connection, messages::left_behind());
        }

        // Forget the readers that have finished.
        while self.raft_readers.try_join_next().is_some() {}

        let mailbox = self.context.mailbox.clone();
        let epoch = self.context.epoch;
        self.raft_readers.spawn(async move {
            let (_sending, mut receiving) = connection.split();
            while let Ok(Some(bytes)) = receiving.receive_bytes().await {
                if mailbox.send((epoch, LoopEvent::Raft { from: node, bytes })).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// Returns a reply channel. A response sent on the channel is written to `connection`. Afterwards, the connection is
/// passed to `reuse`, or closed if `reuse` is `None`.
fn reply_over<T: serde::Serialize + Send + Sync + 'static>(
    mut connection: Connection,
    reuse: Option<oneshot::Sender<Connection>>,
) -> Reply<T> {
    let (reply, answer) = oneshot::channel::<Answer<T>>();
    tokio::spawn(async move {
        let answer = answer.await.unwrap_or_else(|_| Err(messages::not_a_manager()));
        if connection.send(&answer).await.is_ok() {
            match reuse {
                Some(reuse) => drop(reuse.send(connection)),
                None => connection.split().0.close().await,
            }
        }
    });
    reply
}

fn refuse(mut connection: Connection, refusal: NodeError) {
    tokio::spawn(async move {
        let refusal: Answer<()> = Err(refusal);
        if connection.send(&refusal).await.is_ok() {
            connection.split().0.close().await;
        }
    });
}
