//! Tests of host ports that are forwarded to a container or to the ingress network.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use overlay_network::rules::{IngressRules, NodeRules, Protocol, ServicePort, VirtualService};

use super::namespaces::{Net, SILENCE_TIMEOUT, TIMEOUT, ask, in_namespaces};
use super::node::{self, *};
use super::overlay::{self, FAMILIES, Overlay, PORT};

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Asserts that TCP and UDP reach the same server. Returns its name and the client address that it saw.
#[track_caller]
fn answers(from: &Net, to: SocketAddr) -> (String, IpAddr) {
    let mut connection = from.connect(to).unwrap_or_else(|error| panic!("{to}: {error}"));
    assert!(connection.echoes().unwrap());
    assert_eq!(from.ask(to).unwrap(), (connection.server.clone(), connection.seen));
    (connection.server, connection.seen)
}

#[test]
fn a_published_port_is_reachable_on_every_address() {
    in_namespaces(|| {
        let node = Node::new();
        for v4 in FAMILIES {
            node.net.node(&node::rules(published(v4, None, 8080).into()));
            let at = |address| SocketAddr::new(address, 8080);
            // The expected answer: always the same container, with the client address that it saw.
            let seen_as = |seen| ("docker0-0".to_owned(), seen);

            assert_eq!(
                answers(&node.outside, at(node_address(v4))),
                seen_as(outside_address(v4)),
                "the client's address should be preserved"
            );

            // From the node itself.
            assert_eq!(answers(&node.net, at(node_address(v4))), seen_as(node_address(v4)));
            assert_eq!(answers(&node.net, at(gateway(v4))), seen_as(gateway(v4)));
            if v4 {
                assert_eq!(answers(&node.net, at(LOCALHOST)), seen_as(gateway(v4)));
            } else {
                println!("note: {:?}", node.net.connect(at("::1".parse().unwrap())).map(|t| t.seen));
            }

            // Connections from containers are masqueraded, so the server sees its gateway as the client.
            for address in [node_address(v4), gateway(v4)] {
                assert_eq!(answers(&node.docker0[1], at(address)), seen_as(gateway(v4)), "from the same bridge");
                assert_eq!(answers(&node.docker0[0], at(address)), seen_as(gateway(v4)), "from itself");
                assert_eq!(answers(&node.user[0], at(address)), seen_as(gateway(v4)), "from another bridge");
            }

            assert!(
                node.internal[0].is_silent(at(node_address(v4))),
                "the port should be unreachable from an internal bridge"
            );
            let refused = node.outside.connect((node_address(v4), 8081).into()).err().unwrap();
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            assert_eq!(node.outside.connect((node_address(v4), NODE_PORT).into()).unwrap().server, "node");
        }
    });
}

#[test]
fn a_port_may_be_published_at_one_address_only() {
    in_namespaces(|| {
        let node = Node::new();
        for v4 in FAMILIES {
            let everywhere: IpAddr = if v4 { "0.0.0.0" } else { "::" }.parse().unwrap();
            let ports = [published(v4, Some(gateway(v4)), 81), published(v4, Some(everywhere), 82)];
            node.net.node(&node::rules(ports.concat()));
            let kind = |address, port| node.net.connect((address, port).into()).err().map(|error| error.kind());
            assert_eq!(kind(gateway(v4), 81), None);
            assert_eq!(kind(node_address(v4), 81), Some(ErrorKind::ConnectionRefused));
            assert_eq!((kind(gateway(v4), 82), kind(node_address(v4), 82)), (None, None));
        }

        node.net.node(&node::rules(published(true, Some(LOCALHOST), 81).into()));
        assert_eq!(answers(&node.net, (LOCALHOST, 81).into()).0, "docker0-0");
        assert!(node.net.connect((node_address(true), 81).into()).is_err());
    });
}

#[test]
fn loopback_only_listeners_are_unreachable_from_outside() {
    in_namespaces(|| {
        let node = Node::new();
        node.net.node(&node::rules(published(true, Some(LOCALHOST), 81).into()));
        // Configure the neighbouring machine, and then a container, to send packets for 127.0.0.1 to the node.
        for (neighbour, via) in [(&node.outside, node_address(true)), (&node.docker0[1], gateway(true))] {
            neighbour.setting("net/ipv4/conf/eth0/route_localnet", "1");
            neighbour.ip("address del 127.0.0.1/8 dev lo");
            neighbour.ip(&format!("route add 127.0.0.1/32 via {via}"));
            assert!(neighbour.is_silent((LOCALHOST, NODE_PORT).into()));
            assert!(neighbour.is_silent((LOCALHOST, 81).into()));
        }
        assert_eq!(node.net.connect((LOCALHOST, NODE_PORT).into()).unwrap().server, "node");
    });
}

#[test]
fn udp_follows_a_port_to_another_container() {
    in_namespaces(|| {
        let node = Node::new();
        for v4 in FAMILIES {
            node.net.node(&node::rules(published(v4, None, 8080).into()));
            let socket = node.outside.udp((node_address(v4), 8080).into());
            assert_eq!(ask(&socket, TIMEOUT).unwrap().0, "docker0-0");
            let mut moved = published(v4, None, 8080);
            moved.iter_mut().for_each(|port| port.to = served(at_docker0(v4, 1)));
            node.net.node(&node::rules(moved.into()));
            assert_eq!(ask(&socket, TIMEOUT).unwrap().0, "docker0-1");
            node.net.node(&node::rules(vec![]));
            assert!(ask(&socket, SILENCE_TIMEOUT).is_err());
        }
    });
}

/// Creates an ingress network and connects its namespace to the node's `docker_gwbridge`.
pub fn ingress(node: &Node, containers: usize) -> (Overlay, NodeRules) {
    let net = Overlay::new(containers);
    node.net.ip("link add docker_gwbridge type bridge forward_delay 0\nlink set docker_gwbridge up");
    node.net.ip("address add 172.18.0.1/16 dev docker_gwbridge\naddress add fd18::1/64 dev docker_gwbridge");
    node.net.veth("veth-ingress", &net.balancer, "eth1");
    node.net.ip("link set veth-ingress master docker_gwbridge");
    net.balancer.ip("address add 172.18.0.2/16 dev eth1\naddress add fd18::2/64 dev eth1");
    net.balancer.ip("route add 0.0.0.0/0 via 172.18.0.1\nroute add ::/0 via fd18::1");

    let mut rules = node::rules(vec![]);
    rules.bridges.push(overlay_network::rules::BridgeRules {
        name: "docker_gwbridge".into(),
        subnets: vec!["172.18.0.0/16".parse().unwrap(), "fd18::/64".parse().unwrap()],
        masquerade: true,
        internal: false,
    });

    let ports = [(Protocol::Tcp, 8080), (Protocol::Udp, 8080), (Protocol::Tcp, 8081), (Protocol::Udp, 8081)];
    rules.ingress = Some(IngressRules {
        bridge: "docker_gwbridge".into(),
        to: vec!["172.18.0.2".parse().unwrap(), "fd18::2".parse().unwrap()],
        ports: ports.into(),
    });
    (net, rules)
}

pub fn mesh(backends: &[usize], published: u16) -> VirtualService {
    let port = |protocol| ServicePort { protocol, published, target: PORT };
    VirtualService { ports: [Protocol::Tcp, Protocol::Udp].map(port).into(), ..overlay::service(0, backends) }
}

/// Asserts that each of three tasks gets two of six flows, over UDP and over TCP, and sees `balancer` as the client.
fn assert_balanced(from: &Net, to: SocketAddr, balancer: IpAddr) {
    // Keep all sockets open, so that no two share a source port and become a single flow.
    let sockets: Vec<_> = (0..6).map(|_| from.udp(to)).collect();
    let udp: Vec<_> = sockets.iter().map(|socket| ask(socket, TIMEOUT).unwrap()).collect();
    let connections = (0..6).map(|_| from.connect(to).unwrap());
    let tcp = connections.map(|connection| (connection.server, connection.seen)).collect();

    for answers in [udp, tcp] {
        assert!(answers.iter().all(|(_, seen)| *seen == balancer));
        let mut servers: Vec<String> = answers.into_iter().map(|(server, _)| server).collect();
        servers.sort();
        assert_eq!(servers, ["0", "0", "1", "1", "2", "2"], "to {to}");
    }
}

#[test]
fn a_routing_mesh_port_balances_across_tasks() {
    in_namespaces(|| {
        let node = Node::new();
        let (net, rules) = ingress(&node, 3);
        node.net.node(&rules);
        let mut services = overlay::rules(vec![mesh(&[0, 1, 2], 8080)]);
        services.ingress_interface = Some("eth1".into());
        net.balancer.overlay(&services);

        for v4 in FAMILIES {
            // Each client is paired with the node address that it connects to.
            let mut sources = vec![
                (&node.outside, node_address(v4)),
                (&node.net, node_address(v4)),
                (&node.net, gateway(v4)),
                (&node.docker0[0], gateway(v4)),
                (&node.user[0], gateway(v4)),
            ];
            if v4 {
                sources.push((&node.net, LOCALHOST));
            }

            for (from, address) in sources {
                assert_balanced(from, SocketAddr::new(address, 8080), overlay::balancer(v4));
            }

            // Port 8081 is published but has no tasks, and 8082 isn't published.
            for port in [8081, 8082] {
                let refused = node.outside.connect((node_address(v4), port).into()).err().unwrap();
                assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            }
            assert!(node.internal[0].is_silent((node_address(v4), 8080).into()));
        }

        // The network's own containers can't use the published port, because their traffic doesn't arrive on the
        // ingress interface.
        let inside = net.containers[0].connect((overlay::balancer(true), 8080).into()).err().unwrap();
        assert_eq!(inside.kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_routing_mesh_port_without_tasks_refuses_immediately() {
    in_namespaces(|| {
        let node = Node::new();
        let (net, rules) = ingress(&node, 1);
        node.net.node(&rules);
        let mut services = overlay::rules(vec![mesh(&[], 8080)]);
        services.ingress_interface = Some("eth1".into());
        net.balancer.overlay(&services);
        for v4 in FAMILIES {
            let to = SocketAddr::new(node_address(v4), 8080);
            assert_eq!(node.outside.connect(to).err().unwrap().kind(), ErrorKind::ConnectionRefused);
            assert_eq!(node.outside.ask(to).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        }
    });
}
