//! The interface from the API to the local swarm node and, through that node, to the managers.
//!
//! The interface is a trait so that the handlers don't depend on the event loop or on the connections between nodes.
//! Handlers for containers don't use it, and call the container engine directly.

use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use swarm_gossip::view::NetworkStatus;
use swarm_manager::control_api::{ControlError, ControlRequest, ControlResponse};
use swarm_manager::store::SwarmEvent;
use swarm_types::{
    InitOptions, JoinOptions, LogMessage, LogRequest, Network, NetworkId, NodeId, SecretString, SwarmCounts, SwarmInfo,
};
use tokio::sync::{broadcast, mpsc};

/// The pending result of a request to the swarm. If the request fails, the error's kind determines the HTTP status.
pub type SwarmReply<'a, T> = BoxFuture<'a, Result<T, ControlError>>;

/// The swarm backend of the API.
pub trait Swarm: Send + Sync + 'static {
    /// Sends a control API request to the current leader.
    fn control(&self, request: ControlRequest) -> SwarmReply<'_, ControlResponse>;

    /// Creates a swarm with this node as its first manager.
    fn init(&self, options: InitOptions) -> SwarmReply<'_, NodeId>;

    /// Returns the addresses among which [`init`](Self::init) has to choose one to advertise. The list is empty if the
    /// options name an address.
    fn advertise_candidates(&self, _options: &InitOptions) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Joins a swarm.
    fn join(&self, options: JoinOptions) -> SwarmReply<'_, NodeId>;

    /// Leaves the swarm.
    fn leave(&self, force: bool) -> SwarmReply<'_, ()>;

    /// Unlocks a locked manager with its unlock key (`SWMKEY-1-...`).
    fn unlock(&self, key: SecretString) -> SwarmReply<'_, ()>;

    /// Returns the node's swarm status.
    fn info(&self) -> BoxFuture<'_, SwarmInfo>;

    /// Returns the number of objects in the swarm, or `None` if this node isn't a manager.
    fn counts(&self) -> BoxFuture<'_, Option<SwarmCounts>>;

    /// Subscribes to future changes of the swarm's objects. Only managers produce events.
    fn events(&self) -> broadcast::Receiver<SwarmEvent>;

    /// Streams task logs from all nodes. The channel closes when the logs end. Drop the receiver to stop following.
    fn logs(&self, request: LogRequest) -> SwarmReply<'_, mpsc::Receiver<LogMessage>>;

    /// Returns the swarm networks that the managers have sent to this node.
    fn networks(&self) -> BoxFuture<'_, Vec<Arc<Network>>>;

    /// Returns this node's view of a network, or `None` if the network is unknown here.
    fn network(&self, id: NetworkId) -> BoxFuture<'_, Option<NetworkStatus>>;

    /// Checks that this machine supports encrypted overlay networks. The error says what is missing.
    fn can_encrypt(&self) -> Result<(), String>;
}
