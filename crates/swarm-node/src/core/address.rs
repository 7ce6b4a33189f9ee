//! Parsing of user-supplied addresses: `ip`, `ip:port`, `interface`, `interface:port` or an empty string.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;

use super::{InitOptions, NodeError, NodeErrorKind};
use crate::transport::SWARM_PORT;

/// Parses a listen address. If the host part is empty, uses the `default` address, or all interfaces if `default` is
/// `None`.
pub(super) fn listen_addr(text: &str, default: Option<IpAddr>) -> Result<SocketAddr, NodeError> {
    let default = default.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    if text.is_empty() {
        return Ok(SocketAddr::new(default, SWARM_PORT));
    }
    let (host, port) = split(text, SWARM_PORT)?;
    if host.is_empty() {
        return Ok(SocketAddr::new(default, port));
    }

    match ip_or_interface(&host)? {
        Some(ip) => Ok(SocketAddr::new(ip, port)),
        None => {
            Err(invalid("listening address must be an IP address or network interface (with optional port number)"))
        }
    }
}

/// Parses an advertise address. An empty string means the listen address, or `None` if that is a wildcard.
pub(super) fn advertise_addr(text: &str, listen: SocketAddr) -> Result<Option<SocketAddr>, NodeError> {
    if text.is_empty() {
        let specific = !listen.ip().is_unspecified();
        return Ok(specific.then_some(listen));
    }
    let message = "advertise address must be a non-zero IP address or network interface (with optional port number)";
    let (host, port) = split(text, listen.port())?;
    match ip_or_interface(&host)?.filter(|ip| !ip.is_unspecified()) {
        Some(ip) => Ok(Some(SocketAddr::new(ip, port))),
        None => Err(invalid(message)),
    }
}

/// Parses a data path address. Returns `None` for an empty string.
pub(super) fn data_path_addr(text: &str) -> Result<Option<IpAddr>, NodeError> {
    if text.is_empty() {
        return Ok(None);
    }
    match ip_or_interface(text)?.filter(|ip| !ip.is_unspecified()) {
        Some(ip) => Ok(Some(ip)),
        None => Err(invalid("data path address must be a non-zero IP address or network interface")),
    }
}

/// Returns the addresses among which `docker swarm init` has to choose one to advertise. The list is empty if the
/// options name an address.
pub fn advertise_candidates(options: &InitOptions) -> Vec<IpAddr> {
    let named =
        listen_addr(&options.listen_addr, None).and_then(|listen| advertise_addr(&options.advertise_addr, listen));
    match named {
        Ok(None) => system_addrs().into_iter().map(|(_, ip)| ip).collect(),
        _ => Vec::new(),
    }
}

/// Returns the system's IPv4 addresses, each with the name of its interface.
fn system_addrs() -> Vec<(String, IpAddr)> {
    let mut found: Vec<(String, IpAddr)> = Vec::new();
    for (name, ips) in interfaces() {
        // Skip Docker's own bridge interfaces, as Docker does.
        if name.starts_with("docker") || name.starts_with("br-") || name.starts_with("veth") || name == "lo" {
            continue;
        }
        found.extend(ips.into_iter().filter(|ip| ip.is_ipv4()).map(|ip| (name.clone(), ip)));
    }
    found
}

/// Returns the system's only IPv4 address. Fails if the system has none or several.
pub(super) fn system_addr() -> Result<IpAddr, NodeError> {
    match &system_addrs()[..] {
        [] => Err(invalid("could not find the system's IP address - specify one with --advertise-addr")),
        [(_, ip)] => Ok(*ip),
        [(one, a), (two, b), ..] if one == two => Err(invalid(format!(
            "could not choose an IP address to advertise since this system has multiple addresses on interface {one} \
             ({a} and {b}) - specify one with --advertise-addr"
        ))),
        [(one, a), (two, b), ..] => Err(invalid(format!(
            "could not choose an IP address to advertise since this system has multiple addresses on different \
             interfaces ({a} on {one} and {b} on {two}) - specify one with --advertise-addr"
        ))),
    }
}

/// Returns whether one of this machine's interfaces has the address.
pub(super) fn is_local(address: IpAddr) -> bool {
    interfaces().values().any(|addresses| addresses.contains(&address))
}

/// Returns the address from which this machine would reach `peer`. No packet is sent.
pub(super) fn source_addr(peer: SocketAddr) -> Option<IpAddr> {
    let any = if peer.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Parses a manager's address, adding the default port if there is none.
pub(super) fn remote_addr(text: &str) -> Result<String, NodeError> {
    let (host, port) = split(text.trim(), SWARM_PORT)?;
    if host.is_empty() {
        return Err(invalid(format!("invalid remote address {text:?}: the host is missing")));
    }
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// Splits an address into host and port, stripping any IPv6 brackets.
fn split(text: &str, default_port: u16) -> Result<(String, u16), NodeError> {
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return Ok((addr.ip().to_string(), addr.port()));
    }
    let bare = text.strip_circumfix('[', ']').unwrap_or(text);
    if bare.parse::<IpAddr>().is_ok() {
        return Ok((bare.to_owned(), default_port));
    }
    match text.rsplit_once(':') {
        None => Ok((text.to_owned(), default_port)),
        Some((host, port)) => match port.parse::<u16>() {
            Ok(port) if !host.contains(':') => Ok((host.to_owned(), port)),
            _ => Err(invalid(format!("invalid address {text:?}: expected ADDRESS[:PORT] or INTERFACE[:PORT]"))),
        },
    }
}

/// Parses an IP address, or else looks up the address of the interface with that name.
fn ip_or_interface(text: &str) -> Result<Option<IpAddr>, NodeError> {
    match text.parse() {
        Ok(ip) => Ok(Some(ip)),
        Err(_) => interface(text),
    }
}

/// Returns an interface's address, preferring IPv4, or `None` if there is no such interface.
fn interface(name: &str) -> Result<Option<IpAddr>, NodeError> {
    let Some(ips) = interfaces().remove(name) else { return Ok(None) };
    let (v4, v6): (Vec<IpAddr>, Vec<IpAddr>) = ips.into_iter().partition(IpAddr::is_ipv4);
    match (&v4[..], &v6[..]) {
        ([ip], _) | ([], [ip]) => Ok(Some(*ip)),
        ([], []) => Err(invalid(format!("interface {name} has no usable IPv4 or IPv6 address"))),
        ([a, b, ..], _) => Err(invalid(format!("interface {name} has more than one IPv4 address ({a} and {b})"))),
        ([], [a, b, ..]) => Err(invalid(format!("interface {name} has more than one IPv6 address ({a} and {b})"))),
    }
}

fn interfaces() -> BTreeMap<String, Vec<IpAddr>> {
    let mut found = BTreeMap::<String, Vec<IpAddr>>::new();
    for interface in getifaddrs().into_iter().flatten() {
        if !interface.flags.contains(InterfaceFlags::IFF_UP) {
            continue;
        }
        let Some(address) = interface.address else { continue };
        let v4 = address.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
        let v6 =
            address.as_sockaddr_in6().map(|addr| addr.ip()).filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6);
        let ips = found.entry(interface.interface_name).or_default();
        ips.extend(v4.or(v6));
    }
    found
}

fn invalid(message: impl Into<String>) -> NodeError {
    NodeError::new(NodeErrorKind::InvalidArgument, message)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses_with_and_without_ports() {
        assert_eq!(listen_addr("", None).unwrap().to_string(), "0.0.0.0:2377");
        assert_eq!(listen_addr("127.0.0.2:99", None).unwrap().to_string(), "127.0.0.2:99");
        assert_eq!(listen_addr("[::1]:99", None).unwrap().to_string(), "[::1]:99");
        assert_eq!(listen_addr("lo:5000", None).unwrap().to_string(), "127.0.0.1:5000");
        let listen = "0.0.0.0:4000".parse().unwrap();
        assert_eq!(advertise_addr("10.0.0.1", listen).unwrap().unwrap().to_string(), "10.0.0.1:4000");
        assert_eq!(advertise_addr("", listen).unwrap(), None);
        assert_eq!(remote_addr("manager1").unwrap(), "manager1:2377");
        assert_eq!(remote_addr("10.0.0.1:1").unwrap(), "10.0.0.1:1");
        assert_eq!(remote_addr("fe80::1").unwrap(), "[fe80::1]:2377");
    }

    #[test]
    fn rejects_invalid_addresses() {
        assert!(advertise_addr("0.0.0.0", "0.0.0.0:1".parse().unwrap()).is_err());
        assert!(listen_addr("no-such-interface", None).is_err());
        assert!(listen_addr("1.2.3.4:99999", None).is_err());
        assert!(remote_addr("").is_err());
    }
}
