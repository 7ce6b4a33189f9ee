//! The addresses by which students may reach this machine.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

/// How the interfaces begin that lead to containers and virtual machines, not to a class.
const INSIDE: [&str; 8] = ["docker", "br-", "veth", "virbr", "vnet", "lxc", "podman", "cni"];

/// This machine's IPv4 addresses, first the one by which it reaches other networks. Empty where it is in no network.
pub fn own() -> Vec<IpAddr> {
    let mut all: Vec<IpAddr> = first().into_iter().collect();
    for interface in getifaddrs().into_iter().flatten() {
        let inside = INSIDE.iter().any(|start| interface.interface_name.starts_with(start));
        let address =
            interface.address.as_ref().and_then(|address| address.as_sockaddr_in()).map(|address| address.ip());
        if let Some(address) = address.filter(|address| !address.is_loopback() && !address.is_link_local())
            && interface.flags.contains(InterfaceFlags::IFF_UP)
            && !inside
            && !all.contains(&address.into())
        {
            all.push(address.into());
        }
    }
    all
}

/// The kernel says which address it would take to a far one; no packet is sent for that.
fn first() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    // RFC 5737: an address that is nobody's
    socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9)).ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_loopback() && !address.is_unspecified()).then_some(address)
}
