//! Tests of the generated nftables tables, mostly in their text form.

use std::collections::BTreeSet;

use super::table::Table;
use super::*;

/// Returns the table's text form.
fn text(table: Option<Table>) -> String {
    table.unwrap().to_string()
}

fn address(text: &str) -> std::net::IpAddr {
    text.parse().unwrap()
}

fn service(name: &str, virtual_ips: &[&str], backends: &[&str]) -> VirtualService {
    VirtualService {
        name: name.into(),
        virtual_ips: virtual_ips.iter().map(|text| address(text)).collect(),
        backends: backends.iter().map(|text| address(text)).collect(),
        ports: Vec::new(),
    }
}

fn overlay(services: Vec<VirtualService>) -> OverlayRules {
    OverlayRules {
        subnets: vec!["10.0.1.0/24".parse().unwrap()],
        load_balancer: vec![address("10.0.1.4")],
        services,
        ingress_interface: None,
    }
}

#[test]
fn a_service_is_a_round_robin_chain() {
    let rules =
        overlay(vec![service("web", &["10.0.1.2"], &["10.0.1.7", "10.0.1.5"]), service("idle", &["10.0.1.3"], &[])]);
    assert_eq!(text(overlay_table(&rules)), include_str!("overlay.nft"));
}

#[test]
fn published_ports_arrive_on_the_ingress_interface() {
    let mut web = service("web", &["10.0.0.2", "fd00::2"], &["10.0.0.5", "10.0.0.6", "fd00::5"]);
    web.ports = vec![ServicePort { protocol: Protocol::Tcp, published: 8080, target: 80 }];
    let mut dns = service("dns", &[], &[]);
    dns.ports = vec![ServicePort { protocol: Protocol::Udp, published: 53, target: 53 }];
    let rules = OverlayRules {
        load_balancer: vec![address("10.0.0.3"), address("fd00::3")],
        ingress_interface: Some("eth1".into()),
        ..overlay(vec![web, dns])
    };
    assert_eq!(text(overlay_table(&rules)), include_str!("ingress.nft"));
}

#[test]
fn order_and_duplicates_do_not_change_the_table() {
    let one = service("web", &["10.0.1.2"], &["10.0.1.7", "10.0.1.5"]);
    let two = service("db", &["10.0.1.3"], &["10.0.1.8"]);
    let other = service("web", &["10.0.1.2", "10.0.1.2"], &["10.0.1.5", "10.0.1.7", "10.0.1.5"]);
    let tables = [vec![one.clone(), two.clone()], vec![two, other]].map(|services| overlay_table(&overlay(services)));
    assert_eq!(tables[0], tables[1]);
}

/// Regression test for simulator seed 24. A service was updated to publish a port, and its previous virtual IP was
/// reassigned to another service. The first service's old tasks still advertised that IP, so both services claimed it.
#[test]
fn a_service_with_backends_wins_a_shared_address() {
    let old = service("api", &["10.0.1.2"], &[]);
    let new = service("web", &["10.0.1.2"], &["10.0.1.7"]);
    let text = text(overlay_table(&overlay(vec![old, new])));
    assert!(text.contains("10.0.1.2 : goto service-web") && !text.contains("refused"), "{text}");
}

#[test]
fn the_first_service_by_name_wins_a_shared_address() {
    let rules =
        overlay(vec![service("web", &["10.0.1.2"], &["10.0.1.7"]), service("api", &["10.0.1.2"], &["10.0.1.8"])]);
    let text = text(overlay_table(&rules));
    assert!(text.contains("{ 10.0.1.2 : goto service-api }"), "{text}");
    assert!(!text.contains("10.0.1.7"), "{text}");
}

#[test]
fn any_service_name_yields_a_valid_unique_chain_name() {
    let long = "x".repeat(500);
    let names = ["a b", "a_b", "a\"\n}", "", "-", "ä", &long];
    let services = names.iter().enumerate();
    let services: Vec<VirtualService> =
        services.map(|(n, name)| service(name, &[&format!("10.0.1.{n}")], &["10.0.1.99"])).collect();
    let table = overlay_table(&overlay(services)).unwrap();
    let chains: BTreeSet<&str> = table.chains.iter().map(|chain| chain.name.as_str()).collect();
    assert_eq!(chains.len(), 2 + names.len(), "expected one chain per service plus two base chains: {chains:?}");
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    assert!(chains.iter().all(|name| name.len() < 100 && name.chars().all(plain)), "{chains:?}");
}

#[test]
fn snat_uses_the_address_in_the_destination_subnet() {
    let rules = OverlayRules {
        subnets: vec!["10.0.1.0/24".parse().unwrap(), "10.0.2.0/24".parse().unwrap()],
        load_balancer: vec![address("10.0.1.4"), address("10.0.2.4")],
        ..overlay(vec![service("web", &["10.0.1.2"], &["10.0.2.7"])])
    };
    let text = text(overlay_table(&rules));
    let leaving = "\t\tip daddr 10.0.1.0/24 ct status dnat snat ip to 10.0.1.4\n\
                   \t\tip daddr 10.0.2.0/24 ct status dnat snat ip to 10.0.2.4\n\
                   \t\tmeta nfproto ipv4 ct status dnat snat ip to 10.0.1.4\n";
    assert!(text.contains(leaving), "{text}");
}

#[test]
fn empty_rules_produce_no_table() {
    assert_eq!(overlay_table(&overlay(vec![])), None);
    assert_eq!(overlay_table(&overlay(vec![service("web", &[], &["10.0.1.7"])])), None);
    let mut ported = service("web", &[], &["10.0.1.7"]);
    ported.ports = vec![ServicePort { protocol: Protocol::Tcp, published: 80, target: 80 }];
    assert_eq!(overlay_table(&overlay(vec![ported])), None, "not the ingress network");
    assert_eq!(node_table(&NodeRules::default()), None);
    let ingress = IngressRules { bridge: "docker_gwbridge".into(), to: vec![address("172.18.0.2")], ports: [].into() };
    assert_eq!(node_table(&NodeRules { ingress: Some(ingress), ..NodeRules::default() }), None);
    assert_eq!(node_settings(&NodeRules::default()), []);
    assert_eq!(fault_table(&[]), None);
}

fn bridge(name: &str, subnets: &[&str], internal: bool) -> BridgeRules {
    let subnets = subnets.iter().map(|subnet| subnet.parse().unwrap()).collect();
    BridgeRules { name: name.into(), subnets, masquerade: true, internal }
}

fn port(protocol: Protocol, host_ip: Option<&str>, host_port: u16, to: &str) -> PublishedPort {
    let host_ip = host_ip.map(address);
    let to = to.parse().unwrap();
    PublishedPort { protocol, host_ip, host_port, to, bridge: "docker0".into() }
}

fn node() -> NodeRules {
    NodeRules {
        bridges: vec![
            bridge("docker_gwbridge", &["172.18.0.0/16"], false),
            bridge("docker0", &["172.17.0.0/16", "fd17::/64"], false),
            bridge("br-0123456789ab", &["172.19.0.0/16"], true),
        ],
        published: vec![
            port(Protocol::Tcp, None, 8080, "172.17.0.2:80"),
            port(Protocol::Tcp, Some("127.0.0.1"), 5432, "172.17.0.3:5432"),
            port(Protocol::Tcp, Some("::"), 8080, "[fd17::2]:80"),
        ],
        ingress: Some(IngressRules {
            bridge: "docker_gwbridge".into(),
            to: vec![address("172.18.0.2")],
            ports: BTreeSet::from([(Protocol::Tcp, 30000), (Protocol::Udp, 30000)]),
        }),
    }
}

#[test]
fn node_rules_match_dockers_in_one_table() {
    assert_eq!(text(node_table(&node())), include_str!("node.nft"));
}

#[test]
fn sysctls_enable_forwarding_and_skip_internal_bridges() {
    let settings: Vec<String> = node_settings(&node()).iter().map(|(key, value)| format!("{key}={value}")).collect();
    assert_eq!(
        settings,
        [
            "net/ipv4/ip_forward=1",
            "net/bridge/bridge-nf-call-iptables=0",
            "net/bridge/bridge-nf-call-ip6tables=0",
            "net/ipv6/conf/all/forwarding=1",
            "net/ipv4/conf/docker0/route_localnet=1",
            "net/ipv4/conf/docker_gwbridge/route_localnet=1",
        ]
    );
}

#[test]
fn a_port_at_an_address_of_another_family_is_left_out() {
    let published = vec![port(Protocol::Tcp, Some("::1"), 80, "172.17.0.2:80")];
    let text = text(node_table(&NodeRules { published, ..NodeRules::default() }));
    assert!(!text.contains("172.17.0.2"), "{text}");
}

#[test]
fn the_first_container_wins_a_shared_port() {
    let published =
        vec![port(Protocol::Tcp, None, 80, "172.17.0.3:80"), port(Protocol::Tcp, None, 80, "172.17.0.2:80")];
    let text = text(node_table(&NodeRules { published, ..NodeRules::default() }));
    assert!(text.contains("{ tcp . 80 : 172.17.0.2 . 80 }"), "{text}");
}

#[test]
fn faults_apply_to_input_forward_and_output() {
    let peer = Some(address("192.0.2.7"));
    let faults = [
        FaultRule::Drop { peer, protocol: Some(Protocol::Udp), port: Some(4789), direction: Direction::Both },
        FaultRule::Drop { peer: None, protocol: Some(Protocol::Tcp), port: None, direction: Direction::Out },
        FaultRule::Loss { peer, percent: 12.5 },
    ];
    assert_eq!(text(fault_table(&faults)), include_str!("faults.nft"));
}

#[test]
fn every_loss_rate_is_read_back_from_its_random_limit() {
    use super::table::{CHANCES, chances_below, random_limit};
    assert!((0..CHANCES).all(|chances| chances_below(random_limit(chances)) == chances));
}

#[test]
fn an_out_of_range_loss_rate_is_clamped() {
    let drawn = |percent| text(fault_table(&[FaultRule::Loss { peer: None, percent }]));
    for (percent, expected) in
        [(-1.0, Some(0)), (f64::NAN, Some(0)), (0.0001, Some(4295)), (100.0, None), (1e300, None)]
    {
        let text = drawn(percent);
        let rule = match expected {
            Some(limit) => format!("\t\tiifname != \"lo\" meta random < {limit} drop\n"),
            None => "\t\tiifname != \"lo\" drop\n".to_owned(),
        };
        assert!(text.contains(&rule), "{percent}: {text}");
    }
}

/// Returns the chains and sets that a table's rules and maps refer to.
fn referenced(table: &Table) -> (BTreeSet<&str>, BTreeSet<&str>) {
    use super::table::{Action, Match, Target};
    let mut chains = BTreeSet::new();
    let mut sets = BTreeSet::new();

    for rule in table.chains.iter().flat_map(|chain| &chain.rules) {
        if let Action::Jump(chain) = &rule.action {
            chains.insert(chain.as_str());
        }
        if let Action::Choose(_, set) | Action::Translate(_, _, set) = &rule.action {
            sets.insert(set.as_str());
        }
        for condition in &rule.matches {
            if let Match::Member(_, set) = condition {
                sets.insert(set.as_str());
            }
        }
    }

    for target in table.sets.iter().flat_map(|set| set.elements.values()) {
        if let Target::Chain(chain) = target {
            chains.insert(chain.as_str());
        }
    }
    (chains, sets)
}

/// Asserts that every reference resolves, every regular chain and set is referenced, and names are unique.
fn assert_consistent(table: &Table) {
    let (chains, sets) = referenced(table);
    let entered = table.chains.iter().filter(|chain| chain.base.is_none());
    assert_eq!(entered.map(|chain| chain.name.as_str()).collect::<BTreeSet<_>>(), chains, "{table}");
    assert_eq!(table.sets.iter().map(|set| set.name.as_str()).collect::<BTreeSet<_>>(), sets, "{table}");
    let names: BTreeSet<&str> = table.chains.iter().map(|chain| chain.name.as_str()).collect();
    assert_eq!(names.len(), table.chains.len(), "{table}");
    assert_eq!(sets.len(), table.sets.len(), "{table}");
    assert!(table.sets.iter().all(|set| !set.elements.is_empty()), "{table}");
}

mod properties {
    use std::net::{IpAddr, SocketAddr};

    use proptest::prelude::*;

    use super::*;

    fn any_address() -> impl Strategy<Value = IpAddr> {
        // Use only a few different addresses, so that collisions are likely.
        prop_oneof![
            (0..8_u8).prop_map(|n| IpAddr::from([10, 0, 0, n])),
            (0..8_u16).prop_map(|n| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, n])),
            Just("0.0.0.0".parse().unwrap()),
            Just("::".parse().unwrap()),
        ]
    }

    fn any_protocol() -> impl Strategy<Value = Protocol> {
        prop_oneof![Just(Protocol::Tcp), Just(Protocol::Udp), Just(Protocol::Sctp)]
    }

    fn any_service() -> impl Strategy<Value = VirtualService> {
        let addresses = || proptest::collection::vec(any_address(), 0..4);
        let port = (any_protocol(), 0..4_u16, any::<u16>());
        let port = port.prop_map(|(protocol, published, target)| ServicePort { protocol, published, target });
        ("[a-c]{0,2}", addresses(), addresses(), proptest::collection::vec(port, 0..4))
            .prop_map(|(name, virtual_ips, backends, ports)| VirtualService { name, virtual_ips, backends, ports })
    }

    fn any_bridge() -> impl Strategy<Value = BridgeRules> {
        (0..3_u8, 0..4_u8, any::<bool>(), any::<bool>()).prop_map(|(n, subnets, masquerade, internal)| BridgeRules {
            name: format!("br-{n}"),
            subnets: (0..subnets).map(|m| format!("10.{n}.{m}.0/24").parse().unwrap()).collect(),
            masquerade,
            internal,
        })
    }

    fn any_port() -> impl Strategy<Value = PublishedPort> {
        (any_protocol(), proptest::option::of(any_address()), 0..4_u16, any_address(), 0..4_u8).prop_map(
            |(protocol, host_ip, host_port, to, n)| PublishedPort {
                protocol,
                host_ip,
                host_port,
                to: SocketAddr::new(to, 80),
                bridge: format!("br-{n}"),
            },
        )
    }

    proptest! {
        #[test]
        fn an_overlay_table_is_consistent(
            services in proptest::collection::vec(any_service(), 0..6),
            load_balancer in proptest::collection::vec(any_address(), 0..3),
            ingress in any::<bool>(),
        ) {
            let ingress_interface = ingress.then(|| "eth1".to_owned());
            let rules = OverlayRules { subnets: vec![], load_balancer, services, ingress_interface };
            if let Some(table) = overlay_table(&rules) {
                assert_consistent(&table);
            }
        }

        #[test]
        fn a_node_table_is_consistent(
            bridges in proptest::collection::vec(any_bridge(), 0..5),
            published in proptest::collection::vec(any_port(), 0..6),
            to in proptest::collection::vec(any_address(), 0..3),
            ports in proptest::collection::btree_set((any_protocol(), 0..4_u16), 0..4),
        ) {
            let ingress = Some(IngressRules { bridge: "docker_gwbridge".into(), to, ports });
            if let Some(table) = node_table(&NodeRules { bridges, published, ingress }) {
                assert_consistent(&table);
            }
        }
    }
}
