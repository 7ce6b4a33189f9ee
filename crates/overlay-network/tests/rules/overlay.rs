//! A test fixture: an overlay network's namespace and its containers on a single node.

use std::net::{IpAddr, SocketAddr};

use overlay_network::rules::{OverlayRules, VirtualService};

use super::namespaces::Net;

/// The port of the containers' test servers.
pub const PORT: u16 = 80;

/// The network's namespace, and the containers attached to its bridge.
pub struct Overlay {
    /// The network's namespace, which holds the rules.
    pub balancer: Net,
    /// The containers. Container `n` has the addresses that [`address`] returns, and runs a test server named `n`.
    pub containers: Vec<Net>,
}

/// The values of the `v4` parameter: `true` for IPv4 and `false` for IPv6. Tests run once for each value.
pub const FAMILIES: [bool; 2] = [true, false];

fn of(v4: bool, host: u16) -> IpAddr {
    if v4 { format!("10.0.1.{host}") } else { format!("fd00:1::{host}") }.parse().unwrap()
}

/// Returns a container's address.
pub fn address(v4: bool, container: usize) -> IpAddr {
    of(v4, 10 + container as u16)
}

/// Returns the node's load balancer address.
pub fn balancer(v4: bool) -> IpAddr {
    of(v4, 254)
}

/// Returns the virtual IP of a service, numbered 0 to 3.
pub fn virtual_ip(v4: bool, service: u16) -> IpAddr {
    of(v4, 2 + service)
}

/// Returns a service's virtual IP with the containers' port.
pub fn target(v4: bool, service: u16) -> SocketAddr {
    SocketAddr::new(virtual_ip(v4, service), PORT)
}

impl Overlay {
    /// Creates the network with the given number of containers.
    pub fn new(containers: usize) -> Self {
        let net = Net::new();
        for (key, value) in [
            ("net/ipv4/ip_forward", "1"),
            ("net/ipv4/conf/all/send_redirects", "0"),
            ("net/ipv4/conf/default/send_redirects", "0"),
            ("net/ipv6/conf/all/forwarding", "1"),
            ("net/ipv6/conf/default/accept_dad", "0"),
        ] {
            net.setting(key, value);
        }
        for key in ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables"] {
            if std::path::Path::new("/proc/sys").join(key).exists() {
                net.setting(key, "0");
            }
        }

        // The bridge has the gateway, load balancer and virtual IP addresses.
        net.ip("link add br0 type bridge forward_delay 0\nlink set br0 up");
        for (v4, prefix, host_prefix) in [(true, 24, 32), (false, 64, 128)] {
            let gateway = of(v4, 1);
            let mut commands = format!("address add {gateway}/{prefix} dev br0\n");
            commands += &format!("address add {}/{prefix} dev br0\n", balancer(v4));
            for service in 0..4 {
                commands += &format!("address add {}/{host_prefix} dev br0\n", virtual_ip(v4, service));
            }
            net.ip(&commands);
        }

        let containers = (0..containers).map(|number| add_container(&net, number)).collect();
        Self { balancer: net, containers }
    }
}

fn add_container(net: &Net, number: usize) -> Net {
    let container = Net::new();
    container.setting("net/ipv6/conf/default/accept_dad", "0");
    net.veth(&format!("veth{number}"), &container, "eth0");
    net.ip(&format!("link set veth{number} master br0"));

    container.ip(&format!("address add {}/24 dev eth0", address(true, number)));
    container.ip(&format!("address add {}/64 dev eth0", address(false, number)));
    container.serve(&number.to_string(), PORT);
    container
}

/// Returns a dual-stack service with these containers as backends.
pub fn service(number: u16, backends: &[usize]) -> VirtualService {
    VirtualService {
        name: format!("service{number}"),
        virtual_ips: FAMILIES.map(|v4| virtual_ip(v4, number)).into(),
        backends: FAMILIES.into_iter().flat_map(|v4| backends.iter().map(move |n| address(v4, *n))).collect(),
        ports: Vec::new(),
    }
}

/// Returns the overlay rules for these services.
pub fn rules(services: Vec<VirtualService>) -> OverlayRules {
    OverlayRules {
        subnets: vec!["10.0.1.0/24".parse().unwrap(), "fd00:1::/64".parse().unwrap()],
        load_balancer: FAMILIES.map(balancer).into(),
        services,
        ingress_interface: None,
    }
}
