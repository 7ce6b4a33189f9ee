//! Tests nodes whose advertised address is unusual: it changes, belongs to a NAT, or is one of several.
#![allow(clippy::unwrap_used)]

use crate::support::{Cluster, eventually};

const NODES: [&str; 2] = ["node1", "node2"];

/// The networks of the tests, with the options that create them.
const NETWORKS: [(&str, &str); 2] = [("open", ""), ("sealed", "--opt encrypted")];

/// Forms a swarm of [`NODES`], which advertise these addresses.
fn form_swarm(c: &Cluster, manager: &str, worker: &str) {
    c.ok(&format!("node1 swarm init --advertise-addr {manager}"));
    let token = c.ok("node1 swarm join-token -q worker");
    c.ok(&format!("node2 swarm join --advertise-addr {worker} --token {token} {manager}:2377"));
}

/// Gives each node a client and a web server on all [`NETWORKS`]. The server of `nodeN` publishes port `808N`.
fn deploy(c: &Cluster) {
    for (network, options) in NETWORKS {
        c.ok(&format!("node1 network create -d overlay --attachable {options} {network}"));
    }
    for (node, port) in NODES.into_iter().zip([8081, 8082]) {
        let placement = format!("--constraint node.hostname=={node} --network open --network sealed");
        c.ok(&format!("node1 service create -d --name web-{node} {placement} -p {port}:80 swarmlab/web:1.0"));
        for (network, _) in NETWORKS {
            c.ok(&format!("{node} run -d --name {network} --network {network} swarmlab/tools:1.0 sleep 1000"));
        }
    }
}

/// Waits until each node reaches both servers, on every network and through the routing mesh.
fn await_traffic(c: &Cluster) {
    for client in NODES {
        for (server, port) in NODES.into_iter().zip([8081, 8082]) {
            for (network, _) in NETWORKS {
                c.until(&format!("{client} exec {network} curl -sSf -m 2 web-{server}"), |page| page.contains("slot"));
            }
            eventually(&format!("port {port} of {client} answers"), || {
                let page = c.user.sh(client, &format!("curl -sS -m 2 127.0.0.1:{port} 2>&1 || true"));
                if page.contains("slot") { Ok(()) } else { Err(page) }
            });
        }
    }
}

#[test]
fn containers_keep_their_networks_when_the_manager_advertises_a_new_address() {
    needs!(Tun, Program("ip"));
    let c = Cluster::plain(2);
    form_swarm(&c, "10.77.0.11", "10.77.0.12");
    deploy(&c);
    await_traffic(&c);
    let containers = NODES.map(|node| c.ok(&format!("{node} ps -q")));

    c.user.sh("node1", "ip address add 10.77.0.111/24 dev eth0");
    c.ok("node1 swarm init --force-new-cluster --advertise-addr 10.77.0.111");
    c.until("node2 network inspect open -f '{{json .Peers}}'", |peers| peers.contains("10.77.0.111"));
    c.user.sh("node1", "ip address flush dev eth0 && ip address add 10.77.0.111/24 dev eth0");

    await_traffic(&c);
    assert_eq!(NODES.map(|node| c.ok(&format!("{node} ps -q"))), containers);
}

#[test]
fn nodes_behind_one_to_one_nat_carry_overlay_traffic() {
    needs!(Tun, Program("nft"));
    let c = Cluster::plain(2);

    // Each node knows the other only by a public address, which no interface has.
    for (node, private, public) in [("node1", "10.77.0.12", "10.77.0.202"), ("node2", "10.77.0.11", "10.77.0.201")] {
        let rules = format!(
            "add table ip cloud
             add chain ip cloud out {{ type nat hook output priority -110; }}
             add chain ip cloud in {{ type nat hook input priority 90; }}
             add rule ip cloud out ip daddr {public} dnat to {private}
             add rule ip cloud in ip saddr {private} snat to {public}"
        );
        c.user.sh(node, &format!("nft '{rules}'"));
    }
    form_swarm(&c, "10.77.0.201", "10.77.0.202");

    deploy(&c);
    await_traffic(&c);
}

#[test]
fn swarm_init_warns_only_if_it_has_to_choose_an_address() {
    needs!(Namespaces, Program("ip"));
    let c = Cluster::plain(1);
    let init = |flags: &str| {
        let done = c.docker(&format!("node1 swarm init {flags}"));
        assert!(done.code == Some(0) && done.out.starts_with("Swarm initialized"), "{done:?}");
        assert!(done.out.contains(" 10.77.0.11:2377\n") && !done.out.contains("WARNING"), "{done:?}");
        c.ok("node1 swarm leave --force");
        done.err
    };
    assert_eq!(init(""), "");

    c.user.sh("node1", "ip address add 10.77.0.111/24 dev eth0");
    let warning = init("");
    assert!(warning.contains("(10.77.0.11 and 10.77.0.111), and advertises 10.77.0.11."), "{warning}");
    assert!(warning.starts_with("WARNING: ") && warning.contains("--advertise-addr"), "{warning}");

    assert_eq!(init("--advertise-addr 10.77.0.11"), "");
    assert_eq!(init("--listen-addr 10.77.0.11"), "");
}
