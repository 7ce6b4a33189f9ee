//! Forwards control requests to the leader, whether they come from a local user or from another node.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use swarm_manager::consensus::ConsensusError;
use swarm_manager::control_api::{ControlRequest, ControlResponse, Rotate};
use swarm_manager::manager::NO_LEADER;
use swarm_types::{ManagerPeer, NodeId, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;

use super::active_node::ActiveNode;
use super::handle::Reply;
use super::managing::{RunningManager, Waiting};
use super::{LoopEvent, NodeError, NodeErrorKind};
use crate::transport::wire::{Answer, MAX_HOPS, Request};
use crate::transport::{Spare, TransportError, dial};

/// The delay before retrying a request that didn't reach the leader. The leader may have died, and a new one may not
/// have been elected yet.
const LEADER_RETRY: Duration = Duration::from_millis(300);

/// How long a request is retried. This is Docker's timeout for requests to the managers.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);

/// How long after losing its leader a manager holds requests instead of refusing them. SwarmKit does so for 10 seconds. This is
/// enough for several elections in a lab, and doesn't keep a learner who has broken the quorum waiting for long.
const ELECTION_GRACE: Duration = Duration::from_secs(4);

/// A request that hasn't reached the leader yet.
pub(crate) struct PendingRequest {
    pub(super) request: Box<ControlRequest>,
    hops: u8,
    pub(super) reply: Reply<ControlResponse>,
    until: Instant,
}

/// Which manager handles a request.
pub(super) enum Route {
    Here,
    There(ManagerPeer),
}

impl ActiveNode {
    /// Decides whether to handle a request locally or forward it to the leader.
    pub fn route(&self, hops: u8) -> Result<Route, NodeError> {
        let Some(managing) = &self.managing else { return Err(self.not_managing()) };
        if managing.manager.is_leader() {
            return Ok(Route::Here);
        }
        match managing.manager.leader() {
            Some(leader) if leader.node_id != self.identity.node && hops < MAX_HOPS => Ok(Route::There(leader.clone())),
            _ => Err(NodeError::new(NodeErrorKind::Unavailable, NO_LEADER)),
        }
    }

    /// Handles a control API request.
    pub fn control(&mut self, now: Timestamp, request: Box<ControlRequest>, hops: u8, reply: Reply<ControlResponse>) {
        let pending_request = PendingRequest { request, hops, reply, until: Instant::now() + LEADER_TIMEOUT };
        let Some(mut pending_request) = self.decide_root(now, pending_request) else { return };
        match self.generate_secrets(&mut pending_request.request) {
            Ok(()) => self.dispatch(now, pending_request),
            Err(refusal) => drop(pending_request.reply.send(Err(refusal))),
        }
    }

    /// Generates new secrets for a request that rotates a join token or key, or that enables autolock. Other requests
    /// are left unchanged.
    fn generate_secrets(&self, request: &mut ControlRequest) -> Result<(), NodeError> {
        if let ControlRequest::UpdateCluster { spec, rotate, fresh: fresh @ None, .. } = request
            && self.managing.is_some()
            && (*rotate != Rotate::default() || spec.auto_lock_managers)
        {
            *fresh = Some(super::secrets::fresh_secrets()?);
        }
        Ok(())
    }

    /// Sends a request to the current leader, which may be this node.
    pub fn dispatch(&mut self, now: Timestamp, pending_request: PendingRequest) {
        let Some(pending_request) = self.hold_during_election(pending_request) else { return };

        let PendingRequest { request, hops, reply, until } = pending_request;
        match self.route(hops) {
            Err(_) if self.managing.is_none() && request.own_node() == Some(self.identity.node) => {
                self.forward_to_managers(*request, reply);
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
            Ok(Route::There(leader)) => self.forward_to_leader(leader, PendingRequest { request, hops, reply, until }),
            Ok(Route::Here) => self.with_manager(|managing| {
                let pending = managing.manager.control(now, &request);
                managing.wait(pending, Waiting::Control(reply))
            }),
        }
    }

    /// Dispatches a request again once there is a leader or [`ELECTION_GRACE`] is over. Returns the request if it needn't wait.
    fn hold_during_election(&mut self, pending: PendingRequest) -> Option<PendingRequest> {
        let Some(managing) = &mut self.managing else { return Some(pending) };
        managing.publish_leader();
        let deadline = managing.leader_lost_at.map(|lost_at| (lost_at + ELECTION_GRACE).min(pending.until));
        let Some(deadline) = deadline.filter(|deadline| Instant::now() < *deadline) else { return Some(pending) };

        let mut leader = managing.leader.subscribe();
        self.dispatch_later(async move {
            let _ = tokio::time::timeout_at(deadline, leader.changed()).await;
            // A write whose client has given up mustn't take effect later.
            (!pending.reply.is_closed()).then_some(pending)
        });
        None
    }

    /// Runs `work` in the background, and dispatches the request that it returns, if any.
    pub(super) fn dispatch_later(&self, work: impl Future<Output = Option<PendingRequest>> + Send + 'static) {
        let mailbox = self.context.mailbox.clone();
        let epoch = self.context.epoch;
        tokio::spawn(async move {
            if let Some(pending) = work.await {
                let _ = mailbox.send((epoch, LoopEvent::Control(Box::new(pending)))).await;
            }
        });
    }

    /// Forwards a request to the leader.
    ///
    /// A request that never reached the leader had no effect, so it is retried, as in Docker. An attempt is abandoned
    /// as soon as the leader changes, because the old leader may be dead, and connecting to a dead host takes a long time
    /// to fail.
    fn forward_to_leader(&self, leader: ManagerPeer, pending_request: PendingRequest) {
        let Some(managing) = &self.managing else { return };
        let link = LeaderLink {
            leader,
            current_leader: managing.leader.subscribe(),
            spare: managing.spare.clone(),
            config: self.credentials.borrow().client.clone(),
        };
        self.dispatch_later(link.forward(pending_request));
    }

    /// Sends a worker's own request (not a user's) to the managers, trying each in turn. The first manager that
    /// responds forwards the request to the leader.
    fn forward_to_managers(&self, request: ControlRequest, reply: Reply<ControlResponse>) {
        let config = self.credentials.borrow().client.clone();
        let managers = self.agent.managers().to_vec();
        tokio::spawn(async move {
            let answer = ask_any(&managers, &config, || Request::Control(Box::new(request.clone()))).await;
            let _ = reply.send(answer);
        });
    }

    /// Runs `work` if there is a manager, and stops the manager if it fails.
    pub(super) fn with_manager(&mut self, work: impl FnOnce(&mut RunningManager) -> Result<(), ConsensusError>) {
        let Some(managing) = &mut self.managing else { return };
        if let Err(error) = work(managing) {
            self.fail(error.to_string());
        }
    }

    pub(super) fn forward<T: DeserializeOwned + Send + 'static>(
        &self,
        leader: ManagerPeer,
        request: Request,
        hops: u8,
        reply: Reply<T>,
    ) {
        let config = self.credentials.borrow().client.clone();
        tokio::spawn(async move {
            let _ = reply.send(ask(&leader.addr, config, request, hops + 1).await);
        });
    }
}

/// The means for one attempt to reach the leader.
struct LeaderLink {
    leader: ManagerPeer,
    current_leader: watch::Receiver<Option<NodeId>>,
    spare: Spare,
    config: Arc<ClientConfig>,
}

impl LeaderLink {
    /// Sends a request to the leader and passes the answer on. Returns the request if it has to be routed again,
    /// because the leader changed or couldn't be reached while there is still time to retry.
    async fn forward(self, pending: PendingRequest) -> Option<PendingRequest> {
        let Self { leader, mut current_leader, spare, config } = self;
        let is_deposed = |current: &Option<NodeId>| *current != Some(leader.node_id);
        let hops = pending.hops + 1;

        // A read is safe to repeat, so it may try the `spare` connection that an earlier read left open.
        let is_read = pending.request.is_read();
        if is_read {
            let answer = tokio::select! {
                answer = spare.ask(&leader.addr, &config, Request::Control(pending.request.clone()), hops) => answer,
                Ok(_) = current_leader.wait_for(is_deposed) => None,
            };
            if let Some(answer) = answer {
                let _ = pending.reply.send(answer);
                return None;
            }
        }

        // Nothing has been changed yet, so the request can still go to another leader.
        let dialed = tokio::select! {
            dialed = dial(&leader.addr, config.clone()) => dialed,
            Ok(_) = current_leader.wait_for(is_deposed) => return Some(pending),
        };
        let mut connection = match dialed {
            Ok(connection) => connection,
            Err(_) if Instant::now() < pending.until => {
                tokio::time::sleep(LEADER_RETRY).await;
                return Some(pending);
            }
            Err(error) => {
                let _ = pending.reply.send(Err(unreachable(&error)));
                return None;
            }
        };

        let answer = connection.ask(Request::Control(pending.request), hops).await;
        if is_read && answer.is_ok() {
            spare.keep(&leader.addr, &config, connection);
        }
        let _ = pending.reply.send(answer.unwrap_or_else(|error| Err(unreachable(&error))));
        None
    }
}

/// Sends one request to a manager over a new connection.
async fn ask<T: DeserializeOwned>(addr: &str, config: Arc<ClientConfig>, request: Request, hops: u8) -> Answer<T> {
    let mut connection = dial(addr, config).await.map_err(|error| unreachable(&error))?;
    connection.ask(request, hops).await.map_err(|error| unreachable(&error))?
}

/// Tries each manager in turn until one succeeds. Returns the last error if none does.
pub(super) async fn ask_any<T: DeserializeOwned>(
    managers: &[ManagerPeer],
    config: &Arc<ClientConfig>,
    request: impl Fn() -> Request,
) -> Result<T, NodeError> {
    let mut last = NodeError::new(NodeErrorKind::Unavailable, "this node does not know the address of any manager");
    for manager in managers {
        match ask(&manager.addr, config.clone(), request(), 0).await {
            Ok(answer) => return Ok(answer),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Returns Docker's error for an unreachable manager.
pub(super) fn unreachable(error: &TransportError) -> NodeError {
    let message = format!("rpc error: code = Unavailable desc = connection error: desc = \"transport: {error}\"");
    NodeError::new(NodeErrorKind::Unavailable, message)
}
