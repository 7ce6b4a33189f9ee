//! Container networking: bridges, overlays, DNS, firewall rules and encryption.
//!
//! The pure `network-plan` crate, re-exported as [`plan`], decides which links, addresses and routes a namespace should
//! have, and computes the steps to reach that state. [`apply`] reads the kernel's state over netlink and executes those
//! steps. Applying a plan is idempotent.
//!
//! [`BridgeDriver`] uses [`plan`] and [`apply`] to manage a node's local networks: the default `bridge`, user-defined
//! bridges and `docker_gwbridge`. [`OverlayDriver`] manages the node's part of the swarm's overlay networks.

pub mod apply;
mod bridge;
mod compat;
pub mod dns;
pub mod esp;
pub mod inspect;
pub mod overlay;
mod overlay_config;
mod probe;
pub mod rules;

pub use network_plan as plan;

pub use apply::{NetError, NetNamespace};
pub use bridge::{
    BridgeDriver, BridgeNetwork, EndpointInfo, EndpointRequest, GATEWAY_BRIDGE, HostPorts, INGRESS_ENDPOINT,
    PortAllocator, PortError, protocol_name,
};
#[allow(deprecated)]
pub use compat::{EndpointWish, look, probe};
pub use dns::{DnsServers, DnsView, NameEntry, Names};
pub use overlay::{IngressLink, OverlayDriver, OverlayNetwork, OverlayPort, RemotePort, Subnet};
pub use overlay_config::OverlayConfig;
pub use plan::Mac;
pub use probe::{ABILITIES, STATISTIC};
pub use swarm_types::Cidr;
