//! Tests of network faults injected between a node and a neighbouring machine.

use std::net::IpAddr;

use overlay_network::rules::{Direction, FaultRule, Protocol};

use super::namespaces::{Net, TIMEOUT, ask, in_namespaces};
use super::node::*;
use super::overlay::{FAMILIES, PORT};

/// A port that no injected fault applies to. A datagram sent to this port marks the end of a test's traffic.
const SENTINEL_PORT: u16 = 9;

fn drop_of(peer: Option<IpAddr>, protocol: Option<Protocol>, port: Option<u16>, direction: Direction) -> FaultRule {
    FaultRule::Drop { peer, protocol, port, direction }
}

/// Sends a datagram with `port` as both its source and destination port. Asserts that it arrives if `arrives` is true,
/// and that it doesn't arrive otherwise.
fn assert_delivery(from: &Net, to: IpAddr, destination: &Net, port: u16, arrives: bool) {
    let any: IpAddr = if to.is_ipv4() { "0.0.0.0" } else { "::" }.parse().unwrap();
    let socket = |net: &Net, port: u16| {
        let socket = net.run(|| std::net::UdpSocket::bind((any, port)).unwrap());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    };
    let sender = socket(from, port);
    let receiver = socket(destination, port);
    let sentinel_receiver = socket(destination, SENTINEL_PORT);

    // Ignore the result, because the send fails if a rule on the sending side drops the packet.
    let _ = sender.send_to(b"x", (to, port));
    if !arrives {
        // Send a second datagram to a port that has no faults. Once it arrives, the first datagram can no longer be in
        // flight.
        socket(from, SENTINEL_PORT).send_to(b"y", (to, SENTINEL_PORT)).unwrap();
        sentinel_receiver.recv_from(&mut [0; 8]).unwrap();
        receiver.set_nonblocking(true).unwrap();
    }
    assert_eq!(receiver.recv_from(&mut [0; 8]).is_ok(), arrives, "to port {port} of {to}");
}

#[test]
fn the_ports_of_the_swarm_can_be_cut_one_by_one() {
    in_namespaces(|| {
        let node = Node::new();
        for v4 in FAMILIES {
            let outside_ip = outside_address(v4);
            let node_ip = node_address(v4);
            for port in [4789, 7946] {
                let assert_open = |open: &[Direction]| {
                    assert_delivery(&node.net, outside_ip, &node.outside, port, open.contains(&Direction::Out));
                    assert_delivery(&node.outside, node_ip, &node.net, port, open.contains(&Direction::In));
                };
                assert_open(&[Direction::In, Direction::Out]);

                let cut = |direction| {
                    node.net.faults(&[drop_of(Some(outside_ip), Some(Protocol::Udp), Some(port), direction)])
                };
                cut(Direction::Both);
                assert_open(&[]);
                cut(Direction::In);
                assert_open(&[Direction::Out]);
                cut(Direction::Out);
                assert_open(&[Direction::In]);

                // Cutting another port has no effect.
                node.net.faults(&[drop_of(Some(outside_ip), None, Some(port + 1), Direction::Both)]);
                assert_open(&[Direction::In, Direction::Out]);
                node.net.faults(&[]);
                assert_open(&[Direction::In, Direction::Out]);
            }
        }
    });
}

#[test]
fn a_cut_tcp_port_is_silent_and_others_are_not() {
    in_namespaces(|| {
        let node = Node::new();
        node.net.serve("manager", 2377);
        node.net.serve("gossip", 7946);
        for v4 in FAMILIES {
            let manager = (node_address(v4), 2377).into();
            let gossip = (node_address(v4), 7946).into();
            let mut connection = node.outside.connect(manager).unwrap();
            assert!(connection.echoes().unwrap());

            node.net.faults(&[drop_of(Some(outside_address(v4)), None, Some(2377), Direction::Both)]);
            assert!(node.outside.is_silent(manager));
            assert!(node.outside.connect(gossip).is_ok());

            // Cut off every peer, protocol and port.
            node.net.faults(&[drop_of(None, None, None, Direction::Both)]);
            assert!(node.outside.is_silent(gossip));
            assert!(node.net.connect(([127, 0, 0, 1], 2377).into()).is_ok(), "loopback traffic should be unaffected");
            assert!(node.net.connect(manager).is_ok(), "traffic to the node's own address should be unaffected");

            node.net.faults(&[]);
            assert!(connection.echoes().unwrap(), "the connection should recover after the fault is removed");
        }
    });
}

#[test]
fn containers_behind_the_node_are_cut_off_too() {
    in_namespaces(|| {
        let node = Node::new();
        node.net.node(&rules(vec![]));
        for v4 in FAMILIES {
            let to = served(outside_address(v4));
            assert!(node.docker0[0].connect(to).is_ok());
            node.net.faults(&[drop_of(Some(outside_address(v4)), None, Some(PORT), Direction::Out)]);
            assert!(node.docker0[0].is_silent(to));
            assert!(node.docker0[0].connect(served(at_docker0(v4, 1))).is_ok());
            node.net.faults(&[]);
        }
    });
}

#[test]
fn the_loss_rate_matches_the_configured_percentage() {
    in_namespaces(|| {
        const PACKETS: u32 = 4000;
        let node = Node::new();
        for v4 in FAMILIES {
            for percent in [0.0, 25.0, 100.0] {
                let arrived = count_arrivals(&node, v4, percent, PACKETS);

                let loss = percent / 100.0;
                let expected = f64::from(PACKETS) * (1.0 - loss);
                // Allow a difference of six standard deviations, so that the test fails by chance only about once in a
                // billion runs.
                let deviation = (f64::from(PACKETS) * loss * (1.0 - loss)).sqrt();
                let off = (f64::from(arrived) - expected).abs();
                assert!(off <= 6.0 * deviation, "{arrived} of {PACKETS} arrived at {percent} % loss");
            }
        }

        // The node answers again once the faults are removed.
        assert!(ask(&node.outside.udp((node_address(true), NODE_PORT).into()), TIMEOUT).is_ok());
    });
}

/// Sends datagrams from outside while the node drops `percent` of them. Returns how many arrived.
fn count_arrivals(node: &Node, v4: bool, percent: f64, packets: u32) -> u32 {
    node.net.faults(&[FaultRule::Loss { peer: Some(outside_address(v4)), percent }]);
    let to = (node_address(v4), 9999).into();
    let receiver = node.net.run(|| std::net::UdpSocket::bind(to).unwrap());
    let sender = node.outside.udp(to);
    receiver.set_nonblocking(true).unwrap();

    let mut arrived = 0;
    for _ in 0..packets {
        sender.send(b"x").unwrap();
        // Read the packets that have arrived so far. A veth pair delivers each packet before `send`
        // returns, or shortly afterwards.
        while receiver.recv(&mut [0; 8]).is_ok() {
            arrived += 1;
        }
    }

    // Remove the fault and send a final marker datagram. Every packet that wasn't dropped arrives before
    // the marker.
    node.net.faults(&[]);
    sender.send(b"last").unwrap();
    receiver.set_nonblocking(false).unwrap();
    receiver.set_read_timeout(Some(TIMEOUT)).unwrap();
    while receiver.recv(&mut [0; 8]).unwrap() == b"x".len() {
        arrived += 1;
    }
    arrived
}

#[test]
fn a_vxlan_tunnel_is_tracked_and_is_cut_with_its_port() {
    in_namespaces(|| {
        let node = Node::new();
        let tunnel = |net: &Net, own: IpAddr, other: IpAddr, inside: &str| {
            net.ip(&format!("link add vxlan0 type vxlan id 4097 local {own} remote {other} dstport 4789 dev eth0"));
            net.ip(&format!("link set vxlan0 up\naddress add {inside}/24 dev vxlan0"));
        };

        // The rules come first, because a new interface sends IPv6 announcements through the tunnel by itself.
        node.net.node(&rules(vec![]));
        let own = node_address(true);
        let other = outside_address(true);
        tunnel(&node.net, own, other, "10.9.9.1");
        tunnel(&node.outside, other, own, "10.9.9.2");
        let through = ([10, 9, 9, 2], PORT).into();
        assert_eq!(node.net.connect(through).unwrap().server, "outside");

        // Conntrack follows the connection inside the tunnel, and the VXLAN packets too, so NAT rules see them.
        match node.net.run(|| std::fs::read_to_string("/proc/thread-self/net/nf_conntrack")) {
            Ok(flows) => assert!(flows.contains("dst=10.9.9.2") && flows.contains("port=4789"), "{flows}"),
            Err(error) => println!("note: cannot read the conntrack table: {error}"),
        }

        for direction in [Direction::In, Direction::Out] {
            node.net.faults(&[drop_of(Some(other), Some(Protocol::Udp), Some(4789), direction)]);
            assert!(node.net.is_silent(through));
            assert!(node.net.connect(served(other)).is_ok(), "other ports pass");
        }

        node.net.faults(&[]);
        assert!(node.net.connect(through).is_ok());
    });
}
