//! Tests a node's firewall with real packets: the stand-in for `ufw`, and the `DOCKER-USER` chain.
#![allow(clippy::unwrap_used)]

use std::io::{self, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::support::{Cluster, eventually, users};

/// Commands, and what ufw 0.36.2 printed for them on Debian 12 with logging turned off.
const REAL_UFW: &str = include_str!("firewall/ufw-0.36.2.txt");
const SERVE: &str = "swarmlab lab-image web --port 8000 >/dev/null 2>&1 &";
const ANSWERS: &str = "0";
const REFUSED: &str = "7";
const DROPPED: &str = "28";

/// Waits until a command in a node prints `expected`.
#[track_caller]
fn prints(c: &Cluster, node: &str, line: &str, expected: &str) {
    eventually(&format!("as {} on {node}: {line}", c.user.name()), || {
        let output = c.user.sh(node, line);
        if output.trim() == expected { Ok(()) } else { Err(output) }
    });
}

/// Waits until a request from a node ends with this exit code of `curl`.
#[track_caller]
fn request(c: &Cluster, node: &str, address: &str, expected: &str) {
    prints(c, node, &format!("curl -so /dev/null -m 1 {address}; echo $?"), expected);
}

/// Requests the cluster's only published port through the port forwarder.
fn forwarded_page(c: &Cluster) -> Option<String> {
    let listing: Value = serde_json::from_str(&c.user.ok(&["cluster", "ports", "c", "--format", "json"])).unwrap();
    let mut stream = TcpStream::connect(listing["ports"][0]["url"].as_str()?.strip_prefix("http://")?).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    io::read_to_string(stream).ok()
}

#[test]
fn ufw_prints_what_the_real_program_prints() {
    needs!(Namespaces);
    let c = Cluster::plain(1);
    for exchange in REAL_UFW.split("$ ").skip(1) {
        let (line, expected) = exchange.split_once('\n').unwrap();
        let code = u8::from(expected.starts_with("ERROR"));
        assert_eq!(c.user.sh("node1", &format!("{line} 2>&1; echo $?")), format!("{expected}{code}\n"), "{line}");
    }

    let sh = |line: &str| c.user.sh("node1", line);
    assert_eq!(sh("echo n | ufw delete 1"), "Deleting:\n allow 80/tcp\nProceed with operation (y|n)? Aborted\n");
    assert!(sh("ufw enable && echo y | ufw delete 1").ends_with("? Rule deleted\n"));
    assert!(
        sh("echo y | ufw reset; ufw status; ufw show added")
            .ends_with("inactive\nAdded user rules (see 'ufw status' for running firewall):\n(None)\n")
    );
    for line in ["ufw --help", "! ufw limit ssh 2>&1", "! ufw frobnicate 2>&1"] {
        assert!(sh(line).contains("stand-in"), "{line}");
    }
}

#[test]
fn ufw_filters_the_nodes_own_ports_but_not_published_ones() {
    needs!(Namespaces);
    for user in users() {
        user.ok(&["cluster", "up", "c", "--plain", "3"]);
        filter_ports(&Cluster { user });
    }
}

#[test]
fn the_firewall_works_the_same_on_docker_engine() {
    needs!(Root, Program("dockerd"), Program("iptables"));
    let user = users().remove(0);
    user.ok(&["cluster", "up", "c", "--plain", "3", "--engine", "dockerd"]);
    let c = Cluster { user };
    filter_ports(&c);
    filter_containers(&c);
}

fn filter_ports(c: &Cluster) {
    let ufw = |line: &str| c.user.sh("node1", &format!("ufw {line}"));
    c.ok("node1 run -d --restart always -p 8080:80 swarmlab/web:1.0");
    c.user.sh("node1", SERVE);
    request(c, "node2", "node1:8000", ANSWERS);

    ufw("enable");
    request(c, "node2", "node1:8000", DROPPED);
    request(c, "node1", "node1:8000", ANSWERS);
    request(c, "node1", "node2:8000", REFUSED);
    c.user.sh("node2", "ping -c 1 -W 30 node1");

    ufw("deny 8080");
    ufw("deny 80");
    request(c, "node2", "node1:8080", ANSWERS);
    eventually("this machine reaches the published port", || {
        let page = forwarded_page(c).unwrap_or_default();
        if page.contains("version: 1.0") { Ok(()) } else { Err(page) }
    });

    // The first rule that matches decides.
    ufw("allow 7990:8010/udp");
    c.user.sh("node2", "echo | nc -u -w 30 -W 1 node1 8000");
    request(c, "node2", "node1:8000", DROPPED);
    ufw("allow in on eth0 from 10.77.0.8/29 to any port 22,8000 proto tcp");
    request(c, "node2", "node1:8000", ANSWERS);
    ufw("insert 1 reject from 10.77.0.12");
    request(c, "node2", "node1:8000", REFUSED);
    request(c, "node3", "node1:8000", ANSWERS);

    ufw("deny out to 10.77.0.13");
    request(c, "node1", "node3:8000", DROPPED);
    request(c, "node3", "node1:8000", ANSWERS);

    // The rules are back after a power cut.
    c.power("node1", "kill");
    c.power("node1", "start");
    assert!(ufw("status").starts_with("Status: active"));
    c.user.sh("node1", SERVE);
    request(c, "node3", "node1:8000", ANSWERS);
    request(c, "node2", "node1:8000", REFUSED);
    ufw("disable");
    request(c, "node2", "node1:8000", ANSWERS);
}

#[test]
fn rules_in_docker_user_filter_the_containers_traffic() {
    needs!(Namespaces, Program("iptables-nft"));
    for user in users() {
        user.ok(&["cluster", "up", "c", "--plain", "3"]);
        let c = Cluster { user };
        c.ok("node1 run -d -p 8080:80 swarmlab/web:1.0");
        filter_containers(&c);
    }
}

/// Expects a container on node1 that publishes port 8080.
fn filter_containers(c: &Cluster) {
    let iptables = |line: &str| c.user.sh("node1", &format!("iptables-nft {line}"));
    assert!(iptables("-S FORWARD").contains("-A FORWARD -j DOCKER-USER\n"));
    request(c, "node2", "node1:8080", ANSWERS);

    // The chain sees a packet after DNAT, so the rule names the container's port.
    iptables("-I DOCKER-USER -i eth0 -s 10.77.0.12 -p tcp --dport 80 -j DROP");
    request(c, "node2", "node1:8080", DROPPED);
    request(c, "node3", "node1:8080", ANSWERS);

    let outgoing = "docker exec $(docker ps -q) curl -s -m 1 10.77.0.13:8000; echo $?";
    prints(c, "node1", outgoing, REFUSED);
    iptables("-I DOCKER-USER -d 10.77.0.13 -j DROP");
    prints(c, "node1", outgoing, DROPPED);

    iptables("-F DOCKER-USER");
    request(c, "node2", "node1:8080", ANSWERS);
}

#[test]
fn a_swarm_needs_its_ports_and_esp_opened() {
    needs!(Tun);
    let c = Cluster::one(1, 1);
    let ufw = |line: &str| c.user.sh("manager1", &format!("ufw {line}"));
    ufw("enable");
    for port in ["2377", "7946"] {
        let knock = format!("nc -z -w 1 manager1 {port} && echo open || echo closed");
        prints(&c, "worker1", &knock, "closed");
        ufw(&format!("allow {port}"));
        prints(&c, "worker1", &knock, "open");
    }

    for (network, options, rule) in
        [("plain", "", "4789/udp"), ("sealed", "--opt encrypted", "proto esp from 10.77.0.12")]
    {
        let create = format!("manager1 service create -d --network {network} --constraint node.hostname==");
        c.ok(&format!("manager1 network create -d overlay {options} {network}"));
        c.ok(&format!("{create}manager1 --name {network}-server swarmlab/web:1.0"));
        c.ok(&format!("{create}worker1 --name {network}-client swarmlab/tools:1.0 sleep 600"));
        let client = c.container_of("worker1", &format!("{network}-client"));
        c.until(&format!("worker1 exec {client} nslookup tasks.{network}-server"), |_| true);

        let fetch = format!("docker exec {client} curl -so /dev/null -m 1 tasks.{network}-server; echo $?");
        prints(&c, "worker1", &fetch, DROPPED);
        ufw(&format!("allow {rule}"));
        prints(&c, "worker1", &fetch, ANSWERS);
    }

    // The routing mesh is open to other machines, although no rule names its port.
    c.ok("manager1 service create -d -p 8080:80 --constraint node.hostname==manager1 swarmlab/web:1.0");
    c.user.sh("worker1", "ufw allow 7946 && ufw allow 4789/udp && ufw enable");
    request(&c, "worker1", "manager1:8080", ANSWERS);
    request(&c, "manager1", "worker1:8080", ANSWERS);
}
