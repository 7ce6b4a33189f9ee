//! The ports that a container asks to publish or expose. They are bound on the node in `network/publish`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarm_types::PortProtocol;

/// The maximum number of ports that a container may publish or expose. Each published port needs sockets and firewall
/// rules.
pub const MAX_PORTS: usize = 4096;

/// A container's port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    /// The port number, which is never 0.
    pub number: u16,
    /// The protocol.
    pub protocol: PortProtocol,
}

/// A request to publish a container port on the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DesiredPort {
    /// The container's port.
    pub port: Port,
    /// The node address to bind, or `None` for all addresses.
    pub host_ip: Option<IpAddr>,
    /// The inclusive range of node ports to choose from. The first free port is used. `(0, 0)` means any port.
    pub host_ports: (u16, u16),
}

/// A container's port configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DesiredPorts {
    /// The explicitly published ports (`-p`).
    pub publish: Vec<DesiredPort>,
    /// Whether to publish all other exposed ports on arbitrary node ports (`-P`).
    pub publish_all: bool,
    /// The ports exposed by the image or by `--expose`. Exposing a port doesn't publish it.
    pub exposed: BTreeSet<Port>,
}

impl Port {
    /// Parses a port or range, such as `80`, `80/tcp` or `80-82/udp`. Returns `None` if it is invalid or too large.
    pub fn parse_all(text: &str) -> Option<Vec<Self>> {
        let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol = match protocol.to_ascii_lowercase().as_str() {
            "" | "tcp" => PortProtocol::Tcp,
            "udp" => PortProtocol::Udp,
            "sctp" => PortProtocol::Sctp,
            _ => return None,
        };
        let (first, last) = port_range(numbers).filter(|(first, _)| *first > 0)?;
        let within_limit = usize::from(last - first) < MAX_PORTS;
        within_limit.then(|| (first..=last).map(|number| Self { number, protocol }).collect())
    }
}

impl std::fmt::Display for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, overlay_network::protocol_name(self.protocol))
    }
}

impl DesiredPorts {
    /// Returns all ports to publish, including those from `publish_all`, sorted by port.
    pub fn all(&self) -> Vec<DesiredPort> {
        let mut all = self.publish.clone();
        if self.publish_all {
            let open = self.exposed.iter().filter(|port| !self.publish.iter().any(|desired| desired.port == **port));
            all.extend(open.map(|port| DesiredPort { port: *port, host_ip: None, host_ports: (0, 0) }));
        }
        all.sort();
        all
    }

    /// Adds the ports that an image exposes, skipping invalid ones.
    pub fn expose(&mut self, ports: &[String]) {
        self.exposed.extend(ports.iter().filter_map(|text| Port::parse_all(text)).flatten().take(MAX_PORTS));
    }
}

/// Parses a port number or an ascending range such as `80-82`. An empty string yields `(0, 0)`.
pub fn port_range(text: &str) -> Option<(u16, u16)> {
    if text.is_empty() {
        return Some((0, 0));
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.parse::<u16>().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()));
    let first = number(first)?;
    let last = number(last)?;
    let zero = first == 0 && last == 0;
    (zero || (first > 0 && first <= last)).then_some((first, last))
}
