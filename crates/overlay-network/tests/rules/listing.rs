//! Loads each table in two ways, over netlink with our code and from text with `nft`, and checks that `nft list` prints
//! the same output for both.

use std::collections::BTreeSet;

use overlay_network::rules::table::Table;
use overlay_network::rules::*;

use super::namespaces::{Net, in_namespaces};

fn address(text: &str) -> std::net::IpAddr {
    text.parse().unwrap()
}

fn service(name: &str, virtual_ips: &[&str], backends: &[&str], ports: &[(Protocol, u16, u16)]) -> VirtualService {
    VirtualService {
        name: name.into(),
        virtual_ips: virtual_ips.iter().copied().map(address).collect(),
        backends: backends.iter().copied().map(address).collect(),
        ports: ports.iter().map(|&(protocol, published, target)| ServicePort { protocol, published, target }).collect(),
    }
}

fn overlay() -> OverlayRules {
    OverlayRules {
        subnets: vec!["10.0.0.0/24".parse().unwrap()],
        load_balancer: vec![address("10.0.0.4"), address("fd00::4")],
        services: vec![
            service(
                "web",
                &["10.0.0.2", "fd00::2"],
                &["10.0.0.7", "10.0.0.5", "fd00::5"],
                &[(Protocol::Tcp, 8080, 80), (Protocol::Udp, 8080, 53)],
            ),
            service("empty", &["10.0.0.3", "fd00::3"], &[], &[(Protocol::Sctp, 9, 9)]),
        ],
        ingress_interface: Some("eth1".into()),
    }
}

fn node() -> NodeRules {
    let bridge = |name: &str, subnet: &str, internal| BridgeRules {
        name: name.into(),
        subnets: vec![subnet.parse().unwrap()],
        masquerade: true,
        internal,
    };
    let port = |protocol, host: Option<&str>, host_port, to: &str| PublishedPort {
        protocol,
        host_ip: host.map(|host| host.parse().unwrap()),
        host_port,
        to: to.parse().unwrap(),
        bridge: "docker0".into(),
    };

    NodeRules {
        bridges: vec![
            bridge("docker_gwbridge", "172.18.0.0/16", false),
            bridge("docker0", "172.17.0.0/16", false),
            bridge("br-0123456789ab", "172.19.0.0/25", true),
        ],
        published: vec![
            port(Protocol::Tcp, None, 8080, "172.17.0.2:80"),
            port(Protocol::Udp, Some("127.0.0.1"), 53, "172.17.0.3:53"),
            port(Protocol::Tcp, None, 8080, "[fd17::2]:80"),
            port(Protocol::Tcp, Some("fd00::1"), 81, "[fd17::2]:80"),
        ],
        ingress: Some(IngressRules {
            bridge: "docker_gwbridge".into(),
            to: vec!["172.18.0.2".parse().unwrap()],
            ports: BTreeSet::from([(Protocol::Tcp, 30000), (Protocol::Udp, 30000)]),
        }),
    }
}

fn faults() -> Vec<FaultRule> {
    let peer = Some("192.0.2.7".parse().unwrap());
    vec![
        FaultRule::Drop { peer, protocol: None, port: None, direction: Direction::In },
        FaultRule::Drop { peer, protocol: Some(Protocol::Udp), port: Some(4789), direction: Direction::Both },
        FaultRule::Drop { peer: None, protocol: None, port: Some(2377), direction: Direction::Out },
        FaultRule::Loss { peer: None, percent: 12.5 },
        FaultRule::Loss { peer: Some("fd00::7".parse().unwrap()), percent: 100.0 },
    ]
}

/// Asserts that `apply` loads the same rules as `nft` does from the table's text.
fn assert_loads_like_nft(table: Option<Table>, apply: impl Fn(&Net) -> bool) {
    let table = table.unwrap();
    let ours = Net::new();
    assert!(apply(&ours));

    let theirs = Net::new();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("table");
    std::fs::write(&file, table.to_string()).unwrap();
    theirs.nft(&["-f", file.to_str().unwrap()]).unwrap();

    assert_eq!(ruleset(&ours), ruleset(&theirs));
    assert!(ruleset(&ours).contains(&table.name));
}

/// Returns the output of `nft list ruleset`, without the tables' comments.
fn ruleset(net: &Net) -> String {
    let text = net.nft(&["list", "ruleset"]).unwrap();
    text.lines().filter(|line| !line.starts_with("\tcomment")).map(|line| format!("{line}\n")).collect()
}

#[test]
fn loaded_tables_match_their_text_form() {
    in_namespaces(|| {
        if !test_skip::require_program("nft") {
            return;
        }
        assert_loads_like_nft(overlay_table(&overlay()), |net| net.overlay(&overlay()));
        assert_loads_like_nft(node_table(&node()), |net| net.node(&node()));
        assert_loads_like_nft(fault_table(&faults()), |net| net.faults(&faults()));
    });
}

#[test]
fn unchanged_rules_are_left_alone_and_empty_rules_remove_the_table() {
    in_namespaces(|| {
        let net = Net::new();
        assert!(net.overlay(&overlay()));
        assert!(!net.overlay(&overlay()), "a fresh handle should find the table up to date");
        let mut fewer = overlay();
        fewer.services.pop();
        assert!(net.overlay(&fewer));
        assert!(!net.overlay(&fewer));
        assert!(net.overlay(&OverlayRules::default()));
        assert!(!net.overlay(&OverlayRules::default()));
        assert!(net.faults(&faults()) && !net.faults(&faults()));
        assert!(net.faults(&[]) && !net.faults(&[]));
    });
}

#[test]
fn other_programs_tables_are_left_alone() {
    in_namespaces(|| {
        if !test_skip::require_program("nft") {
            return;
        }
        let net = Net::new();
        net.nft(&["add table inet theirs; add chain inet theirs c; add table ip swarmlab"]).unwrap();
        assert!(net.overlay(&overlay()) && net.faults(&faults()));
        let tables = || net.nft(&["list", "tables"]).unwrap();
        assert_eq!(tables(), "table inet theirs\ntable ip swarmlab\ntable inet swarmlab\ntable inet swarmlab-fault\n");
        assert!(net.overlay(&OverlayRules::default()) && net.faults(&[]));
        assert_eq!(tables(), "table inet theirs\ntable ip swarmlab\n");
        assert!(net.nft(&["list", "table", "inet", "theirs"]).unwrap().contains("chain c"));
    });
}
