//! Container networking: local bridges, swarm overlays, loopback only (`none`), or the node's namespace (`host`).
//!
//! A container has a list of [`Attachment`]s, in interface order. During setup, [`plug`](Engine::plug) creates an
//! [`Endpoint`] for each one, using the bridge driver for local networks and [`SwarmNetworks`] for overlays. It then
//! adds `docker_gwbridge` if the container has only overlays, and sets up the default route, published ports,
//! `/etc/hosts` and DNS. Endpoints are stored in the container's record, so they survive a daemon restart.
//!
//! | module | purpose |
//! |---|---|
//! | `registry`, `define`, `manage` | storing, validating, creating and removing local networks |
//! | `config_only` | networks that hold the configuration of others |
//! | `defaults` | the operator's address pools, driver options and settings for `docker0` |
//! | `plug` | setup and teardown when a container starts and exits |
//! | `adopt` | recovery after a daemon restart |
//! | `live` | `docker network connect` and `disconnect` |
//! | `publish`, `filter` | published ports and their firewall rules |
//! | `naming` | `/etc/hosts`, `resolv.conf` and DNS servers |
//! | `options` | links and driver options |
//! | `overlap` | conflicts between the subnets of bridges and overlays |
//! | `gateway` | `docker_gwbridge`, for overlays and the ingress network |
//! | `swarm` | the interface to the swarm's networks |
//!
//! [`Attachment`]: crate::Attachment
//! [`Endpoint`]: crate::Endpoint

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use container_runtime::{Error, Kind, Result};
use overlay_network::{BridgeDriver, DnsServers, NetError, NetNamespace, PortAllocator};

use super::EventHub;

mod adopt;
mod config_only;
mod defaults;
mod define;
mod filter;
mod gateway;
mod live;
mod manage;
mod naming;
mod options;
mod overlap;
mod plug;
mod publish;
mod registry;
mod swarm;

pub use config_only::CONFIG_FROM;
pub use defaults::NetworkDefaults;
pub use naming::dns_names;
pub use options::{EndpointOptions, NetworkOptions};
pub use plug::NetworkMember;
pub use registry::{LocalNetwork, PREDEFINED, local_network_id};
pub use swarm::{SwarmFuture, SwarmNetworks};

use filter::Filter;
use registry::Registry;

/// The node's local networks. The engine shares them with the swarm networking code, which needs `docker_gwbridge`.
pub struct Networks {
    /// The bridge driver, or the error to report when a bridge is needed and this machine can't create one. This lock
    /// guards all changes to networks and endpoints, and must be taken before any other lock.
    driver: tokio::sync::Mutex<Result<BridgeDriver>>,
    registry: Mutex<Registry>,
    defaults: Mutex<NetworkDefaults>,
    ports: PortAllocator,
    /// The firewall rules in the node's namespace.
    filter: tokio::sync::Mutex<Filter>,
    /// The containers' embedded DNS servers.
    dns: DnsServers,
    events: Arc<EventHub>,
    /// Whether the ingress network is connected to `docker_gwbridge`. This is true while the node is in a swarm.
    has_ingress: AtomicBool,
}

impl Networks {
    /// Loads the stored networks and creates their bridges.
    pub(super) async fn open(state_dir: &Path, events: Arc<EventHub>) -> Result<Arc<Self>> {
        let dir = state_dir.join("networks");
        let registry = Registry::open(&dir)?;
        let driver = open_driver(&dir, &registry).await.map_err(|error| {
            tracing::warn!("bridge networks are unavailable on this machine: {error}");
            internal(format!("bridge networks are unavailable on this node: {error}; use --network none or host"))
        });

        Ok(Arc::new(Self {
            driver: tokio::sync::Mutex::new(driver),
            registry: Mutex::new(registry),
            defaults: Mutex::default(),
            ports: PortAllocator::default(),
            filter: tokio::sync::Mutex::default(),
            dns: DnsServers::new(),
            events,
            has_ingress: AtomicBool::new(false),
        }))
    }

    /// Returns the containers' DNS servers and their records.
    pub fn dns(&self) -> &DnsServers {
        &self.dns
    }

    /// Returns this node's event hub.
    pub(super) fn events(&self) -> &Arc<EventHub> {
        &self.events
    }
}

/// Opens the bridge driver and creates the stored networks' bridges, of which only `docker0` is required.
async fn open_driver(dir: &Path, registry: &Registry) -> std::result::Result<BridgeDriver, NetError> {
    let mut driver = BridgeDriver::open(dir).await?;
    for bridge in registry.all().into_iter().filter_map(|network| network.bridge) {
        if bridge.bridge == "docker0" {
            driver.ensure(&bridge).await?;
        } else if let Err(error) = driver.ensure(&bridge).await {
            // Continue, because the other networks still work without this bridge.
            tracing::error!(bridge = bridge.bridge, "failed to create a network's bridge: {error}");
        }
    }
    Ok(driver)
}

/// Removes the bridges and firewall rules that a stopped daemon left in this process's network namespace.
///
/// The stored networks are kept, so that the next daemon can recreate them.
pub async fn clear(state_dir: &Path) -> Result<()> {
    let registry = Registry::open(&state_dir.join("networks"))?;
    let namespace = NetNamespace::current().map_err(of_net)?;
    let rules = namespace.remove_node_rules().await;
    for bridge in registry.all().into_iter().filter_map(|network| network.bridge) {
        namespace.delete_bridge(&bridge.bridge).await.map_err(of_net)?;
    }
    rules.map_err(of_net)
}

fn internal(error: impl std::fmt::Display) -> Error {
    Error::new(Kind::Internal, error.to_string())
}

/// Adds Docker's message prefix to a networking error that prevented a container from starting.
fn setup_failed(error: Error) -> Error {
    Error::new(error.kind, format!("failed to set up container networking: {error}"))
}

/// Converts a network error into an engine error. A request for an address that is in use or outside the subnet is
/// reported as a client error.
fn of_net(error: NetError) -> Error {
    use overlay_network::plan::IpamError;
    let kind = match &error {
        NetError::Ipam(IpamError::InUse(_)) => Kind::Forbidden,
        NetError::Ipam(IpamError::Outside(..)) => Kind::InvalidArgument,
        _ => Kind::Internal,
    };
    Error::new(kind, error.to_string())
}
