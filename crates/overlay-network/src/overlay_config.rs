//! Node-wide configuration for overlay networks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use crate::apply::{NetError, NetNamespace};
use crate::plan::NetPlan;

/// The configuration shared by all of a node's overlay networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayConfig {
    /// The node's address on the network between nodes (the underlay), to which they send its VXLAN packets. Behind
    /// one-to-one NAT, none of the node's interfaces has this address.
    pub data_path: IpAddr,
    /// The VXLAN UDP port: 4789, or the swarm's data path port.
    pub port: u16,
    /// The directory in which network namespaces are bind-mounted to keep them alive, normally `/var/run/docker/netns`.
    pub netns_dir: PathBuf,
    /// The path of the user namespace that owns the overlay networks' network namespaces. The root user of that user
    /// namespace may enter them. `None` means the caller's user namespace.
    pub users: Option<PathBuf>,
}

impl OverlayConfig {
    /// Fails unless other nodes can send to the address and port.
    pub(crate) fn check(&self) -> Result<(), NetError> {
        let Self { data_path: ip, port, .. } = *self;
        if ip.is_unspecified() || ip.is_multicast() || port == 0 {
            return Err(NetError::Invalid(format!(
                "cannot receive VXLAN packets on {ip} port {port}: a unicast address and a non-zero port are required"
            )));
        }
        Ok(())
    }

    /// Returns the source address for packets that `underlay` sends to other nodes: the data path address if the
    /// namespace has it. Otherwise NAT supplies that address, and the unspecified one lets the routes choose a local one.
    pub(crate) async fn source_in(&self, underlay: &NetNamespace) -> Result<IpAddr, NetError> {
        let links = underlay.observe(&NetPlan::default()).await?.links;
        let is_local = links.values().flat_map(|link| &link.addresses).any(|cidr| cidr.address == self.data_path);
        Ok(match self.data_path {
            ip if is_local => ip,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        })
    }
}
