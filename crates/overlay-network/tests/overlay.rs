//! Tests of overlay networks with real packets. Each node is a network namespace attached to a common bridge.
#![allow(clippy::unwrap_used)]

use crate::kernel;
use crate::overlay_lab;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use kernel::{Capture, EchoError, in_namespaces, ping, tcp_echo, udp_echo, until, within};
use overlay_lab::{Lab, NETWORK, OTHER, OTHER_VNI, PLACE1, PLACE2, Place, VNI, connected_nodes, network, peers};
use overlay_network::overlay::RemotePort;
use overlay_network::plan::overlay::veth_name;
use overlay_network::plan::{LinkKind, LinkPlan, Mac, Namespace, Neighbor, NetPlan};
use overlay_network::{NetError, NetNamespace};
use swarm_types::Cidr;

/// Returns a container's endpoint ID, which doesn't depend on its PID.
fn endpoint_id(place: &Place) -> String {
    place.port(0).endpoint
}

#[test]
fn containers_on_two_nodes_reach_each_other_over_ipv4_and_ipv6() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let (_nodes, [container1, container2]) = connected_nodes(&lab).await;
        let ns1 = container1.namespace();
        let ns2 = container2.namespace();

        // The connection must work immediately, because the network doesn't wait for IPv6 duplicate address detection
        // or MAC address learning.
        tcp_echo(&ns2, &ns1, PLACE2.v6()).unwrap();
        tcp_echo(&ns1, &ns2, PLACE1.v6()).unwrap();
        ping(&ns1, PLACE2.v4()).unwrap();
        ping(&ns2, PLACE1.v4()).unwrap();
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();
        udp_echo(&ns2, &ns1, PLACE2.v4(), 100).unwrap();
        udp_echo(&ns1, &ns2, PLACE1.v6(), 100).unwrap();

        // The network's gateway exists on every node.
        ping(&ns1, Ipv4Addr::new(10, 0, 1, 1).into()).unwrap();
    });
}

#[test]
fn an_unused_address_causes_no_traffic_between_nodes() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([node1, _node2], [container1, container2]) = connected_nodes(&lab).await;
        let ns1 = container1.namespace();
        let ns2 = container2.namespace();

        let underlay = Capture::on(&node1.namespace, "eth0");
        udp_echo(&ns2, &ns1, PLACE2.v4(), 10).unwrap();
        assert!(underlay.udp_to(4789) >= 2, "the capture should see traffic to the other node");

        for unused in ["10.0.1.77", "fd00:1::77"] {
            let result = within(&ns1, || {
                let unused: IpAddr = unused.parse().unwrap();
                std::net::TcpStream::connect_timeout(&(unused, 80).into(), std::time::Duration::from_millis(500))
            });
            assert!(result.is_err());
        }

        // Send one broadcast and two multicast datagrams.
        for to in ["10.0.1.255:99", "224.0.0.251:5353", "[ff02::1%2]:99"] {
            within(&ns1, || {
                let any = if to.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" };
                let socket = std::net::UdpSocket::bind(any).unwrap();
                socket.set_broadcast(true).unwrap();
                // Some sends fail for lack of a route, in which case nothing is transmitted anyway.
                let _ = socket.send_to(b"everybody?", to);
            });
        }

        udp_echo(&ns2, &ns1, PLACE2.v4(), 10).unwrap();
        assert_eq!(underlay.udp_to(4789), 2, "only the echo and its reply should cross the underlay");
    });
}

#[test]
fn containers_see_nothing_that_is_meant_for_others() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, container2]) = connected_nodes(&lab).await;
        let observer_place = Place { number: 8, node: 1 };
        let observer = node1.run(NETWORK, &observer_place).await;
        let seen = Capture::on(&observer.namespace(), "eth0");
        // Pick a free port.
        let port = std::net::UdpSocket::bind("0.0.0.0:0").unwrap().local_addr().unwrap().port();
        let _listening = within(&container2.namespace(), || std::net::UdpSocket::bind(("0.0.0.0", port)).unwrap());

        // Add a neighbour entry for a MAC address that no container has.
        let unused: IpAddr = Ipv4Addr::new(10, 0, 1, 77).into();
        let known = BTreeSet::from([Neighbor { ip: unused, mac: Mac::of_ip(unused) }]);
        let plan = NetPlan { neighbors: BTreeMap::from([("eth0".into(), known)]), ..NetPlan::default() };
        NetNamespace::at(&container1.namespace()).unwrap().apply(&plan).await.unwrap();

        for to in [PLACE2.v4(), unused] {
            within(&container1.namespace(), || {
                let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
                socket.send_to(b"for one only", (to, port)).unwrap();
            });
        }

        // Finally, send a datagram to the observing container itself. By the time it arrives, any leaked datagrams
        // would have arrived too.
        within(&container1.namespace(), || {
            let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.send_to(b"for you", (observer_place.v4(), port)).unwrap();
        });
        let mut count = 0;
        until("the observer receives its own datagram", || {
            count += seen.udp_to(port);
            count > 0
        });
        assert_eq!(count, 1);
    });
}

#[test]
fn the_underlay_may_be_ipv6() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut nodes = [lab.node(1).await, lab.node(2).await];
        let vteps = [1, 2].map(|n| format!("fd99::{n}").parse::<IpAddr>().unwrap());
        let places = [PLACE1, PLACE2];

        let mut containers = Vec::new();
        for (index, node) in nodes.iter_mut().enumerate() {
            let mut eth0 = LinkPlan::new("eth0", LinkKind::Existing);
            eth0.addresses.extend(Cidr::new(vteps[index], 64));
            let plan = NetPlan { links: vec![eth0], ..NetPlan::default() };
            NetNamespace::at(&node.namespace).unwrap().apply(&plan).await.unwrap();
            node.config.data_path = vteps[index];
            node.restart().await;

            let mut network = network(NETWORK, VNI, places[index].node);
            // The outer IPv6 header takes 20 bytes more than an IPv4 header.
            network.mtu = 1430;
            node.driver.ensure(&network).await.unwrap();
            containers.push(node.run(NETWORK, &places[index]).await);

            // Each node's only peer is the other node's container.
            let other = 1 - index;
            let peer = RemotePort { vtep: vteps[other], ..places[other].peer() };
            node.driver.set_peers(NETWORK, &BTreeSet::from([peer])).await.unwrap();
            assert_eq!(node.missing(NETWORK).await, 0);
        }

        let [ns1, ns2] = [containers[0].namespace(), containers[1].namespace()];
        tcp_echo(&ns2, &ns1, places[1].v4()).unwrap();
        tcp_echo(&ns1, &ns2, places[0].v6()).unwrap();
        // With its 28 bytes of IP and UDP headers, this datagram fills the MTU.
        udp_echo(&ns2, &ns1, places[1].v4(), 1430 - 28).unwrap();
    });
}

#[test]
fn packets_of_1450_bytes_pass_whole_and_larger_ones_do_not() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let (_nodes, [container1, container2]) = connected_nodes(&lab).await;
        let ns1 = container1.namespace();
        let ns2 = container2.namespace();

        // The headers take 20 bytes for IPv4 or 40 for IPv6, plus 8 for UDP.
        udp_echo(&ns2, &ns1, PLACE2.v4(), 1450 - 28).unwrap();
        udp_echo(&ns2, &ns1, PLACE2.v6(), 1450 - 48).unwrap();
        assert!(matches!(udp_echo(&ns2, &ns1, PLACE2.v4(), 1450 - 28 + 1), Err(EchoError::Send(_))));
        assert!(matches!(udp_echo(&ns2, &ns1, PLACE2.v6(), 1450 - 48 + 1), Err(EchoError::Send(_))));
    });
}

#[test]
fn networks_do_not_see_each_other() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [_container1, _container2]) = connected_nodes(&lab).await;

        // Create a second network with the same subnets.
        node1.driver.ensure(&network(OTHER, OTHER_VNI, 1)).await.unwrap();
        node2.driver.ensure(&network(OTHER, OTHER_VNI, 2)).await.unwrap();
        let client_place = Place { number: 5, node: 1 };
        let remote_place = Place { number: 6, node: 2 };
        let local_place = Place { number: 7, node: 1 };
        let client = node1.run(OTHER, &client_place).await;
        let remote_server = node2.run(OTHER, &remote_place).await;
        let local_server = node1.run(OTHER, &local_place).await;
        node1.driver.set_peers(OTHER, &peers([&remote_place])).await.unwrap();
        node2.driver.set_peers(OTHER, &peers([&client_place, &local_place])).await.unwrap();

        tcp_echo(&remote_server.namespace(), &client.namespace(), remote_place.v4()).unwrap();
        tcp_echo(&local_server.namespace(), &client.namespace(), local_place.v4()).unwrap();

        // Containers of the first network must not answer at all, not even with a refusal.
        for stranger in [PLACE2.v4(), PLACE2.v6(), PLACE1.v4()] {
            let connected = within(&client.namespace(), || {
                std::net::TcpStream::connect_timeout(&(stranger, 80).into(), std::time::Duration::from_millis(300))
            });
            let error = connected.unwrap_err();
            assert_ne!(error.kind(), std::io::ErrorKind::ConnectionRefused, "{stranger} answered");
        }
    });
}

#[test]
fn repeating_a_call_needs_no_steps() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, _container2]) = connected_nodes(&lab).await;
        assert_eq!(node1.missing(NETWORK).await, 0);
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        node1.driver.attach(NETWORK, &PLACE1.port(container1.pid())).await.unwrap();
        assert_eq!(node1.missing(NETWORK).await, 0);

        node1.restart().await;
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        node1.driver.attach(NETWORK, &PLACE1.port(container1.pid())).await.unwrap();
        assert_eq!(node1.missing(NETWORK).await, 0);
    });
}

#[test]
fn a_daemon_restart_does_not_disturb_containers() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, container2]) = connected_nodes(&lab).await;
        let ns1 = container1.namespace();
        let ns2 = container2.namespace();

        node1.restart().await;
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        // Traffic must still flow before the new daemon knows its peers.
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();

        node1.driver.attach(NETWORK, &PLACE1.port(container1.pid())).await.unwrap();
        tcp_echo(&ns1, &ns2, PLACE1.v4()).unwrap();
        node1.driver.set_peers(NETWORK, &peers([&PLACE2])).await.unwrap();
        tcp_echo(&ns1, &ns2, PLACE1.v6()).unwrap();
        node1.driver.retain(&BTreeSet::from([NETWORK.to_owned()])).await.unwrap();
        tcp_echo(&ns2, &ns1, PLACE2.v6()).unwrap();
    });
}

async fn links(namespace: &Path) -> Vec<String> {
    let namespace = NetNamespace::at(namespace).unwrap();
    namespace.observe(&NetPlan::default()).await.unwrap().links.into_keys().collect()
}

#[test]
fn removing_leaves_nothing_behind() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, _container2]) = connected_nodes(&lab).await;

        let pin = node1.driver.pin(NETWORK);
        assert!(pin.ends_with("1-aaaaaaaaaa") && NetNamespace::is_pinned(&pin));
        let veth = veth_name(&endpoint_id(&PLACE1));
        assert_eq!(links(&pin).await, ["br0", "lo", &veth, "vxlan0"]);

        node1.driver.detach(NETWORK, &endpoint_id(&PLACE1)).await.unwrap();
        node1.driver.detach(NETWORK, &endpoint_id(&PLACE1)).await.unwrap();
        assert_eq!(links(&pin).await, ["br0", "lo", "vxlan0"]);
        assert_eq!(links(&container1.namespace()).await, ["lo"], "the container lost its interface");

        // Remove the network while another handle holds its namespace open and a container is still attached.
        node1.driver.attach(NETWORK, &PLACE1.port(container1.pid())).await.unwrap();
        let handle = std::fs::File::open(&pin).unwrap();
        node1.driver.remove(NETWORK).await.unwrap();
        node1.driver.remove(NETWORK).await.unwrap();
        assert_eq!(links(&container1.namespace()).await, ["lo"]);
        assert_eq!(std::fs::read_dir(&node1.config.netns_dir).unwrap().count(), 0);
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(node1.config.netns_dir.to_str().unwrap()));
        assert_eq!(links(&node1.namespace).await, ["eth0", "lo"]);

        let error = node1.driver.set_peers(NETWORK, &peers([&PLACE2])).await.unwrap_err();
        assert!(error.to_string().contains("not set up on this node"), "{error}");

        // The network can be recreated immediately with the same VXLAN ID.
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        drop(handle);
    });
}

#[test]
fn retain_removes_networks_of_previous_daemons_too() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut node1 = lab.node(1).await;
        for (id, vni) in [(NETWORK, VNI), (OTHER, OTHER_VNI), ("ccccccccccccccccccccccccc", 4099)] {
            node1.driver.ensure(&network(id, vni, 1)).await.unwrap();
        }

        // The driver must not remove namespaces that other programs have bind-mounted in the same directory.
        let foreign = node1.config.netns_dir.join("0123456789ab");
        NetNamespace::pinned(&foreign, None).unwrap();

        // The new daemon knows only `OTHER`, but keeps only `NETWORK`, whose namespace is named `1-aaaaaaaaaa`.
        node1.restart().await;
        node1.driver.ensure(&network(OTHER, OTHER_VNI, 1)).await.unwrap();
        node1.driver.retain(&BTreeSet::from([NETWORK.to_owned()])).await.unwrap();
        let mut left: Vec<_> =
            std::fs::read_dir(&node1.config.netns_dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["0123456789ab", "1-aaaaaaaaaa"]);
        assert!(NetNamespace::is_pinned(&foreign));

        // A new network reuses the VXLAN ID of a network that a previous daemon left behind.
        node1.restart().await;
        node1.driver.ensure(&network(OTHER, VNI, 1)).await.unwrap();
        assert!(!NetNamespace::is_pinned(&node1.driver.pin(NETWORK)));
    });
}

#[test]
fn external_damage_is_repaired() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, container2]) = connected_nodes(&lab).await;
        let ns1 = container1.namespace();
        let ns2 = container2.namespace();
        let pin = node1.driver.pin(NETWORK);
        let inside = NetNamespace::at(&pin).unwrap();
        let desired = network(NETWORK, VNI, 1);
        let veth = veth_name(&endpoint_id(&PLACE1));

        // Delete each link in turn. After the repair, no step of the plan may be missing.
        for link in ["vxlan0", "br0", veth.as_str()] {
            inside.delete_link(link).await.unwrap();
            node1.driver.ensure(&desired).await.unwrap();
            tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap_or_else(|error| panic!("after the loss of {link}: {error}"));
            tcp_echo(&ns1, &ns2, PLACE1.v6()).unwrap_or_else(|error| panic!("after the loss of {link}: {error}"));
            assert_eq!(node1.missing(NETWORK).await, 0);
        }

        inside.set_up("vxlan0", false).await.unwrap();
        node1.driver.ensure(&desired).await.unwrap();
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();

        // Delete all neighbour and forwarding entries. Then add a peer and remove it again, which must make the driver
        // restore the entries.
        let mut plan = node1.driver.plan(NETWORK).unwrap();
        plan.neighbors.values_mut().for_each(BTreeSet::clear);
        plan.forwarding.values_mut().for_each(BTreeSet::clear);
        inside.apply(&plan).await.unwrap();
        assert_eq!(
            node1.missing(NETWORK).await,
            3,
            "expected steps for the neighbours, the VXLAN FDB and the container's FDB entry"
        );
        node1.driver.set_peers(NETWORK, &peers([&PLACE2, &Place { number: 9, node: 2 }])).await.unwrap();
        node1.driver.set_peers(NETWORK, &peers([&PLACE2])).await.unwrap();
        assert_eq!(node1.missing(NETWORK).await, 0);
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();

        // Bring down the container's end of the veth pair.
        let container = NetNamespace::at(&ns1).unwrap();
        container.set_up("eth0", false).await.unwrap();
        node1.driver.ensure(&desired).await.unwrap();
        tcp_echo(&ns2, &ns1, PLACE2.v6()).unwrap();

        // Remove the namespace's pin (its bind mount). The daemon's handle keeps the namespace alive.
        NetNamespace::unpin(&pin).unwrap();
        node1.driver.ensure(&desired).await.unwrap();
        assert!(NetNamespace::is_pinned(&pin));
        tcp_echo(&ns2, &ns1, PLACE2.v4()).unwrap();
    });
}

#[test]
fn pin_files_without_a_namespace_are_handled_after_a_reboot() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut node1 = lab.node(1).await;
        let pin = node1.driver.pin(NETWORK);
        std::fs::create_dir_all(pin.parent().unwrap()).unwrap();
        std::fs::write(&pin, "").unwrap();
        std::fs::write(node1.driver.pin(OTHER), "").unwrap();
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        assert!(NetNamespace::is_pinned(&pin));
        node1.driver.retain(&BTreeSet::from([NETWORK.to_owned()])).await.unwrap();
        assert!(!node1.driver.pin(OTHER).exists());
    });
}

#[test]
fn setup_recovers_from_a_crash_at_any_step() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, node2], [container1, container2]) = connected_nodes(&lab).await;
        let full_plan = node1.driver.plan(NETWORK).unwrap();
        let desired = network(NETWORK, VNI, 1);
        let underlay = NetNamespace::at(&node1.namespace).unwrap();

        // Simulate a daemon crash at each stage of the setup: after the namespace is bind-mounted, and after each link
        // is created. In every case, the peers haven't been set yet.
        for links_created in 0..=full_plan.links.len() {
            node1.driver.remove(NETWORK).await.unwrap();
            let partial_plan = interrupted_after(links_created, &full_plan);
            let namespace = NetNamespace::pinned(&node1.driver.pin(NETWORK), None).unwrap();
            namespace.apply_over(&partial_plan, &underlay).await.unwrap();

            if links_created == full_plan.links.len() {
                leave_bare_veth(&namespace, &PLACE1, container1.pid()).await;
            }

            // The next daemon completes the setup.
            node1.restart().await;
            node1.driver.ensure(&desired).await.unwrap();
            node1.driver.attach(NETWORK, &PLACE1.port(container1.pid())).await.unwrap();
            node1.driver.set_peers(NETWORK, &peers([&PLACE2])).await.unwrap();
            tcp_echo(&container2.namespace(), &container1.namespace(), PLACE2.v4()).unwrap();
            assert_eq!(node1.missing(NETWORK).await, 0);
        }
        assert_eq!(node2.missing(NETWORK).await, 0);
    });
}

/// Creates a container's veth pair without a bridge or addresses.
async fn leave_bare_veth(namespace: &NetNamespace, container: &Place, pid: u32) {
    let port = container.port(pid);
    let kind =
        LinkKind::Veth { peer: port.interface.clone(), peer_mac: None, peer_namespace: Namespace::Pid(port.pid) };
    let links = vec![LinkPlan::new(veth_name(&port.endpoint), kind)];
    namespace.apply(&NetPlan { links, ..NetPlan::default() }).await.unwrap();
}

/// Returns the first `links_created` links of a plan. The newest one was created, but not yet configured.
fn interrupted_after(links_created: usize, full_plan: &NetPlan) -> NetPlan {
    let mut partial_plan = NetPlan { links: full_plan.links.clone(), ..NetPlan::default() };
    partial_plan.links.truncate(links_created);
    if let Some(last) = partial_plan.links.last_mut() {
        last.master = None;
        last.mac = None;
        last.mtu = None;
    }
    partial_plan
}

#[test]
fn a_container_that_moves_is_found_at_once() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [container1, container2]) = connected_nodes(&lab).await;
        tcp_echo(&container2.namespace(), &container1.namespace(), PLACE2.v4()).unwrap();

        // Move the container from the second node to the first, keeping its address. The first node still has a peer
        // record that places the address on the second node.
        node2.driver.detach(NETWORK, &endpoint_id(&PLACE2)).await.unwrap();
        drop(container2);
        let moved = Place { node: 1, ..PLACE2 };
        let container2 = node1.run(NETWORK, &moved).await;
        assert_eq!(node1.missing(NETWORK).await, 0, "the local endpoint should override the stale peer record");
        tcp_echo(&container2.namespace(), &container1.namespace(), moved.v4()).unwrap();

        // A new container on the second node reaches the moved one too.
        let place3 = Place { number: 5, node: 2 };
        node2.driver.set_peers(NETWORK, &peers([&PLACE1, &moved])).await.unwrap();
        let container3 = node2.run(NETWORK, &place3).await;
        node1.driver.set_peers(NETWORK, &peers([&place3])).await.unwrap();
        tcp_echo(&container2.namespace(), &container3.namespace(), moved.v4()).unwrap();

        // Move the container back to its original node while the other containers still have its MAC address cached.
        node1.driver.detach(NETWORK, &endpoint_id(&moved)).await.unwrap();
        drop(container2);
        let container2 = node2.run(NETWORK, &PLACE2).await;
        node1.driver.set_peers(NETWORK, &peers([&PLACE2, &place3])).await.unwrap();
        node2.driver.set_peers(NETWORK, &peers([&PLACE1])).await.unwrap();
        tcp_echo(&container2.namespace(), &container1.namespace(), PLACE2.v4()).unwrap();
        tcp_echo(&container2.namespace(), &container3.namespace(), PLACE2.v6()).unwrap();
    });
}

#[test]
fn an_existing_interface_name_is_rejected() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, _node2], [container1, container2]) = connected_nodes(&lab).await;
        node1.driver.ensure(&network(OTHER, OTHER_VNI, 1)).await.unwrap();
        let error = node1.driver.attach(OTHER, &PLACE1.port(container1.pid())).await.unwrap_err();
        assert!(error.to_string().contains("already has another interface named eth0"), "{error}");

        let mut second = PLACE1.port(container1.pid());
        second.interface = "eth1".into();
        node1.driver.attach(OTHER, &second).await.unwrap();
        tcp_echo(&container2.namespace(), &container1.namespace(), PLACE2.v4()).unwrap();

        for bad in ["", "a b", "sixteen-and-more", "../up"] {
            second.interface = bad.into();
            assert!(matches!(node1.driver.attach(OTHER, &second).await, Err(NetError::Invalid(_))), "{bad}");
        }
    });
}

/// Returns a thousand endpoints, ten on each node.
fn thousand_peers() -> BTreeSet<RemotePort> {
    let mut peers = BTreeSet::new();
    for n in 0..1000u32 {
        let ip = Ipv4Addr::from(0x0a00_0200 + n);
        let vtep = Ipv4Addr::from(0x0a63_0100 + n / 10).into();
        peers.insert(RemotePort { addresses: vec![ip.into()], mac: Mac::of_ip(ip), vtep });
    }
    peers
}

#[test]
fn reconciling_many_containers_and_peers_is_cheap() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut node1 = lab.node(1).await;
        let mut wide = network(NETWORK, VNI, 1);
        wide.subnets[0].subnet = "10.0.0.0/16".parse().unwrap();

        let begin = std::time::Instant::now();
        node1.driver.ensure(&wide).await.unwrap();
        eprintln!("measured: created a network in {:?}", begin.elapsed());
        node1.driver.set_peers(NETWORK, &thousand_peers()).await.unwrap();

        let mut containers = Vec::new();
        let begin = std::time::Instant::now();
        for number in 10..50 {
            containers.push(node1.run(NETWORK, &Place { number, node: 1 }).await);
        }
        eprintln!("measured: 40 containers started and attached in {:?}", begin.elapsed());

        let begin = std::time::Instant::now();
        node1.driver.ensure(&wide).await.unwrap();
        let took = begin.elapsed();
        eprintln!("measured: reconciled a network with 40 containers and 1000 peers in {took:?}");
        assert_eq!(node1.missing(NETWORK).await, 0);
    });
}

#[test]
fn a_thousand_peers_are_added_and_removed() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut node1 = lab.node(1).await;
        let mut wide = network(NETWORK, VNI, 1);
        wide.subnets[0].subnet = "10.0.0.0/16".parse().unwrap();
        node1.driver.ensure(&wide).await.unwrap();
        let many = thousand_peers();

        let mut time_update = async |what: &str, peers: &BTreeSet<RemotePort>| {
            let begin = std::time::Instant::now();
            node1.driver.set_peers(NETWORK, peers).await.unwrap();
            let took = begin.elapsed();
            eprintln!("measured: {what} in {took:?}");
            assert_eq!(node1.missing(NETWORK).await, 0);
        };

        time_update("a thousand peers added", &many).await;
        time_update("the same again", &many).await;
        time_update("one less", &many.iter().skip(1).cloned().collect()).await;
        time_update("all removed", &BTreeSet::new()).await;
    });
}
