//! The swarm's networks on this node. This module combines the managers' allocations (addresses and subnets) with
//! gossip from the other nodes to configure overlays, load balancing and DNS for local containers.
//!
//! One Tokio task (`reconciler`) owns all the state and handles commands in order. [`Networking`] is its handle.
//! `facts` persists the managers' allocations, so that a restarted node has its networks even if no manager is
//! reachable. `plan` converts swarm types to data plane types. Local networks (`bridge`, `docker_gwbridge`) belong to
//! the container engine, and this module accesses them through [`Gateway`].

mod attachments;
mod facts;
mod plan;
mod reconciler;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use overlay_network::IngressLink;
use overlay_network::dns::DnsServers;
use overlay_network::rules::IngressRules;
use swarm_gossip::view::NetworkStatus;
use swarm_types::{JoiningContainer, Network, NetworkId};
use tokio::sync::{mpsc, oneshot};

pub use attachments::{TaskNetworks, task_networks};
pub use facts::NetworkFacts;
use reconciler::{Command, JoinError, NetworkReconciler};

/// The operations that swarm networks need from the node's local networks.
pub trait Gateway: Send + Sync + 'static {
    /// Returns the veth link between the ingress namespace and `docker_gwbridge`, creating the bridge on demand.
    fn ingress_link(&self) -> GatewayFuture<'_, IngressLink>;

    /// Releases the ingress link after the node has left the swarm.
    fn release_ingress(&self);

    /// Redirects the node's published ports to the ingress network. `None` removes all redirects.
    fn hand_over(&self, rules: Option<IngressRules>) -> GatewayFuture<'_, ()>;
}

/// The future returned by [`Gateway`] methods. The error is a human-readable message.
pub type GatewayFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// A handle to a node's swarm networks. Clones share the same networks.
#[derive(Clone)]
pub struct Networking {
    commands: mpsc::UnboundedSender<Command>,
}

/// The paths that the node's networks use.
#[derive(Debug, Clone)]
pub struct Folders {
    /// The directory that stores the network configuration.
    pub state_dir: PathBuf,
    /// The directory in which network namespaces are bind-mounted to keep them alive.
    pub netns_dir: PathBuf,
    /// The path of the user namespace that should own the network namespaces. Defaults to the daemon's.
    pub users: Option<PathBuf>,
}

impl Networking {
    /// Starts the reconciler and restores the networks that the node had before a restart.
    ///
    /// The reconciler publishes swarm DNS records to `dns`, the DNS servers of the node's containers. This must be
    /// called within a Tokio runtime.
    pub fn start(folders: Folders, gateway: Arc<dyn Gateway>, dns: DnsServers) -> Self {
        let (commands, inbox) = mpsc::unbounded_channel();
        tokio::spawn(NetworkReconciler::new(folders, gateway, dns).run(inbox));
        Self { commands }
    }

    /// Applies a new network configuration from the managers. `None` means that the node has left the swarm.
    pub fn facts(&self, facts: Option<NetworkFacts>) {
        // Sending can't fail, because the reconciler runs until the process exits.
        let _ = self.commands.send(Command::Facts(facts.map(Box::new)));
    }

    /// Attaches a container to its networks. This is idempotent, so it also works for a container recovered after a
    /// restart.
    pub async fn join(&self, joining: JoiningContainer) -> Result<(), String> {
        let (reply, answer) = oneshot::channel();
        let _ = self.commands.send(Command::Join(Box::new(joining), reply));
        answer.await.unwrap_or(Err(JoinError::ShuttingDown)).map_err(|error| error.to_string())
    }

    /// Adds a container to its service's load balancer, or removes it. Calls take effect in order.
    ///
    /// The future completes once the change is recorded. For a removal, it also waits briefly for all live nodes to
    /// acknowledge it.
    pub fn serve(&self, container: &str, serving: bool) -> impl Future<Output = ()> + Send + use<> {
        let (done, known) = oneshot::channel();
        let _ = self.commands.send(Command::Serve { container: container.to_owned(), serving, done });
        async move { drop(known.await) }
    }

    /// Detaches a container from all its networks, if it has any.
    pub async fn leave(&self, container: &str) {
        let (done, left) = oneshot::channel();
        let _ = self.commands.send(Command::Leave { container: container.to_owned(), network: None, done });
        let _ = left.await;
    }

    /// Detaches a container from one network.
    pub async fn leave_network(&self, container: &str, network: NetworkId) {
        let (done, left) = oneshot::channel();
        let network = Some(network);
        let _ = self.commands.send(Command::Leave { container: container.to_owned(), network, done });
        let _ = left.await;
    }

    /// Returns this node's view of a network, or `None` if the network is unknown here.
    pub async fn status(&self, network: NetworkId) -> Option<NetworkStatus> {
        let (reply, answer) = oneshot::channel();
        let _ = self.commands.send(Command::Status(network, reply));
        answer.await.ok().flatten()
    }

    /// Returns the swarm networks that the managers have sent to this node.
    pub async fn known(&self) -> Vec<Arc<Network>> {
        let (reply, answer) = oneshot::channel();
        let _ = self.commands.send(Command::Known(reply));
        answer.await.unwrap_or_default()
    }
}
