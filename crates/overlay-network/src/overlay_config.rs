//! Node-wide configuration for overlay networks.

use std::path::PathBuf;

use crate::plan::Underlay;

/// The configuration shared by all of a node's overlay networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayConfig {
    /// The node's address on the network between nodes (the underlay), at which it receives VXLAN packets.
    pub data_path: std::net::IpAddr,
    /// The VXLAN UDP port: 4789, or the swarm's data path port.
    pub port: u16,
    /// The directory in which network namespaces are bind-mounted to keep them alive, normally `/var/run/docker/netns`.
    pub netns_dir: PathBuf,
    /// The path of the user namespace that owns the overlay networks' network namespaces. The root user of that user
    /// namespace may enter them. `None` means the caller's user namespace.
    pub users: Option<PathBuf>,
}

impl OverlayConfig {
    pub(crate) fn underlay(&self) -> Underlay {
        Underlay { data_path: self.data_path, port: self.port }
    }
}
