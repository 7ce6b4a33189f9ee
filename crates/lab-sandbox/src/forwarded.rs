//! Data types that describe where a lab's published ports are reachable on the learner's machine. The port forwarder
//! reports this data to the sandbox's init process, from which other processes can request it.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::fault::Protocol;

/// All forwarded ports of a lab.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwards {
    /// Whether the forwarder has seen all nodes at least once.
    pub ready: bool,
    /// The ports, in order.
    pub ports: Vec<Forward>,
}

/// A published port and its address on the learner's machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// The names of the services or the container that publish the port.
    pub names: Vec<String>,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The port in the lab.
    pub published: u16,
    /// The node that publishes the port, or `None` if the port is published on every node in the swarm.
    pub node: Option<String>,
    /// The local address, or the reason why the port isn't reachable.
    pub at: Result<Local, NotForwarded>,
}

/// The error that the forwarder's process reported for a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(transparent)]
#[error("{0}")]
pub struct NotForwarded(pub String);

/// An address on the learner's machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Local {
    /// The listening address. For the loopback addresses, this is 127.0.0.1.
    pub address: IpAddr,
    /// The port.
    pub port: u16,
}

impl Forward {
    /// Returns the address to enter in a browser or other client.
    pub fn url(&self) -> Option<String> {
        let Local { address, port } = *self.at.as_ref().ok()?;
        let host = match address {
            address if address.is_loopback() || address.is_unspecified() => "localhost".to_owned(),
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("[{address}]"),
        };
        Some(match self.protocol {
            Protocol::Tcp => format!("http://{host}:{port}"),
            Protocol::Udp => format!("{host}:{port}/udp"),
        })
    }
}

/// Formats the forward like `web  http://localhost:8080  (published port 8080)`.
impl fmt::Display for Forward {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = if self.names.is_empty() { "?".to_owned() } else { self.names.join(", ") };
        let port = match &self.node {
            None => format!("published port {}", self.published),
            Some(node) => format!("port {} of {node}", self.published),
        };
        match &self.at {
            Ok(_) => write!(f, "{names}  {}  ({port})", self.url().unwrap_or_default()),
            Err(error) => write!(f, "{names}  not reachable: {error}  ({port})"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_forward_displays_its_url_and_published_port() {
        let mut forward = Forward {
            names: vec!["web".into()],
            protocol: Protocol::Tcp,
            published: 80,
            node: None,
            at: Ok(Local { address: [127, 0, 0, 1].into(), port: 8080 }),
        };
        assert_eq!(forward.to_string(), "web  http://localhost:8080  (published port 80)");

        forward.at = Ok(Local { address: "fd00::7".parse().unwrap(), port: 8080 });
        forward.node = Some("worker1".into());
        assert_eq!(forward.to_string(), "web  http://[fd00::7]:8080  (port 80 of worker1)");
        forward.protocol = Protocol::Udp;
        assert_eq!(forward.url().unwrap(), "[fd00::7]:8080/udp");

        forward.at = Err(NotForwarded("no port is free".into()));
        assert_eq!(forward.to_string(), "web  not reachable: no port is free  (port 80 of worker1)");
        let text = serde_json::to_string(&forward).unwrap();
        assert_eq!(serde_json::from_str::<Forward>(&text).unwrap(), forward);
    }
}
