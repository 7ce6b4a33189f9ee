//! A test fixture: a node with bridges and containers, and a neighbouring machine.

use std::net::{IpAddr, SocketAddr};

use overlay_network::rules::{BridgeRules, NodeRules, Protocol, PublishedPort};

use super::namespaces::Net;
use super::overlay::PORT;

/// The node, its containers, and its neighbour.
pub struct Node {
    /// The node's namespace, which holds the rules. It runs a test server named `node` on port 7.
    pub net: Net,
    /// Two containers on `docker0`, which run test servers named `docker0-0` and `docker0-1`.
    pub docker0: [Net; 2],
    /// Two containers on a user-defined bridge.
    pub user: [Net; 2],
    /// Two containers on an internal bridge.
    pub internal: [Net; 2],
    /// The neighbouring machine. Its default route goes through the node, and it runs a test server named `outside`.
    pub outside: Net,
}

/// Each bridge's name and a number `N`. The bridge's subnets are `172.N.0.0/16` and `fdN::/64`.
const BRIDGES: [(&str, u16); 3] = [("docker0", 17), ("br-0123456789ab", 19), ("br-ba9876543210", 20)];
/// The port of the test server on the node itself.
pub const NODE_PORT: u16 = 7;

fn of(v4: bool, net: u16, host: u16) -> IpAddr {
    if v4 { format!("172.{net}.0.{host}") } else { format!("fd{net}::{host}") }.parse().unwrap()
}

/// Returns the address of container `n` on `docker0`.
pub fn at_docker0(v4: bool, n: u16) -> IpAddr {
    of(v4, 17, 2 + n)
}

/// Returns the address of container `n` on the user-defined bridge.
pub fn at_user(v4: bool, n: u16) -> IpAddr {
    of(v4, 19, 2 + n)
}

/// Returns the address of container `n` on the internal bridge.
pub fn at_internal(v4: bool, n: u16) -> IpAddr {
    of(v4, 20, 2 + n)
}

/// Returns the address of `docker0` itself.
pub fn gateway(v4: bool) -> IpAddr {
    of(v4, 17, 1)
}

/// Returns the node's address on the link to its neighbour.
pub fn node_address(v4: bool) -> IpAddr {
    if v4 { "192.0.2.1" } else { "fd99::1" }.parse().unwrap()
}

/// Returns the neighbour's address.
pub fn outside_address(v4: bool) -> IpAddr {
    if v4 { "192.0.2.2" } else { "fd99::2" }.parse().unwrap()
}

/// Combines an address with the port of the containers' test servers.
pub fn served(address: IpAddr) -> SocketAddr {
    (address, PORT).into()
}

impl Node {
    /// Creates the topology, without any rules.
    pub fn new() -> Self {
        let net = namespace();
        let outside = namespace();
        net.veth("eth0", &outside, "eth0");
        net.serve("node", NODE_PORT);
        outside.serve("outside", PORT);

        for (v4, prefix) in [(true, 24), (false, 64)] {
            net.ip(&format!("address add {}/{prefix} dev eth0", node_address(v4)));
            outside.ip(&format!("address add {}/{prefix} dev eth0", outside_address(v4)));
            let default = if v4 { "0.0.0.0/0" } else { "::/0" };
            outside.ip(&format!("route add {default} via {}", node_address(v4)));
        }

        let [docker0, user, internal] = BRIDGES.map(|(bridge, subnet)| add_bridge(&net, bridge, subnet));
        Self { net, docker0, user, internal, outside }
    }
}

/// Creates a namespace in which IPv6 addresses are usable immediately.
fn namespace() -> Net {
    let net = Net::new();
    net.setting("net/ipv6/conf/default/accept_dad", "0");
    net
}

/// Adds a bridge with two containers to the node.
fn add_bridge(net: &Net, bridge: &str, subnet: u16) -> [Net; 2] {
    let mut commands = format!("link add {bridge} type bridge forward_delay 0\nlink set {bridge} up\n");
    commands += &format!("address add {}/16 dev {bridge}\n", of(true, subnet, 1));
    commands += &format!("address add {}/64 dev {bridge}\n", of(false, subnet, 1));
    net.ip(&commands);
    [0, 1].map(|n| add_container(net, bridge, subnet, n))
}

fn add_container(net: &Net, bridge: &str, subnet: u16, n: u16) -> Net {
    let container = namespace();
    net.veth(&format!("veth{subnet}-{n}"), &container, "eth0");
    net.ip(&format!("link set veth{subnet}-{n} master {bridge}"));

    let mut commands = format!("address add {}/16 dev eth0\n", of(true, subnet, 2 + n));
    commands += &format!("address add {}/64 dev eth0\n", of(false, subnet, 2 + n));
    commands += &format!("route add 0.0.0.0/0 via {}\n", of(true, subnet, 1));
    commands += &format!("route add ::/0 via {}\n", of(false, subnet, 1));
    container.ip(&commands);

    container.serve(&format!("{bridge}-{n}"), PORT);
    container
}

/// Returns the rules for the three bridges and the given published ports.
pub fn rules(published: Vec<PublishedPort>) -> NodeRules {
    let bridge = |(name, subnet): (&str, u16)| BridgeRules {
        name: name.into(),
        subnets: vec![format!("172.{subnet}.0.0/16").parse().unwrap(), format!("fd{subnet}::/64").parse().unwrap()],
        masquerade: true,
        internal: subnet == 20,
    };
    NodeRules { bridges: BRIDGES.map(bridge).into(), published, ingress: None }
}

/// Returns TCP and UDP mappings from a host port to container 0 on `docker0`.
pub fn published(v4: bool, host_ip: Option<IpAddr>, host_port: u16) -> [PublishedPort; 2] {
    [Protocol::Tcp, Protocol::Udp].map(|protocol| PublishedPort {
        protocol,
        host_ip,
        host_port,
        to: served(at_docker0(v4, 0)),
        bridge: "docker0".into(),
    })
}
