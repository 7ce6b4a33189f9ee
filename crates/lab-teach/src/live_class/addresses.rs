//! Finds the addresses at which students can reach this machine.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

/// Name prefixes of the interfaces for containers and virtual machines, which students can't reach.
const VIRTUAL_PREFIXES: [&str; 8] = ["docker", "br-", "veth", "virbr", "vnet", "lxc", "podman", "cni"];

/// Returns this machine's IPv4 addresses, with the address of the default route first. The list is empty if the machine
/// is offline.
pub fn local_addresses() -> Vec<IpAddr> {
    let mut all: Vec<IpAddr> = default_route_address().into_iter().collect();
    for interface in getifaddrs().into_iter().flatten() {
        let is_virtual = VIRTUAL_PREFIXES.iter().any(|start| interface.interface_name.starts_with(start));
        let address =
            interface.address.as_ref().and_then(|address| address.as_sockaddr_in()).map(|address| address.ip());
        if let Some(address) = address.filter(|address| !address.is_loopback() && !address.is_link_local())
            && interface.flags.contains(InterfaceFlags::IFF_UP)
            && !is_virtual
            && !all.contains(&address.into())
        {
            all.push(address.into());
        }
    }
    all
}

/// Returns the source address of the default route. Connecting a UDP socket sends no packets.
fn default_route_address() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    // This address is reserved for documentation (RFC 5737).
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_loopback() && !address.is_unspecified()).then_some(address)
}
