//! Renews the node's certificate before it expires and when the node's role changes.

use std::sync::Arc;

use swarm_types::{ManagerPeer, NodeRole, SecretString, Timestamp};
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::active_node::ActiveNode;
use super::forwarding::{Route, ask_any};
use super::identity::Identity;
use super::messages::internal;
use super::renewal_schedule::{MAX_RETRY, Renewal};
use super::{LoopEvent, NodeError, messages};
use crate::ca::NewKey;
use crate::transport::wire::{IssueRequest, Issued, Request};
use swarm_agent::Input;

/// A new certificate with its key.
pub(crate) struct Renewed {
    issued: Issued,
    key: SecretString,
}

impl ActiveNode {
    /// Requests a new certificate, unless a renewal is already in progress.
    pub fn renew(&mut self, now: Timestamp) {
        if self.renewal.running {
            return;
        }
        let new = match NewKey::create() {
            Ok(new) => new,
            Err(error) => {
                warn!("{error}");
                self.renewal.at = now.plus(MAX_RETRY);
                return;
            }
        };

        self.renewal.running = true;
        let key = new.key;
        let request = IssueRequest { request: new.request, token: None, availability: Default::default(), node: None };

        // The leader issues its own new certificate. Any other manager sends its request over the network, as a worker
        // does. It can't rely on the usual forwarding to the leader, because a manager that has just been demoted may
        // not forward requests and might not know the leader.
        let hops = 0;
        match self.route(hops) {
            Ok(Route::Here) => self.renew_locally(now, request, key),
            Ok(Route::There(leader)) => self.renew_remotely(Some(leader), request, key),
            Err(_) => self.renew_remotely(None, request, key),
        }
    }

    fn renew_locally(&mut self, now: Timestamp, request: IssueRequest, key: SecretString) {
        let hops = 0;
        let (reply, answer) = oneshot::channel();
        let local_peer = self.credentials.borrow().facts.peer;
        self.issue(now, request, Some(local_peer), hops, reply);
        self.context.spawn(async move {
            let issued = answer.await.unwrap_or_else(|_| Err(messages::not_a_manager()));
            LoopEvent::Renewed(Box::new(issued.map(|issued| Renewed { issued, key })))
        });
    }

    /// Asks the `leader` for the certificate first if it is known, and then the other managers.
    fn renew_remotely(&self, leader: Option<ManagerPeer>, request: IssueRequest, key: SecretString) {
        let config = self.credentials.borrow().client.clone();
        let own_id = self.identity.node;

        let others = self.identity.managers.iter().filter(|peer| peer.node_id != own_id).cloned();
        let managers: Vec<_> = leader.into_iter().chain(others).collect();
        self.context.spawn(async move {
            let response = ask_any(&managers, &config, || Request::Issue(Box::new(request.clone()))).await;
            LoopEvent::Renewed(Box::new(response.map(|issued| Renewed { issued, key })))
        });
    }

    /// Installs a renewed certificate and switches to the role that it grants.
    pub fn renewed(&mut self, now: Timestamp, result: Result<Renewed, NodeError>) {
        self.renewal.running = false;
        if let Err(error) = result.and_then(|renewed| self.take_certificate(renewed)) {
            warn!("the node's certificate could not be renewed: {error}");
            self.renewal.at = now.plus(self.renewal.retry);
            self.renewal.retry = (self.renewal.retry * 2).min(MAX_RETRY);
            return;
        }

        match self.role() {
            NodeRole::Manager if self.managing.is_none() => self.manage(),
            NodeRole::Manager => {}
            NodeRole::Worker => self.stop_managing(),
        }
    }

    fn take_certificate(&mut self, renewed: Renewed) -> Result<(), NodeError> {
        let Renewed { issued, key } = renewed;
        let mut identity = self.identity.clone();
        identity.certificate = issued.certificate;
        identity.key = key;
        // Prefer the root certificate from the agent's session, because the managers may have announced a new root
        // while this request was in flight.
        identity.root = match &self.facts {
            Some(facts) if self.agent.in_session() && !facts.trust_root.is_empty() => facts.trust_root.clone(),
            _ => issued.root,
        };

        self.take_identity(identity)?;
        info!("installed a new {} certificate", super::managing::role_text(self.role()));
        Ok(())
    }

    /// Switches to a new root certificate after the managers have rotated it.
    pub fn trust(&mut self, root: &str) {
        if root.is_empty() || root == self.identity.root {
            return;
        }
        let mut identity = self.identity.clone();
        root.clone_into(&mut identity.root);
        match self.take_identity(identity) {
            Ok(()) => info!("the swarm has a new root certificate"),
            Err(error) => warn!("the swarm's new root certificate cannot be used: {error}"),
        }
    }

    /// Persists an identity with new certificates and starts using them.
    fn take_identity(&mut self, identity: Identity) -> Result<(), NodeError> {
        let credentials = identity.credentials().map_err(internal)?;
        if credentials.facts.peer.node != identity.node {
            return Err(internal("the managers sent a certificate for another node"));
        }

        identity.store(&self.context.dir).map_err(internal)?;
        self.identity = identity;
        self.renewal = Renewal::plan(&credentials.facts);

        self.credentials.send_replace(Arc::new(credentials));
        self.describe();
        Ok(())
    }

    /// Gives the agent the node's current description, for the managers.
    pub fn describe(&mut self) {
        let mut description = self.context.options.runner.description();
        description.tls = self.credentials.borrow().tls_info.clone();
        self.agent.handle(self.context.now(), Input::Description(Box::new(description)));
    }
}
