//! Implements the Engine API's `Swarm` trait with this node's event loop and networks.

use std::net::IpAddr;
use std::sync::Arc;

use engine_api::{NetworkStatus, Swarm, SwarmReply};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use swarm_manager::control_api::{ControlRequest, ControlResponse};
use swarm_manager::store::SwarmEvent;
use swarm_node::core::NodeHandle;
use swarm_node::networking::Networking;
use swarm_types::{
    InitOptions, JoinOptions, LogMessage, LogRequest, Network, NetworkId, NodeId, SecretString, SwarmCounts, SwarmInfo,
};
use tokio::sync::{broadcast, mpsc};

/// The local node, whether or not it is in a swarm.
#[derive(Clone)]
pub struct ThisNode {
    /// The node's event loop.
    pub node: NodeHandle,
    /// The node's swarm networks.
    pub networking: Networking,
}

impl Swarm for ThisNode {
    fn control(&self, request: ControlRequest) -> SwarmReply<'_, ControlResponse> {
        self.node.control(request).boxed()
    }

    fn init(&self, options: InitOptions) -> SwarmReply<'_, NodeId> {
        self.node.swarm_init(options).boxed()
    }

    fn advertise_candidates(&self, options: &InitOptions) -> Vec<IpAddr> {
        swarm_node::core::advertise_candidates(options)
    }

    fn join(&self, options: JoinOptions) -> SwarmReply<'_, NodeId> {
        self.node.swarm_join(options).boxed()
    }

    fn leave(&self, force: bool) -> SwarmReply<'_, ()> {
        self.node.swarm_leave(force).boxed()
    }

    fn unlock(&self, key: SecretString) -> SwarmReply<'_, ()> {
        self.node.swarm_unlock(key).boxed()
    }

    fn info(&self) -> BoxFuture<'_, SwarmInfo> {
        self.node.swarm_info().boxed()
    }

    fn counts(&self) -> BoxFuture<'_, Option<SwarmCounts>> {
        self.node.swarm_counts().boxed()
    }

    fn events(&self) -> broadcast::Receiver<SwarmEvent> {
        self.node.subscribe()
    }

    fn logs(&self, request: LogRequest) -> SwarmReply<'_, mpsc::Receiver<LogMessage>> {
        self.node.logs(request).boxed()
    }

    fn networks(&self) -> BoxFuture<'_, Vec<Arc<Network>>> {
        self.networking.known().boxed()
    }

    fn network(&self, id: NetworkId) -> BoxFuture<'_, Option<NetworkStatus>> {
        self.networking.status(id).boxed()
    }

    fn can_encrypt(&self) -> Result<(), String> {
        overlay_network::esp::can_encrypt().map_err(|error| error.to_string())
    }
}
