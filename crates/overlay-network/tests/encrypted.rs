//! Tests of encrypted overlay networks with real packets. They check what an eavesdropper can read, and whether forged
//! packets are accepted.
#![allow(clippy::unwrap_used)]

use crate::kernel;
use crate::overlay_lab;

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use kernel::{Capture, Container, protocol, tcp_echo, udp_echo, until, with_tun, within};
use overlay_lab::{Lab, NETWORK, Node, OTHER, Place, network, peers, place};
use overlay_network::Mac;
use overlay_network::esp::PIN;
use swarm_types::SecretBytes;

const UDP: u8 = 17;
const ESP: u8 = 50;
/// The MTU that `network-plan` gives an encrypted network on a 1500-byte underlay.
const MTU: u32 = 1416;

fn secrets(ring: &[u8]) -> Vec<SecretBytes> {
    ring.iter().map(|byte| SecretBytes(vec![*byte; 16])).collect()
}

/// Joins the node to `NETWORK`, which is encrypted, and `OTHER`, which isn't.
async fn join(node: &mut Node, number: u8) {
    let mut encrypted_net = network(NETWORK, 4097, number);
    encrypted_net.encrypted = true;
    encrypted_net.mtu = MTU;
    node.driver.ensure(&encrypted_net).await.unwrap();
    node.driver.ensure(&network(OTHER, 4098, number)).await.unwrap();
}

async fn exchange_peers(nodes: &mut [Node; 2], places: &[Place; 2]) {
    let [here, there] = places;
    for network in [NETWORK, OTHER] {
        nodes[0].driver.set_peers(network, &peers([there])).await.unwrap();
        nodes[1].driver.set_peers(network, &peers([here])).await.unwrap();
    }
}

/// Sets up two nodes, each with one container on each of the two networks.
async fn two_nodes(lab: &Lab) -> ([Node; 2], [Place; 2], [[Container; 2]; 2]) {
    let mut nodes = [lab.node(1).await, lab.node(2).await];
    let places = [place(3, 1), place(4, 2)];
    for (node, number) in nodes.iter_mut().zip(1..) {
        node.driver.set_secrets(secrets(&[2, 3, 1]));
        join(node, number).await;
    }
    let mut containers = Vec::new();
    for network in [NETWORK, OTHER] {
        containers.push([nodes[0].run(network, &places[0]).await, nodes[1].run(network, &places[1]).await]);
    }
    exchange_peers(&mut nodes, &places).await;
    (nodes, places, containers.try_into().ok().unwrap())
}

/// Sends a message between two containers. Returns the IP protocols that were captured between the nodes, and whether
/// the message appeared in plaintext.
fn on_the_wire(wire: &Capture, [from, to]: &[Container; 2], at: IpAddr) -> (Vec<u8>, bool) {
    let listening = within(&to.namespace(), || UdpSocket::bind((at, 0)).unwrap());
    listening.set_read_timeout(Some(Duration::from_secs(10))).unwrap();

    wire.packets();
    within(&from.namespace(), || {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.send_to(b"the code is 4711", listening.local_addr().unwrap()).unwrap();
    });
    let mut buffer = [0; 99];
    assert_eq!(listening.recv(&mut buffer).unwrap(), 16);
    assert_eq!(&buffer[..16], b"the code is 4711");

    let seen: Vec<Vec<u8>> = wire.packets().into_iter().filter(|one| protocol(one).is_some()).collect();
    let readable = seen.iter().any(|packet| packet.windows(4).any(|part| part == b"4711"));
    (seen.iter().filter_map(|packet| protocol(packet)).collect(), readable)
}

#[test]
fn only_encrypted_traffic_is_unreadable_on_the_wire() {
    with_tun(async || {
        let lab = Lab::new().await;
        let (mut nodes, places, [encrypted_net, plain_net]) = two_nodes(&lab).await;
        let wire = Capture::on(&nodes[0].namespace, "eth0");

        let (protocols, readable) = on_the_wire(&wire, &plain_net, places[1].v4());
        assert_eq!(protocols, [UDP]);
        assert!(readable);
        let (protocols, readable) = on_the_wire(&wire, &encrypted_net, places[1].v4());
        assert_eq!(protocols, [ESP]);
        assert!(!readable);

        assert_full_packets_pass_unfragmented(&wire, &encrypted_net, &places);

        // The namespace for encryption (ESP) is removed with the last encrypted network, which is `NETWORK`.
        let pin = nodes[0].config.netns_dir.join(PIN);
        assert!(pin.exists());
        nodes[0].driver.remove(OTHER).await.unwrap();
        assert!(pin.exists());
        nodes[0].driver.remove(NETWORK).await.unwrap();
        assert!(!pin.exists());
    });
}

/// Asserts that a packet that fills the containers' MTU fits in one ESP packet, and that none passes as plain VXLAN.
fn assert_full_packets_pass_unfragmented(wire: &Capture, [a, b]: &[Container; 2], [place_a, place_b]: &[Place; 2]) {
    let ns_a = a.namespace();
    let ns_b = b.namespace();
    let ip_and_udp_headers: usize = 28;
    let max_payload = MTU as usize - ip_and_udp_headers;

    // Discard the packets captured so far.
    wire.packets();
    udp_echo(&ns_b, &ns_a, place_b.v4(), max_payload).unwrap();
    let sizes: Vec<usize> =
        wire.packets().iter().filter(|packet| protocol(packet) == Some(ESP)).map(Vec::len).collect();
    assert_eq!(sizes, [1500, 1500], "the request and its echo should each fill the underlay's MTU");
    assert!(udp_echo(&ns_b, &ns_a, place_b.v4(), max_payload + 1).is_err());

    tcp_echo(&ns_b, &ns_a, place_b.v4()).unwrap();
    tcp_echo(&ns_a, &ns_b, place_a.v6()).unwrap();
    assert_eq!(wire.udp_to(4789), 0, "no plain VXLAN packet should cross the underlay");
}

#[test]
fn a_rotation_of_keys_and_a_restart_of_a_daemon_lose_no_connection() {
    with_tun(async || {
        let lab = Lab::new().await;
        let (mut nodes, places, [encrypted_net, _]) = two_nodes(&lab).await;
        let ns_a = encrypted_net[0].namespace();
        let ns_b = encrypted_net[1].namespace();

        let address_b = places[1].v4();
        let receiving = within(&ns_b, || UdpSocket::bind((address_b, 0)).unwrap());
        receiving.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let sending = within(&ns_a, || UdpSocket::bind("0.0.0.0:0").unwrap());
        sending.connect(receiving.local_addr().unwrap()).unwrap();

        // In each round, the two nodes rotate their keys one after the other, while packets are in flight.
        // A key ring lists the current, next and previous key.
        let key_rings = [[3, 4, 2], [4, 5, 3], [5, 6, 4]];
        for (round, ring) in (0u8..).zip(key_rings) {
            let send = |numbers: std::ops::Range<u8>| {
                numbers.for_each(|number| assert_eq!(sending.send(&[round, number]).unwrap(), 2));
            };
            send(0..20);
            nodes[0].driver.set_secrets(secrets(&ring));
            send(20..40);
            nodes[1].driver.set_secrets(secrets(&ring));
            send(40..60);

            for number in 0..60 {
                let mut buffer = [0; 9];
                assert_eq!(receiving.recv(&mut buffer).unwrap(), 2);
                assert_eq!(buffer[..2], [round, number], "no packet should be lost or duplicated");
            }
        }

        // Node 2 restarts and rejoins with the latest keys.
        nodes[1].restart().await;
        nodes[1].driver.set_secrets(secrets(key_rings.last().unwrap()));
        join(&mut nodes[1], 2).await;
        tcp_echo(&ns_b, &ns_a, address_b).unwrap();
        tcp_echo(&ns_a, &ns_b, places[0].v4()).unwrap();
    });
}

/// Forges a VXLAN packet that carries a UDP datagram for a container.
fn forged(vni: u32, from: &Place, to: &Place, port: u16, word: &[u8]) -> Vec<u8> {
    let octets = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.octets(),
        IpAddr::V6(_) => unreachable!(),
    };
    let length = |bytes: usize| (bytes as u16).to_be_bytes();
    let mut ip = vec![0x45, 0, 0, 0, 0, 0, 0, 0, 64, UDP, 0, 0];
    ip[2..4].copy_from_slice(&length(28 + word.len()));
    ip.extend(octets(from.v4()));
    ip.extend(octets(to.v4()));
    let sum: u32 = ip.chunks(2).map(|word| u32::from(word[0]) << 8 | u32::from(word[1])).sum();
    ip[10..12].copy_from_slice(&length(usize::from(!((sum & 0xffff) + (sum >> 16)) as u16)));

    // Omit the checksum, which is optional for UDP.
    let udp = [1u16.to_be_bytes(), port.to_be_bytes(), length(8 + word.len()), [0, 0]].concat();
    let vxlan = [[8, 0, 0, 0], (vni << 8).to_be_bytes()].concat();
    let mac = |place: &Place| Mac::of_ip(place.v4()).0;
    [&vxlan[..], &mac(to), &mac(from), &[8, 0], &ip, &udp, word].concat()
}

fn listen(container: &Path, at: IpAddr) -> UdpSocket {
    let socket = within(container, || UdpSocket::bind((at, 99)).unwrap());
    socket.set_nonblocking(true).unwrap();
    socket
}

#[test]
fn injected_plaintext_does_not_enter_an_encrypted_network() {
    with_tun(async || {
        let lab = Lab::new().await;
        let (nodes, [source, destination], [encrypted_net, plain_net]) = two_nodes(&lab).await;
        let into_encrypted = listen(&encrypted_net[1].namespace(), destination.v4());
        let into_plain = listen(&plain_net[1].namespace(), destination.v4());

        // Send from a legitimate peer node, so that only the missing encryption can cause a rejection.
        let on_node = within(&nodes[0].namespace, || UdpSocket::bind("0.0.0.0:0").unwrap());
        let encrypted_vni = 4097;
        let plain_vni = 4098;
        for vni in [encrypted_vni, plain_vni] {
            let packet = forged(vni, &source, &destination, 99, b"open the safe");
            on_node.send_to(&packet, (Ipv4Addr::new(10, 99, 0, 2), 4789)).unwrap();
        }
        let mut buffer = [0; 99];
        until("the unencrypted network delivers the forged packet", || into_plain.recv(&mut buffer).is_ok());
        assert_eq!(&buffer[..13], b"open the safe");

        // This genuine packet is sent after the forged packet, so receiving it first proves that the forged packet was
        // dropped.
        let in_container = within(&encrypted_net[0].namespace(), || UdpSocket::bind("0.0.0.0:0").unwrap());
        in_container.send_to(b"good morning", (destination.v4(), 99)).unwrap();
        until("the encrypted network delivers the legitimate packet", || into_encrypted.recv(&mut buffer).is_ok());
        assert_eq!(&buffer[..12], b"good morning");
    });
}

#[test]
fn without_a_tun_device_an_encrypted_network_is_refused_with_the_remedy() {
    with_tun(async || {
        let lab = Lab::new().await;
        let mut node = lab.node(1).await;
        node.driver.set_secrets(secrets(&[1]));
        let mut encrypted_net = network(NETWORK, 4097, 1);
        encrypted_net.encrypted = true;

        // Hide `/dev/net/tun` in the test's own mount namespace.
        let nothing = nix::mount::MsFlags::empty();
        nix::mount::mount(Some("none"), "/dev/net", Some("tmpfs"), nothing, None::<&str>).unwrap();
        for refused in [node.driver.ensure(&encrypted_net).await, overlay_network::esp::can_encrypt()] {
            let refused = refused.unwrap_err().to_string();
            assert!(refused.contains("cannot encrypt") && refused.contains("sudo modprobe tun"), "{refused}");
        }
        assert!(!node.driver.pin(NETWORK).exists() && !node.config.netns_dir.join(PIN).exists());

        node.driver.ensure(&network(NETWORK, 4097, 1)).await.unwrap();
        nix::mount::umount("/dev/net").unwrap();
        node.driver.ensure(&encrypted_net).await.unwrap();
    });
}

#[test]
fn a_node_without_a_key_cannot_join_an_encrypted_network() {
    with_tun(async || {
        let lab = Lab::new().await;
        let mut node = lab.node(1).await;
        let mut encrypted_net = network(NETWORK, 4097, 1);
        encrypted_net.encrypted = true;
        let refused = node.driver.ensure(&encrypted_net).await.unwrap_err().to_string();
        assert!(refused.contains("no key yet"), "{refused}");
        assert!(!node.driver.pin(NETWORK).exists());
        node.driver.set_secrets(secrets(&[1]));
        node.driver.ensure(&encrypted_net).await.unwrap();
    });
}
