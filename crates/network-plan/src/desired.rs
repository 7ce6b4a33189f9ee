//! Derives the data plane's desired state from the managers' network objects and from gossip. DNS names aren't part of
//! a network plan and are handled elsewhere.

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarm_gossip::view::NetworkView;
use swarm_types::{Cidr, Network, NetworkAttachment, PortConfig};

use crate::Mac;
use crate::overlay::{OverlayNetwork, RemotePort, Subnet};
use crate::rules::{Protocol, ServicePort, VirtualService};

/// The default MTU of the underlay (the network between the nodes). A driver option can override it.
const UNDERLAY_MTU: u32 = 1500;

/// The driver option that sets the underlay's MTU.
const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// The overhead of VXLAN over IPv4, in bytes. Docker uses the same value.
const VXLAN_BYTES: u32 = 50;

/// The overhead of ESP with AES-GCM, in bytes: SPI, sequence number, IV, trailer and a 16-byte authentication tag.
/// Docker uses an 8-byte tag, so its MTU is 8 bytes larger.
const ESP_BYTES: u32 = 4 + 4 + 8 + 2 + 16;

/// ESP pads packets to a multiple of this many bytes.
const ESP_ALIGNMENT: u32 = 4;

/// The driver option that enables encryption. Only the option's presence matters, not its value.
const ENCRYPTED_OPTION: &str = "encrypted";

/// The driver option that lists a network's VXLAN IDs. The option has one ID per subnet, but we use the first ID for
/// all subnets.
const VXLAN_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The reason why this node can't set up a network that it received from the managers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// The allocator hasn't assigned a VXLAN ID yet.
    #[error("it has no VXLAN id yet")]
    NoVxlanId,
    /// The allocator hasn't assigned a subnet yet.
    #[error("it has no subnet yet")]
    NoSubnet,
    /// A subnet or gateway address is malformed.
    #[error("'{0}' is not an address")]
    Address(String),
}

/// Returns whether the network uses the overlay driver. `host` and `bridge` networks are local to each node.
pub fn is_overlay(network: &Network) -> bool {
    let driver = network.driver_state.as_ref().or(network.spec.driver.as_ref());
    driver.is_none_or(|driver| matches!(driver.name.as_str(), "" | "overlay"))
}

/// Converts a network into the overlay driver's configuration. `attachment` holds this node's load balancer addresses
/// on that network.
pub fn overlay(network: &Network, attachment: Option<&NetworkAttachment>) -> Result<OverlayNetwork, Unusable> {
    let options = network.driver_state.as_ref().map(|state| &state.options);
    let option = |name: &str| options.and_then(|options| options.get(name));
    let first_id = |list: &String| list.split(',').next().and_then(|id| id.trim().parse().ok());
    let vni = option(VXLAN_OPTION).and_then(first_id).ok_or(Unusable::NoVxlanId)?;

    let encrypted = option(ENCRYPTED_OPTION).is_some();
    let underlay_mtu: u32 = option(MTU_OPTION).and_then(|text| text.parse().ok()).unwrap_or(UNDERLAY_MTU);

    Ok(OverlayNetwork {
        id: network.id.to_string(),
        vni,
        subnets: parse_subnets(network)?,
        mtu: overlay_mtu(underlay_mtu, encrypted),
        load_balancer: attachment.map(|attachment| attachment.addresses.clone()).unwrap_or_default(),
        ingress: network.spec.ingress,
        encrypted,
    })
}

/// Parses a network's subnets, of which there must be at least one.
fn parse_subnets(network: &Network) -> Result<Vec<Subnet>, Unusable> {
    let mut subnets = Vec::new();
    for config in network.ipam.iter().flat_map(|ipam| &ipam.configs) {
        let subnet: Cidr = config.subnet.parse().map_err(|_| Unusable::Address(config.subnet.clone()))?;
        let gateway = config.gateway.split('/').next().unwrap_or_default();
        let gateway = gateway.parse().map_err(|_| Unusable::Address(config.gateway.clone()))?;
        subnets.push(Subnet { subnet, gateway });
    }
    if subnets.is_empty() {
        return Err(Unusable::NoSubnet);
    }
    Ok(subnets)
}

/// Returns what is left of the underlay's MTU after the overhead of VXLAN and encryption.
fn overlay_mtu(underlay_mtu: u32, encrypted: bool) -> u32 {
    let plain_mtu = underlay_mtu.saturating_sub(VXLAN_BYTES);
    let encrypted_mtu = plain_mtu.saturating_sub(ESP_BYTES);
    if encrypted { encrypted_mtu - encrypted_mtu % ESP_ALIGNMENT } else { plain_mtu }
}

/// Returns the endpoints on other nodes. Each one's MAC address is derived from its first IPv4 address.
pub fn peers(view: &NetworkView) -> BTreeSet<RemotePort> {
    let peer = |addresses: &Vec<IpAddr>, vtep: IpAddr| {
        Some(RemotePort { addresses: addresses.clone(), mac: mac(addresses)?, vtep })
    };
    view.remote.iter().filter_map(|remote| peer(&remote.addresses, remote.data_path)).collect()
}

/// Derives an endpoint's MAC address from its IPv4 address, as Docker does. Returns `None` if the endpoint has no IPv4
/// address; we don't create endpoints on IPv6-only networks.
pub fn mac(addresses: &[IpAddr]) -> Option<Mac> {
    addresses.iter().find_map(|address| match address {
        IpAddr::V4(ip) => Some(Mac::of_ip(*ip)),
        IpAddr::V6(_) => None,
    })
}

/// Returns the services to load-balance.
pub fn services(view: &NetworkView) -> Vec<VirtualService> {
    let service = |service_view: &swarm_gossip::view::ServiceView| VirtualService {
        name: service_view.name.clone(),
        virtual_ips: service_view.virtual_ips.clone(),
        backends: service_view.backends.clone(),
        ports: service_view.ports.iter().filter_map(service_port).collect(),
    };
    view.services.iter().map(service).collect()
}

fn service_port(port: &PortConfig) -> Option<ServicePort> {
    (port.published_port != 0).then_some(ServicePort {
        protocol: port.protocol,
        published: port.published_port,
        target: port.target_port,
    })
}

/// Returns the ports that the node forwards to the ingress network.
pub fn published(view: &NetworkView) -> BTreeSet<(Protocol, u16)> {
    let ports = view.services.iter().flat_map(|service| &service.ports);
    ports.filter(|port| port.published_port != 0).map(|port| (port.protocol, port.published_port)).collect()
}
