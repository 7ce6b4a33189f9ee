//! Serves requests from other nodes on the swarm port, subject to what their certificates allow.

use swarm_types::{NodeRole, Timestamp};
use tokio::sync::oneshot;
use tracing::info;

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
        if let (Some(peer), Some(managing)) = (&peer, &self.managing)
            && !managing.knows(peer)
        {
            info!("refused node {} at {addr}: it was removed from the swarm", peer.node);
            return refuse(connection, messages::removed_node());
        }
        // Refuse manager-only requests from a demoted manager. Raft requests are exempt, because they are checked
        // against the member list.
        if let (Some(peer), Some(managing)) = (&peer, &self.managing)
            && matches!(request, Request::Control(_) | Request::Logs(_) | Request::Issue(_))
            && managing.demoted(peer)
            && !request.allowed(Some(&Peer { role: NodeRole::Worker, ..*peer }))
        {
            info!("refused node {} at {addr}: it is no longer a manager", peer.node);
            return refuse(connection, messages::former_manager(request.name()));
        }
        match (request, peer) {
            (Request::Root, _) => {
                let root: Answer<String> = Ok(self.identity.root.clone());
                tokio::spawn(async move {
                    let _ = connection.send(&root).await;
                });
            }
            (Request::Issue(request), peer) => {
                let reply = reply_over(connection, None);
                self.issue(now, *request, peer, hops, reply);
            }
            (Request::JoinGroup { addr, node }, Some(peer)) => {
                let reply = reply_over(connection, None);
                self.add_to_group(node.unwrap_or(peer.node), addr, hops, reply);
            }
            (Request::Control(request), Some(_)) => {
                let reply = reply_over(connection, request.is_read().then_some(again));
                self.control(now, request, hops, reply);
            }
            (Request::Raft { from }, Some(peer)) => {
                if self.managing.as_ref().is_some_and(|managing| managing.manager.has_left_behind(from)) {
                    return refuse(connection, messages::left_behind());
                }
                let (mailbox, epoch) = (self.context.mailbox.clone(), self.context.epoch);
                while self.raft_readers.try_join_next().is_some() {}
                self.raft_readers.spawn(async move {
                    let (_sending, mut receiving) = connection.split();
                    while let Ok(Some(bytes)) = receiving.receive_bytes().await {
                        if mailbox.send((epoch, LoopEvent::Raft { from: peer.node, bytes })).await.is_err() {
                            return;
                        }
                    }
                });
            }
            (Request::Session, Some(peer)) => match &mut self.managing {
                Some(managing) => {
                    let context = self.context.clone();
                    managing.add_session(&context, peer, addr.ip().to_string(), connection);
                }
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
