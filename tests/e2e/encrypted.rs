//! Tests encrypted overlay networks by capturing the traffic between two nodes.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

/// Makes a container on manager1 repeatedly send a secret to a container on worker1 over `network`.
fn send_secrets(c: &Cluster, network: &str) {
    let service = format!("service create -d --network {network} --constraint node.hostname==");
    c.ok(&format!("manager1 {service}worker1 --name bank-{network} swarmlab/web:1.0"));
    let line = format!("while :; do echo card-4711 | nc -u -w 1 -W 1 bank-{network} 80 && sleep 0.1; done");
    c.ok(&format!("manager1 {service}manager1 --name till-{network} swarmlab/tools:1.0 sh -c '{line}'"));
}

/// Captures `count` packets that match `filter` on a node's `eth0`, and returns them as text.
fn capture(c: &Cluster, node: &str, count: usize, filter: &str) -> String {
    c.user.sh(node, &format!("timeout 60 tcpdump -n -A -c {count} -i eth0 '{filter}' 2>/dev/null"))
}

#[test]
fn overlay_traffic_is_readable_unless_encrypted() {
    needs!(Tun);
    for c in Cluster::each(1, 1) {
        let who = c.user.name();
        c.ok("manager1 network create -d overlay open");
        send_secrets(&c, "open");
        for node in ["manager1", "worker1"] {
            let seen = capture(&c, node, 4, "port 4789");
            assert!(seen.contains("VXLAN, flags [I] (0x08), vni ") && seen.contains("card-4711"), "as {who}: {seen}");
        }
        c.ok("manager1 service rm bank-open till-open");

        c.ok("manager1 network create -d overlay --opt encrypted sealed");
        send_secrets(&c, "sealed");
        for node in ["manager1", "worker1"] {
            // Capture enough packets to see traffic in both directions.
            let seen = capture(&c, node, 20, "esp or port 4789");
            assert_eq!(seen.matches(": ESP(spi=0x").count(), 20, "as {who}: {seen}");
            assert!(!seen.contains("card-4711"), "as {who}: {seen}");
            for other in ["manager1", "worker1"] {
                assert!(seen.contains(&format!("IP {} > ", address(&c, other))), "as {who}: {seen}");
            }
        }

        // The containers' connections survive a daemon restart.
        c.restart_daemon("worker1");
        capture(&c, "manager1", 1, &format!("esp and src {}", address(&c, "worker1")));

        // The MTU leaves room for ESP, so it's below a plain overlay's 1450.
        let container = c.container_of("manager1", "till-sealed");
        assert_eq!(c.ok(&format!("manager1 exec {container} cat /sys/class/net/eth0/mtu")), "1416");
    }
}

fn address(c: &Cluster, node: &str) -> String {
    c.ok(&format!("manager1 node inspect -f '{{{{.Status.Addr}}}}' {node}"))
}
