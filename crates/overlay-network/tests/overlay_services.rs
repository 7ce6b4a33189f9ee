//! Tests of services on overlay networks in a real kernel: virtual IPs, and ports published through the ingress
//! network.
#![allow(clippy::unwrap_used)]

use crate::kernel;
use crate::overlay_lab;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use kernel::{Server, ask, in_namespaces, is_silent, ping, tcp_echo, within};
use overlay_lab::{Lab, NETWORK, Node, PLACE1, PLACE2, Place, VNI, connected_nodes, network, peers};
use overlay_network::NetNamespace;
use overlay_network::overlay::{IngressLink, RemotePort};
use overlay_network::plan::{BridgePort, LinkKind, LinkPlan, Mac, NetPlan};
use overlay_network::rules::{BridgeRules, IngressRules, NodeRules, Protocol, ServicePort, VirtualService};
use swarm_types::Cidr;

const VIRTUAL: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 50));

fn balancer(node: u8) -> IpAddr {
    Ipv4Addr::new(10, 0, 1, 200 + node).into()
}

fn balancer_peer(node: u8) -> RemotePort {
    let vtep = Ipv4Addr::new(10, 99, 0, node).into();
    RemotePort { addresses: vec![balancer(node)], mac: Mac::of_ip(balancer(node)), vtep }
}

fn service(backends: &[IpAddr], ports: Vec<ServicePort>) -> VirtualService {
    VirtualService { name: "web".into(), virtual_ips: vec![VIRTUAL], backends: backends.to_vec(), ports }
}

/// Tells each of the two nodes about the other node's containers and load balancer. Returns the peers that were set on
/// the first node.
async fn exchange_peers(
    [one, two]: [&mut Node; 2],
    of_one: &BTreeSet<RemotePort>,
    of_two: &BTreeSet<RemotePort>,
) -> BTreeSet<RemotePort> {
    let with = |peers: &BTreeSet<RemotePort>, node| peers.iter().cloned().chain([balancer_peer(node)]).collect();
    let of_one: BTreeSet<RemotePort> = with(of_one, 1);
    let of_two: BTreeSet<RemotePort> = with(of_two, 2);
    one.driver.set_peers(NETWORK, &of_two).await.unwrap();
    two.driver.set_peers(NETWORK, &of_one).await.unwrap();
    of_two
}

/// Connects `times` times and counts the replies from each server.
fn replies_by_server(client: &std::path::Path, at: SocketAddr, times: usize) -> BTreeMap<String, usize> {
    let mut answers = BTreeMap::new();
    for _ in 0..times {
        *answers.entry(ask(client, at).unwrap().0).or_default() += 1;
    }
    answers
}

#[test]
fn a_virtual_address_leads_to_tasks_of_all_nodes_in_turn() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [task1, task2]) = connected_nodes(&lab).await;
        let client_place = Place { number: 7, node: 1 };
        let client = node1.run(NETWORK, &client_place).await;
        exchange_peers([&mut node1, &mut node2], &peers([&PLACE1, &client_place]), &peers([&PLACE2])).await;

        let web = service(&[PLACE1.v4(), PLACE2.v4()], vec![]);
        for node in [&mut node1, &mut node2] {
            node.driver.set_services(NETWORK, std::slice::from_ref(&web)).await.unwrap();
            assert_eq!(node.missing(NETWORK).await, 0);
        }

        let _servers = [Server::start(&task1.namespace(), 80, "one"), Server::start(&task2.namespace(), 80, "two")];
        let at = (VIRTUAL, 80).into();
        assert_eq!(
            replies_by_server(&client.namespace(), at, 10),
            BTreeMap::from([("one".into(), 5), ("two".into(), 5)])
        );
        let (_, source) = ask(&client.namespace(), at).unwrap();
        assert_eq!(source, balancer(1), "the source should be the load balancer of the client's node");
        let (_, source) = ask(&task2.namespace(), at).unwrap();
        assert_eq!(source, balancer(2));
        ping(&client.namespace(), VIRTUAL).unwrap();

        // When a container connects to its own service, the load balancer may route the connection back to the same
        // container.
        assert_eq!(replies_by_server(&task1.namespace(), at, 4).len(), 2);

        // Without backends, connections are refused immediately instead of timing out.
        node1.driver.set_services(NETWORK, &[service(&[], vec![])]).await.unwrap();
        let refused = ask(&client.namespace(), at).unwrap_err();
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);

        // A new daemon keeps the old state until the services are set again.
        node1.restart().await;
        node1.driver.ensure(&network(NETWORK, VNI, 1)).await.unwrap();
        ping(&client.namespace(), VIRTUAL).unwrap();
        node1.driver.set_services(NETWORK, &[web]).await.unwrap();
        assert_eq!(replies_by_server(&client.namespace(), at, 4).len(), 2);

        // Removing the service also removes its virtual IP.
        node1.driver.set_services(NETWORK, &[]).await.unwrap();
        assert!(is_silent(&client.namespace(), VIRTUAL));
        tcp_echo(&task2.namespace(), &task1.namespace(), PLACE2.v4()).unwrap();
    });
}

/// Sends one byte in each direction between the two ends of a connection.
fn round_trip(asking: &mut TcpStream, answering: &mut TcpStream) -> std::io::Result<()> {
    asking.write_all(b"x")?;
    answering.read_exact(&mut [0])?;
    answering.write_all(b"y")?;
    asking.read_exact(&mut [0])
}

#[test]
fn connections_survive_while_their_task_drains_and_are_reset_once_it_is_gone() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [task1, task2]) = connected_nodes(&lab).await;
        let client_place = Place { number: 7, node: 1 };
        let client = node1.run(NETWORK, &client_place).await;
        let peers_on_node2 =
            exchange_peers([&mut node1, &mut node2], &peers([&PLACE1, &client_place]), &peers([&PLACE2])).await;

        // Test with a backend on another node, and then with a backend on the client's node.
        for (container, place, replacement) in [(&task2, &PLACE2, &PLACE1), (&task1, &PLACE1, &PLACE2)] {
            node1.driver.set_services(NETWORK, &[service(&[place.v4()], vec![])]).await.unwrap();
            let listener = within(&container.namespace(), || TcpListener::bind("0.0.0.0:80").unwrap());
            let mut client_end = within(&client.namespace(), || TcpStream::connect((VIRTUAL, 80)).unwrap());
            client_end.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            let (mut backend_end, _) = listener.accept().unwrap();
            round_trip(&mut client_end, &mut backend_end).unwrap();

            // The backend leaves the load balancer, but keeps its connection.
            node1.driver.set_services(NETWORK, &[service(&[replacement.v4()], vec![])]).await.unwrap();
            round_trip(&mut client_end, &mut backend_end).unwrap();

            // Once the backend leaves the network too, the connection is reset.
            let is_local_backend = place.node == client_place.node;
            if is_local_backend {
                node1.driver.detach(NETWORK, &PLACE1.port(task1.pid()).endpoint).await.unwrap();
            } else {
                node1.driver.set_peers(NETWORK, &BTreeSet::from([balancer_peer(2)])).await.unwrap();
            }
            node1.driver.set_services(NETWORK, &[service(&[replacement.v4()], vec![])]).await.unwrap();
            let mut byte = [0];
            let ended = client_end.write_all(b"x").and_then(|()| client_end.read_exact(&mut byte)).unwrap_err();
            assert_eq!(ended.kind(), std::io::ErrorKind::ConnectionReset, "backend {}", place.v4());

            // Restore the remote backend for the next round.
            node1.driver.set_peers(NETWORK, &peers_on_node2).await.unwrap();
        }
    });
}

/// Opens a UDP socket on `port` in a namespace. Port 0 lets the kernel choose.
fn udp_socket(namespace: &std::path::Path, port: u16) -> UdpSocket {
    let socket = within(namespace, || UdpSocket::bind(("0.0.0.0", port)).unwrap());
    socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    socket
}

#[test]
fn a_draining_task_still_answers_datagrams_and_its_flows_move_once_it_is_gone() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [task1, task2]) = connected_nodes(&lab).await;
        let client_place = Place { number: 7, node: 1 };
        let client = node1.run(NETWORK, &client_place).await;
        let peers_on_node2 =
            exchange_peers([&mut node1, &mut node2], &peers([&PLACE1, &client_place]), &peers([&PLACE2])).await;
        let local = (&PLACE1, udp_socket(&task1.namespace(), 53));
        let remote = (&PLACE2, udp_socket(&task2.namespace(), 53));

        for ((place, backend), (next_place, next_backend)) in [(&remote, &local), (&local, &remote)] {
            node1.driver.update(NETWORK, &peers_on_node2, &[service(&[place.v4()], vec![])]).await.unwrap();
            let asking = udp_socket(&client.namespace(), 0);
            asking.connect((VIRTUAL, 53)).unwrap();
            asking.send(b"?").unwrap();
            let (_, asker) = backend.recv_from(&mut [0]).unwrap();

            // The backend leaves the load balancer between the request and its answer.
            let replaced = [service(&[next_place.v4()], vec![])];
            node1.driver.update(NETWORK, &peers_on_node2, &replaced).await.unwrap();
            backend.send_to(b"!", asker).unwrap();
            asking.recv(&mut [0]).expect("the draining backend's answer should arrive");

            // Once the backend leaves the network too, the same socket reaches its replacement.
            let mut remaining = peers_on_node2.clone();
            if place.node == client_place.node {
                node1.driver.detach(NETWORK, &place.port(task1.pid()).endpoint).await.unwrap();
            } else {
                remaining.remove(&place.peer());
            }
            node1.driver.update(NETWORK, &remaining, &replaced).await.unwrap();
            asking.send(b"?").unwrap();
            next_backend.recv(&mut [0]).expect("the flow should move to the remaining backend");
        }
    });
}

#[test]
fn updates_by_difference_leave_the_kernel_as_planned() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [client, server]) = connected_nodes(&lab).await;
        let peers_on_node2 = exchange_peers([&mut node1, &mut node2], &peers([&PLACE1]), &peers([&PLACE2])).await;
        let _server = Server::start(&server.namespace(), 80, "two");

        // A new peer becomes the backend.
        let new_peer = Place { number: 9, node: 2 };
        assert_update_applies(&mut node1, &peers([&PLACE2, &new_peer]), &[service(&[new_peer.v4()], vec![])]).await;

        // The server moves to a third node, and the service is removed.
        let moved_server = Place { node: 3, ..PLACE2 };
        assert_update_applies(&mut node1, &peers([&moved_server]), &[]).await;

        // All peers leave, and the service returns without backends.
        assert_update_applies(&mut node1, &BTreeSet::new(), &[service(&[], vec![])]).await;

        // The original peers return, with the server as the backend.
        assert_update_applies(&mut node1, &peers_on_node2, &[service(&[PLACE2.v4()], vec![])]).await;

        let (answered_by, _) = ask(&client.namespace(), (VIRTUAL, 80).into()).unwrap();
        assert_eq!(answered_by, "two");
    });
}

/// Updates a node's peers and services, and asserts that its kernel then matches the plan.
async fn assert_update_applies(node: &mut Node, remotes: &BTreeSet<RemotePort>, services: &[VirtualService]) {
    node.driver.update(NETWORK, remotes, services).await.unwrap();
    assert_eq!(node.missing(NETWORK).await, 0, "{remotes:?} {services:?}");
}

#[test]
fn a_balancers_address_may_change() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let ([mut node1, mut node2], [client, server]) = connected_nodes(&lab).await;
        let mut moved = network(NETWORK, VNI, 1);
        moved.load_balancer = vec![Cidr { address: balancer(9), prefix: 24 }];
        node1.driver.set_services(NETWORK, &[service(&[PLACE2.v4()], vec![])]).await.unwrap();
        node1.driver.ensure(&moved).await.unwrap();

        let vtep = Ipv4Addr::new(10, 99, 0, 1).into();
        let mut of_one = peers([&PLACE1]);
        of_one.insert(RemotePort { addresses: vec![balancer(9)], mac: Mac::of_ip(balancer(9)), vtep });
        node2.driver.set_peers(NETWORK, &of_one).await.unwrap();

        let _server = Server::start(&server.namespace(), 80, "two");
        assert_eq!(ask(&client.namespace(), (VIRTUAL, 80).into()).unwrap(), ("two".into(), balancer(9)));
        assert_eq!(node1.missing(NETWORK).await, 0);
    });
}

/// Connects a node to the ingress network through `docker_gwbridge`, and publishes port 80 of `backend` as 8080.
async fn publish_on(node: &mut Node, number: u8, backend: IpAddr) {
    let port = ServicePort { protocol: Protocol::Tcp, published: 8080, target: 80 };
    let link = IngressLink {
        bridge: "docker_gwbridge".into(),
        address: "172.18.0.2/16".parse().unwrap(),
        gateway: Ipv4Addr::new(172, 18, 0, 1).into(),
    };

    let inside = NetNamespace::at(&node.namespace).unwrap();
    let mut bridge = LinkPlan::new("docker_gwbridge", LinkKind::Bridge);
    bridge.addresses = vec!["172.18.0.1/16".parse().unwrap()];
    let sysctls = vec![("net/ipv4/ip_forward".into(), "1".into())];
    inside.apply(&NetPlan { links: vec![bridge], sysctls, ..NetPlan::default() }).await.unwrap();

    let mut ingress = network(NETWORK, 4096, number);
    ingress.ingress = true;
    node.driver.ensure(&ingress).await.unwrap();
    node.driver.connect_ingress(NETWORK, &link).await.unwrap();
    // Connecting is idempotent.
    node.driver.connect_ingress(NETWORK, &link).await.unwrap();
    node.driver.set_services(NETWORK, &[service(&[backend], vec![port])]).await.unwrap();

    let rules = rules_for_port_8080(link.address.address);
    inside.apply_node_rules(&rules).await.unwrap();
}

/// Returns the node rules that send TCP port 8080 to the ingress network's address on `docker_gwbridge`.
fn rules_for_port_8080(ingress_address: IpAddr) -> NodeRules {
    let gwbridge = BridgeRules {
        name: "docker_gwbridge".into(),
        subnets: vec!["172.18.0.0/16".parse().unwrap()],
        masquerade: true,
        internal: false,
    };
    let to = vec![ingress_address];
    let ports = BTreeSet::from([(Protocol::Tcp, 8080)]);
    let ingress = Some(IngressRules { bridge: "docker_gwbridge".into(), to, ports });
    NodeRules { bridges: vec![gwbridge], published: vec![], ingress }
}

#[test]
fn a_published_port_of_any_node_leads_to_a_task_of_any_node() {
    in_namespaces(async || {
        let lab = Lab::new().await;
        let mut nodes = [lab.node(1).await, lab.node(2).await];
        let task_place = PLACE2;
        for (node, number) in nodes.iter_mut().zip(1..) {
            publish_on(node, number, task_place.v4()).await;
        }

        let task = nodes[1].run(NETWORK, &task_place).await;
        let mut peers_on_node2 = peers([&task_place]);
        peers_on_node2.insert(balancer_peer(2));
        nodes[0].driver.set_peers(NETWORK, &peers_on_node2).await.unwrap();
        nodes[1].driver.set_peers(NETWORK, &BTreeSet::from([balancer_peer(1)])).await.unwrap();
        let _server = Server::start(&task.namespace(), 80, "task");

        let outside = lab.node(9).await;
        // The task sees the load balancer of the node that accepted the connection as its client.
        for node in [1, 2] {
            let at = (Ipv4Addr::new(10, 99, 0, node), 8080).into();
            assert_eq!(ask(&outside.namespace, at).unwrap(), ("task".into(), balancer(node)), "through node {node}");
        }

        assert_ingress_veth_is_maintained(&mut nodes[0], &outside).await;
    });
}

/// Asserts that node 1 isolates its ingress veth pair, repairs it, and removes it with the network.
async fn assert_ingress_veth_is_maintained(node1: &mut Node, outside: &Node) {
    // The node's end of the ingress veth pair is an isolated bridge port.
    let veth = overlay_network::plan::overlay::ingress_veth_name(NETWORK);
    let node_namespace = NetNamespace::at(&node1.namespace).unwrap();
    let node_end = &node_namespace.observe(&NetPlan::default()).await.unwrap().links[&veth];
    assert_eq!(node_end.port, BridgePort { isolated: true, ..BridgePort::default() });

    // Break the ingress veth pair, first at the node's end and then at the end in the ingress namespace.
    let ingress = NetNamespace::at(&node1.driver.pin(NETWORK)).unwrap();
    let mut desired = network(NETWORK, 4096, 1);
    desired.ingress = true;
    let at = (Ipv4Addr::new(10, 99, 0, 1), 8080).into();

    node_namespace.delete_link(&veth).await.unwrap();
    node1.driver.ensure(&desired).await.unwrap();
    ask(&outside.namespace, at).unwrap();

    ingress.set_up("eth1", false).await.unwrap();
    node1.driver.ensure(&desired).await.unwrap();
    ask(&outside.namespace, at).unwrap();

    node1.driver.remove(NETWORK).await.unwrap();
    assert!(!node_namespace.observe(&NetPlan::default()).await.unwrap().links.contains_key(&veth));
}
