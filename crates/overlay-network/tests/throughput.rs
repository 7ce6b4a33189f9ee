//! Benchmarks TCP between containers on two nodes. An overlay network is compared with a plain VXLAN link, and an
//! encrypted overlay network is compared with kernel IPsec.
//!
//! The benchmarks take two minutes, so they only run on request: `cargo test -p overlay-network --test main throughput:: --
//! --ignored`.
#![allow(clippy::unwrap_used)]

use crate::kernel;
use crate::overlay_lab;

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use kernel::{in_namespaces_in_turn, within};
use overlay_lab::{Lab, NETWORK, Node, OTHER, network, peers, two_nodes};
use overlay_network::overlay::{OverlayNetwork, RemotePort};
use overlay_network::plan::Mac;
use overlay_network::rules::VirtualService;
use swarm_types::SecretBytes;

/// The throughput from the client to the server.
struct Flow {
    /// Bytes per second of wall-clock time.
    by_clock: f64,
    /// Bytes per second of this process's CPU time, which is meaningful even on a busy machine.
    by_cpu: f64,
}

fn cpu_time() -> Duration {
    let usage = nix::sys::resource::getrusage(nix::sys::resource::UsageWho::RUSAGE_SELF).unwrap();
    let time =
        |value: nix::sys::time::TimeVal| Duration::from_micros((value.tv_sec() * 1_000_000 + value.tv_usec()) as u64);
    time(usage.user_time()) + time(usage.system_time())
}

/// Sends data to the server through address `at` for the given time.
fn flow(server: &Path, client: &Path, at: IpAddr, time: Duration) -> Flow {
    let listener = within(server, || TcpListener::bind(("0.0.0.0", 0)).unwrap());
    let address = SocketAddr::new(at, listener.local_addr().unwrap().port());
    let reading = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut buffer = vec![0; 256 * 1024];
        let mut total = 0;
        let begin = Instant::now();
        let before = cpu_time();
        while let size @ 1.. = stream.read(&mut buffer).unwrap() {
            total += size;
        }
        let clock = begin.elapsed().as_secs_f64();
        let cpu_time = (cpu_time() - before).as_secs_f64();
        Flow { by_clock: total as f64 / clock, by_cpu: total as f64 / cpu_time }
    });

    let mut stream = within(client, || TcpStream::connect(address).unwrap());
    let block = vec![0; 256 * 1024];
    let begin = Instant::now();
    while begin.elapsed() < time {
        stream.write_all(&block).unwrap();
    }
    drop(stream);
    reading.join().unwrap()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Runs an `ip` command and returns whether it succeeded. `ip` prints any error itself.
fn ip_works(namespace: &Path, command: &str) -> bool {
    within(namespace, || std::process::Command::new("ip").args(command.split(' ')).status().unwrap().success())
}

fn ip(namespace: &Path, command: &str) {
    assert!(ip_works(namespace, command), "ip {command}");
}

/// Creates a plain VXLAN link between the nodes with these numbers. Returns the second node's address on it.
fn bare_vxlan(nodes: &[Node; 2], [one, two]: [u8; 2], mtu: u16) -> IpAddr {
    for (node, (own, other)) in nodes.iter().zip([(one, two), (two, one)]) {
        let namespace = &node.namespace;
        ip(
            namespace,
            &format!("link add bare0 type vxlan id 99 dstport 4789 local 10.99.0.{own} remote 10.99.0.{other}"),
        );
        ip(namespace, &format!("address add 10.98.0.{own}/24 dev bare0"));
        ip(namespace, &format!("link set bare0 mtu {mtu} up"));
    }
    Ipv4Addr::new(10, 98, 0, two).into()
}

/// Configures kernel IPsec for VXLAN between the nodes with these numbers, as Docker does: ESP in transport mode with
/// AES-128-GCM (RFC 4106). Returns `false` if the kernel doesn't support it.
fn kernel_ipsec(nodes: &[Node; 2], [one, two]: [u8; 2]) -> bool {
    let way = |from: u8, to: u8| format!("src 10.99.0.{from} dst 10.99.0.{to}");
    nodes.iter().zip([(one, two), (two, one)]).all(|(node, (own, other))| {
        let keys = [(own, other), (other, own)].map(|(from, to)| {
            let key = format!("{from:02x}").repeat(20);
            format!("state add {} proto esp spi 0x10{from} aead rfc4106(gcm(aes)) 0x{key} 128", way(from, to))
        });
        let policies = [("out", own, other), ("in", other, own)].map(|(direction, from, to)| {
            format!("policy add {} proto 17 dport 4789 dir {direction} tmpl proto esp", way(from, to))
        });
        keys.iter().chain(&policies).all(|command| ip_works(&node.namespace, &format!("xfrm {command}")))
    })
}

/// Alternates between two benchmarks, so that background load affects both equally. Returns the ratio of `ours` to
/// `plain`.
fn compare(what: &str, ours: impl Fn() -> Flow, plain: impl Fn() -> Flow) -> f64 {
    let (plain, ours): (Vec<Flow>, Vec<Flow>) = (0..15).map(|_| (plain(), ours())).unzip();
    let report = |unit: &str, of: fn(&Flow) -> f64| {
        let ratio = median(ours.iter().zip(&plain).map(|(ours, plain)| of(ours) / of(plain)).collect());
        let gigabits = |flows: &[Flow]| median(flows.iter().map(of).collect()) * 8.0 / 1e9;
        eprintln!("measured: {what} {:.3}, bare {:.3} Gbit {unit}: {ratio:.2}", gigabits(&ours), gigabits(&plain));
        ratio
    };
    report("per second", |flow| flow.by_clock);
    report("per CPU second", |flow| flow.by_cpu)
}

#[test]
#[ignore = "measures for two minutes"]
fn an_overlay_is_about_as_fast_as_a_bare_vxlan() {
    in_namespaces_in_turn(async || {
        let lab = Lab::new().await;
        let (mut nodes, [client_place, server_place], [client, server]) = two_nodes(&lab).await;
        let bare_address = bare_vxlan(&nodes, [1, 2], 1450);

        let namespaces = [nodes[0].namespace.clone(), nodes[1].namespace.clone()];
        let time = Duration::from_millis(600);
        let client = client.namespace();
        let server = server.namespace();
        let over_bare_vxlan = || flow(&namespaces[1], &namespaces[0], bare_address, time);
        let ratio = compare("overlay", || flow(&server, &client, server_place.v4(), time), over_bare_vxlan);
        assert!(ratio > 0.5, "{ratio}");

        // Repeat with load balancing, which activates nftables and conntrack in the overlay's namespace.
        let virtual_ip = Ipv4Addr::new(10, 0, 1, 50).into();
        let web = VirtualService {
            name: "web".into(),
            virtual_ips: vec![virtual_ip],
            backends: vec![server_place.v4()],
            ports: vec![],
        };
        // Tell each node about the other one's container and load balancer.
        for (node, remote) in nodes.iter_mut().zip([&server_place, &client_place]) {
            let balancer = Ipv4Addr::new(10, 0, 1, 200 + remote.node).into();
            let vtep = Ipv4Addr::new(10, 99, 0, remote.node).into();
            let mut peers = peers([remote]);
            peers.insert(RemotePort { addresses: vec![balancer], mac: Mac::of_ip(balancer), vtep });
            node.driver.set_services(NETWORK, std::slice::from_ref(&web)).await.unwrap();
            node.driver.set_peers(NETWORK, &peers).await.unwrap();
        }

        compare("overlay with services", || flow(&server, &client, server_place.v4(), time), over_bare_vxlan);
        compare("through a virtual IP", || flow(&server, &client, virtual_ip, time), over_bare_vxlan);
    });
}

#[test]
#[ignore = "measures for half a minute"]
fn what_encryption_costs() {
    in_namespaces_in_turn(async || {
        let lab = Lab::new().await;
        let (mut nodes, [client_place, server_place], [client, server]) = two_nodes(&lab).await;

        let mut containers = Vec::new();
        for (node, place) in nodes.iter_mut().zip([&client_place, &server_place]) {
            node.driver.set_secrets(vec![SecretBytes(vec![7; 16])]);
            let encrypted = OverlayNetwork { encrypted: true, mtu: 1416, ..network(OTHER, 4098, place.node) };
            node.driver.ensure(&encrypted).await.unwrap();
            containers.push(node.run(OTHER, place).await);
        }
        nodes[0].driver.set_peers(OTHER, &peers([&server_place])).await.unwrap();
        nodes[1].driver.set_peers(OTHER, &peers([&client_place])).await.unwrap();

        let time = Duration::from_millis(600);
        let client = client.namespace();
        let server = server.namespace();
        let plain = || flow(&server, &client, server_place.v4(), time);
        let encrypted_overlay =
            || flow(&containers[1].namespace(), &containers[0].namespace(), server_place.v4(), time);
        compare("encrypted overlay", encrypted_overlay, plain);

        // Measure kernel IPsec on two new nodes. On the first two nodes, its ESP packets would also wake swarmlab's own
        // encryption thread unnecessarily.
        let others = [lab.node(3).await, lab.node(4).await];
        if !kernel_ipsec(&others, [3, 4]) {
            return eprintln!("measured: no IPsec link to compare with, since this kernel has no ESP with AES-GCM");
        }
        let bare = bare_vxlan(&others, [3, 4], 1416);
        let ipsec = || flow(&others[1].namespace, &others[0].namespace, bare, time);
        compare("encrypted overlay versus IPsec", encrypted_overlay, ipsec);
    });
}
