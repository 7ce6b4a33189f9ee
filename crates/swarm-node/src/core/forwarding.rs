//! Requests for the managers on their way to the leader: users' own, and what other nodes have passed on.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use swarm_manager::control_api::{ControlRequest, ControlResponse, Rotate};
use swarm_manager::manager::NO_LEADER;
use swarm_types::{ManagerPeer, NodeId, Timestamp};
use tokio::time::Instant;

use super::active_node::ActiveNode;
use super::handle::Reply;
use super::managing::{Managing, Waiting};
use super::{Mail, NodeError, NodeErrorKind, messages};
use crate::transport::wire::{MAX_HOPS, Request};
use crate::transport::{TransportError, dial};

/// A leader that is not reached may be dead, and the next one not elected yet: so long is waited before the request is passed
/// on again.
const LEADER_RETRY: Duration = Duration::from_millis(300);

/// And so long it is tried; Docker's figure for any request to the managers.
const LEADER_PATIENCE: Duration = Duration::from_secs(20);

/// A request that the leader never heard.
pub(crate) struct Unheard {
    pub(super) request: Box<ControlRequest>,
    hops: u8,
    pub(super) reply: Reply<ControlResponse>,
    until: Instant,
}

/// The manager that answers a request.
pub(super) enum Route {
    Here,
    There(ManagerPeer),
}

impl ActiveNode {
    /// Where a request for the managers goes from here.
    pub fn route(&self, hops: u8) -> Result<Route, NodeError> {
        let Some(managing) = &self.managing else { return Err(messages::not_a_manager()) };
        if managing.manager.is_leader() {
            return Ok(Route::Here);
        }
        match managing.manager.leader() {
            Some(leader) if leader.node_id != self.identity.node && hops < MAX_HOPS => Ok(Route::There(leader.clone())),
            _ => Err(NodeError::new(NodeErrorKind::Unavailable, NO_LEADER)),
        }
    }

    /// A user's request.
    pub fn control(&mut self, now: Timestamp, request: Box<ControlRequest>, hops: u8, reply: Reply<ControlResponse>) {
        let asked = Unheard { request, hops, reply, until: Instant::now() + LEADER_PATIENCE };
        let Some(mut asked) = self.decide_root(now, asked) else { return };
        match self.draw_secrets(&mut asked.request) {
            Ok(()) => self.ask_again(now, asked),
            Err(refusal) => drop(asked.reply.send(Err(refusal))),
        }
    }

    /// Draws the secrets that a rotation or a new lock needs.
    fn draw_secrets(&self, request: &mut ControlRequest) -> Result<(), NodeError> {
        if let ControlRequest::UpdateCluster { spec, rotate, fresh: fresh @ None, .. } = request
            && self.managing.is_some()
            && (*rotate != Rotate::default() || spec.auto_lock_managers)
        {
            *fresh = Some(super::joining::fresh_secrets()?);
        }
        Ok(())
    }

    /// Asks whoever leads by now.
    pub fn ask_again(&mut self, now: Timestamp, asked: Unheard) {
        let Unheard { request, hops, reply, until } = asked;
        match self.route(hops) {
            Err(_) if self.managing.is_none() && request.own_node() == Some(self.identity.node) => {
                self.ask_managers(*request, reply);
            }
            Err(refusal) => drop(reply.send(Err(refusal))),
            Ok(Route::There(leader)) => self.ask_leader(leader, Unheard { request, hops, reply, until }),
            Ok(Route::Here) => self.at_leader(|managing| {
                let pending = managing.manager.control(now, &request);
                managing.wait(pending, Waiting::Control(reply))
            }),
        }
    }

    /// Passes a request on. What did not reach the leader did nothing, so it can be asked again, as Docker's managers do:
    /// users see an election as a pause, or are told that there is no leader. A dead machine answers nothing for long; nobody
    /// waits for it once it does not lead any more.
    fn ask_leader(&self, leader: ManagerPeer, asked: Unheard) {
        let Some(managing) = &self.managing else { return };
        let (mut leads, spare) = (managing.leader.subscribe(), managing.spare.clone());
        let config = self.credentials.borrow().client.clone();
        let (mailbox, epoch) = (self.context.mailbox.clone(), self.context.epoch);
        tokio::spawn(async move {
            let Unheard { request, hops, reply, until } = asked;
            let deposed = |now: &Option<NodeId>| *now != Some(leader.node_id);
            let is_read = request.is_read();
            if is_read {
                let answer = tokio::select! {
                    answer = spare.ask(&leader.addr, &config, Request::Control(request.clone()), hops + 1) => answer,
                    Ok(_) = leads.wait_for(deposed) => None,
                };
                if let Some(answer) = answer {
                    return drop(reply.send(answer));
                }
            }
            let dialed = tokio::select! {
                dialed = dial(&leader.addr, config.clone()) => Some(dialed),
                Ok(_) = leads.wait_for(deposed) => None,
            };
            let answer = match dialed {
                Some(Ok(mut connection)) => {
                    let answer = connection.ask(Request::Control(request), hops + 1).await;
                    if is_read && answer.is_ok() {
                        spare.keep(&leader.addr, &config, connection);
                    }
                    answer
                }
                Some(Err(error)) if Instant::now() >= until => Err(error),
                missed => {
                    if missed.is_some() {
                        tokio::time::sleep(LEADER_RETRY).await;
                    }
                    let again = Mail::Control(Box::new(Unheard { request, hops, reply, until }));
                    return drop(mailbox.send((epoch, again)).await);
                }
            };
            let _ = reply.send(answer.unwrap_or_else(|error| Err(unreachable(&error))));
        });
    }

    /// A worker's own request: whichever manager answers first passes it on to the leader.
    fn ask_managers(&self, request: ControlRequest, reply: Reply<ControlResponse>) {
        let config = self.credentials.borrow().client.clone();
        let managers = self.agent.managers().to_vec();
        tokio::spawn(async move {
            let answer = ask_any(&managers, &config, || Request::Control(Box::new(request.clone()))).await;
            let _ = reply.send(answer);
        });
    }

    pub(super) fn at_leader(&mut self, work: impl FnOnce(&mut Managing) -> Result<(), String>) {
        let Some(managing) = &mut self.managing else { return };
        if let Err(reason) = work(managing) {
            self.fail(reason);
        }
    }

    pub(super) fn pass_on<T: DeserializeOwned + Send + 'static>(
        &self,
        leader: ManagerPeer,
        request: Request,
        hops: u8,
        reply: Reply<T>,
    ) {
        let config = self.credentials.borrow().client.clone();
        tokio::spawn(async move {
            let answer = match dial(&leader.addr, config).await {
                Ok(mut connection) => connection.ask(request, hops + 1).await,
                Err(error) => Err(error),
            };
            let _ = reply.send(answer.unwrap_or_else(|error| Err(unreachable(&error))));
        });
    }
}

/// Asks one manager after the other until one answers, and returns the last refusal if none does.
pub(super) async fn ask_any<T: DeserializeOwned>(
    managers: &[ManagerPeer],
    config: &Arc<rustls::ClientConfig>,
    request: impl Fn() -> Request,
) -> Result<T, NodeError> {
    let mut last = NodeError::new(NodeErrorKind::Unavailable, "no manager is known");
    for manager in managers {
        let answer = match dial(&manager.addr, config.clone()).await {
            Ok(mut connection) => connection.ask(request(), 0).await,
            Err(error) => Err(error),
        };
        match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(refusal)) => last = refusal,
            Err(error) => last = unreachable(&error),
        }
    }
    Err(last)
}

/// A manager that does not answer, in Docker's words.
pub(super) fn unreachable(error: &TransportError) -> NodeError {
    let message = format!("rpc error: code = Unavailable desc = connection error: desc = \"transport: {error}\"");
    NodeError::new(NodeErrorKind::Unavailable, message)
}
