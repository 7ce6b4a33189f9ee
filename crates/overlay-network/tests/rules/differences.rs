//! Tests of a handle that is kept across changes, and so edits its tables and reuses its conntrack listings.

use std::net::IpAddr;

use netlink::{Family, Socket, filter};
use overlay_network::NetNamespace;
use overlay_network::inspect::Table;
use overlay_network::rules::*;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::namespaces::{Net, TIMEOUT, ask, in_namespaces};
use super::overlay::{FAMILIES, Overlay, address, rules, service, target};

/// The number of random changes per test.
const CHANGES: usize = 100;

fn protocols() -> impl Strategy<Value = Protocol> {
    prop_oneof![Just(Protocol::Tcp), Just(Protocol::Udp)]
}

/// Generates services from few names, addresses and ports, so that they often collide.
fn services() -> impl Strategy<Value = VirtualService> {
    let port = (protocols(), 80..83_u16, 80..82_u16).prop_map(|(protocol, published, target)| ServicePort {
        protocol,
        published,
        target,
    });
    let backend = (any::<bool>(), 0..4_usize).prop_map(|(v4, number)| address(v4, number));
    (0..4_u16, vec(backend, 0..3), vec(port, 0..3)).prop_map(|(number, backends, ports)| VirtualService {
        backends,
        ports,
        ..service(number, &[])
    })
}

/// Generates rules without UDP ports, because the first and the last UDP port cause a replacement.
fn node_rules() -> impl Strategy<Value = NodeRules> {
    let bridge = (0..3_u8, any::<bool>(), any::<bool>()).prop_map(|(number, masquerade, internal)| BridgeRules {
        name: format!("br{number}"),
        subnets: vec![format!("172.17.{number}.0/24").parse().unwrap()],
        masquerade,
        internal,
    });
    let port =
        (any::<bool>(), any::<bool>(), 80..82_u16, 0..2_usize).prop_map(|(v4, bound, host_port, to)| PublishedPort {
            protocol: Protocol::Tcp,
            host_ip: bound.then(|| address(v4, 9)),
            host_port,
            to: (address(v4, to), 80).into(),
            bridge: "br0".into(),
        });
    let ingress = btree_set((Just(Protocol::Tcp), 90..94_u16), 0..3).prop_map(|ports| IngressRules {
        bridge: "br1".into(),
        to: vec![IpAddr::from([172, 17, 1, 2])],
        ports,
    });

    (vec(bridge, 1..3), vec(port, 0..3), ingress).prop_map(|(bridges, published, ingress)| NodeRules {
        bridges,
        published,
        ingress: Some(ingress),
    })
}

fn open_socket(net: &Net) -> Socket {
    net.run(|| Socket::open(Family::Netfilter).unwrap())
}

/// Returns the kernel's tables. Sets and regular chains are sorted, because their order has no effect.
async fn contents(namespace: &NetNamespace) -> Vec<Table> {
    let mut tables = namespace.inspect().await.unwrap().tables;
    for table in &mut tables {
        table.sets.sort_by_key(|set| set.name.clone());
        table.chains.sort_by_key(|chain| chain.base.is_none().then(|| chain.name.clone()));
    }
    tables
}

/// Asserts that editing a table from each version to the next gives the same result as loading that version afresh.
fn assert_edits_match_replacements<R: std::fmt::Debug>(versions: &[R], apply: impl AsyncFn(&NetNamespace, &R)) {
    let replaced = Net::new();
    let mut expected = Vec::new();
    for version in versions {
        expected.push(replaced.with(async |namespace| {
            apply(&namespace, version).await;
            contents(&namespace).await
        }));
    }

    let edited = Net::new();
    let socket = open_socket(&edited);
    let mut comments = Vec::new();
    edited.with(async |namespace| {
        for (version, expected) in versions.iter().zip(expected) {
            apply(&namespace, version).await;
            assert_eq!(contents(&namespace).await, expected, "{version:?}");
            comments.push(socket.tables().unwrap().remove(0).comment);
        }
    });

    comments.dedup();
    assert_eq!(comments.len(), 2, "only the first change should replace the table: {comments:?}");
}

#[test]
fn editing_an_overlays_table_matches_replacing_it() {
    in_namespaces(|| {
        let mut runner = TestRunner::deterministic();
        let change = (vec((0..3_usize, services()), 1..3), proptest::bool::weighted(0.8));

        let mut current = rules(vec![service(0, &[]); 3]);
        let mut versions = Vec::new();
        for _ in 0..CHANGES {
            let (changed, is_ingress) = change.new_tree(&mut runner).unwrap().current();
            for (index, service) in changed {
                current.services[index] = service;
            }
            current.ingress_interface = is_ingress.then(|| "eth1".into());
            versions.push(current.clone());
        }

        assert_edits_match_replacements(&versions, async |namespace, rules| {
            namespace.apply_overlay_rules(rules).await.unwrap();
        });
    });
}

#[test]
fn editing_a_nodes_table_matches_replacing_it() {
    in_namespaces(|| {
        let versions = vec(node_rules(), CHANGES).new_tree(&mut TestRunner::deterministic()).unwrap().current();
        assert_edits_match_replacements(&versions, async |namespace, rules| {
            namespace.apply_node_rules(rules).await.unwrap();
        });
    });
}

/// Gives service 0 each of these backends in turn. Service 1 always has backends 1 and 2.
async fn move_service(namespace: &NetNamespace, backends: &[usize]) {
    for backend in backends {
        assert!(namespace.apply_overlay_rules(&with_backend(*backend)).await.unwrap());
    }
}

fn with_backend(backend: usize) -> OverlayRules {
    rules(vec![service(0, &[backend]), service(1, &[1, 2])])
}

#[test]
fn changes_by_hand_are_repaired() {
    in_namespaces(|| {
        let net = Net::new();
        let socket = open_socket(&net);
        net.with(async |namespace| {
            move_service(&namespace, &[1, 2, 3]).await;
            let expected = contents(&namespace).await;

            // The next change repairs a chain that it wouldn't otherwise touch.
            move_service(&namespace, &[1]).await;
            socket.change_filter(&[filter::flush_chain(OVERLAY_TABLE, "postrouting")]).unwrap();
            move_service(&namespace, &[3]).await;
            assert_eq!(contents(&namespace).await, expected);

            // A deleted table is restored even without a change.
            socket.change_filter(&[filter::delete_table(OVERLAY_TABLE)]).unwrap();
            move_service(&namespace, &[3]).await;
            assert_eq!(contents(&namespace).await, expected);

            socket.change_filter(&[filter::create_table("theirs", "")]).unwrap();
            assert!(!namespace.apply_overlay_rules(&with_backend(3)).await.unwrap(), "our table is intact");
        });
    });
}

#[test]
fn a_restarted_daemon_does_not_take_an_edited_table_for_an_earlier_version() {
    in_namespaces(|| {
        for earlier in [1, 2] {
            let net = Net::new();
            net.with(async |namespace| move_service(&namespace, &[1, 2, 3]).await);
            assert!(net.overlay(&with_backend(earlier)));
        }
    });
}

#[test]
fn backends_keep_taking_turns_while_another_service_changes() {
    in_namespaces(|| {
        let net = Overlay::new(3);
        net.balancer.with(async |namespace| {
            move_service(&namespace, &[1, 2]).await;
            for turn in [1, 2, 1, 2] {
                assert_eq!(net.containers[0].connect(target(true, 1)).unwrap().server, turn.to_string());
                move_service(&namespace, &[turn]).await;
            }
        });
    });
}

#[test]
fn udp_flows_move_whether_they_began_before_or_after_the_last_conntrack_listing() {
    in_namespaces(|| {
        let net = Overlay::new(3);
        let backend_of = |socket: &std::net::UdpSocket| ask(socket, TIMEOUT).unwrap().0;
        for v4 in FAMILIES {
            net.balancer.with(async |namespace| {
                move_service(&namespace, &[0, 1]).await;
                let early = net.containers[0].udp(target(v4, 0));
                assert_eq!(backend_of(&early), "1");

                // Removing the other service lists the flow, and the next change reuses that listing.
                namespace.apply_overlay_rules(&rules(vec![service(0, &[1])])).await.unwrap();
                move_service(&namespace, &[2]).await;
                assert_eq!(backend_of(&early), "2");

                let late = net.containers[0].udp(target(v4, 0));
                assert_eq!(backend_of(&late), "2");
                move_service(&namespace, &[1]).await;
                assert_eq!([backend_of(&early), backend_of(&late)], ["1", "1"]);
            });
        }
    });
}
